// The stores for Keyv and express-session, beside those that they replace, on Redis and on Postgres.
// Both sides have the same client library, and on Postgres a pool of ten connections.
import { promisify } from 'node:util'
import KeyvPostgres from '@keyv/postgres'
import KeyvRedis from '@keyv/redis'
import connectPg from 'connect-pg-simple'
import { RedisStore } from 'connect-redis'
import session from 'express-session'
import { holdfast } from 'holdfast'
import { postgres } from 'holdfast/drivers/postgres'
import { redis } from 'holdfast/drivers/redis'
import { expressSessionStore, keyvStore } from 'holdfast/stores'
import { Keyv } from 'keyv'
import pg from 'pg'
import { createClient } from 'redis'
import { bench, check, load, postgresServer, redisServer, version } from './lib.mjs'

const value = { user: 'ann', cart: ['soap', 'salt'], note: 'x'.repeat(200) }
const ttlMs = 3_600_000
const keysPerCaller = 20

function cacheOn(store) {
  const keyv = new Keyv({ store, throwOnErrors: true })
  const write = (key) => keyv.set(key, value, ttlMs)
  return { create: write, write, read: async (key) => check(await keyv.get(key), 'a hit') }
}

/** express-session calls `get` before a request, and after it `touch` or, if the session has changed, `set`. */
function sessionsOn(store) {
  const [get, set, touch] = ['get', 'set', 'touch'].map((name) =>
    promisify(store[name].bind(store)),
  )
  /** The library moves the cookie's expiry before both. */
  async function use(id) {
    const loaded = await get(id)
    loaded.cookie.expires = new Date(Date.now() + ttlMs)
    return loaded
  }
  return {
    create: (id) => set(id, { ...value, cookie: new session.Cookie({ maxAge: ttlMs }) }),
    read: async (id) => touch(id, await use(id)),
    write: async (id) => set(id, await use(id)),
  }
}

const measuresOf = (peerName) =>
  [64, 1].flatMap((callers) =>
    ['read', 'write'].map((call) => ({
      metric: `${call} by ${callers} beside ${peerName}`,
      unit: 'per second',
      run: (instance, ms) =>
        load(ms, callers, (lane, count) =>
          instance[call](`key-${lane * keysPerCaller + (count % keysPerCaller)}`),
        ),
    })),
  )

async function compare(wrap, ours, peerName, peer) {
  const contestants = [
    [peerName, peer],
    ['holdfast', ours],
  ].map(([name, store]) => ({
    name,
    version: version(name),
    floor: name === peerName,
    async open() {
      const instance = wrap(store)
      for (let key = 0; key < 64 * keysPerCaller; key++) await instance.create(`key-${key}`)
      return instance
    },
  }))
  await bench({
    subject: peerName,
    contestants,
    measures: measuresOf(peerName),
    seconds: 0.5,
    rounds: 5,
  })
}

const nodeOn = (records) => holdfast({ namespace: 'bench', records, observe: [] })

const url = `redis://127.0.0.1:${(await redisServer()).port}`
const connectRedis = () => createClient({ url }).connect()
const onRedis = nodeOn(redis(await connectRedis()))
await compare(cacheOn, keyvStore(onRedis, 'cache'), '@keyv/redis', new KeyvRedis(url))
const redisSessions = new RedisStore({ client: await connectRedis() })
await compare(sessionsOn, expressSessionStore(onRedis, 'sessions'), 'connect-redis', redisSessions)

const { url: uri } = await postgresServer()
const createPool = () => new pg.Pool({ connectionString: uri, max: 10 })
const onPostgres = nodeOn(postgres(createPool()))
await compare(cacheOn, keyvStore(onPostgres, 'cache'), '@keyv/postgres', new KeyvPostgres({ uri }))
const pgSessions = new (connectPg(session))({ pool: createPool(), createTableIfMissing: true })
await compare(
  sessionsOn,
  expressSessionStore(onPostgres, 'sessions'),
  'connect-pg-simple',
  pgSessions,
)
process.exit()
