/**
 * Chained aggregations. Each aggregation publishes the watermark up to which its results are committed and sent. One that
 * reads those results follows that watermark, and never the clock.
 *
 * An idle aggregation without open windows stops its watermark, so that a backlog still counts. A follower that needs it
 * to move on stores the watermark that it waits for.
 *
 * The upstream's watermark is about the ends of its windows, but the follower's `at` may take any time from a result, such as
 * its start. The follower learns that offset from the results that it reads (`ResultOffsets`), and converts with it.
 */
import type { RecordStore } from '../../core/ports/record-store.ts'
import { pageMax } from './outputs.ts'
import type { Definition, ResultOffsets, State } from './state.ts'
import { beforeAllMs } from './watermark.ts'
import { firstStartMs, gridOf, type Window } from './window.ts'

export interface SentWatermark {
  readonly window: Window
  /** Every result that ends at or before this is in the log. */
  readonly watermarkMs: number
  /** No further result starts before this. */
  readonly startMs: number
}

export interface Follower {
  /** Call it before each round of reads. @returns whether an aggregation writes the source. */
  refresh(): Promise<boolean>
  onEvent(event: unknown, atMs: number): void
  /** Call it after `onEvent` for these entries. */
  onEntries(partition: number, count: number): void
  /** All that the partition had at the last `refresh` is counted. */
  onEnd(partition: number): void
  /** Every result of the partition that ends at or before this is counted. */
  passedMs(partition: number): number
  /** No unread result has an earlier event time. */
  reachedMs(): number
  /** Asks the upstream to move on until `reachedMs` is this. */
  request(timeMs: number): Promise<void>
}

interface PartitionProgress {
  watermarkMs: number
  startMs: number
  /** The end of a result, and how many entries have been read since. */
  pending: { readonly endMs: number; count: number }
}

const sentSpace = 'aggregation-watermark'
const requestSpace = 'aggregation-watermark-request'

export async function publishWatermark(
  records: RecordStore,
  { name: key, window }: Definition,
  { windows }: State,
): Promise<void> {
  const watermarkMs = windows.time.closedMs
  const sent: SentWatermark = { window, watermarkMs, startMs: windows.earliestStartMs() }
  const expected = (await records.get(sentSpace, key))?.version ?? 'absent'
  // If a replaced process wins the write, its watermark is older but true, and the next one corrects it.
  await records.put({ space: sentSpace, key, expected, value: JSON.stringify(sent) })
}

/** The watermark that a follower waits for, or `Infinity` if none waits. */
export async function readRequest(
  records: RecordStore,
  name: string,
  watermarkMs: number,
): Promise<number> {
  const wantedMs = Number((await records.get(requestSpace, name))?.value)
  return wantedMs > watermarkMs ? wantedMs : Infinity
}

const timeOf = (instant: unknown): number => new Date(instant as string).getTime()

/** Whether the event time is the end of a result. It then need not wait for the starts of the open windows. */
const isByEnd = ({ fromEndMs }: ResultOffsets): boolean => fromEndMs >= -1

export function createFollower(
  records: RecordStore,
  definition: Definition,
  state: State,
): Follower {
  const { name: key } = definition.source.log
  const partitions: PartitionProgress[] = []
  let sent: SentWatermark | undefined
  let lastEndMs = beforeAllMs
  let lastRequest = ''
  /** A snapshot of 0.5 has windows, but no offsets. */
  const knownOffsets = (): ResultOffsets | undefined =>
    state.offsets ??
    (state.windows.size() > 0 ? { fromStartMs: 0, fromEndMs: -Infinity } : undefined)

  function progressOf(partition: number): PartitionProgress {
    partitions[partition] ??= {
      watermarkMs: beforeAllMs,
      startMs: beforeAllMs,
      pending: { endMs: beforeAllMs, count: pageMax },
    }
    return partitions[partition]
  }

  return {
    async refresh() {
      const record = await records.get(sentSpace, key)
      sent = record && JSON.parse(record.value)
      return sent !== undefined
    },
    onEvent(event, atMs) {
      const { start, end } = (event ?? {}) as { start?: unknown; end?: unknown }
      if (start === undefined || !(timeOf(start) < timeOf(end))) return
      lastEndMs = timeOf(end)
      state.offsets = {
        fromStartMs: Math.min(atMs - timeOf(start), state.offsets?.fromStartMs ?? 0),
        fromEndMs: Math.min(atMs - lastEndMs, state.offsets?.fromEndMs ?? 0),
      }
    },
    onEntries(partition, count) {
      const endMs = lastEndMs
      lastEndMs = beforeAllMs
      if (sent === undefined) return
      const progress = progressOf(partition)
      // In a replay, the results themselves show progress: they are sent in the order of their ends, a page at a time.
      progress.pending.count += count
      if (progress.pending.count < pageMax) return
      const passedMs = Math.min(progress.pending.endMs - 1, sent.watermarkMs)
      progress.watermarkMs = Math.max(progress.watermarkMs, passedMs)
      progress.pending = { endMs, count: 0 }
    },
    onEnd(partition) {
      if (sent === undefined) return
      const progress = progressOf(partition)
      progress.watermarkMs = Math.max(progress.watermarkMs, sent.watermarkMs)
      progress.startMs = Math.max(progress.startMs, sent.startMs)
    },
    passedMs: (partition) => progressOf(partition).watermarkMs,
    reachedMs() {
      const offsets = knownOffsets()
      if (sent === undefined || offsets === undefined) return beforeAllMs
      const grid = gridOf(sent.window)
      const isSession = sent.window.window === 'session'
      const times = state.cursors.map((_, partition) => {
        const { watermarkMs, startMs } = progressOf(partition)
        const nextStartMs = firstStartMs(grid, watermarkMs)
        if (isByEnd(offsets)) return nextStartMs + grid.sizeMs + offsets.fromEndMs
        return (isSession ? startMs : nextStartMs) + offsets.fromStartMs
      })
      return Math.min(...times)
    },
    async request(timeMs) {
      const offsets = knownOffsets()
      if (sent === undefined || offsets === undefined || timeMs === Infinity) return
      const grid = gridOf(sent.window)
      const offsetMs = isByEnd(offsets) ? grid.sizeMs + offsets.fromEndMs : offsets.fromStartMs
      // The end of the last window whose result would have an earlier event time.
      const wantedMs =
        firstStartMs(grid, timeMs - offsetMs + grid.sizeMs - 1) - grid.everyMs + grid.sizeMs
      // The same request is stored again only after the upstream has moved, because another follower may have replaced
      // it.
      const request = `${wantedMs}/${sent.watermarkMs}`
      if (wantedMs <= sent.watermarkMs || request === lastRequest) return
      // Of several followers, the one that needs least goes first.
      const stored = await records.get(requestSpace, key)
      const storedMs = Number(stored?.value)
      const isCovered = storedMs > sent.watermarkMs && storedMs <= wantedMs
      const expected = stored?.version ?? 'absent'
      const write = { space: requestSpace, key, expected, value: String(wantedMs) } as const
      if (isCovered || (await records.put(write)) !== undefined) lastRequest = request
    },
  }
}
