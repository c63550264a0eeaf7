/**
 * Reads the partitions of one log. The reads of one event loop tick are batched. Waiting readers are woken by notifications,
 * and also poll together every five seconds.
 *
 * A read that may wait alternates between polling the engine and sleeping. A poll that reaches the end of a partition
 * records that in `ends`, with the notification count from before the poll. While that count is unchanged the partition
 * is quiet, and readers at that position sleep without polling. A notification that arrives during a poll therefore
 * causes another one.
 *
 * A page is held back if the engine may have entries but cannot return them yet, as behind an open transaction.
 * Admission is the caller's memory budget, which sets the size of a page before it is read.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { isHoldfastError, outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import type {
  PageAdmission,
  Position,
  ReadPage,
  StoredEntry,
} from '../../../core/ports/log-store.ts'
import { createBatcher } from '../../../core/primitives/calls/batcher.ts'
import { notifier, subscribers } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { LogEngine, PageRequest, PageResponse } from './log-engine.ts'
import type { LogNotifications } from './log-notifications.ts'

/** The fallback for lost notifications. */
const pollEveryMs = 5_000
/** The same on an engine that loses none. */
const rarePollEveryMs = 60_000
/** The backoff while an open transaction holds entries back. Its end causes no notification. */
const heldBackMsMin = 5
const heldBackMsMax = 1_000
/** A read that is held back for this long ends, so that its caller can report the cause. */
const stalledAfterMs = 10_000

const pageSizeDefault = 1024 * 1024
/** For a poll without a notification. It seldom finds entries, so it needs no admission. */
const quietPageSize = 16 * 1024
/** The most partitions in one request. */
const batchMax = 64

export type ReadPartition = (
  partition: number,
  after: Position,
  page: ReadPage,
) => Promise<PageResponse>

/** A partition is assumed to end at `after` until `untilMs` or the next notification. */
interface KnownEnd {
  readonly after: Position
  readonly isHeldBack: boolean
  readonly version: number
  readonly untilMs: number
}

export function createLogReader(options: {
  readonly engine: LogEngine
  readonly runtime: Pick<Runtime, 'clock' | 'timers'>
  readonly log: string
  readonly notifications: LogNotifications
}): ReadPartition {
  const { engine, log, notifications } = options
  const { clock, timers } = options.runtime
  const ends = new Map<number, KnownEnd>()
  const readPage = createBatcher<PageRequest, PageResponse>({
    defer: timers.defer,
    sizeMax: batchMax,
    inFlightMax: 8,
    send: (requests) => engine.read(log, requests).then(withoutMoveHeaders, throwNotApplied),
  })

  /** All waiting readers share one timer, so that they poll in one round trip. */
  const waiting = subscribers()
  let isScheduled = false
  function schedulePoll(inMs: number): void {
    if (isScheduled) return
    isScheduled = true
    const wake = (): void => {
      isScheduled = false
      waiting.notify()
    }
    timers.schedule(inMs, wake, { background: true })
  }

  async function poll(request: PageRequest, polls: number): Promise<PageResponse> {
    const { partition } = request
    const version = notifications.version(partition)
    const page = await readPage(request)
    if (page.entries.length > 0 && !page.isLast) return page
    const nowMs = clock.monotonicMs()
    const isHeldBack = page.isHeldBack === true
    const heldBackMs = Math.min(heldBackMsMin * 2 ** polls, heldBackMsMax)
    const untilMs = isHeldBack ? nowMs + heldBackMs : nextPollMs(nowMs, engine)
    ends.set(partition, { after: page.next, isHeldBack, version, untilMs })
    return page
  }

  return async (partition, start, options) => {
    const { limit, sizeMax = pageSizeDefault, admission, waitMs = 0, signal } = options
    if (waitMs === 0) {
      const request = { partition, after: start, limit, sizeMax }
      return (await admit(admission, request, readPage)) ?? emptyPage(start)
    }
    const endMs = clock.monotonicMs() + waitMs
    const changed = notifier(timers)
    notifications.listen()
    const stops = [
      notifications.entries.add(String(partition), changed.notify),
      waiting.add(changed.notify),
    ]
    let after = start
    let heldSinceMs: number | undefined
    try {
      for (let polls = 0; !signal?.aborted;) {
        changed.clear()
        const nowMs = clock.monotonicMs()
        if (nowMs >= endMs && polls > 0) break
        const end = ends.get(partition)
        const isQuiet = end?.after === after && end.version === notifications.version(partition)
        // Notifications can be lost, so a read polls at least once before it returns an empty page.
        if (isQuiet && nowMs < Math.min(end.untilMs, endMs)) {
          if (!end.isHeldBack) schedulePoll(end.untilMs - nowMs)
          const timeoutMs = (end.isHeldBack ? Math.min(end.untilMs, endMs) : endMs) - nowMs
          await changed.wait({ timeoutMs, signal })
          continue
        }
        const request = { partition, after, limit, sizeMax }
        const page = await (admission && isQuiet && !end.isHeldBack
          ? poll({ ...request, sizeMax: quietPageSize }, polls)
          : admit(admission, request, (admitted) => poll(admitted, polls)))
        polls += 1
        if (page === undefined) break
        if (page.entries.length > 0) return page
        heldSinceMs = page.isHeldBack ? (heldSinceMs ?? nowMs) : undefined
        if (nowMs - (heldSinceMs ?? nowMs) >= stalledAfterMs) return page
        after = page.next
      }
      return emptyPage(after)
    } finally {
      for (const stop of stops) stop()
    }
  }
}

const emptyPage = (next: Position): PageResponse => ({ entries: [], next, missed: false })

/** @returns `undefined` if the read must end. */
async function admit(
  admission: PageAdmission | undefined,
  request: PageRequest,
  read: (request: PageRequest) => Promise<PageResponse>,
): Promise<PageResponse | undefined> {
  if (admission === undefined) return read(request)
  const reserved = admission.reserve()
  const sizeMax = typeof reserved === 'number' ? reserved : await reserved
  if (sizeMax === 0) return undefined
  let page: PageResponse | undefined
  try {
    page = await read({ ...request, sizeMax })
    return page
  } finally {
    if (!page?.entries.length) admission.release()
  }
}

/**
 * Reads the first entry for each request, a batch at a time, and keeps only what `summarize` returns. One large entry of each
 * of a thousand partitions would not fit in memory.
 */
export async function peekPages<Request, Page, Summary>(
  requests: readonly Request[],
  read: (requests: readonly (Request & { limit: 1; sizeMax: 1 })[]) => Promise<readonly Page[]>,
  summarize: (page: Page, request: Request) => Summary | undefined,
): Promise<Summary[]> {
  const summaries: Summary[] = []
  for (let first = 0; first < requests.length; first += batchMax) {
    const batch = requests.slice(first, first + batchMax)
    const pages = await read(batch.map((request) => ({ ...request, limit: 1, sizeMax: 1 })))
    summaries.push(
      ...pages.flatMap((page, index) => summarize(page, batch[index] as Request) ?? []),
    )
  }
  return summaries
}

/** A stored header with the space-separated positions that an entry had on other engines. */
export const formerPositionsHeader = 'holdfast-former-positions'

const isMoved = ({ headers }: StoredEntry): boolean =>
  headers?.[formerPositionsHeader] !== undefined

export function withFormerPositions(stored: StoredEntry): StoredEntry {
  if (!isMoved(stored)) return stored
  const { headers: { [formerPositionsHeader]: former = '', ...headers } = {}, ...entry } = stored
  const formerPositions = former.split(' ')
  return { ...entry, ...(Object.keys(headers).length > 0 && { headers }), formerPositions }
}

/** Moved entries come before all others. */
function withoutMoveHeaders(pages: readonly PageResponse[]): readonly PageResponse[] {
  return pages.map((page) =>
    page.entries[0] && isMoved(page.entries[0])
      ? { ...page, entries: page.entries.map(withFormerPositions) }
      : page,
  )
}

/** Aligned to the clock, so that all readers in this process poll together. */
function nextPollMs(nowMs: number, { isPolled }: LogEngine): number {
  const everyMs = isPolled ? rarePollEveryMs : pollEveryMs
  return (Math.floor(nowMs / everyMs) + 1) * everyMs
}

function throwNotApplied(error: unknown): never {
  if (!isHoldfastError(error) || outcomeOf(error) !== 'unknown') throw error
  throw new UnavailableError(`the log could not be read: ${errorMessage(error)}`, { cause: error })
}
