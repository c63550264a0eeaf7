/**
 * Schedules the deletion of expired rows in SQL drivers. The first write of a process starts a sweep, so cron jobs and
 * serverless functions delete what earlier ones left behind. An idle process sends no queries.
 */
import type { Timer, Timers } from '../../../core/runtime/clock.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import { reportSweep } from '../connection/outages.ts'

const recordsEveryMs = 60_000
/** A failed sweep counts as an outage until it succeeds, so it does not wait for its next turn. */
const retryMs = 5_000
/** One page is swept after this many grants. A page covers more names than they can add. */
const grantsPerPage = 500
const firstPagesMax = 20

/**
 * @param batch deletes some rows, and returns whether there are more.
 * @returns a function to call before each write that will expire.
 */
export function recordSweeps(
  timers: Timers,
  outage: () => Outage,
  batch: () => Promise<boolean>,
): () => void {
  let state: 'first' | 'planned' | 'idle' = 'first'

  async function sweep(): Promise<void> {
    const tracker = outage()
    const hasMore = await reportSweep(tracker, batch())
    state = 'idle'
    if (hasMore) schedule(0)
    else if (tracker.isFailing) schedule(retryMs)
  }

  function schedule(delayMs: number): void {
    state = 'planned'
    timers.schedule(delayMs, () => void sweep(), { background: true })
  }

  return () => {
    if (state === 'idle') schedule(recordsEveryMs)
    if (state !== 'first') return
    state = 'planned'
    void sweep()
  }
}

/**
 * @param page deletes the unused names among those that follow `after`, and returns the last name that it read, if any.
 * @returns a function to call with the stored name of each grant.
 */
export function leaseSweeps(
  timers: Timers,
  outage: () => Outage,
  page: (after: string) => Promise<string | null | undefined>,
): (name: string) => void {
  let grants = 0
  let sweptTo = ''
  let retry: Timer | undefined

  /** After a failure, the next sweep reads the same page. */
  async function sweepNextPage(): Promise<boolean> {
    const tracker = outage()
    const lastName = await reportSweep(
      tracker,
      page(sweptTo).then((last) => last ?? ''),
    )
    sweptTo = lastName ?? sweptTo
    retry?.cancel()
    if (tracker.isFailing)
      retry = timers.schedule(retryMs, () => void sweepNextPage(), { background: true })
    return Boolean(lastName)
  }

  async function sweepFirstPages(name: string): Promise<void> {
    for (let pages = 0; pages < firstPagesMax; pages += 1) if (!(await sweepNextPage())) return
    // In a large table each process continues from a different name, so together they cover all of it.
    if (name > sweptTo) sweptTo = name
    await sweepNextPage()
  }

  return (name) => {
    grants += 1
    if (grants === 1) void sweepFirstPages(name)
    else if (grants % grantsPerPage === 0) void sweepNextPage()
  }
}
