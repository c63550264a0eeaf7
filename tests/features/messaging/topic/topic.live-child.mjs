// A process of a group for the tests to stop. It runs the built package, as a user's would.
import { writeSync } from 'node:fs'
import { setTimeout as passMs } from 'node:timers/promises'
import { topic } from '../../../../dist/api/messaging.js'
import { holdfast } from '../../../../dist/index.js'

const [engine, url] = process.argv.slice(2)
const say = (text) => writeSync(1, `${text}\n`)

async function driver() {
  if (engine === 'sqlite')
    return (await import('../../../../dist/api/drivers/sqlite.js')).sqlite(url)
  if (engine === 'redis') {
    const { Redis } = await import('ioredis')
    const { redis } = await import('../../../../dist/api/drivers/redis.js')
    return redis(new Redis(url, { lazyConnect: true }))
  }
  const { default: pg } = await import('pg')
  const { postgres } = await import('../../../../dist/api/drivers/postgres.js')
  const pool = new pg.Pool({ connectionString: url })
  pool.on('error', () => {})
  return postgres(pool)
}

const node = holdfast({ namespace: 'live', otherwise: await driver(), observe: [] })
const events = topic(node, 'events', { partitions: 4 })
events.group('ledger').consume(
  async (_event, { id, signal }) => {
    say(`begun ${id}`)
    await passMs(700)
    await passMs(20) // after a stop, all timers are due at once
    say(`${signal.aborted ? 'aborted' : 'done'} ${id}`)
  },
  { concurrency: 4, ttlMs: 1_000, attemptsMax: 2 },
)
await node.start()
say('started')
process.once('SIGTERM', () => node.stop())
