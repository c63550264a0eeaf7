/**
 * The entries of logs in Redis, with a stream for each partition. The appends or reads of one event loop tick are batched into
 * one script, or one script per partition if the log is sharded across a cluster.
 *
 * A position is `time-sequence-number`: the entry's stream id, and its running number in the partition.
 */
import type { Position, StoredEntry } from '../../../core/ports/log-store.ts'
import { createBatcher } from '../../../core/primitives/calls/batcher.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type {
  LogEntries,
  PageRequest,
  PageResponse,
  PlacedEntry,
} from '../../shared/logs/log-engine.ts'
import { parseNotifications } from '../../shared/logs/log-notifications.ts'
import { subscribeWithRetry } from '../../shared/subscribe-with-retry.ts'
import type { RedisConnection } from '../client.ts'
import { decodeMessage, encodeMessage } from '../queue/message.ts'
import type { RedisLogKeys } from './keys.ts'
import { appendScript, newestScript, positionAtScript, readScript, timeScript } from './scripts.ts'

const partitionBatchMax = 400

export function redisLogEntries(
  connection: RedisConnection,
  { clock, timers }: Pick<Runtime, 'clock' | 'timers'>,
  keys: RedisLogKeys,
): Omit<LogEntries, 'sweep'> {
  const { script } = connection
  const senders = new Map<string, (entry: PlacedEntry) => Promise<Position>>()

  async function append(log: string, entries: readonly PlacedEntry[]): Promise<Position[]> {
    const partitions = [...new Set(entries.map(({ partition }) => partition))]
    const values = entries.flatMap(({ partition, entry }) => {
      const text = encodeMessage(entry, clock.wallMs())
      return [partitions.indexOf(partition) + 2, partition, text]
    })
    const streams = partitions.map((partition) => keys.stream(log, partition))
    const scriptKeys = [keys.counts(log, partitions[0] ?? 0), ...streams]
    const ids = (await script(appendScript, scriptKeys, [keys.channel(log), ...values])) as string[]
    return ids.map((id) => formatPosition(...parsePosition(id)))
  }

  /** Each partition has its own order and outcome, so a primary that is down blocks only its own partitions. */
  function appendToPartition(log: string, entry: PlacedEntry): Promise<Position> {
    const stream = keys.stream(log, entry.partition)
    const sender =
      senders.get(stream) ??
      createBatcher<PlacedEntry, Position>({
        defer: timers.defer,
        sizeMax: partitionBatchMax,
        inFlightMax: 1,
        send: (entries) => append(log, entries),
      })
    senders.set(stream, sender)
    return sender(entry)
  }

  async function read(log: string, requests: readonly PageRequest[]): Promise<PageResponse[]> {
    const scriptKeys = requests.map(({ partition }) => keys.stream(log, partition))
    const values = requests.flatMap(({ after, limit, sizeMax }) => [
      toStreamId(after),
      limit,
      sizeMax,
    ])
    const pages = (await script(
      readScript,
      scriptKeys,
      values,
    )) as readonly (readonly StreamEntry[])[]
    return requests.map(({ after }, index) => {
      const entries = (pages[index] ?? []).map(parseEntry)
      const first = entries[0]?.position ?? after
      const missed = parsePosition(first)[2] > parsePosition(after)[2] + 1
      return { entries, next: entries.at(-1)?.position ?? after, missed }
    })
  }

  return {
    isMoveTarget: true,
    positionPattern: /^\d{15}-\d{12}-\d{16}$/,
    declare: keys.declare,
    // A script that the server does not know yet is sent twice, and the next one could overtake it.
    appendsInFlight: 1,
    async append(log, entries) {
      return keys.isSharded(log)
        ? entries.map((entry) => appendToPartition(log, entry))
        : append(log, entries)
    },
    async read(log, requests) {
      if (!keys.isSharded(log)) return read(log, requests)
      return (await Promise.all(requests.map((request) => read(log, [request])))).flat()
    },
    async newest(log, partition) {
      const scriptKeys = [keys.counts(log, partition), keys.stream(log, partition)]
      const reply = await script(newestScript, scriptKeys, [partition])
      const [last, nowMs, count] = reply as [string, number, number]
      return last === ''
        ? positionBefore(nowMs, count)
        : formatPosition(...parsePosition(`${last}-${count}`))
    },
    async at(log, partition, timeMs) {
      const scriptKeys = [keys.counts(log, partition), keys.stream(log, partition)]
      const reply = await script(positionAtScript, scriptKeys, [partition, Math.floor(timeMs)])
      return positionBefore(...(reply as [number, number]))
    },
    async nowMs(log, partition) {
      return (await script(timeScript, [keys.counts(log, partition)], [])) as number
    },
    listen(log, listener) {
      const { anything, message } = parseNotifications(listener)
      return subscribeWithRetry(timers, anything, (missed) =>
        connection.subscribe(keys.channel(log), { message, missed }),
      )
    },
  }
}

type StreamEntry = readonly [id: string, fields: readonly [string, string, string, string]]

function parseEntry([id, [, number, , text]]: StreamEntry): StoredEntry {
  const parts = parsePosition(`${id}-${number}`)
  return {
    ...decodeMessage(text).message,
    position: formatPosition(...parts),
    appendedAtMs: parts[0],
  }
}

/** Parses a position, or a stream id followed by a number. */
export function parsePosition(text: string): [timeMs: number, sequence: number, number: number] {
  const [timeMs = 0, sequence = 0, number = 0] = text.split('-').map(Number)
  return [timeMs, sequence, number]
}

export function formatPosition(timeMs: number, sequence: number, number: number): Position {
  const padded = [String(timeMs).padStart(15, '0'), String(sequence).padStart(12, '0')]
  return [...padded, String(number).padStart(16, '0')].join('-')
}

/** Returns a position that follows all entries older than `timeMs`, and precedes the others. */
function positionBefore(timeMs: number, number: number): Position {
  return timeMs <= 0
    ? formatPosition(0, 0, number)
    : formatPosition(timeMs - 1, 999_999_999_999, number)
}

export function toStreamId(position: Position): string {
  const [timeMs, sequence] = parsePosition(position)
  return `${timeMs}-${sequence}`
}
