// A process that begins sagas and takes up those of the dead, for the tests to kill. It runs the built package, as a
// user's would, and says each effect once it has happened.
import { writeSync } from 'node:fs'
import { setTimeout as passMs } from 'node:timers/promises'
import { saga } from '../../../../dist/api/transactions.js'
import { holdfast, refuse } from '../../../../dist/index.js'

const [engine, url, name, count] = process.argv.slice(2)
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

const effect =
  (verb) =>
  async (_input, { id, attempt }) => {
    await passMs(5 + 20 * Math.random())
    say(`${verb} ${id}`)
    return `${name} ${attempt}`
  }
const step = (verb) => ({ run: effect(verb), compensate: effect(`undo-${verb}`) })
const trip = saga(node, 'trip', { version: 1, ttlMs: 500 })
  .step('a', step('a'))
  .step('b', step('b'))
  .step('c', {
    run: async (input, context) => (input.refused ? refuse('no') : effect('c')(input, context)),
    pivot: true,
    refusalIsFinal: true, // it depends on the input alone, so no killed attempt can have succeeded
  })
await node.start()
say('started')
for (let index = 0; index < Number(count); index += 1) {
  const { id } = await trip.begin({ refused: index % 3 === 0 }, { id: `${name}-${index}` })
  say(`begun ${id}`)
}
