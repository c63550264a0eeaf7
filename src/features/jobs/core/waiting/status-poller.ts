/**
 * Tracks the status of the jobs that callers wait for or watch. One loop reads them all together after a store notification or
 * a local change, and polls in case a notification is lost. Workers in this process publish their changes directly, so their
 * jobs need no read.
 *
 * A job is skipped in a read while a local worker holds it (`leaseCounts`), or until the `readFromMs` of one of its listeners. That time is
 * set where a local worker will probably publish the job soon, and is only an optimization. A published state is newer than the result of
 * any read that was in flight at that moment, so such a result is dropped.
 */

import type { JobStore } from '../../../../core/ports/jobs/job-store.ts'
import { hasEnded } from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { trackOutage } from '../../../../core/runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../../../core/runtime/lifecycle/retry-loop.ts'
import { notifier } from '../../../../core/runtime/notifier.ts'
import { sleep } from '../../../../core/runtime/sleep.ts'
import { createPageSize, jobLengths } from '../store/page-size.ts'
import { createMissingWorkerCheck } from './missing-worker.ts'
import type { JobSnapshot, StatusListener, StatusPoller } from './status-types.ts'

export type { JobSnapshot, StatusListener, StatusPoller }

const pollMaxMs = 500
/** The time that a worker of this process gets to take a new job, which then needs no read. */
const localTakeMs = (roundTripMs: number): number => Math.min(50, 2 + 3 * roundTripMs)
const backoff = { baseMs: 100, capMs: 5_000, jitter: 'equal' } as const

export function createStatusPoller(
  node: HoldfastNode,
  kind: string,
  name: string,
  signal: AbortSignal,
): StatusPoller {
  const subject = `${kind} "${name}"`
  const missingWorker = createMissingWorkerCheck(node, kind, name)
  const { runtime } = node
  const { timers, clock } = runtime
  const byId = new Map<string, Set<StatusListener>>()
  /** The jobs that workers of this process hold. They publish each state, so these jobs are not read. */
  const leaseCounts = new Map<string, number>()
  /** When each job that was just added, and that no local worker has taken, is first read. Oldest first. */
  const firstReads = new Map<string, number>()
  /** The read in flight may return older states for these ids, so its results for them are ignored. */
  let publishedDuringRead: Set<string> | undefined
  const wake = notifier(timers)
  const health = trackOutage(node, { task: `waiting for ${subject}`, signal })
  const size = createPageSize(500)
  let isLooping = false
  let isWatching = false
  /** Whether a worker of this process ended the last observed job, and so will probably take the next. */
  let wasEndedHere = false
  /** The earliest `readFromMs` among the jobs that the last read skipped. */
  let dueAtMs = Number.POSITIVE_INFINITY

  const deliver = (
    id: string,
    job: JobSnapshot | undefined,
    listeners: Iterable<StatusListener> = byId.get(id) ?? [],
  ): void => {
    for (const listener of [...listeners]) if (byId.get(id)?.has(listener)) listener.onSnapshot(job)
  }

  /**
   * A job that queues for a worker of this process needs no read, because that worker will publish it. Otherwise each end
   * would cause a read of the whole queue. Another process may still take it, so the pause only grows with its wait.
   */
  function postponeRead(listeners: Iterable<StatusListener>, nowMs: number): void {
    for (const listener of listeners) {
      listener.waitingSinceMs ??= nowMs
      listener.readFromMs = nowMs + Math.min(pollMaxMs, nowMs - listener.waitingSinceMs)
    }
  }

  /** Reads every awaited job that is due for a read, in pages, and delivers the results. */
  async function readAll(store: JobStore): Promise<void> {
    const nowMs = clock.monotonicMs()
    dueAtMs = Number.POSITIVE_INFINITY
    const toRead: (readonly [string, Set<StatusListener>])[] = []
    for (const [id, listeners] of byId) {
      const stored = leaseCounts.has(id) ? [] : [...listeners].filter(({ isStored }) => isStored)
      if (stored.some(({ readFromMs = nowMs }) => readFromMs <= nowMs))
        toRead.push([id, new Set(stored)])
      else for (const { readFromMs = nowMs } of stored) dueAtMs = Math.min(dueAtMs, readFromMs)
    }
    let waitingId: string | undefined
    while (toRead.length > 0) {
      const page = toRead.splice(0, size.current)
      const published = new Set<string>()
      publishedDuringRead = published
      const ids = page.map(([id]) => id)
      const jobs = await size.read(store.get(name, ids), jobLengths).finally(() => {
        publishedDuringRead = undefined
      })
      if (jobs.some(({ id, status }) => hasEnded(status) && !published.has(id)))
        wasEndedHere = false
      const jobsById = new Map(jobs.map((job) => [job.id, job]))
      waitingId ??= ids.find((id) => jobsById.get(id)?.status === 'waiting')
      for (const [id, stored] of page) {
        if (leaseCounts.has(id) || published.has(id)) continue
        const job = jobsById.get(id)
        if (wasEndedHere && job?.status === 'waiting') postponeRead(stored, nowMs)
        deliver(id, job, stored)
      }
    }
    return missingWorker.afterPoll(store, waitingId)
  }

  async function loop(store: JobStore): Promise<void> {
    const retry = { outage: health, signal, backoff, stream: 'job-waiters' }
    try {
      for (;;) {
        const dueInMs = Math.max(0, Math.ceil(dueAtMs - clock.monotonicMs()))
        await wake.wait({ timeoutMs: Math.min(pollMaxMs, store.pollMs, dueInMs), signal })
        if (byId.size === 0) return
        const beganMs = clock.monotonicMs()
        await retryUntilDone(runtime, retry, () => readAll(store))
        if (byId.size === 0) return
        // Pause, so that many waiters and notifications cannot keep the store busy.
        await sleep(timers, Math.min(pollMaxMs, 2 + clock.monotonicMs() - beganMs), { signal })
      }
    } catch (error) {
      if (!signal.aborted) throw error
    } finally {
      isLooping = false
    }
  }

  return {
    subscribe(store, id, listener) {
      const listeners = byId.get(id) ?? new Set()
      byId.set(id, listeners.add(listener))
      if (!isWatching) {
        isWatching = true
        signal.addEventListener('abort', store.watch(name, 'changed', wake.notify), { once: true })
      }
      if (!isLooping) {
        isLooping = true
        runtime.tasks.spawn(`wait for ${subject}`, () => loop(store))
      }
      return () => {
        if (listeners.delete(listener) && listeners.size === 0) byId.delete(id)
        if (byId.size === 0) wake.notify() // so that the poll does not keep the process alive
      }
    },
    onAdded(id, sentAtMs) {
      if (!wasEndedHere) return
      const nowMs = clock.monotonicMs()
      for (const [oldest, readMs] of firstReads) {
        if (readMs > nowMs) break
        firstReads.delete(oldest)
      }
      firstReads.set(id, nowMs + localTakeMs(nowMs - sentAtMs))
    },
    firstReadMs(id) {
      const readMs = firstReads.get(id)
      return readMs !== undefined && readMs > clock.monotonicMs() ? readMs : undefined
    },
    pollSoon: wake.notify,
    onWritten(id) {
      firstReads.delete(id)
      for (const listener of byId.get(id) ?? []) listener.readFromMs = undefined
      wake.notify()
    },
    markLeased(id) {
      firstReads.delete(id)
      leaseCounts.set(id, (leaseCounts.get(id) ?? 0) + 1)
      let isHeld = true
      return () => {
        if (!isHeld) return
        isHeld = false
        const count = (leaseCounts.get(id) ?? 1) - 1
        if (count === 0) leaseCounts.delete(id)
        else leaseCounts.set(id, count)
        if (byId.has(id)) wake.notify()
      }
    },
    publish(job) {
      if (!byId.has(job.id)) return
      // `run` subscribes before its job is stored. Its input keeps it from taking the state of another job with that id.
      const listeners = [...(byId.get(job.id) ?? [])].filter(
        ({ input = job.input }) => input === job.input,
      )
      if (hasEnded(job.status)) {
        wasEndedHere = true
        // The end of the lease wakes the loop, which can run before these callers stop observing.
        for (const listener of listeners) listener.readFromMs = Number.POSITIVE_INFINITY
      }
      publishedDuringRead?.add(job.id)
      deliver(job.id, job, listeners)
    },
  }
}
