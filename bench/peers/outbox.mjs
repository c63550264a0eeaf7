// The outbox on Postgres, by its table and by logical decoding: from a commit to the handler of a queue.
// Beside it graphile-worker, whose jobs are written in the transaction and need no relay, and NOTIFY.
// An instance has: send(tx, id); it calls arrived(id).
//
// A message costs four commits or more (yours, into the queue, out of the outbox, the claim).
//
//   node bench/peers/outbox.mjs
import { Logger, run } from 'graphile-worker'
import { holdfast } from 'holdfast'
import { logicalDecoding, postgres } from 'holdfast/drivers/postgres'
import { outbox, queue } from 'holdfast/messaging'
import { postgresServer } from 'holdfast/testing/engines'
import pg from 'pg'
import { bench, load, median, now, sleep, version } from './lib.mjs'

const server = await postgresServer({ settings: { fsync: 'on', shared_buffers: '256MB' } })
const pool = new pg.Pool({ connectionString: server.url, max: 30 })
const waiting = new Map()
const arrived = (id) => waiting.get(id)()

const ours = (namespace, options) => ({
  name: `holdfast ${namespace}`,
  version: version('holdfast'),
  async open() {
    const node = holdfast({ namespace, otherwise: postgres(pool), observe: [] })
    const [orders, mail] = [queue(node, 'orders'), outbox(node, 'mail', options)]
    orders.consume(arrived, { concurrency: 16 })
    await node.start()
    return { send: (tx, id) => mail.send(tx, orders, id), close: () => node.stop() }
  },
})

async function graphile() {
  const runner = await run({
    connectionString: server.url,
    concurrency: 16,
    maxPoolSize: 16,
    noHandleSignals: true,
    logger: new Logger(() => () => {}),
    taskList: { order: ({ id }) => arrived(id) },
  })
  const send = (tx, id) => tx.query(`select graphile_worker.add_job('order', $1)`, [{ id }])
  return { send, close: () => runner.stop() }
}

async function notify() {
  const listener = await pool.connect()
  await listener.query('create table sent (id int); listen sent')
  listener.on('notification', ({ payload }) => arrived(Number(payload)))
  const send = (tx, id) => tx.query(`insert into sent values (${id}); notify sent, '${id}'`)
  return { send, close: () => listener.release(true) }
}

/** @returns the time from asking for the commit until the handler runs. */
async function deliver({ send }, openMs) {
  const id = waiting.size
  const arrival = new Promise((resolve) => waiting.set(id, resolve))
  const tx = await pool.connect()
  await tx.query('begin')
  await send(tx, id)
  if (openMs > 0) await sleep(openMs)
  const startMs = now()
  await tx.query('commit')
  tx.release()
  await arrival
  return now() - startMs
}

const latency = (openMs) => ({
  metric: `latency when the commit comes ${openMs} ms after the send`,
  unit: 'ms',
  better: 'lower',
  async run(instance, ms) {
    const samples = []
    await load(ms, 1, async () => samples.push(await deliver(instance, openMs)))
    return { value: median(samples) }
  },
})

await bench({
  subject: 'outbox',
  seconds: 0.7,
  contestants: [
    { name: 'insert and NOTIFY', floor: true, open: notify },
    { name: 'graphile-worker', version: version('graphile-worker'), open: graphile },
    ours('table'),
    ours('decoding', { from: logicalDecoding(pool) }),
  ],
  measures: [
    latency(0),
    latency(200),
    {
      metric: 'messages, 16 at a time',
      unit: 'per second',
      run: (instance, ms) => load(ms, 16, () => deliver(instance, 0)),
    },
  ],
})
await pool.end()
await server.stop()
