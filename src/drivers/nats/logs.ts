/**
 * Logs in NATS JetStream: one stream for each partition, so that sequences have no gaps and a reader knows what it has
 * missed. An offset is a sequence less one. The first stream's description holds the number of partitions.
 */
import type { StreamInfo } from '@nats-io/jetstream'
import { errorMessage } from '../../core/errors/describe-error.ts'
import { ConfigurationError } from '../../core/errors/errors.ts'
import type { DriverContext } from '../../core/ports/driver.ts'
import { logDefaults } from '../shared/logs/log-arguments.ts'
import { parseNotifications } from '../shared/logs/log-notifications.ts'
import {
  awaitAppends,
  type OffsetBounds,
  type OffsetLog,
  type OffsetPage,
  type OffsetRequest,
} from '../shared/logs/offset-log.ts'
import { requireWithinLog } from '../shared/logs/offsets.ts'
import { type LogIdentity, partitionNumbers } from '../shared/logs/record-groups.ts'
import type { NatsClient } from './client.ts'
import { decodeEnvelope, encodeEnvelope, encodePlain } from './envelope.ts'
import { permissionError } from './errors.ts'
import {
  durability,
  type NatsStreams,
  nanosPerMs,
  parseDescription,
  type Stream,
  type StreamMessage,
  type StreamSettings,
} from './streams.ts'

/** The limit of concurrent requests for one partition, and their number while the size of its messages is unknown. */
const windowMax = 64
const firstWindow = 4
/** The window for duplicates is not used, and must not be longer than the shortest `retainMs`. */
const fixedConfig: StreamSettings = { allow_direct: true, duplicate_window: 1_000 * nanosPerMs }

export function toBounds({ state: { messages, first_seq, last_seq } }: StreamInfo): OffsetBounds {
  return { first: messages === 0 ? last_seq : first_seq - 1, end: last_seq }
}

/** The server's time. Servers before 2.10 do not report it. */
export const serverTimeOf = ({ ts }: StreamInfo): number | undefined =>
  ts === undefined ? undefined : Date.parse(ts)

/** Binary search for the first message from this time on. */
export async function offsetAt(
  streams: NatsStreams,
  stream: Stream,
  { first, end }: OffsetBounds,
  timeMs: number,
): Promise<number> {
  while (first < end && timeMs > 0) {
    const middle = Math.floor((first + end) / 2)
    const message = await streams.message(stream, middle + 1)
    if (message !== undefined && message.storedAtMs < timeMs) first = middle + 1
    else end = middle
  }
  return first
}

export function natsLogs(
  client: NatsClient,
  streams: NatsStreams,
  { runtime }: DriverContext,
  isPlain: boolean,
): OffsetLog {
  const { connection } = client
  /** By stream, the average size of the messages that were read last. */
  const sizes = new Map<string, number>()
  const encode = isPlain ? encodePlain : encodeEnvelope
  const streamFor = (log: string, partition: number) => streams.named(log, `log-${partition}`)
  const changeSubject = (log: string): string => streams.named(log, 'changes').subject

  function parseIdentity(log: string, info: StreamInfo): LogIdentity {
    const identity = parseDescription(info) as LogIdentity
    if (Number.isInteger(identity.partitions)) return identity
    throw new ConfigurationError(
      `the first stream of log "${log}" in NATS has lost its description`,
    )
  }

  const readBounds = async (stream: Stream) => toBounds(await streams.info(stream))

  /** Reads consecutive messages. A replica may lag, so the leader must confirm that the first one is missing. */
  async function readWindow(stream: Stream, from: number, count: number): Promise<StreamMessage[]> {
    const messages = await Promise.all(
      Array.from({ length: count }, (_, index) => streams.replicaMessage(stream, from + index)),
    )
    const gap = messages.indexOf(undefined)
    const run =
      gap === 0 ? [await streams.message(stream, from)] : messages.slice(0, gap < 0 ? count : gap)
    return run.filter((message) => message !== undefined)
  }

  /**
   * Reads a page with one request for each message, sent in windows. A window is as large as the remaining page allows,
   * judged by the size of the last messages. `next` is both the next offset and the sequence of the last message read.
   */
  async function readPage(log: string, request: OffsetRequest): Promise<OffsetPage> {
    const { partition, offset, limit, sizeMax } = request
    const stream = streamFor(log, partition)
    const last = await streams.message(stream, 'last')
    if (last && last.sequence < offset) requireWithinLog(log, request, await readBounds(stream))
    const page: StreamMessage[] = []
    let next = offset
    for (let bytes = 0; last && next < last.sequence && page.length < limit && bytes < sizeMax;) {
      const size = sizes.get(stream.name)
      const fitting = size === undefined ? firstWindow : Math.ceil((sizeMax - bytes) / size)
      const count = Math.min(windowMax, fitting, limit - page.length, last.sequence - next)
      const run = next + 1 === last.sequence ? [last] : await readWindow(stream, next + 1, count)
      // A gap begins a page of its own, which reports it.
      if (run.length === 0 || (page.length > 0 && run[0]?.sequence !== next + 1)) break
      sizes.set(stream.name, run.reduce((sum, { data }) => sum + data.length + 1, 0) / run.length)
      for (const message of run) {
        if (bytes >= sizeMax) break
        page.push(message)
        bytes += message.data.length
        next = message.sequence
      }
    }
    const entries = page.map((message) => ({
      entry: decodeEnvelope(message).message,
      offset: message.sequence - 1,
      appendedAtMs: message.storedAtMs,
    }))
    // The offset has moved further than the page is long if retention has deleted messages.
    return { entries, next, missed: next - offset > page.length }
  }

  return {
    capabilities: { openTransactions: 'own', durability },
    async declare(log, wanted) {
      const identity = {
        partitions: wanted.partitions ?? logDefaults.partitions,
        id: runtime.random.id('log'),
      }
      const overrides = {
        ...(wanted.retainMs && { max_age: wanted.retainMs * nanosPerMs }),
        ...(wanted.lengthMax && { max_msgs: wanted.lengthMax }),
      }
      const first = await streams.ensure(streamFor(log, 0), {
        ...fixedConfig,
        description: JSON.stringify(identity),
        max_age: logDefaults.retainMs * nanosPerMs,
        max_msgs: logDefaults.lengthMax,
        ...overrides,
      })
      const { partitions } = parseIdentity(log, first)
      const { max_age = 0, max_msgs = 0 } = { ...first.config, ...overrides }
      for (const partition of partitionNumbers(partitions)) {
        const stream = streamFor(log, partition)
        const info = await streams.ensure(stream, { ...fixedConfig, max_age, max_msgs })
        await streams.update(stream, info, overrides)
      }
      return { partitions, retainMs: Math.round(max_age / nanosPerMs), lengthMax: max_msgs }
    },
    identity: async (log) => parseIdentity(log, await streams.info(streamFor(log, 0))),
    async append(log, entries) {
      const publishedAtMs = runtime.clock.wallMs()
      const acks = await awaitAppends(
        entries.map(async ({ partition, entry: message }) => {
          const stream = streamFor(log, partition)
          const envelope = { message, publishedAtMs, attempts: 0 }
          const ack = await streams.publish(stream, encode(envelope))
          // The stream compares only ids. Readers compare the content too.
          return ack.duplicate ? streams.publish(stream, encodePlain(envelope, false)) : ack
        }),
      )
      const changed = new Set(entries.map(({ partition }) => partition))
      try {
        connection.publish(changeSubject(log), `e ${[...changed]}`)
      } catch {
        // The entries are stored, and readers find them at their next poll.
      }
      return acks.map(({ seq }) => seq - 1)
    },
    read: (log, requests) => Promise.all(requests.map((request) => readPage(log, request))),
    bounds: (log, partitions) =>
      Promise.all(partitions.map((partition) => readBounds(streamFor(log, partition)))),
    nowMs: async (log, partition) => serverTimeOf(await streams.info(streamFor(log, partition))),
    async offsetAt(log, partition, timeMs) {
      const stream = streamFor(log, partition)
      return offsetAt(streams, stream, await readBounds(stream), timeMs)
    },
    listen(log, listener) {
      if (connection.isClosed()) return () => {}
      const { message, anything } = parseNotifications(listener)
      const subscription = connection.subscribe(changeSubject(log), {
        callback(error, notification) {
          if (!error) return void message(Buffer.from(notification.data).toString())
          const outage = client.outages(`listening for new messages of topic "${log}" in NATS`)
          outage.failed(permissionError(errorMessage(error), error))
        },
      })
      const stopWatching = client.onChange(anything)
      return () => {
        stopWatching()
        subscription.unsubscribe()
      }
    },
  }
}
