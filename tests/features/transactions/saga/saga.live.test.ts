/**
 * Sagas on real engines, with the processes that run them killed at work.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as passMs } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { Redis } from 'ioredis'
import { Pool } from 'pg'
import { describe, expect, onTestFinished, test } from 'vitest'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { redis } from '../../../../src/api/drivers/redis.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import {
  engineSuiteWith,
  postgresServer,
  redisServer,
} from '../../../../src/api/testing/engines.ts'
import type { Driver } from '../../../../src/core/ports/driver.ts'
import { findTransactions } from '../../../../src/features/transactions/find-transactions/find-transactions.ts'
import { holdfast } from '../../../../src/node/index.ts'

interface Engine {
  readonly url: string
  readonly driver: Driver<'records'>
}

const engines: Readonly<Record<'sqlite' | 'redis' | 'postgres', () => Promise<Engine>>> = {
  async sqlite() {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-saga-'))
    onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
    const url = join(folder, 'saga.db')
    return { url, driver: sqlite(url) }
  },
  async redis() {
    const server = await redisServer()
    onTestFinished(() => server.stop())
    return { url: server.url, driver: redis(new Redis(server.url, { lazyConnect: true })) }
  },
  async postgres() {
    const server = await postgresServer()
    const pool = new Pool({ connectionString: server.url })
    pool.on('error', () => {}) // the server stops before the pool
    onTestFinished(() => server.stop())
    onTestFinished(() => pool.end())
    return { url: server.url, driver: postgres(pool) }
  },
}

const program = fileURLToPath(new URL('saga.live-child.mjs', import.meta.url))
const patience = { timeout: 60_000, interval: 100 }
const each = 30

function executor(args: readonly string[], heard: (line: string) => void): ChildProcess {
  const child = spawn(process.execPath, [program, ...args], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  onTestFinished(() => void child.kill('SIGKILL'))
  createInterface({ input: child.stdout }).on('line', heard)
  return child
}

function suite(name: keyof typeof engines): void {
  test('SG-1, SG-2: processes killed at work leave no saga half done', async () => {
    const engine = await engines[name]()
    const lines: string[] = []
    const start = (process: string, count: number): ChildProcess =>
      executor([name, engine.url, process, String(count)], (line) => lines.push(line))
    for (const process of ['p1', 'p2', 'p3']) {
      const before = lines.length
      const child = start(process, each)
      const begun = () => lines.slice(before).filter((line) => line.startsWith('begun')).length
      await expect.poll(begun, patience).toBeGreaterThan(5)
      await passMs(30)
      child.kill('SIGKILL')
    }
    start('heir', 0)
    const node = holdfast({ namespace: 'live', otherwise: engine.driver, observe: [] })
    onTestFinished(() => node.stop())
    const ids = lines.filter((line) => line.startsWith('begun ')).map((line) => line.slice(6))
    expect(ids.length).toBeGreaterThan(15)
    for (const id of ids) {
      const end = async () => (await findTransactions(node, id))[0]?.end?.status
      await expect.poll(end, patience).toBeDefined()
      const did = (verb: string): boolean =>
        lines.some((line) => line.startsWith(`${verb} trip/${id}/`))
      const isUndone = Number(id.split('-')[1]) % 3 === 0
      expect([id, await end()]).toEqual([id, isUndone ? 'rolled-back' : 'committed'])
      expect([did('a'), did('b'), did('c')]).toEqual([true, true, !isUndone])
      expect([did('undo-a'), did('undo-b')]).toEqual([isUndone, isUndone])
    }
  })
}

describe('sagas on SQLite', () => suite('sqlite'))
const engineSuite = engineSuiteWith(describe)
engineSuite('redis', 'sagas on Redis', () => suite('redis'))
engineSuite('postgres', 'sagas on Postgres', () => suite('postgres'))
