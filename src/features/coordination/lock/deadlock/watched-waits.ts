/**
 * Describes waits to the detector: what the task holds, and what blocks it. A task that holds nothing is not watched.
 */

import { HoldfastError } from '../../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { onAbort } from '../../../../core/runtime/lifecycle/shared-signal.ts'
import { type Acquire, type Grant, leasesOf, triesOnce, type Wait } from '../lease-source.ts'
import type { LeaseDefinition } from '../options.ts'
import { Entry } from '../reentrancy/entry.ts'
import { currentFrames } from '../reentrancy/task-entries.ts'
import { createDetector, type Detector, type Hold, type WatchedWait } from './detector.ts'
import { holdId } from './wait-records.ts'

type Begin = (wait: Wait) => Promise<Grant | undefined>

const detectors = new WeakMap<HoldfastNode, Detector>()
const entryIds = new WeakMap<Entry, string>()

/** Watches the waits for leases of the store. */
export function withDeadlockDetection(
  node: HoldfastNode,
  { capacity = 1, shared, options }: Pick<LeaseDefinition, 'capacity' | 'shared' | 'options'>,
  acquire: Acquire,
): Acquire {
  return (path, wait) =>
    watch(
      node,
      currentEntries(node),
      wait,
      (watched) => acquire(path, watched),
      ({ turnMs }) => ({
        path,
        blockedAt: capacity,
        ...(shared && { queueMs: options.ttlMs + turnMs }),
      }),
    )
}

/** Watches a nested call that waits for its siblings. */
export function watchTurn(
  node: HoldfastNode,
  outer: Entry,
  entry: Entry,
  wait: Wait,
  begin: Begin,
): Promise<Grant | undefined> {
  // The siblings are inside `outer` and all that is around it, so their own waits already stand for those.
  const entries = currentEntries(node)
  return watch(node, entries.slice(entries.indexOf(outer) + 1), wait, begin, () => {
    // The queue is FIFO, so the largest request up to this one decides.
    let needed = 1
    for (const waiter of outer.waiting.keys()) {
      needed = Math.max(needed, waiter.count)
      if (waiter === entry) break
    }
    return {
      path: entry.name,
      blockedAt: outer.count - needed + 1,
      siblings: [...outer.children].map((child) => [idOf(node, child), child.count || 1]),
    }
  })
}

async function watch(
  node: HoldfastNode,
  entries: readonly Entry[],
  wait: Wait,
  begin: Begin,
  target: WatchedWait['target'],
): Promise<Grant | undefined> {
  const { signal, holding = [] } = wait
  const grants = (): Grant[] => [...entries, ...holding]
  if (grants().length === 0 || triesOnce(wait) || signal?.aborted) return begin(wait)
  const detector = detectors.get(node) ?? createDetector(node)
  detectors.set(node, detector)
  const controller = new AbortController()
  let deadlock: HoldfastError | undefined
  const unsubscribe = signal && onAbort(signal, () => controller.abort(signal.reason))
  const unwatch = detector({
    target,
    holds: () => holdsOf(node, grants()),
    fail(error) {
      deadlock = error
      controller.abort(error)
    },
  })
  try {
    return await begin({ ...wait, signal: controller.signal })
  } catch (error) {
    if (deadlock === undefined) throw error
    // A new error, because its stack shows the caller.
    const { code, outcome, message, details } = deadlock
    throw new HoldfastError(code, outcome, message, { details })
  } finally {
    unwatch()
    unsubscribe?.()
  }
}

const currentEntries = (node: HoldfastNode): Entry[] =>
  currentFrames(node).flatMap(({ entry, isReentrant }) => (isReentrant ? [entry] : []))

function holdsOf(node: HoldfastNode, grants: readonly Grant[]): Hold[] {
  const holds = new Map<string, boolean>()
  for (const grant of grants.filter((one) => one.isHeld())) {
    for (const { name, token, context } of leasesOf(grant))
      holds.set(holdId(name, token), context.sharing?.shared === true)
    for (let entry = grant; entry instanceof Entry && entry.parent; entry = entry.parent)
      holds.set(idOf(node, entry), false)
  }
  return Array.from(holds, ([id, isReader]) => ({ id, isReader }))
}

function idOf(node: HoldfastNode, entry: Entry): string {
  const id = entryIds.get(entry) ?? node.runtime.random.id('lock-entry')
  entryIds.set(entry, id)
  return id
}
