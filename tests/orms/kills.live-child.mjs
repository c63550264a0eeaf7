/**
 * A service that places its share of the orders through an outbox, and counts each order's message through an inbox. After
 * a restart it continues with the orders that are missing.
 */
import process from 'node:process'
import { setTimeout as sleep } from 'node:timers/promises'
import { mysql } from '../../dist/api/drivers/mysql.js'
import { postgres } from '../../dist/api/drivers/postgres.js'
import { inbox, outbox, queue } from '../../dist/api/messaging.js'
import { holdfast } from '../../dist/index.js'
import { orms } from './orms.mjs'

const { orm: name, dialect, url, schema, first, count } = JSON.parse(process.argv[2])
process.on('disconnect', () => process.exit())
const orm = await orms[name]({ dialect, url }, 6)
const otherwise =
  dialect === 'postgres'
    ? postgres(url, { schema, migrate: false })
    : mysql(url, { migrate: false })
const node = holdfast({ namespace: 'shop', otherwise, observe: [] })
const [orders, events, seen] = [queue(node, 'orders'), outbox(node, 'events'), inbox(node, 'seen')]

const handle = (item, { id }) =>
  orm.transact(async (tx) => {
    if (await seen.first(tx, id)) await orm.add(tx, item)
    else process.send('repeated')
  })
orders.consume(handle, { concurrency: 3, ttlMs: 5_000 })
await node.start()

const placed = new Set((await orm.items()).map(({ id }) => id))
const missing = Array.from({ length: count }, (_, index) => first + index).filter(
  (number) => !placed.has(`order-${number}`),
)
const rollBack = new Error('rolled back on purpose')

async function place(number) {
  if (number % 10 === 0) {
    const ghost = (tx) => events.send(tx, orders, 'ghost').then(() => Promise.reject(rollBack))
    await orm.transact(ghost).catch(() => {})
  }
  // The message comes first, so the duplicate key of a repeated order has to take it back.
  await orm.transact(async (tx) => {
    await events.send(tx, orders, `order-${number}`)
    await orm.insert(tx, `order-${number}`)
  })
}

async function lane() {
  for (let number = missing.shift(); number !== undefined; number = missing.shift()) {
    try {
      await place(number)
      process.send('placed')
    } catch (error) {
      if (/unique constraint|duplicate entry/i.test(error.message)) continue
      missing.push(number)
      await sleep(200)
    }
  }
}
await Promise.all([lane(), lane(), lane()])
