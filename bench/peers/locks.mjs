// Locks on Redis, Postgres and SQLite: what one acquire + release costs, and how a lock travels along a line of
// waiters of one process. Holdfast runs as a user calls it, with tokens and renewals.
// Instance: lock(key, retryMs) => Promise<release: () => Promise>. `retryMs` undefined = the default.
import { randomUUID } from 'node:crypto'
import path from 'node:path'
import { LockFactory } from '@verrou/core'
import { RedisStore } from '@verrou/core/drivers/redis'
import { holdfast as open } from 'holdfast'
import { lock as locks } from 'holdfast/coordination'
import { postgres } from 'holdfast/drivers/postgres'
import { redis as redisDriver } from 'holdfast/drivers/redis'
import { sqlite } from 'holdfast/drivers/sqlite'
import { Redis } from 'ioredis'
import pg from 'pg'
import { createClient } from 'redis'
import { Mutex } from 'redis-semaphore'
import Redlock from 'redlock'
import { fastLockScript } from '../../dist/drivers/redis/lease-scripts.js'
import {
  bench,
  check,
  load,
  now,
  postgresServer,
  quantiles,
  redisServer,
  root,
  sleep,
  version,
} from './lib.mjs'
import { sqliteLocks } from './sqlite-floor.mjs'

const TTL = 30_000
const RELEASE = `if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end`

const rawIoredis =
  (options) =>
  async ({ port }) => {
    const redis = new Redis(port, options)
    redis.defineCommand('unlock', { numberOfKeys: 1, lua: RELEASE })
    const lock = async (key, retryMs = 10) => {
      const token = randomUUID()
      while ((await redis.set(key, token, 'PX', TTL, 'NX')) !== 'OK') await sleep(retryMs)
      return () => redis.unlock(key, token)
    }
    return { lock, close: () => redis.quit() }
  }

// Holdfast's own script with no library around it: what a fencing token costs in the server.
const rawFenced = async ({ port }) => {
  const redis = new Redis(port)
  redis.defineCommand('fenced', { numberOfKeys: 1, lua: fastLockScript })
  const lock = async (name) => {
    const [key, id] = [`fenced:${name}`, `${randomUUID()} `]
    const token = await redis.fenced(key, id, TTL)
    check(token > 0, 'the lock is free')
    return () => redis.fenced(key, String(token).padStart(16, '0') + id, 0)
  }
  return { lock, close: () => redis.quit() }
}

const rawNodeRedis = async ({ port }) => {
  const redis = createClient({ socket: { port, host: '127.0.0.1' } })
  await redis.connect()
  const sha = await redis.scriptLoad(RELEASE)
  const lock = async (key, retryMs = 10) => {
    const token = randomUUID()
    const take = () =>
      redis.set(key, token, { expiration: { type: 'PX', value: TTL }, condition: 'NX' })
    while ((await take()) !== 'OK') await sleep(retryMs)
    return () => redis.evalSha(sha, { keys: [key], arguments: [token] })
  }
  return { lock, close: () => redis.close() }
}

// The fastest way Redis itself can pass something along a line: one list element, BLPOP, RPUSH.
// One connection a waiter. Not a safe lock (a crash loses the element): a floor for hand-overs only.
const rawBlpop = async ({ port }) => {
  const pool = Array.from({ length: 40 }, () => new Redis(port))
  await Promise.all(pool.map((r) => r.ping()))
  const seeded = new Set()
  const lock = async (key) => {
    const redis = pool.pop()
    if (!seeded.has(key)) seeded.add(key) && (await redis.rpush(key, 't'))
    await redis.blpop(key, 0)
    return async () => {
      await redis.rpush(key, 't')
      pool.push(redis)
    }
  }
  return { lock, close: () => Promise.all(pool.map((r) => r.quit())) }
}

const redlock = async ({ port }) => {
  const redis = new Redis(port)
  const of = (settings) => new Redlock([redis], { retryCount: -1, ...settings })
  const plain = of({})
  const tuned = of({ retryDelay: 10, retryJitter: 2 })
  const lock = async (key, retryMs) => {
    const held = await (retryMs ? tuned : plain).acquire([key], TTL)
    return () => held.release()
  }
  return { lock, close: () => redis.quit() }
}

const redisSemaphore = async ({ port }) => {
  const redis = new Redis(port)
  const lock = async (key, retryInterval = 10) => {
    const mutex = new Mutex(redis, key, { lockTimeout: TTL, acquireTimeout: 60_000, retryInterval })
    await mutex.acquire()
    return () => mutex.release()
  }
  return { lock, close: () => redis.quit() }
}

const verrou = async ({ port }) => {
  const redis = new Redis(port)
  const store = new RedisStore({ connection: redis })
  const plain = new LockFactory(store)
  const tuned = new LockFactory(store, { retry: { delay: 10 } })
  const lock = async (key, retryMs) => {
    const held = (retryMs ? tuned : plain).createLock(key, TTL)
    check(await held.acquire(), 'verrou acquires')
    return () => held.release()
  }
  return { lock, close: () => redis.quit() }
}

let database
let pool
/** Postgres starts only if `--only` leaves a contestant that needs it. */
async function postgresPool() {
  database ??= await postgresServer()
  pool ??= new pg.Pool({ connectionString: database.url, max: 10 })
  return pool
}

async function rawPostgres() {
  await postgresPool()
  await pool.query('create table floor (name text primary key, id text)')
  const insert = { name: 'take', text: 'insert into floor values ($1, $2) on conflict do nothing' }
  const remove = { name: 'free', text: 'delete from floor where name = $1 and id = $2' }
  const lock = async (key) => {
    const values = [key, randomUUID()]
    await pool.query({ ...insert, values })
    return () => pool.query({ ...remove, values })
  }
  return { lock }
}

const holdfast = (leases) => async () => {
  const node = open({ namespace: 'bench', leases, observe: [] })
  const benchLock = locks(node, 'bench', { ttlMs: TTL })
  const lock = async (key) => {
    const held = await benchLock.acquire(key)
    return () => held.release()
  }
  return { lock, close: () => node.stop() }
}

const server = await redisServer()
const client = new Redis(server.port)
const admin = new Redis(server.port)
const handled = async () =>
  [...(await admin.info('commandstats')).matchAll(/cmdstat_(\S+):calls=(\d+)/g)]
    .filter(([, name]) => name !== 'info')
    .reduce((sum, [, , calls]) => sum + Number(calls), 0)

// One holder, 32 waiters who each want the key once. The holder lets go; the clock runs until the
// last of the 32 has had it. `inside` proves exclusion: all holders live in this process.
async function handover({ lock }, ms, retryMs) {
  const gaps = []
  let [spent, calls, lines] = [0, 0, 0]
  for (const end = now() + ms; now() < end; lines++) {
    const key = `line:${randomUUID()}`
    let inside = 0
    const release = await lock(key, retryMs)
    let last
    const waiter = async () => {
      const free = await lock(key, retryMs)
      check(++inside === 1, 'one holder at a time')
      const t = now()
      gaps.push(t - last)
      last = t
      inside--
      await free()
    }
    const before = await handled()
    const line = Array.from({ length: 32 }, waiter)
    await sleep(20)
    const t = (last = now())
    await release()
    await Promise.all(line)
    spent += now() - t
    calls += (await handled()) - before
  }
  return { value: (lines * 32 * 1000) / spent, ...quantiles(gaps), commands: calls / (lines * 32) }
}

const cycle =
  (width) =>
  async ({ lock }, ms) =>
    load(ms, width, async (lane, i) => (await lock(`k:${lane}:${i % 100}`))())

const handovers = ['handover-32-retry-10ms', 'handover-32-default']
const ours = { unit: 'ops/s', better: 'higher' }
await bench({
  subject: 'locks',
  env: server,
  seconds: 0.5,
  rounds: 5,
  contestants: [
    { name: 'raw SQLite', floor: true, group: 'sqlite', open: sqliteLocks('normal') },
    {
      name: 'holdfast on SQLite',
      group: 'sqlite',
      open: holdfast(sqlite(path.join(root, 'h.db'))),
    },
    { name: 'raw pg', floor: true, group: 'postgres', open: rawPostgres, skip: handovers },
    {
      name: 'holdfast on Postgres',
      group: 'postgres',
      open: async () => holdfast(postgres(await postgresPool()))(),
      skip: handovers,
    },
    { name: 'holdfast on Redis', open: holdfast(redisDriver(client)) },
    {
      name: 'raw ioredis',
      version: version('ioredis'),
      floor: true,
      open: rawIoredis(),
      skip: ['handover-32-default'],
    },
    {
      name: 'raw ioredis autopipelined',
      version: version('ioredis'),
      floor: true,
      open: rawIoredis({ enableAutoPipelining: true }),
      skip: ['cycle-1', 'handover-32-default', 'handover-32-retry-10ms'],
    },
    { name: 'fencing script alone', open: rawFenced, skip: ['cycle-64', ...handovers] },
    {
      name: 'raw node-redis',
      version: version('redis'),
      floor: true,
      open: rawNodeRedis,
      skip: ['handover-32-default'],
    },
    {
      name: 'raw BLPOP/RPUSH',
      version: version('ioredis'),
      floor: true,
      open: rawBlpop,
      skip: ['cycle-1', 'cycle-64'],
    },
    { name: 'redlock', version: version('redlock'), open: redlock },
    { name: 'redis-semaphore', version: version('redis-semaphore'), open: redisSemaphore },
    { name: 'verrou', version: version('@verrou/core'), open: verrou },
  ],
  measures: [
    { metric: 'cycle-1', ...ours, run: cycle(1) },
    { metric: 'cycle-64', ...ours, run: cycle(64) },
    // everyone polls each 10 ms; then everyone as it comes out of the box
    {
      metric: 'handover-32-retry-10ms',
      ...ours,
      unit: 'handovers/s',
      warmMs: 0,
      run: (c, ms) => handover(c, ms, 10),
    },
    {
      metric: 'handover-32-default',
      ...ours,
      unit: 'handovers/s',
      warmMs: 0,
      run: (c, ms) => handover(c, ms),
    },
  ],
})
await Promise.all([admin.quit(), client.quit(), pool?.end()])
await Promise.all([server.stop(), database?.stop()])
