/**
 * Schedules the deletion of expired rows in SQL drivers. The first write of a process starts a sweep, so cron jobs and
 * serverless functions delete what earlier ones left behind. An idle process sends no queries.
 */
import type { Timers } from '../../../runtime/clock.ts'
import type { Outage } from '../../../runtime/lifecycle/outage.ts'
import { swept } from '../connection/outages.ts'

const recordsEveryMs = 60_000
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
    const sweeping = outage()
    const hasMore = await swept(sweeping, batch())
    state = 'idle'
    if (hasMore) plan(0)
    else if (sweeping.isFailing) plan(recordsEveryMs)
  }

  function plan(delayMs: number): void {
    state = 'planned'
    timers.schedule(delayMs, () => void sweep(), { background: true })
  }

  return () => {
    if (state === 'idle') plan(recordsEveryMs)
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
  outage: () => Outage,
  page: (after: string) => Promise<string | null | undefined>,
): (name: string) => void {
  let grants = 0
  let sweptTo = ''

  /** After a failure, the next sweep reads the same page. */
  async function nextPage(): Promise<boolean> {
    const found = await swept(
      outage(),
      page(sweptTo).then((last) => last ?? ''),
    )
    sweptTo = found ?? sweptTo
    return Boolean(found)
  }

  async function firstPages(name: string): Promise<void> {
    for (let pages = 0; pages < firstPagesMax; pages += 1) if (!(await nextPage())) return
    // In a large table each process continues from a different name, so together they cover all of it.
    if (name > sweptTo) sweptTo = name
    await nextPage()
  }

  return (name) => {
    grants += 1
    if (grants === 1) void firstPages(name)
    else if (grants % grantsPerPage === 0) void nextPage()
  }
}
