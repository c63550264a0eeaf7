/**
 * Messages sent and handled at once on NATS and Kafka: Holdfast, the broker's client used by hand, and as the floor the same
 * client that only sends. 64 senders in one process, 100 bytes, median of alternating rounds.
 *
 *   npm run build && node bench/brokers.mjs [rounds] [ms each] [senders]
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import process from 'node:process'
import { setTimeout as passMs } from 'node:timers/promises'
import { connect } from '@nats-io/transport-node'
import { holdfast } from 'holdfast'
import { kafka } from 'holdfast/drivers/kafka'
import { nats } from 'holdfast/drivers/nats'
import { sqlite } from 'holdfast/drivers/sqlite'
import { queue, topic } from 'holdfast/messaging'
import { kafkaServer, natsServer } from 'holdfast/testing/engines'
import kafkajs from 'kafkajs'

const [rounds = 3, roundMs = 1_000, senders = 64] = process.argv.slice(2).map(Number)
const folder = mkdtempSync(join(tmpdir(), 'holdfast-bench-'))
const body = 'x'.repeat(100)
const open = new Set()
const handled = ({ id }) => void open.delete(id)
const servers = await Promise.all([natsServer(), kafkaServer()])
const connection = await connect({ servers: servers[0].url })
const brokers = [new URL(servers[1].url).host]
const client = new kafkajs.Kafka({ brokers, logLevel: kafkajs.logLevel.NOTHING })

/** Each contestant gives `send(message)`, and calls `handled` for each message. */
async function ours(namespace, drivers) {
  const node = holdfast({
    namespace,
    ...drivers,
    otherwise: sqlite(join(folder, 'records.db')),
    observe: [],
  })
  const sink = drivers.logs ? topic(node, 'events') : queue(node, 'events')
  const source = drivers.logs ? sink.group('g') : sink
  source.consume(handled, { concurrency: senders })
  await node.start()
  return (message) => sink.send(message, drivers.logs ? { key: String(message.id % 100) } : {})
}

async function natsByHand(name, isFloor) {
  const ask = (subject, value) =>
    connection.request(subject, JSON.stringify(value), { timeout: 30_000 })
  await ask(`$JS.API.STREAM.CREATE.${name}`, { name, retention: 'workqueue' })
  if (isFloor) return (message) => ask(name, message).then(() => handled(message))
  function callback(_, message) {
    handled(message.json())
    message.respond()
  }
  connection.subscribe('pushed', { callback })
  const config = { durable_name: 'c', ack_policy: 'explicit', deliver_subject: 'pushed' }
  await ask(`$JS.API.CONSUMER.DURABLE.CREATE.${name}.c`, { stream_name: name, config })
  return (message) => ask(name, message)
}

async function kafkaByHand(topic, isFloor) {
  const admin = client.admin()
  const producer = client.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner })
  await Promise.all([admin.connect(), producer.connect()])
  await admin.createTopics({ topics: [{ topic, numPartitions: 16 }], waitForLeaders: false })
  while (!(await admin.listTopics()).includes(topic)) await passMs(50)
  const send = (message) =>
    producer.send({
      topic,
      messages: [{ key: String(message.id % 100), value: JSON.stringify(message) }],
    })
  if (isFloor) return (message) => send(message).then(() => handled(message))
  const consumer = client.consumer({ groupId: 'g' })
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  await consumer.run({
    partitionsConsumedConcurrently: 16,
    eachMessage: async ({ message }) => handled(JSON.parse(message.value)),
  })
  return send
}

const contestants = Object.entries({
  'NATS, sending only': await natsByHand('floor', true),
  'NATS, push consumer by hand': await natsByHand('peer', false),
  'NATS, holdfast queue': await ours('a', { queues: nats(connection) }),
  'NATS, holdfast topic': await ours('b', { logs: nats(connection) }),
  'KafkaJS, sending only, one request each': await kafkaByHand('floor', true),
  'KafkaJS, with eachMessage': await kafkaByHand('peer', false),
  'Kafka, holdfast topic over KafkaJS': await ours('c', { logs: kafka(client) }),
  'Kafka, holdfast topic over @platformatic/kafka': await ours('d', { logs: kafka(brokers) }),
}).map(([name, send]) => ({ name, send, rates: [] }))

let ids = 0
for (let round = 0; round <= rounds; round += 1) {
  for (const { send, rates } of contestants) {
    const [startedMs, before] = [performance.now(), ids]
    async function lane() {
      while (performance.now() < startedMs + roundMs) {
        open.add(++ids)
        await send({ id: ids, body })
      }
    }
    await Promise.all(Array.from({ length: senders }, lane))
    while (open.size > 0) await passMs(1)
    if (round > 0) rates.push(((ids - before) * 1_000) / (performance.now() - startedMs)) // the first one warms up
  }
}
for (const { name, rates } of contestants) {
  const median = rates.sort((one, other) => one - other)[Math.floor(rounds / 2)]
  console.log(`${name}: ${Math.round(median)} messages/s`)
}
await Promise.all(servers.map((server) => server.stop()))
rmSync(folder, { recursive: true, force: true })
process.exit()
