/**
 * Services in real processes, found through real engines, while processes are killed and stopped and the engine is away.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import { Redis } from 'ioredis'
import pg from 'pg'
import { afterEach, describe, expect, it } from 'vitest'
import { leased, membership } from '../../../../src/api/coordination.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { redis } from '../../../../src/api/drivers/redis.ts'
import { client, discovery, procedure, roundRobin, service } from '../../../../src/api/services.ts'
import {
  type EngineServer,
  engineSuiteWith,
  postgresServer,
  redisServer,
} from '../../../../src/api/testing/engines.ts'
import { type HoldfastOptions, holdfast } from '../../../../src/node/index.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const program = fileURLToPath(new URL('served-process.live-child.mjs', import.meta.url))
const places = service('places', {
  procedures: { where: procedure<undefined, string>({ idempotent: true }) },
})
const children = new Set<ChildProcess>()
const ttlMs = 1_500

afterEach(() => {
  for (const child of children) child.kill('SIGKILL')
  children.clear()
})

async function start(engine: string, url: string, name: string): Promise<ChildProcess> {
  const child = spawn(process.execPath, [program, engine, url, name, String(ttlMs)], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  children.add(child)
  await once(child.stdout, 'data')
  return child
}

async function holds(
  engine: string,
  server: EngineServer,
  otherwise: NonNullable<HoldfastOptions['otherwise']>,
): Promise<void> {
  const node = holdfast({ namespace: 'killed', process: 'caller', observe: [], otherwise })
  const listed = discovery(node, 'places')
  const hosts = membership(node, 'hosts', { detector: leased({ ttlMs }) })
  await node.start()
  const names = (): string => {
    const found = listed.current().map(({ instance }) => instance)
    const members = hosts.current().map((member) => member.process)
    return `${found.toSorted()} ${members}`
  }
  const shows = (expected: string): Promise<void> =>
    expect.poll(names, { timeout: 20_000, interval: 50 }).toBe(expected)

  const [one, two] = [
    await start(engine, server.url, 'one'),
    await start(engine, server.url, 'two'),
  ]
  await shows('one,two one,two')
  const caller = client(node, places, { timeoutMs: 5_000, balancer: roundRobin() })
  const responded = async (): Promise<string> => {
    const results = new Set<string>()
    for (let call = 0; call < 10; call++) results.add(await caller.where())
    return String([...results].toSorted())
  }
  expect(await responded()).toBe('one,two')

  // Killed: calls go on at once, and it is off the lists after its time.
  one.kill('SIGKILL')
  expect(await responded()).toBe('two')
  await shows('two two')

  // Stopped for longer than its time, and awake again: it comes back by itself, under the same id.
  const [before] = listed.current()
  await start(engine, server.url, 'three')
  await shows('three,two three,two')
  two.kill('SIGSTOP')
  await shows('three three')
  two.kill('SIGCONT')
  await shows('three,two three,two')
  expect(listed.current().map(({ id }) => id)).toContain(before?.id)

  // Without the engine the list stays, and so do the calls.
  await server.kill()
  await expect
    .poll(() => hosts.current().map(({ state }) => state), { timeout: 20_000, interval: 50 })
    .toEqual(['suspect', 'suspect'])
  expect(await responded()).toBe('three,two')
  await server.restart()
  // If all sessions ended meanwhile, discovery holds everybody who vanished of late, also the dead one.
  await expect
    .poll(names, { timeout: 20_000, interval: 50 })
    .toMatch(/^(one,)?three,two three,two$/)
  await expect.poll(responded, { timeout: 20_000 }).toBe('three,two')

  await node.stop()
}

engineSuite('redis', 'services found through Redis', () => {
  it('RG-1, RG-3: lists follow processes that die and return, and outlive the engine', async () => {
    await using server = await redisServer()
    const connection = new Redis(server.url, { lazyConnect: true })
    await holds('redis', server, redis(connection))
    connection.disconnect()
  })
})

engineSuite('postgres', 'services found through Postgres', () => {
  it('RG-1, RG-3: lists follow processes that die and return, and outlive the engine', async () => {
    await using server = await postgresServer()
    const pool = new pg.Pool({ connectionString: server.url })
    pool.on('error', () => {}) // its server was stopped
    await holds('postgres', server, postgres(pool))
    await pool.end()
  })
})
