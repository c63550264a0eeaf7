/**
 * Kafka client: the requests that the driver needs of a client library, and their failures sorted by outcome. The driver
 * uses neither library's producer or consumer: it reads at any offset, and never repeats a write by itself.
 */
import {
  ConfigurationError,
  InvalidArgumentError,
  isHoldfastError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../errors.ts'

/** Connects when it is first asked. Methods throw the library's errors. */
export interface KafkaClient {
  metadata(topic: string): Promise<TopicMetadata>
  /** With as many replicas as the cluster's default says. */
  create(topic: string, partitions: number, configs: TopicConfigs): Promise<void>
  configs(topic: string): Promise<TopicConfigs>
  /** Leaves other settings as they are. */
  configure(topic: string, configs: TopicConfigs): Promise<void>
  /** Connects to a broker that `metadata` has named. */
  broker(id: number): Promise<KafkaBroker>
  close(): void
}

/** Each method is one request. Maps are by partition. Reads see committed transactions only. */
export interface KafkaBroker {
  /** Waits for all replicas in sync. @returns the offset of each first record. */
  produce(topic: string, records: ReadonlyMap<number, readonly KafkaRecord[]>): Promise<Offsets>
  fetch(topic: string, from: Offsets, limits: FetchLimits): Promise<ReadonlyMap<number, Fetched>>
  /** @param time in milliseconds, `earliest` or `latest`. The answer is -1 if no record is so late. */
  offsets(topic: string, partitions: readonly number[], time: number): Promise<Offsets>
}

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
  /** For each partition. The first batch of an answer comes even if it is larger. */
  readonly bytes: number
}

export interface KafkaRecord {
  readonly key: string | undefined
  readonly value: string
  readonly headers: Readonly<Record<string, string>>
}

export interface FetchedRecord extends KafkaRecord {
  readonly offset: number
  readonly timeMs: number
  /** Only of a record in a transaction. */
  readonly producerId: Int64 | undefined
  /** The marker that ends a transaction. */
  readonly isControl: boolean
}

export interface Fetched {
  /** Whole batches, so they can begin before the offset that was asked for. */
  readonly records: readonly FetchedRecord[]
  /** The last stable offset. */
  readonly end: number
  readonly aborted: readonly { readonly producerId: Int64; readonly firstOffset: Int64 }[]
}

export const latest = -1
export const earliest = -2
export const readCommitted = 1
export const allReplicas = -1
export const topicResource = 2
export const fetchBytesMax: number = 16 * 1024 * 1024
/** How long a broker may wait for its replicas or the controller. */
export const brokerTimeoutMs = 8_000

interface LibraryError {
  readonly message?: string
  /** The protocol's name of the error, in `@platformatic/kafka` and in KafkaJS. */
  readonly apiId?: string
  readonly type?: string
  readonly name?: string
  readonly cause?: unknown
  readonly errors?: readonly unknown[]
}

function causesOf(error: unknown, depth = 0): readonly LibraryError[] {
  if (typeof error !== 'object' || error === null || depth > 8) return []
  const { cause, errors = [] } = error as LibraryError
  return [error, ...[cause, ...errors].flatMap((inner) => causesOf(inner, depth + 1))]
}

/** Does the error, or one of its causes, have such a name? */
export const isKafkaError = (error: unknown, names: RegExp): boolean =>
  causesOf(error).some(({ apiId, type, name }) => names.test(apiId ?? type ?? name ?? ''))

const refusals =
  /AUTHORIZATION_FAILED|SASL_AUTHENTICATION|SASLAuthentication|UNSUPPORTED_(SASL|VERSION)|POLICY_VIOLATION|INVALID_(TOPIC|CONFIG|REPLICATION)/

/** @param written how many partitions the request wrote to: the error of one says nothing about the others. */
export function kafkaError(cause: unknown, written: number): Error {
  if (isHoldfastError(cause)) return cause
  const text = [...new Set(causesOf(cause).map(({ message }) => message))].join(' ')
  // KafkaJS also reports a connection that breaks during the login as a failed login.
  if (isKafkaError(cause, refusals) && !/Connection error|Closed connection|timed out/.test(text)) {
    return new ConfigurationError(`Kafka refuses: ${text}`, { cause })
  }
  if (written === 1 && isKafkaError(cause, /_TOO_LARGE|INVALID_RECORD/)) {
    return new InvalidArgumentError(`Kafka refuses the entry: ${text}`, { cause })
  }
  if (written > 0)
    return new OutcomeUnknownError(`Kafka may have stored the entries: ${text}`, { cause })
  return new UnavailableError(`Kafka is not available: ${text}`, { cause })
}
