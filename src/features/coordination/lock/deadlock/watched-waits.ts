/**
 * Describes waits to the detector: what the task holds, and what blocks it. A task that holds nothing is not watched.
 *
 * A task's holds are the grants of its frames, the calls of `run` around it in the async context. A frame counts only
 * if it awaits this call, because otherwise it can end, and release its key, while the call still waits.
 *
 * There are two kinds of wait: for a lease of the store, and for a turn among the nested calls inside a key that is
 * already held.
 */

import { HoldfastError } from '../../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { onAbort } from '../../../../core/runtime/lifecycle/shared-signal.ts'
import { type Acquire, type Grant, leasesOf, triesOnce, type Wait } from '../lease-source.ts'
import type { LeaseDefinition } from '../options.ts'
import { Entry } from '../reentrancy/entry.ts'
import { currentFrames, type Frame } from '../task-frames.ts'
import type { Call } from './awaited-calls.ts'
import { Detector, type Hold, type WatchedWait } from './detector.ts'
import type { Precedence } from './precedence.ts'
import { holdId } from './wait-records.ts'

export type WatchedUse = Pick<LeaseDefinition, 'capacity' | 'shared' | 'options'>

type Begin = (wait: Wait) => Promise<Grant | undefined>

interface Watched extends Pick<WatchedWait, 'target'> {
  readonly begin: Begin
  /** What cannot be released before this wait ends. */
  blocked(): readonly Grant[]
  onSurviving?(signal: AbortSignal): void
  onEnd?(signal: AbortSignal): void
}

const detectors = new WeakMap<HoldfastNode, Detector>()
const entryIds = new WeakMap<Entry, string>()

/** Watches the waits for leases of the store. */
export function withDeadlockDetection(
  node: HoldfastNode,
  { capacity = 1, shared, options }: WatchedUse,
  precedence: Precedence,
): Acquire {
  return (path, wait) => {
    const frames = currentFrames()
    if (frames.length === 0 && !wait.holding?.size) return precedence.acquire(path, wait)
    return watch(node, wait, {
      begin: (watched) => precedence.acquire(path, watched),
      blocked: () => grantsAwaiting(node, frames, wait.call),
      target: ({ turnMs }) => ({
        path,
        blockedAt: capacity,
        ...(shared && { queueMs: options.ttlMs + turnMs }),
      }),
      onSurviving: (signal) => precedence.claim(path, signal),
      onEnd: (signal) => precedence.endClaim(signal),
    })
  }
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
  const all = currentFrames()
  const frames = all.slice(all.findLastIndex(({ grants }) => grants.includes(outer)) + 1)
  // No context tells who has the result of an `acquire`. It may be this caller, unless that asked before there was one.
  const acquired = [...outer.children].filter(({ isAcquired }) => isAcquired)
  return watch(node, wait, {
    begin,
    blocked() {
      const grants = grantsAwaiting(node, frames, wait.call)
      const isAwaitedByOuter = [wait, ...frames].every(({ call }) => isAwaited(call))
      return isAwaitedByOuter ? [...grants, ...acquired] : grants
    },
    target() {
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
    },
  })
}

async function watch(node: HoldfastNode, wait: Wait, watched: Watched): Promise<Grant | undefined> {
  const { signal, holding = [] } = wait
  if (triesOnce(wait) || signal?.aborted) return watched.begin(wait)
  const detector = detectors.get(node) ?? new Detector(node)
  detectors.set(node, detector)
  const controller = new AbortController()
  let deadlock: HoldfastError | undefined
  const unsubscribe = signal && onAbort(signal, () => controller.abort(signal.reason))
  const unwatch = detector.watch({
    target: watched.target,
    holds: () => holdsOf(node, [...watched.blocked(), ...holding]),
    survive: () => watched.onSurviving?.(controller.signal),
    fail(error) {
      deadlock = error
      controller.abort(error)
    },
  })
  try {
    return await watched.begin({ ...wait, signal: controller.signal })
  } catch (error) {
    if (deadlock === undefined) throw error
    // A new error, because its stack shows the caller.
    const { code, outcome, message, details } = deadlock
    throw new HoldfastError(code, outcome, message, { details })
  } finally {
    unwatch()
    unsubscribe?.()
    watched.onEnd?.(controller.signal)
  }
}

const isAwaited = (call: Call | undefined): boolean => call?.isAwaited ?? true

/** The grants of the frames that wait for this call, directly or through the frames inside them. */
function grantsAwaiting(
  node: HoldfastNode,
  frames: readonly Frame[],
  call: Call | undefined,
): Grant[] {
  const grants: Grant[] = []
  if (!isAwaited(call)) return grants
  for (const frame of frames.toReversed()) {
    if (frame.isOpen && frame.isWatched && frame.node === node) grants.push(...frame.grants)
    if (!isAwaited(frame.call)) break
  }
  return grants
}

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
