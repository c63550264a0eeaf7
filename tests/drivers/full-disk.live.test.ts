/** A full disk under SQLite, Redis and Postgres: messages are refused, none that was accepted is lost, and it goes on later. */
import { execFileSync } from 'node:child_process'
import { chownSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pg from 'pg'
import { describe, expect, test } from 'vitest'
import { postgres } from '../../src/api/drivers/postgres.ts'
import { redis } from '../../src/api/drivers/redis.ts'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { queue } from '../../src/api/messaging.ts'
import { engineSuiteWith, postgresServer, redisServer } from '../../src/api/testing/engines.ts'
import type { Driver } from '../../src/core/ports/driver.ts'
import { holdfast } from '../../src/index.ts'
import { postgresOwner } from '../../src/testing/engines/postgres/postgres-data.ts'
import { postgresClients, redisClients } from './live-conformance.ts'

interface Disk {
  readonly folder: string
  grow(): void
  remove(): void
}

/** A file system of its own, in memory. @returns `undefined` for users who may not mount one. */
function smallDisk(sizeMb: number): Disk | undefined {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-disk-'))
  const mount = (options: string): void => {
    execFileSync('mount', ['-t', 'tmpfs', '-o', options, 'tmpfs', folder], { stdio: 'pipe' })
  }
  try {
    mount(`size=${sizeMb}m`)
  } catch {
    rmSync(folder, { recursive: true })
    return undefined
  }
  return {
    folder,
    grow: () => mount(`remount,size=${sizeMb * 10}m`),
    remove() {
      execFileSync('umount', ['-l', folder])
      rmSync(folder, { recursive: true })
    },
  }
}

async function fillAndGoOn(otherwise: Driver<'queues'>, disk: Disk, says: RegExp): Promise<void> {
  const node = holdfast({ namespace: 'shop', queues: otherwise, observe: [] })
  const orders = queue(node, 'orders')
  // Does not shrink.
  const body = Array.from({ length: 20_000 }, () => Math.random().toString(36)).join('')
  let sent = 0
  const fill = async (): Promise<void> => {
    for (; sent < 1_000; sent += 1) await orders.send(body)
  }
  await expect(fill()).rejects.toMatchObject({
    code: 'unavailable',
    outcome: 'not-applied',
    message: expect.stringMatching(says),
  })
  expect(sent).toBeGreaterThan(0)
  disk.grow()
  await expect
    .poll(() => orders.send('x').then(() => 'sent', String), { timeout: 20_000 })
    .toBe('sent')
  expect((await orders.stats()).waiting).toBe(sent + 1)
  await node.stop()
}

const engineSuite = engineSuiteWith(describe, { controlled: true })
const notHere = 'only root can mount a small disk'

test('SQLite on a full disk refuses messages and loses none', async ({ skip }) => {
  const disk = smallDisk(16) ?? skip(notHere)
  try {
    await fillAndGoOn(sqlite(join(disk.folder, 'queue.db')), disk, /full/)
  } finally {
    disk.remove()
  }
})

engineSuite('redis', 'Redis on a full disk', () => {
  test('refuses messages and loses none', async ({ skip }) => {
    const disk = smallDisk(16) ?? skip(notHere)
    try {
      await using server = await redisServer({ settings: { dir: disk.folder } })
      const { client } = redisClients.ioredis?.(server.url) ?? {}
      await fillAndGoOn(redis(client as never), disk, /MISCONF.*No space left/)
    } finally {
      disk.remove()
    }
  })
})

engineSuite('postgres', 'Postgres on a full disk', () => {
  test('refuses messages and loses none', async ({ skip }) => {
    const disk = smallDisk(48) ?? skip(notHere)
    try {
      const { uid = 0, gid = 0 } = postgresOwner()
      chownSync(disk.folder, uid, gid)
      await using server = await postgresServer()
      const operator = new pg.Client(server.url)
      await operator.connect()
      await operator.query(`create tablespace small location '${disk.folder}'`)
      await operator.query('create database shop tablespace small')
      await operator.end()
      const { client, end } = postgresClients.pg?.(server.url.replace(/postgres$/, 'shop')) ?? {}
      await fillAndGoOn(postgres(client as never), disk, /No space left/)
      await end?.()
    } finally {
      disk.remove()
    }
  })
})
