// A process that aggregates sales, and sends itself a signal after it has committed results and sent only some of them.
import { writeSync } from 'node:fs'
import { holdfast } from 'holdfast'
import { aggregation, sliding, sum } from 'holdfast/compute'
import { postgres } from 'holdfast/drivers/postgres'
import { redis } from 'holdfast/drivers/redis'
import { sqlite } from 'holdfast/drivers/sqlite'
import { topic } from 'holdfast/messaging'
import { Redis } from 'ioredis'
import pg from 'pg'

const [url, signal] = process.argv.slice(2)
const drivers = {
  postgres: () => postgres(new pg.Pool({ connectionString: url }).on('error', () => {})),
  redis: () => redis(new Redis(url)),
}
const driver = drivers[url.split(':')[0]]?.() ?? sqlite(url)
const event = (name) => writeSync(1, `${name}\n`)

async function open(context) {
  const stores = await driver.open(context)
  let struck
  async function append(log, entry) {
    if (struck) return struck.then(() => stores.logs.append(log, entry))
    struck = stores.logs.append(log, entry).finally(() => {
      event('struck')
      process.kill(process.pid, signal)
    })
    return struck
  }
  return { ...stores, logs: { ...stores.logs, append } }
}

const node = holdfast({ namespace: 'shop', otherwise: { ...driver, open }, observe: [{ event }] })
aggregation(node, 'revenue', {
  from: topic(node, 'sales'),
  at: ({ at }) => at,
  key: ({ key }) => key,
  value: ({ cents }) => cents,
  summary: sum(),
  window: sliding({ sizeMs: 200, everyMs: 100 }),
  lateMaxMs: 50,
  quietMs: Infinity,
  ttlMs: 2_000,
})
await node.start()
process.once('SIGTERM', () => node.stop().then(() => event('ended')))
