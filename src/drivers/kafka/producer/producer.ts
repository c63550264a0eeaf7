/**
 * An idempotent producer whose id and sequence numbers outlast its connections. The producers of both libraries lose them
 * when they are replaced, which is the only way to leave a frozen broker, and Kafka then stores a retry a second time.
 */
import type { Batches, KafkaBroker, KafkaClient, Offsets, ProducerId } from '../client.ts'

/** The values by which a broker deduplicates batches. */
export interface ProducerState {
  id?: ProducerId
  /** The next sequence number of each partition. The caller of `send` advances it. */
  readonly sequences: Map<number, number>
}

/** For one topic. Methods throw the library's errors. */
export interface KafkaProducer {
  /** Connects, and writes nothing. @returns each partition's leader, as far as it is known. */
  leaders(partitions: readonly number[], isRetry: boolean): Promise<ReadonlyMap<number, number>>
  /**
   * For partitions of one leader. After a failure, each of them must get the same batch again or nothing more under this
   * producer id: the broker recognises a repeat by its sequence number alone.
   * @returns the offset of each first record.
   */
  send(batches: Batches): Promise<Offsets>
  close(): void
}

/** The name of an error that came before the request. */
export const notSent = 'RequestNotSent'

export function kafkaProducer(
  client: KafkaClient,
  topic: string,
  state: ProducerState,
): KafkaProducer {
  let leaders: ReadonlyMap<number, number> = new Map()

  async function connectTo(leader = -1): Promise<KafkaBroker> {
    if (leader >= 0) return client.broker(leader)
    throw Object.assign(new Error('the partition has no leader'), { apiId: 'LEADER_NOT_AVAILABLE' })
  }

  return {
    async leaders(partitions, isRetry) {
      if (isRetry || partitions.some((number) => (leaders.get(number) ?? -1) < 0))
        leaders = (await client.metadata(topic)).leaders
      if (state.id === undefined) {
        const needed = [...new Set(partitions.map((number) => leaders.get(number)))]
        const id = await Promise.any(
          needed.map(async (number) => (await connectTo(number)).newProducerId()),
        )
        state.id ??= id // a late answer must not replace an id that is in use
      }
      return leaders
    },
    async send(batches) {
      const partitions = [...batches.keys()]
      // Read before connecting: by then a retry on another client may have advanced them.
      const sequences = new Map(
        partitions.map((number) => [number, state.sequences.get(number) ?? 0]),
      )
      const broker = await connectTo(leaders.get(partitions[0] as number)).catch(
        (cause: unknown) => {
          throw Object.assign(new Error('The request was not sent:', { cause }), { name: notSent })
        },
      )
      return broker.produce(topic, batches, state.id as ProducerId, sequences)
    },
    close: client.close,
  }
}
