/**
 * Counts what a node does with jobs and runs, and adds the counts of all names to the store's history in one call.
 *
 * Begins are not counted: a short process that only begins a job would pay a statement for it.
 */

import { errorFields } from '../../../../core/errors/describe-error.ts'
import { outcomeOf } from '../../../../core/errors/errors.ts'
import {
  bucketWidthsMs,
  type HistoryBucket,
  type HistoryCounts,
  minuteMs,
  summedCounts,
} from '../../../../core/ports/jobs/job-history.ts'
import type { EndStatus, StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { Timer } from '../../../../core/runtime/clock.ts'
import { processWide } from '../../../../core/runtime/modules/process-wide.ts'
import { settledWithin } from '../../../../core/runtime/sleep.ts'

export interface HistoryRecorder {
  countStart(name: string, job: StoredJob): void
  count(name: string, counter: EndStatus | 'failedAttempts'): void
  /** Stores the counts now. It never rejects, and waits at most two seconds. */
  flush(): Promise<void>
}

/** By the start of the minute, then by name. */
type CountsByMinute = Map<number, Map<string, Counts>>

const flushEveryMs = 10_000
const flushWaitMs = 2_000
/**
 * The most counters (one for each name and minute) to buffer while the store is unavailable. The oldest minutes are dropped
 * first.
 */
const bufferedMax = 5_000

const recorders = processWide(
  'recorder.recorders',
  () => new WeakMap<HoldfastNode, HistoryRecorder>(),
)

export function getHistoryRecorder(node: HoldfastNode): HistoryRecorder {
  const nodeRecorder = recorders.get(node) ?? createHistoryRecorder(node)
  recorders.set(node, nodeRecorder)
  return nodeRecorder
}

function createHistoryRecorder(node: HoldfastNode): HistoryRecorder {
  const { clock, timers } = node.runtime
  let pending: CountsByMinute = new Map()
  let timer: Timer | undefined
  let sending: Promise<void> | undefined
  let isFailing = false
  node.signal.addEventListener('abort', onStopped, { once: true })

  function onStopped(): void {
    timer?.cancel()
    if (sending !== undefined || (isFailing && pending.size > 0))
      node.observer.event('jobHistoryLost', { error: 'the node stopped before they were stored' })
  }

  function scheduleSend(): void {
    if (timer !== undefined || node.signal.aborted) return
    timer = timers.schedule(flushEveryMs, send, { background: true })
  }

  function currentCounts(name: string, nowMs: number): Counts {
    scheduleSend()
    return getOrCreateCounts(pending, bucketStartMs(nowMs, minuteMs), name)
  }

  async function storePending(): Promise<void> {
    timer?.cancel()
    timer = undefined
    if (pending.size === 0) return
    const sent = pending
    pending = new Map()
    try {
      await (await node.port('jobs')).admin?.addHistory(toBuckets(sent))
      isFailing = false
    } catch (error) {
      // After any other outcome, a repeat could count twice or would fail again.
      const isRequeued = outcomeOf(error) === 'not-applied' && requeue(sent)
      if (!isRequeued) node.observer.event('jobHistoryLost', errorFields(error))
      else if (!isFailing) node.observer.event('jobHistoryNotStored', errorFields(error))
      isFailing = true
    }
  }

  /**
   * Puts unsent counts back into the buffer.
   * @returns whether all of them fit.
   */
  function requeue(minutes: CountsByMinute): boolean {
    let remaining = bufferedMax
    scheduleSend()
    for (const [startMs, names] of [...minutes].sort(([a], [b]) => b - a)) {
      remaining -= names.size
      if (remaining < 0) return false
      for (const [name, counts] of names)
        addCounts(getOrCreateCounts(pending, startMs, name), counts)
    }
    return true
  }

  /** One call is in flight at a time. */
  function send(): Promise<void> {
    if (sending !== undefined) return sending.then(() => sending ?? send())
    sending = storePending().then(() => {
      sending = undefined
    })
    return sending
  }

  return {
    countStart(name, { readyAtMs }) {
      const nowMs = clock.wallMs()
      const waitMs = Math.max(0, Math.round(nowMs - (readyAtMs ?? nowMs)))
      const counts = currentCounts(name, nowMs)
      counts.started += 1
      counts.waitSumMs += waitMs
      counts.waitMaxMs = Math.max(counts.waitMaxMs, waitMs)
    },
    count(name, counter) {
      currentCounts(name, clock.wallMs())[counter] += 1
    },
    async flush() {
      if (pending.size > 0 || sending !== undefined)
        await settledWithin(timers, flushWaitMs, send())
    },
  }
}

function getOrCreateCounts(byStart: CountsByMinute, startMs: number, name: string): Counts {
  return byStart
    .getOrInsertComputed(startMs, () => new Map())
    .getOrInsertComputed(name, emptyCounts)
}

function toBuckets(minutes: CountsByMinute): HistoryBucket[] {
  return bucketWidthsMs.flatMap((widthMs) => {
    const merged: CountsByMinute = new Map()
    for (const [startMs, names] of minutes)
      for (const [name, counts] of names)
        addCounts(getOrCreateCounts(merged, bucketStartMs(startMs, widthMs), name), counts)
    return [...merged].flatMap(([startMs, names]) =>
      [...names].map(([name, counts]) => ({ name, widthMs, startMs, ...counts })),
    )
  })
}

export type Counts = { -readonly [Count in keyof HistoryCounts]: number }

export const emptyCounts = (): Counts => ({
  started: 0,
  completed: 0,
  failed: 0,
  cancelled: 0,
  failedAttempts: 0,
  waitSumMs: 0,
  waitMaxMs: 0,
})

export function addCounts(total: Counts, added: HistoryCounts): void {
  for (const count of summedCounts) total[count] += added[count]
  total.waitMaxMs = Math.max(total.waitMaxMs, added.waitMaxMs)
}

export const bucketStartMs = (timeMs: number, widthMs: number): number =>
  Math.floor(timeMs / widthMs) * widthMs
