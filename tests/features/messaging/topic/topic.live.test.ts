/**
 * Topics on real engines, with a process of a group stopped at work. `tests/features/messaging/delivery` kills them.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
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
import { type Topic, topic } from '../../../../src/features/messaging/topic/topic.ts'
import { holdfast } from '../../../../src/node/index.ts'
import { suspend } from '../../coordination/leases/suspend.ts'

interface Engine {
  readonly url: string
  readonly driver: Driver<'logs' | 'records' | 'queues'>
}

const engines: Readonly<Record<'sqlite' | 'redis' | 'postgres', () => Promise<Engine>>> = {
  async sqlite() {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-topic-'))
    onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
    const url = join(folder, 'topic.db')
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

const program = fileURLToPath(new URL('topic.live-child.mjs', import.meta.url))
const patience = { timeout: 60_000, interval: 20 }

/** @param heard gets each line of the process, with its name. */
function member(args: readonly string[], heard: (line: string) => void): ChildProcess {
  const child = spawn(process.execPath, [program, ...args], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  onTestFinished(() => void child.kill('SIGKILL'))
  createInterface({ input: child.stdout }).on('line', heard)
  return child
}

async function openTopic({ driver }: Engine): Promise<Topic<string>> {
  const node = holdfast({ namespace: 'live', otherwise: driver, observe: [] })
  onTestFinished(() => node.stop())
  return topic<string>(node, 'events', { partitions: 4 })
}

function suite(name: keyof typeof engines): void {
  test('KO-2: a process stopped past its time is told, and another has gone on', async () => {
    const engine = await engines[name]()
    const events = await openTopic(engine)
    const old: string[] = []
    const stopped = member([name, engine.url], (line) => old.push(line))
    await expect.poll(() => old.includes('started'), patience).toBe(true)
    await events.send('slow', { id: 'contested' })
    await expect.poll(() => old.includes('begun contested'), patience).toBe(true)
    suspend(stopped, name === 'sqlite' ? engine.url : undefined)
    const next: string[] = []
    member([name, engine.url], (line) => next.push(line))
    await expect.poll(() => next.includes('begun contested'), patience).toBe(true)
    stopped.kill('SIGCONT')
    await expect.poll(() => next.includes('done contested'), patience).toBe(true)
    await expect.poll(() => old.includes('aborted contested'), patience).toBe(true)
    expect(old).not.toContain('done contested')
    const group = events.group('ledger')
    await expect.poll(async () => (await group.stats()).waiting, patience).toBe(0)
  })
}

describe('topics on SQLite', () => suite('sqlite'))
const engineSuite = engineSuiteWith(describe)
engineSuite('redis', 'topics on Redis', () => suite('redis'))
engineSuite('postgres', 'topics on Postgres', () => suite('postgres'))
