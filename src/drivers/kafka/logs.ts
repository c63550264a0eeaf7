/**
 * Logs in Kafka. Appends wait for all replicas in sync, and only one request for a partition is under way, which keeps the
 * order of a key.
 */

import { ClosedError } from '../../core/errors/errors.ts'
import type { DriverContext } from '../../core/ports/driver.ts'
import { processHold } from '../../core/runtime/lifecycle/process-hold.ts'
import type { Outages } from '../shared/connection/outages.ts'
import type { OffsetLog } from '../shared/logs/offset-log.ts'
import type { LogIdentity } from '../shared/logs/record-groups.ts'
import { latest } from './client.ts'
import { kafkaCluster } from './cluster.ts'
import { kafkaJsClient } from './kafkajs-client.ts'
import type { KafkaNames } from './names.ts'
import { platformaticClient } from './platformatic-client.ts'
import { topicDelivery } from './producer/delivery.ts'
import { javaPartition } from './producer/partitioner.ts'
import { kafkaProducer, type ProducerState } from './producer/producer.ts'
import { type TopicWriter, topicWriter } from './producer/writer.ts'
import { offsetsAt, readBounds, readPages } from './reading/pages.ts'
import { readAhead } from './reading/read-ahead.ts'
import { watchEnds } from './reading/watch.ts'
import { toBuffer } from './record-codec.ts'
import type { KafkaSource } from './source.ts'
import { kafkaTopics } from './topics.ts'

export interface KafkaLogsOptions {
  readonly source: KafkaSource
  readonly names: KafkaNames
  readonly outages: Outages
  readonly retryForMs?: number | undefined
}

export function kafkaLogs(
  { source, names, outages, retryForMs = 30_000 }: KafkaLogsOptions,
  context: DriverContext,
): OffsetLog & { close(): void } {
  const { runtime } = context
  const newClient = () =>
    source.kind === 'kafkajs' ? kafkaJsClient(source.kafka) : platformaticClient(source)
  const cluster = kafkaCluster(newClient, runtime.timers)
  const topics = kafkaTopics(cluster, names, context)
  const ahead = readAhead(runtime.clock)
  const hold = processHold(runtime.timers)
  const writers = new Map<string, TopicWriter>()
  const identities = new Map<string, LogIdentity>()
  let isClosed = false

  function getWriter(topic: string): TopicWriter {
    if (isClosed) throw new ClosedError('the logs were closed')
    const cached = writers.get(topic)
    if (cached !== undefined) return cached
    const newProducer = (state: ProducerState) => kafkaProducer(newClient(), topic, state)
    const outage = outages(`sending to the Kafka topic ${topic}`)
    const writer = topicWriter(topicDelivery({ topic, runtime, retryForMs, outage, newProducer }))
    writers.set(topic, writer)
    return writer
  }

  async function identity(log: string): Promise<LogIdentity> {
    const { id, leaders } = await cluster.metadata(names.topic(log))
    const before = identities.get(log)
    if (before !== undefined && before.id !== id) ahead.clear()
    const current = { id, partitions: leaders.size }
    identities.set(log, current)
    return current
  }

  return {
    capabilities: {
      openTransactions: 'all',
      lengthMax: 'refused',
      durability: 'the loss of all but one in-sync replica; not a power cut of all',
    },
    declare: topics.declare,
    identity,
    isExisting: names.isExisting,
    countPartitions: async (log) => (await identity(log)).partitions,
    partitionOf: (log, { key }, partitions) =>
      key !== undefined && names.isExisting(log)
        ? javaPartition(toBuffer(key), partitions)
        : undefined,
    async append(log, entries) {
      const topic = names.topic(log)
      const results = await hold.during(
        getWriter(topic).append(entries, topics.batchBytesMax(topic)),
      )
      return results.map((result) => (typeof result === 'number' ? result : Promise.reject(result)))
    },
    read: (log, requests) => readPages(cluster, ahead, names.topic(log), requests),
    dropCachedEntries: () => ahead.clear(),
    bounds: (log, partitions) => readBounds(cluster, names.topic(log), partitions),
    async offsetAt(log, partition, timeMs) {
      const at = async (time: number) =>
        (await offsetsAt(cluster, names.topic(log), [partition], time)).get(partition) ?? 0
      const end = await at(latest) // first: what is appended between the two lies behind it
      const offset = await at(timeMs)
      return offset < 0 ? end : offset
    },
    listen(log, listener) {
      const topic = names.topic(log)
      const outage = outages(`the watch of the Kafka topic ${topic}`)
      const partitions = () => identities.get(log)?.partitions ?? 0
      return watchEnds({ newClient, runtime, topic, listener, outage, partitions })
    },
    close() {
      isClosed = true
      for (const writer of writers.values()) writer.close()
      cluster.close()
      ahead.clear()
    },
  }
}
