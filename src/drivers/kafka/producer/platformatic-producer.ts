/**
 * The idempotent `Producer` of `@platformatic/kafka`.
 */
import { brokerTimeoutMs } from '../client.ts'
import { connected } from '../platformatic-client.ts'
import type { PlatformaticSource } from '../source.ts'
import type { KafkaProducer } from './producer.ts'

export function platformaticProducer(source: PlatformaticSource, topic: string): KafkaProducer {
  // `idempotent` is set for each call: in the constructor it would turn on endless retries.
  const { client, close } = connected(
    source,
    (options) =>
      new source.library.Producer({
        ...options,
        timeout: brokerTimeoutMs,
        repeatOnStaleMetadata: false,
        metadataMaxAge: Number.MAX_SAFE_INTEGER,
      }),
  )
  return {
    async leaders(partitions, isRetry) {
      const producer = await client()
      const known = producer.currentMetadata?.topics.get(topic)?.partitions ?? []
      const forceUpdate = isRetry || partitions.some((one) => one >= known.length)
      const { brokers, topics } = await producer.metadata({ topics: [topic], forceUpdate })
      if (producer.producerId === undefined) await producer.initIdempotentProducer({})
      return new Map(
        partitions.map((partition) => {
          // The library would take the partition modulo those that it knows.
          const leader = topics.get(topic)?.partitions[partition]?.leader ?? -1
          if (brokers.has(leader)) return [partition, leader]
          throw Object.assign(new Error(`partition ${partition} has no leader`), {
            apiId: 'LEADER_NOT_AVAILABLE',
          })
        }),
      )
    },
    async send(batches) {
      const messages = [...batches].flatMap(([partition, records]) =>
        records.map(({ key, value, headers }) => ({
          ...{ topic, partition, key, value },
          headers: new Map(headers.map(([name, bytes]) => [Buffer.from(name), bytes])),
        })),
      )
      const { offsets = [] } = await (await client()).send({ messages, idempotent: true, acks: -1 })
      return new Map(offsets.map(({ partition, offset }) => [partition, Number(offset)]))
    },
    close,
  }
}
