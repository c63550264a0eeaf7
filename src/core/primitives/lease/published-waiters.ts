/**
 * The snapshot section `waiters`: the names that calls of this process wait for. Taking a lease reads no clock for it, so a
 * wait counts from when a snapshot first saw it.
 */

import { type Observer, silentObserver } from '../../observability/observer.ts'
import { processWide } from '../../runtime/modules/process-wide.ts'
import type { LeaseWaiter } from './lease-waiter.ts'
import type { HolderContext } from './types.ts'
import type { LeaseWaitQueue } from './wait-queue.ts'

type WaitQueues = ReadonlyMap<string, LeaseWaitQueue>

const shownMax = 1_000
const sections = processWide(
  'published-waiters.sections',
  () => new WeakMap<Observer, { readonly holders: Set<WaitQueues>; withdraw(): void }>(),
)
const seenAtMs = new WeakMap<LeaseWaiter, number>()

/** @returns a function that removes these queues from the snapshot. */
export function publishWaiters(
  { observer, runtime }: HolderContext,
  queues: WaitQueues,
): () => void {
  if (observer === silentObserver) return () => {}
  const holders = sections.get(observer)?.holders ?? new Set()
  if (holders.size === 0) {
    const withdraw = observer.snapshot('waiters', () => view(holders, runtime.clock.monotonicMs()))
    sections.set(observer, { holders, withdraw })
  }
  holders.add(queues)
  return () => {
    if (holders.delete(queues) && holders.size === 0) sections.get(observer)?.withdraw()
  }
}

function view(holders: ReadonlySet<WaitQueues>, nowMs: number): readonly object[] {
  const queues = [...holders].flatMap((byName) => [...byName.values()])
  const waits = queues.flatMap(({ name, waiting }) => {
    const { first } = waiting
    if (first === undefined) return []
    const sinceMs = seenAtMs.get(first) ?? nowMs
    seenAtMs.set(first, sinceMs)
    return { name, calls: waiting.size, waitedMs: Math.round(nowMs - sinceMs) }
  })
  return waits.slice(0, shownMax)
}
