// A consumer of a topic on Kafka for the tests to kill. It runs a built package: this one, or a release.

import { writeSync } from 'node:fs'
import { setTimeout as passMs } from 'node:timers/promises'
import { importEntry } from '../../golden/entry-point.mjs'

const { build, client, host, records, name, options, workMs } = JSON.parse(process.argv[2])
const load = (entry) => importEntry(build, entry)
const say = (text) => writeSync(1, `${text}\n`)
const [{ holdfast }, { topic }, { kafka }, { sqlite }] = await Promise.all(
  ['', 'messaging', 'drivers/kafka', 'drivers/sqlite'].map(load),
)

async function brokers() {
  if (client !== 'kafkajs') return [host]
  const { Kafka } = await import('kafkajs')
  return new Kafka({ brokers: [host], logLevel: 0, connectionTimeout: 5_000 })
}

const logs = kafka(await brokers(), options)
const node = holdfast({ namespace: 'shop', logs, otherwise: sqlite(records), observe: [] })
topic(node, name, { partitions: 4 })
  .group('billing')
  .consume(
    async (payload, { signal }) => {
      say(`begun ${payload}`)
      await passMs(workMs)
      await passMs(20) // after SIGSTOP, all timers are due at once
      say(`${signal.aborted ? 'aborted' : 'done'} ${payload}`)
    },
    { concurrency: 4, ttlMs: 6_000 },
  )
process.once('SIGTERM', () => node.stop())
await node.start()
say('started')
