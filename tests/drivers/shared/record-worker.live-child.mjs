// A process that works off records, for the tests to kill and to stop. It runs the built package, as a user's would.
import { writeSync } from 'node:fs'
import { nodeRuntime } from '../../../dist/api/runtime/nodejs.js'

const [engine, url, mode] = process.argv.slice(2)
const { timers } = nodeRuntime()
const say = (line) => writeSync(1, `${line}\n`)

async function open() {
  const options = { namespace: 'killed', timers }
  if (engine === 'redis') {
    const { Redis } = await import('ioredis')
    const { createRedisConnection } = await import('../../../dist/drivers/redis/client.js')
    const { redisRecords } = await import('../../../dist/drivers/redis/records.js')
    return redisRecords(
      createRedisConnection(new Redis(url, { lazyConnect: true }), { timers }),
      options,
    )
  }
  const { default: pg } = await import('pg')
  const { createPostgresConnection } = await import('../../../dist/drivers/postgres/client.js')
  const { postgresRecords } = await import('../../../dist/drivers/postgres/records.js')
  const pool = new pg.Pool({ connectionString: url })
  pool.on('error', () => {}) // its server was stopped
  return postgresRecords(createPostgresConnection(pool, { timers }), options)
}

const records = await open()
const take = () => records.take('jobs', { limit: 5, holdMs: 400 })
const finish = ({ key, version: expected }) =>
  records.put({ space: 'jobs', key, value: `"${mode}"`, expected, dueInMs: 'never' })

if (mode === 'stopped') {
  const taken = await take()
  say(`took ${taken.records.length}`)
  await new Promise((resolve) => process.stdin.once('data', resolve))
  const versions = await Promise.all(taken.records.map(finish))
  say(`wrote ${versions.filter(Boolean).length}`)
} else {
  say('ready')
  for (;;) {
    const taken = await take()
    for (const record of taken.records) {
      await records.add('sums', 'effects', { by: 1, id: record.key })
      await finish(record)
    }
    if (taken.records.length === 0) await new Promise((resolve) => setTimeout(resolve, 20))
  }
}
