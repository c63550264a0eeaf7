// `expressRateLimitStore` beside rate-limit-redis on Redis, and beside rate-limiter-flexible on Postgres. Each call counts one hit.
// Needs a build, and `npm ci` in bench/peers.
//
//   node bench/rate-limit-stores.mjs [--seconds 1] [--rounds 3]
import { createRequire } from 'node:module'
import { holdfast } from 'holdfast'
import { postgres } from 'holdfast/drivers/postgres'
import { redis } from 'holdfast/drivers/redis'
import { expressRateLimitStore } from 'holdfast/stores'
import { Redis } from 'ioredis'
import pg from 'pg'
import { bench, load, postgresServer, redisServer, version } from './peers/lib.mjs'

const requirePeer = createRequire(new URL('./peers/', import.meta.url))
const windowMs = 60_000

const measure = (callers, keys) => ({
  metric: `${callers}-callers-${keys}-keys`,
  unit: 'hits/s',
  better: 'higher',
  run({ hit }, ms) {
    let hits = 0
    return load(ms, callers, () => hit(`user-${hits++ % keys}`))
  },
})

async function compare(driver, peer, hit) {
  const node = holdfast({ namespace: 'bench', otherwise: driver, observe: [] })
  const store = expressRateLimitStore(node, 'api')
  store.init({ windowMs })
  await store.increment('first')
  await bench({
    subject: `rate-limit-stores-${driver.name}`,
    contestants: [
      { name: peer, version: version(peer), floor: true, open: async () => ({ hit }) },
      { name: 'holdfast', open: async () => ({ hit: store.increment }) },
    ],
    measures: [measure(64, 1), measure(64, 10_000), measure(1, 10_000)],
  })
  await node.stop()
}

{
  const server = await redisServer()
  const client = new Redis(server.port, '127.0.0.1')
  const { RedisStore } = requirePeer('rate-limit-redis')
  const store = new RedisStore({ sendCommand: (...command) => client.call(...command) })
  await store.init({ windowMs })
  await compare(redis(client), 'rate-limit-redis', (key) => store.increment(key))
  client.disconnect()
  await server.stop()
}
{
  const server = await postgresServer()
  const pool = new pg.Pool({ connectionString: server.url }).on('error', () => {})
  const { RateLimiterPostgres } = requirePeer('rate-limiter-flexible')
  const limiter = await new Promise((resolve, reject) => {
    const options = { storeClient: pool, points: 1e9, duration: windowMs / 1_000 }
    const created = new RateLimiterPostgres(options, (error) =>
      error ? reject(error) : resolve(created),
    )
  })
  await compare(postgres(pool), 'rate-limiter-flexible', (key) => limiter.consume(key))
  await pool.end()
  await server.stop()
}
