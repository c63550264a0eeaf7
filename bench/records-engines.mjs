/**
 * Writes of records in Redis and Postgres beside their floor, the plainest write that each client can send: median of
 * alternating rounds, one caller and 64 at once, 500 bytes. `node bench/records-engines.mjs [rounds] [ms each]`
 */
import process from 'node:process'
import { postgresServer, redisServer } from 'holdfast/testing/engines'
import { Redis } from 'ioredis'
import pg from 'pg'
import { nodeRuntime } from '../dist/api/runtime/nodejs.js'
import { schemaStatements } from '../dist/core/runtime/migrations/sql-statements.js'
import { createPostgresConnection } from '../dist/drivers/postgres/client.js'
import { postgresRecords } from '../dist/drivers/postgres/records.js'
import { postgresStoreSchema } from '../dist/drivers/postgres/server/schema.js'
import { createRedisConnection } from '../dist/drivers/redis/client.js'
import { redisRecords } from '../dist/drivers/redis/records.js'

const [rounds = 7, roundMs = 300] = process.argv.slice(2).map(Number)
const { timers } = nodeRuntime()
const options = { namespace: 'bench', timers }
const value = JSON.stringify('v'.repeat(498))

/** Each caller writes a record of its own, each time by the version that it wrote last. */
function puts(records, more = {}) {
  const versions = new Map()
  return async (caller) => {
    const expected = versions.get(caller) ?? 'absent'
    const write = { space: 's', key: `k${caller}`, value, expected, ...more }
    versions.set(caller, await records.put(write))
  }
}
const adds = (records) => (caller) => records.add('s', `n${caller}`, { by: 1 })
const sharedAdds = (records) => () => records.add('s', 'shared', { by: 1 })

async function measure(engine, contestants) {
  for (const callers of [1, 64]) {
    const rates = Object.fromEntries(Object.keys(contestants).map((name) => [name, []]))
    for (let round = 0; round <= rounds; round += 1) {
      for (const [name, call] of Object.entries(contestants)) {
        const startedMs = performance.now()
        let calls = 0
        const work = async (caller) => {
          for (; performance.now() < startedMs + roundMs; calls += 1) await call(caller)
        }
        await Promise.all(Array.from({ length: callers }, (_, caller) => work(caller)))
        const rate = (calls * 1000) / (performance.now() - startedMs)
        if (round > 0) rates[name].push(rate) // the first one warms up
      }
    }
    const median = (all) => all.toSorted((one, two) => one - two)[Math.floor(all.length / 2)]
    const floor = median(rates.floor)
    const cells = Object.entries(rates).map(([name, all]) => {
      return `${name} ${Math.round(median(all))}/s (${(median(all) / floor).toFixed(2)})`
    })
    console.log(`${engine}, ${callers} at once: ${cells.join(', ')}`)
  }
}

const redis = await redisServer()
const client = new Redis(redis.url)
client.on('error', () => {}) // its server was stopped
const inRedis = redisRecords(createRedisConnection(client, { timers }), options)
await measure('Redis', {
  floor: (caller) => client.set(`floor${caller}`, value),
  put: puts(inRedis),
  add: adds(inRedis),
  'add to one': sharedAdds(inRedis),
})
await redis.stop()

const postgres = await postgresServer()
const pool = new pg.Pool({ connectionString: postgres.url, max: 10 })
pool.on('error', () => {}) // its server was stopped
const connection = createPostgresConnection(pool, { timers })
const storeScript = schemaStatements(postgresStoreSchema, 'postgres').join(';')
await connection.migrate(`${storeScript}; create table plain (key text primary key, value text)`)
const text = `insert into plain values ($1, $2) on conflict (key) do update set value = excluded.value`
const inPostgres = postgresRecords(connection, options)
await measure('Postgres', {
  floor: (caller) => pool.query({ name: 'floor', text, values: [`k${caller}`, value] }),
  put: puts(inPostgres),
  add: adds(inPostgres),
  'add to one': sharedAdds(inPostgres),
})
await postgres.stop()
process.exit()
