// Caches: a hot read, a read that misses memory and hits Redis, 1,000 callers missing at once, and the cost of a miss.
// Instance: get(key) => value or a promise of it, set(key, value), fetch(key, load) => Promise<value>
// (get, or load once and keep). For `tier2`: open(env) gives an instance whose memory holds 10 entries.

import { BentoCache, bentostore } from 'bentocache'
import { memoryDriver } from 'bentocache/drivers/memory'
import { redisDriver } from 'bentocache/drivers/redis'
import { holdfast } from 'holdfast'
import * as data from 'holdfast/data'
import { redis as redisEngine } from 'holdfast/drivers/redis'
import { Redis } from 'ioredis'
import Keyv from 'keyv'
import { LRUCache } from 'lru-cache'
import { createClient } from 'redis'
import { bench, check, load, now, redisServer, sleep, version } from './lib.mjs'

const KEYS = Array.from({ length: 10_000 }, (_, i) => `user:${i}`)
const VALUE = { id: 1, name: 'Ada Lovelace', email: 'ada@example.org', roles: ['admin', 'author'] }

const server = await redisServer()

/** Always over Redis, so a stampede also pays for the right to fill. */
const ours = (near) => async () => {
  const client = new Redis(server.port, { lazyConnect: true })
  const node = holdfast({
    namespace: near ? near.eviction + near.entriesMax : 'shared',
    cache: redisEngine(client),
  })
  let source = async () => VALUE
  const cache = data.cache(node, 'users', { freshMs: 3_600_000, near, load: () => source() })
  await cache.warm(KEYS)
  source = async () => check(false, 'Redis has it, nothing is loaded')
  const fetch = (key, load) => {
    source = load
    return cache.get(key)
  }
  // A near copy is made by reading.
  return { get: cache.get, set: (key) => cache.get(key), fetch, close: () => node.stop() }
}
const contestant = (near) => ({
  name: `holdfast ${near.eviction}`,
  version: version('holdfast'),
  open: ours(near),
})

// ---- memory

const map = async () => {
  const values = new Map()
  const loading = new Map()
  const fetch = async (key, load) => {
    if (values.has(key)) return values.get(key)
    if (!loading.has(key))
      loading.set(
        key,
        load().finally(() => loading.delete(key)),
      )
    const value = await loading.get(key)
    values.set(key, value)
    return value
  }
  return {
    sync: true,
    get: (key) => values.get(key),
    set: (key, value) => values.set(key, value),
    fetch,
  }
}
const lru = async () => {
  const cache = new LRUCache({
    max: 20_000,
    ttl: 60_000,
    fetchMethod: (key, stale, { context }) => context(),
  })
  const fetch = (key, load) => cache.fetch(key, { context: load })
  return {
    sync: true,
    get: (key) => cache.get(key),
    set: (key, value) => cache.set(key, value),
    fetch,
  }
}
const bentoMemory = (serialize) => async () => {
  const store = bentostore().useL1Layer(memoryDriver({ maxItems: 20_000, serialize }))
  const bento = new BentoCache({ default: 'm', ttl: '60s', stores: { m: store } })
  const fetch = (key, load) => bento.getOrSet({ key, factory: load })
  const get = (key) => bento.get({ key })
  return {
    get,
    set: (key, value) => bento.set({ key, value }),
    fetch,
    close: () => bento.disconnectAll(),
  }
}
const keyv = async () => {
  const cache = new Keyv({ ttl: 60_000 })
  const fetch = async (key, load) => {
    const hit = await cache.get(key)
    if (hit !== undefined) return hit
    const value = await load()
    await cache.set(key, value)
    return value
  }
  return { get: (key) => cache.get(key), set: (key, value) => cache.set(key, value), fetch }
}

const hot = async (c, ms) => {
  for (const key of KEYS) await c.set(key, VALUE)
  check((await c.get(KEYS[7])).name === VALUE.name, 'the value comes back')
  let reads = 0
  const start = now()
  if (c.sync) while (now() - start < ms) for (const key of KEYS) reads += c.get(key) ? 1 : 0
  else
    while (now() - start < ms)
      for (let i = 0; i < 500; i++) reads += (await c.get(KEYS[(i * 19) % 10_000])) ? 1 : 0
  return { value: ((now() - start) * 1e6) / reads }
}

let herd = 0
const stampede = async (c, ms) => {
  let [loads, times, spent] = [0, 0, 0]
  for (const end = now() + ms; now() < end; times++) {
    const key = `herd:${herd++}`
    const load = async () => (loads++, await sleep(10), VALUE)
    const t = now()
    const got = await Promise.all(Array.from({ length: 1000 }, () => c.fetch(key, load)))
    spent += now() - t
    check(
      got.every((value) => value.name === VALUE.name),
      'everyone gets the value',
    )
  }
  return { value: spent / times, loads: loads / times }
}

const memory = [
  { name: 'Map', version: process.version, floor: true, open: map },
  { name: 'lru-cache', version: version('lru-cache'), open: lru },
  { name: 'bentocache memory', version: version('bentocache'), open: bentoMemory(true) },
  {
    name: 'bentocache memory, serialize: false',
    version: version('bentocache'),
    open: bentoMemory(false),
  },
  { name: 'keyv memory', version: version('keyv'), open: keyv },
  contestant(data.lru({ entriesMax: 20_000 })),
  contestant(data.lfu({ entriesMax: 20_000 })),
]
await bench({
  subject: 'cache',
  seconds: 0.2,
  rounds: 5,
  contestants: memory,
  measures: [
    { metric: 'hot-get', unit: 'ns/get', better: 'lower', run: hot },
    { metric: 'stampede-1000-loader-10ms', unit: 'ms', better: 'lower', run: stampede },
  ],
})

// ---- memory over Redis

const json = JSON.stringify(VALUE)
const rawGet = async ({ port }) => {
  const redis = new Redis(port)
  for (const key of KEYS) redis.set(`raw:${key}`, json)
  await redis.ping()
  return {
    get: async (key) => JSON.parse(await redis.get(`raw:${key}`)),
    close: () => redis.quit(),
  }
}
const rawNodeRedis = async ({ port }) => {
  const redis = await createClient({ socket: { port, host: '127.0.0.1' } }).connect()
  await Promise.all(KEYS.map((key) => redis.set(`nr:${key}`, json)))
  return {
    get: async (key) => JSON.parse(await redis.get(`nr:${key}`)),
    close: () => redis.close(),
  }
}
const bentoTwoTier = async ({ port }) => {
  const connection = new Redis(port)
  const open = (maxItems) =>
    new BentoCache({
      default: 'two',
      ttl: '1h',
      stores: {
        two: bentostore()
          .useL1Layer(memoryDriver({ maxItems }))
          .useL2Layer(redisDriver({ connection })),
      },
    })
  const writer = open(20_000)
  for (const key of KEYS) await writer.set({ key, value: VALUE })
  const reader = open(10) // 10,000 keys in turn through 10 places: memory never has it
  const loader = async () => check(false, 'Redis has it, nothing is loaded')
  return {
    get: (key) => reader.getOrSet({ key, factory: loader }),
    close: () => reader.disconnectAll(),
  }
}
const spread = (width) => (c, ms) =>
  load(ms, width, async (lane, i) => {
    const value = await c.get(KEYS[(lane * 151 + i) % KEYS.length])
    if (i === 0) check(value.name === VALUE.name, 'the value comes back')
  })
const rate = { unit: 'gets/s', better: 'higher' }
await bench({
  subject: 'cache',
  env: server,
  seconds: 0.4,
  rounds: 5,
  contestants: [
    { name: 'raw GET on ioredis', version: version('ioredis'), floor: true, open: rawGet },
    { name: 'raw GET on node-redis', version: version('redis'), floor: true, open: rawNodeRedis },
    { name: 'bentocache memory + redis', version: version('bentocache'), open: bentoTwoTier },
    contestant(data.lru({ entriesMax: 10 })),
    { name: 'holdfast without near', version: version('holdfast'), open: ours() },
  ],
  measures: [
    { metric: 'two-tier-redis-hit-1', ...rate, run: spread(1) },
    { metric: 'two-tier-redis-hit-64', ...rate, run: spread(64) },
  ],
})

// ---- misses

/** Instance: get(key) and getAll(keys), which load and store keys that are not cached. */
const oursCold = (name, loads) => ({
  name,
  version: version('holdfast'),
  async open({ port }) {
    const node = holdfast({ namespace: 'cold', cache: redisEngine(new Redis(port)) })
    const { get, getAll } = data.cache(node, 'users', { freshMs: 60_000, ...loads })
    return { get, getAll, close: () => node.stop() }
  },
})
const bentoCold = async ({ port }) => {
  const store = bentostore().useL2Layer(redisDriver({ connection: new Redis(port) }))
  const bento = new BentoCache({ default: 'cold', ttl: '60s', stores: { cold: store } })
  return {
    get: (key) => bento.getOrSet({ key, factory: async () => VALUE }),
    close: () => bento.disconnectAll(),
  }
}
let coldKeys = 0
const coldKey = () => `cold:${coldKeys++}`
const missTime = (width) => async (c, ms) => {
  const [keysBefore, before] = [coldKeys, process.cpuUsage()]
  await load(ms, width, async () => check((await c.get(coldKey())).id === 1, 'the value is loaded'))
  const { user, system } = process.cpuUsage(before)
  return { value: (user + system) / (coldKeys - keysBefore) }
}
const admin = new Redis(server.port)
const coldScripts = async (c) => {
  await admin.config('RESETSTAT')
  const values = await c.getAll(Array.from({ length: 1_000 }, coldKey))
  check(
    values.every(({ id }) => id === 1),
    'the values are loaded',
  )
  const calls = (await admin.info('commandstats')).matchAll(/cmdstat_eval\w*:calls=(\d+)/g)
  return { value: [...calls].reduce((sum, [, count]) => sum + Number(count), 0) }
}
const processorTime = { unit: 'µs of CPU/get', better: 'lower', warmMs: 2_000 }
await bench({
  subject: 'cache',
  env: server,
  rounds: 5,
  contestants: [
    {
      name: 'bentocache redis',
      version: version('bentocache'),
      open: bentoCold,
      skip: ['cold-get-all-1000'],
    },
    oursCold('holdfast load', { load: async () => VALUE }),
    oursCold('holdfast loadAll', {
      loadAll: async (keys) => new Map(keys.map((key) => [key, VALUE])),
    }),
  ],
  measures: [
    { metric: 'redis-miss-1', ...processorTime, run: missTime(1) },
    { metric: 'redis-miss-64', ...processorTime, run: missTime(64) },
    { metric: 'cold-get-all-1000', unit: 'scripts', better: 'lower', run: coldScripts },
  ],
})
await server.stop()
process.exit(0)
