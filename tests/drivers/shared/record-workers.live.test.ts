/** Records worked off by real processes that are killed and stopped: every effect counts once. */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import { Redis } from 'ioredis'
import pg from 'pg'
import { afterEach, describe, expect, it } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { engineSuiteWith, postgresServer, redisServer } from '../../../src/api/testing/engines.ts'
import type { RecordStore } from '../../../src/core/ports/record-store.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { createPostgresConnection } from '../../../src/drivers/postgres/client.ts'
import { postgresRecords } from '../../../src/drivers/postgres/records.ts'
import { createRedisConnection } from '../../../src/drivers/redis/client.ts'
import { redisRecords } from '../../../src/drivers/redis/records.ts'
import { storeScript } from '../postgres/store-sql.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const runtime = nodeRuntime()
const { timers } = runtime
const options = { namespace: 'killed', timers }
const children = new Set<ChildProcess>()
const program = fileURLToPath(new URL('record-worker.live-child.mjs', import.meta.url))
const jobs = 400
const kills = 8

afterEach(killAll)

function killAll(): void {
  for (const child of children) child.kill('SIGKILL')
  children.clear()
}

async function start(engine: string, url: string, mode: string) {
  const child = spawn(process.execPath, [program, engine, url, mode], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  children.add(child)
  const next = async (): Promise<string> => String((await once(child.stdout, 'data'))[0]).trim()
  return { child, next, first: await next() }
}

async function worksOff(engine: string, url: string, records: RecordStore): Promise<void> {
  const keys = Array.from({ length: jobs }, (_, index) => `job-${index}`)
  const creation = { space: 'jobs', value: '{}', expected: 'absent', dueInMs: 0 } as const
  await Promise.all(keys.map((key) => records.put({ ...creation, key })))

  const stopped = await start(engine, url, 'stopped')
  expect(stopped.first).toBe('took 5')
  stopped.child.kill('SIGSTOP')
  const workers = [await start(engine, url, 'worker'), await start(engine, url, 'worker')]
  for (let kill = 0; kill < kills; kill += 1) {
    await sleep(timers, 10 + runtime.random.fraction('kill') * 60)
    workers[kill % 2]?.child.kill('SIGKILL')
    workers[kill % 2] = await start(engine, url, 'worker')
  }
  await expect
    .poll(async () => (await records.take('jobs', { limit: 1, holdMs: 1 })).nextInMs, {
      timeout: 30_000,
      interval: 100,
    })
    .toBeUndefined()

  stopped.child.kill('SIGCONT')
  stopped.child.stdin.write('go on\n')
  expect(await stopped.next(), 'a process that was stopped past its time').toBe('wrote 0')
  const all = await records.list('jobs', { limit: 1_000 })
  expect(all.filter(({ value }) => value === '"worker"').length).toBe(jobs)
  expect((await records.get('sums', 'effects'))?.value).toBe(String(jobs))
  killAll() // before their server goes
}

engineSuite('redis', 'workers on records in Redis', () => {
  it(`QU-1, IK-1: ${jobs} effects count once each, over ${kills} kills`, async () => {
    await using server = await redisServer()
    const client = new Redis(server.url, { lazyConnect: true })
    const connection = createRedisConnection(client, { timers })
    await worksOff('redis', server.url, redisRecords(connection, options))
    connection.close()
  })
})

engineSuite('postgres', 'workers on records in Postgres', () => {
  it(`QU-1, IK-1: ${jobs} effects count once each, over ${kills} kills`, async () => {
    await using server = await postgresServer()
    const pool = new pg.Pool({ connectionString: server.url })
    pool.on('error', () => {}) // its server was stopped
    const connection = createPostgresConnection(pool, { timers })
    await connection.migrate(storeScript)
    await worksOff('postgres', server.url, postgresRecords(connection, options))
    connection.close()
    await pool.end()
  })
})
