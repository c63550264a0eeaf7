/**
 * `store` beside one command or statement for each call: node bench/peers/store.mjs [redis] [postgres]
 * `SECONDS_EACH` sets the length of a measurement, and `CALLERS` the concurrency.
 */
import pg from 'pg'
import { createClient } from 'redis'
import { store } from '../../dist/api/data.js'
import { postgres } from '../../dist/api/drivers/postgres.js'
import { redis } from '../../dist/api/drivers/redis.js'
import { postgresServer, redisServer } from '../../dist/api/testing/engines.js'
import { holdfast } from '../../dist/index.js'

const { SECONDS_EACH = 3, CALLERS = 64 } = process.env
const value = { user: 'ann', cart: ['soap', 'towel'], note: 'x'.repeat(150) }
const ttlMs = 3_600_000

const engines = {
  async redis() {
    const server = await redisServer()
    const client = await createClient({ url: server.url }).connect()
    const plain = {
      set: (key) => client.set(key, JSON.stringify(value), { PX: ttlMs }),
      get: async (key) => JSON.parse(await client.get(key)),
      replace: (key) => client.set(key, JSON.stringify(value), { PX: ttlMs, XX: true }),
      touch: (key) => client.pExpire(key, ttlMs),
    }
    return { server, plain, driver: redis(client), close: () => client.quit() }
  },
  async postgres() {
    const server = await postgresServer()
    const pool = new pg.Pool({ connectionString: server.url })
    await pool.query(
      'create table kv (k text primary key, v json, e timestamptz); create index on kv (e)',
    )
    const later = "now() + interval '1 hour'"
    const upsert = `insert into kv values ($1, $2, ${later}) on conflict (k) do update set v = $2, e = ${later}`
    const plain = {
      set: (key) => pool.query(upsert, [key, value]),
      get: (key) => pool.query('select v from kv where k = $1 and e > now()', [key]),
      replace: (key) => pool.query(`update kv set v = $2, e = ${later} where k = $1`, [key, value]),
      touch: (key) => pool.query(`update kv set e = ${later} where k = $1`, [key]),
    }
    return { server, plain, driver: postgres(pool), close: () => pool.end() }
  },
}

async function measure(call) {
  const [endMs, cpu] = [performance.now() + SECONDS_EACH * 1_000, process.cpuUsage()]
  let count = 0
  async function caller() {
    while (performance.now() < endMs) await call(`key-${count++ % 2_000}`)
  }
  await Promise.all(Array.from({ length: CALLERS }, caller))
  const { user, system } = process.cpuUsage(cpu)
  return `${Math.round(count / SECONDS_EACH)}/s (${((user + system) / count).toFixed(1)} µs of client CPU)`
}

for (const name of process.argv.length > 2 ? process.argv.slice(2) : Object.keys(engines)) {
  const { server, plain, driver, close } = await engines[name]()
  const node = holdfast({ namespace: 'bench', otherwise: driver, observe: [] })
  try {
    const entries = store(node, 'entries', { ttlMs })
    await node.start()
    for (const [method, call] of Object.entries(plain)) {
      const argument = method === 'set' || method === 'replace' ? value : undefined
      const ours = await measure((key) => entries[method](key, argument))
      console.log(`${name} ${method}: store ${ours}, plain ${await measure(call)}`)
    }
  } finally {
    await node.stop()
    await close()
    await server.stop()
  }
}
