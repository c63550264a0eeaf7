/**
 * Streams views to the page as server-sent events, and records the time series for its charts. All clients share one view.
 * Without clients, a view is sampled every 2.5 s.
 */
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import { createEventLog } from './events.ts'
import { createHistories, historySteps } from './histories.ts'
import {
  type ConsoleView,
  isFailure,
  type ProcessView,
  type Snapshots,
  type ViewSource,
} from './view.ts'

export interface LiveViews {
  /** @returns `undefined` if there are too many readers. */
  stream(isStillAllowed: () => Promise<boolean>): ReadableStream<Uint8Array> | undefined
  /** `?step=5000&of=queues/orders/ready&of=…` */
  histories(query: URLSearchParams): object
  /** Records a change of a process, and sends a view without waiting for the next tick. */
  refresh(): void
  close(): void
}

export interface LiveViewOptions extends ViewSource {
  /** The interval between views while a client is connected. The default is 500. */
  readonly beatMs?: number
  /** Sampling stops this long after the last client disconnects. By default it never stops. */
  readonly idleMs?: number
  /** Reports failures to build a view. */
  readonly outage?: Outage
}

type Reader = ReadableStreamDefaultController<Uint8Array>

/** Each reader holds a connection. */
const readersMax = 50
/** The bandwidth budget of each reader. Larger views are sent less often. */
const bytesPerMs = 1_000
/** The maximum number of series in one request. */
const seriesMax = 300
const recheckMs = 10_000

export function createLiveViews(options: LiveViewOptions): LiveViews {
  const { processes, snapshots, beatMs = 500, idleMs = Number.POSITIVE_INFINITY } = options
  const sinceMs = Date.now()
  /** Each reader, with the check that it is still authorized. */
  const readers = new Map<Reader, () => Promise<boolean>>()
  const history = createHistories()
  const events = createEventLog()
  /** When a reader was last connected. */
  let readAtMs = sinceMs
  /** When the latest view was begun. */
  let latestMs = 0
  let latestBytes = 0
  let isBusy = false

  async function buildView(): Promise<ConsoleView> {
    const published = await snapshots()
    // The clock is read after the snapshots, so that nothing in them starts in the future.
    const nowMs = Date.now()
    const running = processes()
    events.updateProcesses(running, nowMs)
    const { fresh, silent } = partitionSnapshots(published, running, nowMs)
    events.updateLeaders(fresh, nowMs)
    history.add({ nowMs, snapshots: fresh })
    return {
      name: options.name,
      page: options.page,
      nowMs,
      sinceMs,
      processes: running,
      snapshots: fresh,
      silentSnapshots: silent,
      events: events.recent(),
    }
  }

  async function tick(): Promise<void> {
    const nowMs = Date.now()
    if (readers.size > 0) readAtMs = nowMs
    // Two samples per history interval ensure that none stays empty.
    const pauseMs = readers.size === 0 ? historySteps[0] / 2 : latestBytes / bytesPerMs
    const isTooSoon = nowMs - latestMs < pauseMs
    const isUnwatched = nowMs - readAtMs > idleMs
    if (isBusy || isTooSoon || isUnwatched) return
    isBusy = true
    latestMs = nowMs
    const view = await (options.outage?.track(buildView()) ?? buildView()).catch(() => undefined)
    isBusy = false
    if (view === undefined || readers.size === 0) return
    const bytes = Buffer.from(`data: ${JSON.stringify(view)}\n\n`)
    latestBytes = bytes.length
    // A slow reader skips this view, because the next one replaces it.
    for (const reader of readers.keys()) if ((reader.desiredSize ?? 0) > 0) reader.enqueue(bytes)
  }

  function disconnect(reader: Reader): void {
    if (readers.delete(reader)) reader.close()
  }

  function recheck(): void {
    for (const [reader, isStillAllowed] of readers) {
      void isStillAllowed()
        .catch(() => false)
        .then((allowed) => allowed || disconnect(reader))
    }
  }

  const timers = [setInterval(() => void tick(), beatMs), setInterval(recheck, recheckMs)]
  for (const timer of timers) timer.unref()

  return {
    stream(isStillAllowed) {
      if (readers.size >= readersMax) return undefined
      let controller: Reader
      return new ReadableStream({
        start(reader) {
          controller = reader
          reader.enqueue(Buffer.from('retry: 500\n\n'))
          readers.set(reader, isStillAllowed)
          void tick()
        },
        cancel: () => void readers.delete(controller),
      })
    },
    histories(query) {
      const nowMs = Date.now()
      const stepMs =
        historySteps.find((step) => String(step) === query.get('step')) ?? historySteps[0]
      const names = query.getAll('of').slice(0, seriesMax)
      const series = names.map((name) => [name, history.read(name, stepMs, nowMs)] as const)
      return { stepMs, nowMs, series: Object.fromEntries(series) }
    },
    refresh() {
      events.updateProcesses(processes(), Date.now())
      void tick()
    },
    close() {
      for (const timer of timers) clearInterval(timer)
      for (const reader of readers.keys()) disconnect(reader)
    },
  }
}

/** A process counts as unresponsive after this time, which tolerates a brief stall. */
const silentMs = 3_000
/** Every process that uses a queue publishes the same statistics for it. */
const sharedPrefix = 'queues/'

/** Splits snapshots into fresh and stale ones, and deduplicates the sections that all processes share. */
export function partitionSnapshots(
  published: Snapshots,
  processes: readonly ProcessView[],
  nowMs: number,
): { readonly fresh: Snapshots; readonly silent: Snapshots } {
  const fresh: Record<string, Snapshots[string]> = {}
  const silent: Record<string, Snapshots[string]> = {}
  const seen = new Set<string>()
  const latestFirst = [...processes].sort((a, b) => (b.answeredAtMs ?? 0) - (a.answeredAtMs ?? 0))
  for (const { instance, pid, answeredAtMs = 0 } of latestFirst) {
    const sections = published[instance]
    if (sections === undefined) continue
    if (pid === null || nowMs - answeredAtMs > silentMs) {
      silent[instance] = sections
      continue
    }
    const unique = Object.entries(sections).filter(
      ([name, part]) => !seen.has(name) || isFailure(part),
    )
    for (const [name, part] of unique)
      if (name.startsWith(sharedPrefix) && !isFailure(part)) seen.add(name)
    fresh[instance] = Object.fromEntries(unique)
  }
  // The supervisor of `holdfast up` offers commands, and is not among the processes.
  const { supervisor } = published
  if (supervisor && !('supervisor' in silent)) fresh.supervisor ??= supervisor
  return { fresh, silent }
}
