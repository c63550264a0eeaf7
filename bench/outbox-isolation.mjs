// How much a frozen destination of an outbox delays the others, with both relays. A broker stops answering, with a backlog of
// 100,000 messages ahead. The time runs from the commit until the handler of a topic on Postgres. The aim is a ratio of at most 2.
//
//   node bench/outbox-isolation.mjs [table | decoding]
import { holdfast } from 'holdfast'
import { logicalDecoding, postgres } from 'holdfast/drivers/postgres'
import { redis } from 'holdfast/drivers/redis'
import { outbox, queue, topic } from 'holdfast/messaging'
import { postgresServer, redisServer } from 'holdfast/testing/engines'
import pg from 'pg'
import { now, quantiles, sleep } from './peers/lib.mjs'

const server = await postgresServer()
const pool = new pg.Pool({ connectionString: server.url, max: 10 })

async function measure(namespace, options) {
  const broker = await redisServer()
  const engines = { queues: redis(broker.url), otherwise: postgres(pool) }
  const node = holdfast({ namespace, ...engines, observe: [] })
  const events = outbox(node, 'events', options)
  const [mails, audit] = [queue(node, 'mails'), topic(node, 'audit', { partitions: 1 })]
  let arrived
  audit.group('audit').consume(() => arrived(), { concurrency: 1 })
  await node.start()

  async function deliver() {
    const arrival = new Promise((resolve) => {
      arrived = resolve
    })
    const tx = await pool.connect()
    await tx.query('begin')
    await events.send(tx, mails, 1)
    await events.send(tx, audit, 1)
    const startMs = now()
    await tx.query('commit')
    tx.release()
    await arrival
    return now() - startMs
  }
  async function sample(count) {
    const delays = []
    for (; delays.length < count; await sleep(50)) delays.push(await deliver())
    return quantiles(delays)
  }

  await sample(20)
  const healthy = await sample(100)
  await broker.pause()
  await deliver()
  await pool.query(
    `insert into holdfast_outbox (outbox, target, id, message, at)
      select outbox, target, id || n, message, at from generate_series(1, 100000) as n,
        (select * from holdfast_outbox where outbox = $1 and target = 'queue/mails' limit 1) as one`,
    [`${namespace}/events`],
  )
  const frozen = await sample(150)
  console.log(
    JSON.stringify({ relay: namespace, healthy, frozen, ratio: frozen.p50 / healthy.p50 }),
  )
  await pool.query('truncate holdfast_outbox')
  await broker.resume()
  await node.stop({ drainMs: 0 })
  await broker.stop()
}

const [only] = process.argv.slice(2)
if (only !== 'decoding') await measure('table', {})
if (only !== 'table') await measure('decoding', { from: logicalDecoding(pool) })
await pool.end()
await server.stop()
