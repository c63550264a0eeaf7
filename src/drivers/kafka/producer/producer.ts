/**
 * What the driver needs of a library's idempotent producer. The library's own retries are off: they cannot be cancelled,
 * and do not say whether an earlier attempt may have been stored.
 */
import type { KafkaRecord, Offsets } from '../client.ts'

/** The records of each partition. */
export type Batches = ReadonlyMap<number, readonly KafkaRecord[]>

/** For one topic. Methods throw the library's errors. */
export interface KafkaProducer {
  /** Connects, and writes nothing. @returns each partition's leader, as far as it is known. */
  leaders(partitions: readonly number[], isRetry: boolean): Promise<ReadonlyMap<number, number>>
  /**
   * For partitions of one leader. After a failure, each of them must get the same batch again or nothing more from this
   * producer: the broker recognises a repeat by its sequence number alone.
   * @returns the offset of each first record.
   */
  send(batches: Batches): Promise<Offsets>
  close(): void
}
