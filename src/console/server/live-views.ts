/**
 * The stream of views that keeps pages live (server-sent events), and the histories behind their charts. All readers share one
 * view; while nobody looks, one is taken every 2.5 s.
 */
import type { Outage } from '../../runtime/lifecycle/outage.ts'
import { eventLog } from './events.ts'
import { histories, historySteps } from './histories.ts'
import { sortSnapshots } from './snapshots.ts'
import type { ConsoleView, ViewSource } from './view.ts'

export interface LiveViews {
  /** @returns `undefined` if there are too many readers. */
  stream(isStillAllowed: () => Promise<boolean>): ReadableStream<Uint8Array> | undefined
  /** `?step=5000&of=queues/orders/ready&of=…` */
  histories(query: URLSearchParams): object
  /** A process changed: note it, and send a view soon instead of at the next beat. */
  refresh(): void
  close(): void
}

export interface LiveViewOptions extends ViewSource {
  /** Between two views while somebody looks. Default 500. */
  readonly beatMs?: number
  /** So long after the last reader has left, no more views are taken. Default: never. */
  readonly idleMs?: number
  /** Hears of views that cannot be taken. */
  readonly outage?: Outage
}

type Reader = ReadableStreamDefaultController<Uint8Array>

/** Each holds a connection. */
const readersMax = 50
/** Views of a large system come less often: a reader gets about so much. */
const bytesPerMs = 1_000
/** Charts that one request may ask for. */
const seriesMax = 300
const recheckMs = 10_000

export function liveViews(options: LiveViewOptions): LiveViews {
  const { processes, snapshots, beatMs = 500, idleMs = Number.POSITIVE_INFINITY } = options
  const sinceMs = Date.now()
  const readers = new Map<Reader, () => Promise<boolean>>()
  const history = histories()
  const events = eventLog()
  let readAtMs = sinceMs
  let latestMs = 0
  let latestBytes = 0
  let busy = false

  async function take(): Promise<ConsoleView> {
    const published = await snapshots()
    // Looked at last: nothing that is shown has begun after it.
    const nowMs = Date.now()
    const running = processes()
    events.seeProcesses(running, nowMs)
    const { fresh, silent } = sortSnapshots(published, running, nowMs)
    events.seeLeaders(fresh, nowMs)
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

  async function beat(): Promise<void> {
    const nowMs = Date.now()
    if (readers.size > 0) readAtMs = nowMs
    // Twice in each interval of the histories, or some would stay empty.
    const pauseMs = readers.size === 0 ? historySteps[0] / 2 : latestBytes / bytesPerMs
    if (busy || nowMs - latestMs < pauseMs || nowMs - readAtMs > idleMs) return
    busy = true
    latestMs = nowMs
    const view = await (options.outage?.track(take()) ?? take()).catch(() => undefined)
    busy = false
    if (view === undefined || readers.size === 0) return
    const bytes = Buffer.from(`data: ${JSON.stringify(view)}\n\n`)
    latestBytes = bytes.length
    // A slow reader is skipped: views replace each other, none is worth a queue.
    for (const reader of readers.keys()) if ((reader.desiredSize ?? 0) > 0) reader.enqueue(bytes)
  }

  function end(reader: Reader): void {
    if (readers.delete(reader)) reader.close()
  }

  function recheck(): void {
    for (const [reader, isStillAllowed] of readers) {
      void isStillAllowed()
        .catch(() => false)
        .then((allowed) => allowed || end(reader))
    }
  }

  const timers = [setInterval(() => void beat(), beatMs), setInterval(recheck, recheckMs)]
  for (const timer of timers) timer.unref()

  return {
    stream(isStillAllowed) {
      if (readers.size >= readersMax) return undefined
      let own: Reader
      return new ReadableStream({
        start(reader) {
          own = reader
          reader.enqueue(Buffer.from('retry: 500\n\n'))
          readers.set(reader, isStillAllowed)
          void beat()
        },
        cancel: () => void readers.delete(own),
      })
    },
    histories(query) {
      const nowMs = Date.now()
      const stepMs =
        historySteps.find((step) => String(step) === query.get('step')) ?? historySteps[0]
      const asked = query.getAll('of').slice(0, seriesMax)
      const series = asked.map((each) => [each, history.read(each, stepMs, nowMs)] as const)
      return { stepMs, nowMs, series: Object.fromEntries(series) }
    },
    refresh() {
      events.seeProcesses(processes(), Date.now())
      void beat()
    },
    close() {
      for (const timer of timers) clearInterval(timer)
      for (const reader of readers.keys()) end(reader)
    },
  }
}
