/** Peak shaving: a burst overloads a database; a queue spreads it out, and loses nothing when its consumer crashes. (simulated) */
import { queue } from 'holdfast/messaging'
import { sleep } from 'holdfast/runtime'
import { inVirtualTime } from 'holdfast/testing'

const orderIds = Array.from({ length: 100 }, (_, id) => id)

/** It has ten connections, and a write holds one for a second. */
function slowDatabase() {
  const database = { writes: [], busy: 0, busyMax: 0 }
  database.write = async ({ timers }, id) => {
    if (database.busy === 10) throw new Error('too many connections')
    database.busyMax = Math.max(database.busyMax, ++database.busy)
    database.writes.push(id)
    await sleep(timers, 1_000)
    database.busy -= 1
  }
  return database
}

await inVirtualTime(async (world, runtime) => {
  const direct = slowDatabase()
  const ends = await Promise.allSettled(orderIds.map((id) => direct.write(runtime, id)))
  const failed = ends.filter(({ status }) => status === 'rejected').length
  console.log(`${orderIds.length} orders at once, straight to the database: ${failed} fail.`)

  const database = slowDatabase()
  const consumer = world.machine('worker').process('consumer', async (own) => {
    const node = world.node(own, { observe: [] })
    queue(node, 'orders').consume((id) => database.write(own, id), { concurrency: 5, ttlMs: 2_000 })
    await node.start()
    await new Promise(() => {})
  })
  const node = world.node(runtime, { observe: [] })
  const orders = queue(node, 'orders')
  await orders.sendAll(orderIds.map((payload) => ({ payload })))
  console.log('The same orders through a queue, to a consumer with five handlers:')
  await sleep(runtime.timers, 5_500)

  const { waiting, inFlight } = await orders.stats()
  console.log(
    `  The consumer is killed while ${waiting} wait and ${inFlight} are not acknowledged.`,
  )
  consumer.kill()
  database.busy = 0 // its connections close
  consumer.restart()
  await sleep(runtime.timers, 30_000)

  const stored = new Set(database.writes).size
  console.log(
    `  After its restart: ${stored} orders stored, ${database.writes.length - stored} of them twice.`,
  )
  console.log(`  The database had at most ${database.busyMax} writes at a time.`)
  await node.stop()
})
console.log(
  '\nNotice: redelivery prevents loss and causes duplicates. The example "outbox" removes them with an inbox.',
)
