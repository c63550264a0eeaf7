/**
 * The entries of logs in Redis, with a stream for each partition. The appends or reads of one event loop tick are batched into
 * one script, or one script per partition if the log is sharded across a cluster.
 *
 * A position is `time-sequence-number`: the entry's stream id, and its running number in the partition.
 */
import type { Position, StoredEntry } from '../../../ports/log-store.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { createBatcher } from '../../shared/batcher.ts'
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
import { appendScript, atScript, newestScript, readScript, sweepScript } from './scripts.ts'

const partitionBatchMax = 400

export function redisLogEntries(
  connection: RedisConnection,
  { clock, timers }: Pick<Runtime, 'clock' | 'timers'>,
  keys: RedisLogKeys,
): LogEntries {
  const { script } = connection
  const senders = new Map<string, (entry: PlacedEntry) => Promise<Position>>()

  async function append(log: string, entries: readonly PlacedEntry[]): Promise<Position[]> {
    const partitions = [...new Set(entries.map(({ partition }) => partition))]
    const values = entries.flatMap(({ partition, entry }) => {
      const text = encodeMessage(entry, clock.wallMs())
      return [partitions.indexOf(partition) + 2, partition, text]
    })
    const streams = partitions.map((one) => keys.stream(log, one))
    const own = [keys.counts(log, partitions[0] ?? 0), ...streams]
    const ids = (await script(appendScript, own, [keys.channel(log), ...values])) as string[]
    return ids.map((id) => positionOf(...partsOf(id)))
  }

  /** Each partition has its own order and outcome, so a primary that is down blocks only its own partitions. */
  function appendApart(log: string, entry: PlacedEntry): Promise<Position> {
    const stream = keys.stream(log, entry.partition)
    const sender =
      senders.get(stream) ??
      createBatcher<PlacedEntry, Position>({
        ...{ defer: timers.defer, sizeMax: partitionBatchMax, inFlightMax: 1 },
        ask: (entries) => append(log, entries),
      })
    senders.set(stream, sender)
    return sender(entry)
  }

  async function read(log: string, questions: readonly PageRequest[]): Promise<PageResponse[]> {
    const own = questions.map(({ partition }) => keys.stream(log, partition))
    const values = questions.flatMap(({ after, limit }) => [streamId(after), limit])
    const pages = (await script(readScript, own, values)) as readonly (readonly StreamEntry[])[]
    return questions.map(({ after }, index) => {
      const entries = (pages[index] ?? []).map(entryOf)
      const first = entries[0]?.position ?? after
      const missed = partsOf(first)[2] > partsOf(after)[2] + 1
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
      return keys.isSpread(log) ? entries.map((one) => appendApart(log, one)) : append(log, entries)
    },
    async read(log, questions) {
      if (!keys.isSpread(log)) return read(log, questions)
      return (await Promise.all(questions.map((one) => read(log, [one])))).flat()
    },
    async newest(log, partition) {
      const own = [keys.counts(log, partition), keys.stream(log, partition)]
      const answer = await script(newestScript, own, [partition])
      const [last, nowMs, count] = answer as [string, number, number]
      return last === '' ? before(nowMs, count) : positionOf(...partsOf(`${last}-${count}`))
    },
    async at(log, partition, timeMs) {
      const own = [keys.counts(log, partition), keys.stream(log, partition)]
      const answer = await script(atScript, own, [partition, Math.floor(timeMs)])
      return before(...(answer as [number, number]))
    },
    async sweep(log) {
      const shape = await keys.shape(log)
      const sweeps = keys.bySlot(log, shape).map((partitions) => {
        const streams = partitions.map((one) => keys.stream(log, one))
        return script(sweepScript, streams, [shape.retainMs, shape.lengthMax])
      })
      await Promise.all(sweeps)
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

function entryOf([id, [, number, , text]]: StreamEntry): StoredEntry {
  const parts = partsOf(`${id}-${number}`)
  return { ...decodeMessage(text).message, position: positionOf(...parts), appendedAtMs: parts[0] }
}

/** Parses a position, or a stream id followed by a number. */
export function partsOf(text: string): [timeMs: number, sequence: number, number: number] {
  const [timeMs = 0, sequence = 0, number = 0] = text.split('-').map(Number)
  return [timeMs, sequence, number]
}

export function positionOf(timeMs: number, sequence: number, number: number): Position {
  const padded = [String(timeMs).padStart(15, '0'), String(sequence).padStart(12, '0')]
  return [...padded, String(number).padStart(16, '0')].join('-')
}

/** Returns a position that follows all entries older than `timeMs`, and precedes the others. */
function before(timeMs: number, number: number): Position {
  return timeMs <= 0 ? positionOf(0, 0, number) : positionOf(timeMs - 1, 999_999_999_999, number)
}

export function streamId(position: Position): string {
  const [timeMs, sequence] = partsOf(position)
  return `${timeMs}-${sequence}`
}
