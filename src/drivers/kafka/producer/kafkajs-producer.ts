/**
 * The idempotent producer of the user's KafkaJS.
 */
import { allReplicas, brokerTimeoutMs } from '../client.ts'
import type { KafkaJs } from '../kafkajs-client.ts'
import type { KafkaProducer } from './producer.ts'

interface Producer {
  connect(): Promise<void>
  disconnect(): Promise<void>
  send(request: object): Promise<{ partition: number; baseOffset: string }[]>
}

interface Placement {
  readonly message: { readonly partition: number }
  readonly partitionMetadata: readonly { readonly partitionId: number; readonly leader: number }[]
}

export function kafkaJsProducer(kafka: KafkaJs, topic: string): KafkaProducer {
  /** KafkaJS shows its leaders only to a partitioner. */
  let known: Placement['partitionMetadata'] = []
  const producer = (kafka as KafkaJs & { producer(options: object): Producer }).producer({
    idempotent: true,
    allowAutoTopicCreation: false,
    // No retries. KafkaJS refuses 0 for an idempotent producer.
    retry: { retries: Number.NaN },
    createPartitioner:
      () =>
      ({ message, partitionMetadata }: Placement) => {
        known = partitionMetadata
        return message.partition
      },
  })
  let connecting: Promise<void> | undefined
  let isClosed = false
  // A failure here leaves nothing to do: the sockets are given up either way.
  const disconnect = (): void => void producer.disconnect().catch(() => {})
  /** A call that is under way may connect again after `close`. */
  const closing = <Value>(call: Promise<Value>): Promise<Value> =>
    call.finally(() => isClosed && disconnect())

  return {
    async leaders(_, isRetry) {
      connecting ??= closing(producer.connect())
      await connecting.catch((error: unknown) => {
        connecting = undefined
        throw error
      })
      return new Map(isRetry ? [] : known.map(({ partitionId, leader }) => [partitionId, leader]))
    },
    async send(batches) {
      const messages = [...batches].flatMap(([partition, records]) =>
        records.map(({ headers, ...rest }) => ({
          ...rest,
          partition,
          headers: Object.fromEntries(headers),
        })),
      )
      const request = { topic, messages, acks: allReplicas, timeout: brokerTimeoutMs }
      const stored = await closing(producer.send(request))
      return new Map(stored.map(({ partition, baseOffset }) => [partition, Number(baseOffset)]))
    },
    close() {
      isClosed = true
      disconnect()
    },
  }
}
