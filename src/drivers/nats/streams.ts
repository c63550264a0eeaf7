/**
 * Streams and their messages, through `@nats-io/jetstream`. Each of Holdfast's own streams has one subject.
 */
import type {
  JetStreamManager,
  PubAck,
  StoredMsg,
  StreamConfig,
  StreamInfo,
} from '@nats-io/jetstream'
import { errorMessage } from '../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  InvalidArgumentError,
  isHoldfastError,
  UnavailableError,
} from '../../core/errors/errors.ts'
import type { DriverContext } from '../../core/ports/driver.ts'
import { escapeName } from '../shared/names.ts'
import type { NatsClient } from './client.ts'
import { codes, hasCode, jetStreamError } from './errors.ts'
import {
  type HeaderPairs,
  hasReplacements,
  headerPairs,
  storedBlock,
  wireHeaders,
} from './headers.ts'
import { createJetStream } from './jetstream.ts'
import type { NatsOptions } from './options.ts'
import { pendingReadsOf } from './pending-reads.ts'

export interface Stream {
  readonly name: string
  /** For an existing stream, this is a filter and may contain wildcards. */
  readonly subject: string
  readonly domain: string | undefined
}

/** Durations are nanoseconds. `description` is JSON with the settings for which JetStream has no field. */
export type StreamSettings = Partial<StreamConfig>

export interface WireMessage {
  readonly data: string | Uint8Array
  readonly headers?: HeaderPairs
}

export interface StreamMessage {
  /** Counts from 1. */
  readonly sequence: number
  readonly subject: string
  readonly data: Uint8Array
  readonly headers: HeaderPairs
  /** Wall time of the server. */
  readonly storedAtMs: number
}

export interface NatsStreams {
  /** One of Holdfast's own streams. @throws {InvalidArgumentError} the name is too long. */
  named(name: string, part: string): Stream
  /** Calls the API of the stream's domain. @param action completes "JetStream refused to …". */
  call<Reply>(
    stream: Stream,
    action: string,
    request: (manager: JetStreamManager) => Promise<Reply>,
  ): Promise<Reply>
  info(stream: Stream): Promise<StreamInfo>
  find(stream: Stream): Promise<StreamInfo | undefined>
  /** Creates the stream with `config` if there is none. */
  ensure(stream: Stream, config: StreamSettings): Promise<StreamInfo>
  /** Changes what differs, and keeps what an operator has set. */
  update(stream: Stream, existing: StreamInfo, wanted: StreamSettings): Promise<void>
  /** Messages keep the order of the calls. */
  publish(stream: Stream, message: WireMessage): Promise<PubAck>
  /** Asks the leader for the first message from this sequence on, or for the last of all. */
  message(stream: Stream, from: number | 'last'): Promise<StreamMessage | undefined>
  /** Asks any replica, which is cheaper. `undefined` proves nothing: the replica may lag. */
  replicaMessage(stream: Stream, sequence: number): Promise<StreamMessage | undefined>
  remove(stream: Stream, sequence: number): Promise<void>
}

export const nanosPerMs = 1_000_000
export const durability: string =
  "the death of a minority of the stream's replicas; a power cut only with sync_interval: always"

const nameLengthMax = 240
/** Where the account requires `max_bytes` and no option gives it: at most this size, and this share of the account. */
const chosenSizeBytes = 256 * 1024 * 1024
const chosenShare = 1 / 64
/** A replica adds these to its answer. */
const replicaHeader = /^Nats-(Stream|Subject|Sequence|Time-Stamp)$/

/**
 * The names are a stored format.
 * @throws {InvalidArgumentError} The name is too long for a directory on the server.
 */
function streamNames(namespace: string, name: string, part: string): Omit<Stream, 'domain'> {
  const tokens = ['holdfast', escapeName(namespace), escapeName(name), part]
  const { length } = tokens.slice(0, -1).join('__')
  if (length > nameLengthMax) {
    throw new InvalidArgumentError(
      `"${name}" needs a stream name of ${length} characters in NATS; expected at most ${nameLengthMax}`,
    )
  }
  return { name: tokens.join('__'), subject: tokens.join('.') }
}

/** @throws {ConfigurationError} another program has overwritten it. */
export function parseDescription({ config: { description = '{}' } }: StreamInfo): object {
  try {
    return { ...JSON.parse(description) }
  } catch (cause) {
    throw new ConfigurationError(
      `a stream in NATS has the description "${description}"; expected the JSON that Holdfast wrote`,
      { cause },
    )
  }
}

/** Returns a `catch` handler that turns these error codes into `undefined`. */
export const ignoreCodes =
  (expected: readonly number[]) =>
  (error: unknown): undefined => {
    if (!hasCode(error, expected)) throw error
  }

function toStreamMessage(stored: StoredMsg): StreamMessage {
  const { seq: sequence, subject, data, timestamp } = stored
  // Older replicas write `2026-01-02 03:04:05.678 +0000 UTC`.
  const storedAtMs = Date.parse(timestamp.replace(' +0000 UTC', 'Z').replace(' ', 'T'))
  const headers = headerPairs(
    () => stored.header,
    () => storedBlock(stored),
  )
  return { sequence, subject, data, headers, storedAtMs }
}

/** JetStream reserves `max_bytes` for each stream, and a topic has many streams. */
async function chooseSize(manager: JetStreamManager, replicas: number): Promise<number> {
  const account = await manager.getAccountInfo()
  const tiers: Partial<Record<string, Pick<typeof account, 'limits'>>> = { ...account.tiers }
  const { storage_max_stream_bytes, max_storage } = (tiers[`R${replicas}`] ?? account).limits
  const sizes = [chosenSizeBytes, storage_max_stream_bytes, (max_storage * chosenShare) / replicas]
  return Math.ceil(Math.min(...sizes.filter((size) => size > 0)))
}

export function natsStreams(
  client: NatsClient,
  { namespace, observer }: DriverContext,
  { replicas, domain, streamSizeBytesMax }: NatsOptions,
): NatsStreams {
  const { publish, manager } = createJetStream(client)
  const pending = pendingReadsOf(client.connection)
  let isSizeReported = false

  const call: NatsStreams['call'] = (stream, action, request) =>
    manager(stream.domain)
      .then(request)
      .catch((error: unknown) => {
        throw jetStreamError(`${action} stream ${stream.name}`, error, false)
      })
  const info = (stream: Stream): Promise<StreamInfo> =>
    call(stream, 'describe', ({ streams }) => streams.info(stream.name))
  const find = (stream: Stream) => info(stream).catch(ignoreCodes(codes.noStream))

  async function create(stream: Stream, config: StreamSettings): Promise<StreamInfo> {
    const { name, subject } = stream
    const { num_replicas = 1, max_bytes } = config
    try {
      const fullConfig = { ...config, name, subjects: [subject] }
      return await call(stream, 'create', ({ streams }) => streams.add(fullConfig))
    } catch (error) {
      if (hasCode(error, codes.streamExists)) return info(stream)
      if (hasCode(error, codes.subjectsOverlap)) {
        // JetStream also returns this error while another process creates the same stream.
        const existing = await find(stream)
        if (existing !== undefined) return existing
        throw new UnavailableError(errorMessage(error), { cause: error })
      }
      // A leaf node names a cluster even if it is alone.
      if (hasCode(error, codes.notClustered) && replicas === undefined && num_replicas > 1) {
        return create(stream, { ...config, num_replicas: 1 })
      }
      if (!hasCode(error, codes.maxBytesRequired) || max_bytes !== undefined) throw error
      const sizeBytes = await call(stream, 'size', (api) => chooseSize(api, num_replicas))
      if (!isSizeReported) observer.event('streamSizeChosen', { sizeBytes })
      isSizeReported = true
      return create(stream, { ...config, max_bytes: sizeBytes })
    }
  }

  return {
    named: (name, part) => ({ ...streamNames(namespace, name, part), domain }),
    call,
    info,
    find,
    async ensure(stream, config) {
      const existing = await find(stream)
      if (existing !== undefined) return existing
      const mayBeCluster = domain !== undefined || Boolean(client.connection.info?.cluster)
      return create(stream, {
        storage: 'file',
        num_replicas: replicas ?? (mayBeCluster ? 3 : 1),
        ...(streamSizeBytesMax !== undefined && { max_bytes: streamSizeBytesMax }),
        ...config,
      })
    },
    async update(stream, { config }, wanted) {
      if (Object.entries(wanted).every(([key, value]) => Reflect.get(config, key) === value)) return
      await call(stream, 'update', ({ streams }) => streams.update(stream.name, wanted))
    },
    publish({ name, subject }, { data, headers }) {
      return publish(subject, data, headers && wireHeaders(headers)).catch((error: unknown) => {
        throw jetStreamError(`store a message in stream ${name}`, error, true)
      })
    },
    async message(stream, from) {
      const { name, subject } = stream
      const next = { seq: Number(from), next_by_subj: subject }
      const query = from === 'last' ? { last_by_subj: subject } : next
      const stored = await pending.run(() =>
        call(stream, 'read', ({ streams }) => streams.getMessage(name, query)),
      )
      return stored === null ? undefined : toStreamMessage(stored)
    },
    async replicaMessage(stream, seq) {
      const { direct } = await manager(stream.domain)
      const reading = pending.run(() => direct.getMessage(stream.name, { seq }))
      const stored = await reading.catch((error: unknown) => {
        if (isHoldfastError(error)) throw error
        return null // the caller asks the leader, and reports its failure
      })
      if (stored === null) return undefined
      const message = toStreamMessage(stored)
      if (hasReplacements(message.headers)) return undefined // the leader's answer has the bytes
      return { ...message, headers: message.headers.filter(([name]) => !replicaHeader.test(name)) }
    },
    async remove(stream, sequence) {
      await call(stream, 'delete a message of', ({ streams }) =>
        streams.deleteMessage(stream.name, sequence, false),
      ).catch(ignoreCodes(codes.noMessage))
    },
  }
}
