/**
 * Tracks the status of the jobs that callers wait for or watch. One loop reads them all together after a store notification or
 * a local change, and polls in case a notification is lost. Workers in this process publish their changes directly, so their
 * jobs need no read.
 */
import type { JobStore } from '../../../ports/jobs/job-store.ts'
import { hasEnded, type StoredJob } from '../../../ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import { withoutContext } from '../../../runtime/lifecycle/continuation.ts'
import { outage } from '../../../runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../../runtime/lifecycle/retry-loop.ts'
import { notifier } from '../../../runtime/notifier.ts'
import { sleep } from '../../../runtime/sleep.ts'
import { lengthsOfJobs, pageSize } from '../store/page-size.ts'

export type Seen = Pick<StoredJob, 'id' | 'status' | 'attempt' | 'progress' | 'result'>

export interface Observation {
  /** `false` while the job is being added. Until then, the listener receives only changes made in this process. */
  isStored: boolean
  /** The job is not read before this monotonic time. */
  readFromMs?: number
  /** Receives `undefined` if the job does not exist. It must not throw. */
  seen(job: Seen | undefined): void
}

export interface Waiters {
  /** @returns a function that unsubscribes. */
  observe(store: JobStore, id: string, observation: Observation): () => void
  /**
   * Call this before adding the listener's job.
   * @returns a function to call once the job is stored.
   */
  beforeAdd(observation: Observation): () => void
  pollSoon(): void
  /**
   * Suspends polling for a job that a local worker has leased, because that worker publishes its changes.
   * @returns a function that resumes polling.
   */
  hold(id: string): () => void
  publish(job: Seen): void
}

const pollMaxMs = 500
/** The time that a worker of this process gets to take a new job, which then needs no read. */
const localTakeMs = (roundTripMs: number): number => Math.min(50, 2 + 3 * roundTripMs)
const backoff = { baseMs: 100, capMs: 5_000, jitter: 'equal' } as const

export function waitersOf(
  node: HoldfastNode,
  name: string,
  subject: string,
  signal: AbortSignal,
): Waiters {
  const { runtime } = node
  const { timers, clock } = runtime
  const byId = new Map<string, Set<Observation>>()
  const held = new Map<string, number>()
  /** The read in flight may return older states for these ids, so its results for them are ignored. */
  let overtaken: Set<string> | undefined
  const wake = notifier(timers)
  const reading = outage(node, { task: `waiting for ${subject}`, signal })
  const size = pageSize(500)
  let isLooping = false
  let isWatching = false
  /** Whether a worker of this process ended the last observed job, and so will probably take the next. */
  let wasEndedHere = false
  /** The earliest `readFromMs` among the jobs that the last read skipped. */
  let dueAtMs = Number.POSITIVE_INFINITY

  const deliver = (id: string, job: Seen | undefined, among = byId.get(id) ?? []): void => {
    for (const one of [...among]) if (byId.get(id)?.has(one)) one.seen(job)
  }

  async function readAll(store: JobStore): Promise<void> {
    const nowMs = clock.monotonicMs()
    dueAtMs = Number.POSITIVE_INFINITY
    const wanted: (readonly [string, Set<Observation>])[] = []
    for (const [id, all] of byId) {
      const stored = held.has(id) ? [] : [...all].filter(({ isStored }) => isStored)
      if (stored.some(({ readFromMs = nowMs }) => readFromMs <= nowMs))
        wanted.push([id, new Set(stored)])
      else for (const { readFromMs = nowMs } of stored) dueAtMs = Math.min(dueAtMs, readFromMs)
    }
    while (wanted.length > 0) {
      const page = wanted.splice(0, size.current)
      const published = new Set<string>()
      overtaken = published
      const ids = page.map(([id]) => id)
      const jobs = await size.read(store.get(name, ids), lengthsOfJobs).finally(() => {
        overtaken = undefined
      })
      if (jobs.some(({ id, status }) => hasEnded(status) && !published.has(id)))
        wasEndedHere = false
      const found = new Map(jobs.map((job) => [job.id, job]))
      for (const [id, stored] of page)
        if (!held.has(id) && !published.has(id)) deliver(id, found.get(id), stored)
    }
  }

  async function loop(store: JobStore): Promise<void> {
    const retry = { outage: reading, signal, backoff, stream: 'job-waiters' }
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
    observe(store, id, observation) {
      const all = byId.get(id) ?? new Set()
      byId.set(id, all.add(observation))
      if (!isWatching) {
        isWatching = true
        signal.addEventListener('abort', store.watch(name, 'changed', wake.notify), { once: true })
      }
      if (!isLooping) {
        isLooping = true
        runtime.tasks.spawn(`wait for ${subject}`, () => withoutContext(timers, () => loop(store)))
      }
      return () => {
        if (all.delete(observation) && all.size === 0) byId.delete(id)
        if (byId.size === 0) wake.notify() // so that the poll does not keep the process alive
      }
    },
    beforeAdd(observation) {
      const sentAtMs = clock.monotonicMs()
      return () => {
        const nowMs = clock.monotonicMs()
        observation.isStored = true
        if (wasEndedHere) observation.readFromMs = nowMs + localTakeMs(nowMs - sentAtMs)
        wake.notify()
      }
    },
    pollSoon: wake.notify,
    hold(id) {
      held.set(id, (held.get(id) ?? 0) + 1)
      let isHeld = true
      return () => {
        if (!isHeld) return
        isHeld = false
        const count = (held.get(id) ?? 1) - 1
        if (count === 0) held.delete(id)
        else held.set(id, count)
        if (byId.has(id)) wake.notify()
      }
    },
    publish(job) {
      if (!byId.has(job.id)) return
      if (hasEnded(job.status)) {
        wasEndedHere = true
        // The end of the lease wakes the loop, which can run before these callers stop observing.
        for (const one of byId.get(job.id) ?? []) one.readFromMs = Number.POSITIVE_INFINITY
      }
      overtaken?.add(job.id)
      deliver(job.id, job)
    },
  }
}
