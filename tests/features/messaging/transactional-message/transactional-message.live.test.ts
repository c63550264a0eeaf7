/**
 * Check-backs on Postgres and MariaDB that meet a transaction at work. `tests/features/messaging/delivery` kills the producers.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as passMs } from 'node:timers/promises'
import mysql from 'mysql2/promise'
import { Pool } from 'pg'
import { describe, expect, onTestFinished, test } from 'vitest'
import { mariadb } from '../../../../src/api/drivers/mariadb.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import {
  engineSuiteWith,
  mariadbServer,
  postgresServer,
} from '../../../../src/api/testing/engines.ts'
import { DeadlineExceededError } from '../../../../src/core/errors/errors.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import {
  type HalfMessage,
  transactionalMessage,
} from '../../../../src/features/messaging/transactional-message/transactional-message.ts'
import { holdfast } from '../../../../src/node/index.ts'

const engineSuite = engineSuiteWith(describe)
const patience = { timeout: 60_000, interval: 200 }

engineSuite('postgres', 'transactional messages in Postgres', () => {
  test('HM-3: the check-back waits for a transaction that has written its evidence', async () => {
    const server = await postgresServer()
    onTestFinished(() => server.stop())
    const pool = new Pool({ connectionString: server.url, max: 12 })
    pool.on('error', () => {}) // the server stops before the pool
    onTestFinished(() => pool.end())
    await pool.query('create table payment (id text primary key)')

    const node = holdfast({ namespace: 'live', otherwise: postgres(pool), observe: [] })
    onTestFinished(() => node.stop())
    const orders = queue<string>(node, 'orders')
    const received = new Set<string>()
    orders.consume((id) => void received.add(id), { concurrency: 16 })
    const paid = transactionalMessage(node, 'paid', { to: orders, timeoutMs: 1_000 })
    await node.start()

    const client = await pool.connect()
    const slow = async (message: { commit(tx: typeof client): unknown }): Promise<void> => {
      await client.query('begin')
      await client.query("insert into payment values ('slow')")
      await message.commit(client)
      await passMs(8_000)
      await client.query('commit')
      client.release()
    }
    await paid.send('slow', slow, { id: 'slow' })
    await expect.poll(() => received.has('slow'), patience).toBe(true)
  })
})

engineSuite('mariadb', 'transactional messages in MariaDB', () => {
  test('HM-2, HM-3: commit, rollback, and a transaction that is too late', async () => {
    const server = await mariadbServer()
    onTestFinished(() => server.stop())
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-half-'))
    onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
    const pool = mysql.createPool({ uri: server.url, connectionLimit: 8 })
    onTestFinished(() => pool.end())
    const otherwise = sqlite(join(folder, 'queues.db'))
    const database = mariadb(pool)
    const node = holdfast({ namespace: 'live', otherwise, database, observe: [] })
    onTestFinished(() => node.stop())
    const orders = queue<string>(node, 'orders')
    const received: string[] = []
    orders.consume((id) => void received.push(id), { concurrency: 1 })
    const paid = transactionalMessage(node, 'paid', { to: orders, timeoutMs: 1_000 })
    await node.start()

    async function pay(message: HalfMessage, end: 'commit' | 'rollback', waitMs = 0) {
      const tx = await pool.getConnection()
      try {
        await tx.query('begin')
        // The snapshot of the transaction is older than what the check-back writes.
        await tx.query('select * from holdfast_half_message')
        await passMs(waitMs)
        await message.commit(tx)
        await message.commit(tx)
        await tx.query(end)
        if (end === 'rollback') throw new Error('undone')
      } finally {
        await tx.query('rollback')
        tx.release()
      }
    }
    await paid.send('a', (message) => pay(message, 'commit'), { id: 'a' })
    const undone = paid.send('b', (message) => pay(message, 'rollback'), { id: 'b' })
    await expect(undone).rejects.toThrow('undone')
    const late = paid.send('c', (message) => pay(message, 'commit', 9_000), { id: 'c' })
    await expect(late).rejects.toThrow(DeadlineExceededError)
    await expect.poll(() => received, patience).toEqual(['a'])
    const [rows] = await pool.query('select outcome from holdfast_half_message')
    expect(rows).toEqual([{ outcome: 'rolled-back' }, { outcome: 'rolled-back' }])
  })
})
