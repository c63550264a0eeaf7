/**
 * The requests that the driver needs from a Kafka client library, and the classification of their errors by outcome.
 */
import {
  ConfigurationError,
  InvalidArgumentError,
  isHoldfastError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../core/errors/errors.ts'

/** Connects on first use. Methods throw the library's errors. */
export interface KafkaClient {
  metadata(topic: string): Promise<TopicMetadata>
  /** @param replicas may be `defaultReplicas`. */
  create(topic: string, partitions: number, replicas: number, configs: TopicConfigs): Promise<void>
  /** How many brokers are running. */
  countBrokers(topic: string): Promise<number>
  /** The settings of one broker. */
  brokerConfigs(topic: string): Promise<TopicConfigs>
  configs(topic: string): Promise<TopicConfigs>
  /** Leaves other settings as they are. */
  configure(topic: string, configs: TopicConfigs): Promise<void>
  /** Connects to a broker that `metadata` has named. */
  broker(id: number): Promise<KafkaBroker>
  close(): void
}

/** Each method is one request. Maps are by partition. Reads see committed transactions only. */
export interface KafkaBroker {
  fetch(
    topic: string,
    from: Offsets,
    limits: FetchLimits,
  ): Promise<ReadonlyMap<number, FetchResult>>
  /** @param time A timestamp in milliseconds, `earliest` or `latest`. The offset is -1 if all records are older. */
  offsets(topic: string, partitions: readonly number[], time: number): Promise<Offsets>
  newProducerId(): Promise<ProducerId>
  /**
   * Waits for all in-sync replicas.
   * @param sequences The first sequence number of each batch.
   * @returns The first offset of each batch.
   */
  produce(topic: string, batches: Batches, id: ProducerId, sequences: Offsets): Promise<Offsets>
}

export interface ProducerId {
  readonly producerId: Int64
  readonly producerEpoch: number
}

/** The records of each partition. */
export type Batches = ReadonlyMap<number, readonly KafkaRecord[]>

/** Each library has its own form. */
type Int64 = bigint | string
export type Offsets = ReadonlyMap<number, number>
export type TopicConfigs = Readonly<Record<string, string>>

export interface TopicMetadata {
  readonly id?: string
  /** The broker of each partition; -1 while it has none. */
  readonly leaders: ReadonlyMap<number, number>
}

export interface FetchLimits {
  readonly waitMs: number
  /** The limit for each partition. The broker returns the first batch even if it is larger. */
  readonly bytes: number
}

export interface KafkaRecord {
  readonly key: Buffer | null
  readonly value: Buffer | null
  readonly headers: readonly (readonly [name: string, value: Buffer | null])[]
}

export interface FetchedRecord extends KafkaRecord {
  readonly offset: number
  readonly timeMs: number
  /** Set only for a transactional record. */
  readonly producerId: Int64 | undefined
  /** The marker that ends a transaction. */
  readonly isControl: boolean
}

export interface FetchResult {
  /** Whole batches, so they can begin before the offset that was asked for. */
  readonly records: readonly FetchedRecord[]
  /** The offset after the last batch. Compaction may have removed the records at its end. 0 without a batch. */
  readonly next: number
  /** The last stable offset. */
  readonly end: number
  readonly aborted: readonly { readonly producerId: Int64; readonly firstOffset: Int64 }[]
}

export const latest = -1
export const earliest = -2
export const readCommitted = 1
export const allReplicas = -1
export const defaultReplicas = -1
export const topicResource = 2
export const brokerResource = 4
export const fetchBytesMax: number = 16 * 1024 * 1024
/** How long a broker may wait for its replicas or the controller. */
export const brokerTimeoutMs = 8_000
export const responseTimeoutMs: number = brokerTimeoutMs + 2_000
export const unknownTopic: RegExp = /UNKNOWN_TOPIC/

/** What a request is about, for its errors. */
export interface TopicAccess {
  readonly topic: string
  /** The ACL operation that it needs. */
  readonly right: string
}

interface LibraryError {
  readonly message?: string
  readonly serverErrorMessage?: string | null
  /** The protocol's name of the error, in `@platformatic/kafka` and in KafkaJS. */
  readonly apiId?: string
  readonly type?: string
  readonly name?: string
  readonly cause?: unknown
  readonly errors?: readonly unknown[]
}

/** The error and all errors inside it, each once. */
export function collectCauses(
  error: unknown,
  causes: Set<LibraryError> = new Set(),
): readonly LibraryError[] {
  if (typeof error === 'object' && error !== null && !causes.has(error)) {
    causes.add(error)
    const { cause, errors = [] } = error as LibraryError
    for (const inner of [cause, ...errors]) collectCauses(inner, causes)
  }
  return [...causes]
}

/** Whether the name of the error or of one of its causes matches. */
export const isKafkaError = (error: unknown, names: RegExp): boolean =>
  collectCauses(error).some(({ apiId, type, name }) => names.test(apiId ?? type ?? name ?? ''))

export const isTimeout = (error: unknown): boolean =>
  collectCauses(error).some(({ message = '' }) =>
    /^no answer within|^Request.* timed out/.test(message),
  )

/** Without INVALID_REPLICATION_FACTOR: the last attempt takes the cluster's default, so it means that too few brokers are up. */
const refusals =
  /AUTHORIZATION_FAILED|SASL_AUTHENTICATION|SASLAuthentication|UNSUPPORTED_(SASL|VERSION)|POLICY_VIOLATION|INVALID_(TOPIC|CONFIG)/

/** @param partitionsWritten With several partitions, an error for one says nothing about the others. */
export function kafkaError(cause: unknown, partitionsWritten: number, access?: TopicAccess): Error {
  if (isHoldfastError(cause)) return cause
  const messages = collectCauses(cause)
    .flatMap((item) => [item.message, item.serverErrorMessage])
    .filter((item) => item !== 'All promises were rejected') // of `Promise.any` over the brokers
  const text = [...new Set(messages.filter(Boolean))].join(' ')
  const where = access === undefined ? '' : ` (topic "${access.topic}")`
  if (access !== undefined && isKafkaError(cause, /AUTHORIZATION_FAILED/)) {
    return new ConfigurationError(
      `Kafka refuses: the user needs the right ${access.right} on the topic "${access.topic}": ${text}`,
      { cause },
    )
  }
  // KafkaJS also reports a connection that breaks during the login as a failed login.
  if (isKafkaError(cause, refusals) && !/Connection error|Closed connection|timed out/.test(text)) {
    return new ConfigurationError(`Kafka refuses: ${text}${where}`, { cause })
  }
  if (/compression not implemented/.test(text)) {
    return new ConfigurationError(
      `${text} in this copy of KafkaJS${where}; add the codec to its CompressionCodecs, or keep kafkajs out of your bundle`,
      { cause },
    )
  }
  if (partitionsWritten <= 1 && isKafkaError(cause, /_TOO_LARGE|INVALID_(RECORD|TIMESTAMP)/)) {
    return new InvalidArgumentError(`Kafka refuses the entry: ${text}${where}`, { cause })
  }
  if (partitionsWritten > 0)
    return new OutcomeUnknownError(`Kafka may have stored the entries: ${text}${where}`, { cause })
  return new UnavailableError(`Kafka is not available: ${text}${where}`, { cause })
}
