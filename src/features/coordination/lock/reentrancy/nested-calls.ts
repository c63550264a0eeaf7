/**
 * Serves a call for a key that its task already holds, without a request to the store.
 */

import { CancelledError, InvalidArgumentError } from '../../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { onAbort } from '../../../../core/runtime/lifecycle/shared-signal.ts'
import { watchTurn } from '../deadlock/watched-waits.ts'
import { type Acquire, type Grant, triesOnce, type Wait } from '../lease-source.ts'
import { currentFrames } from '../task-frames.ts'
import { Entry } from './entry.ts'

interface Nesting {
  readonly node: HoldfastNode
  readonly isReader: boolean
  readonly isReentrant: boolean
  waitsLong(path: string, waiting: number): void
}

const longWaitMs = 15_000

/** @returns a function whose grants are entries. */
export function withNestedCalls(nesting: Nesting, acquire: Acquire): Acquire {
  const { node, isReader, isReentrant } = nesting
  return async (path, wait) => {
    const count = isReader ? 0 : (wait.count ?? 1)
    const outer = findOuter(node, path)
    // A read inside one that was lost asks the store again.
    if (outer === undefined || (!isReentrant && !outer.isHeld())) {
      const grant = await acquire(path, wait)
      return grant && new Entry(grant, count)
    }
    if (wait.signal?.aborted) throw cancelledError(path, wait.signal)
    if (count > outer.count) throw upgradeError(outer, count)
    outer.assertHeld()
    const entry = new Entry(outer.grant, count, outer)
    const isAdmitted = outer.waiting.size === 0 && outer.tryAdmit(entry)
    if (isAdmitted) return entry
    if (triesOnce(wait)) return undefined
    const admitted = await watchTurn(node, outer, entry, wait, (watched) =>
      waitForTurn(nesting, outer, entry, watched),
    )
    try {
      admitted?.assertHeld()
      return admitted
    } catch (error) {
      void entry[Symbol.asyncDispose]()
      throw error
    }
  }
}

const findOuter = (node: HoldfastNode, path: string): Entry | undefined =>
  currentFrames()
    .flatMap((frame) => (frame.node === node ? frame.grants : []))
    .findLast(
      (grant): grant is Entry => grant instanceof Entry && grant.isOpen && grant.name === path,
    )

function waitForTurn(
  { node, waitsLong }: Nesting,
  outer: Entry,
  entry: Entry,
  { signal, waitMs }: Wait,
): Promise<Grant | undefined> {
  const ended = outer.grant.signal
  return new Promise((resolve, reject) => {
    const timer = node.runtime.timers.schedule(waitMs ?? longWaitMs, () => {
      if (waitMs !== undefined) abandon()
      else if (outer.waiting.keys().next().value === entry)
        waitsLong(entry.name, outer.waiting.size)
    })
    const subscriptions = [
      onAbort(ended, () => abandon(ended.reason)),
      signal && onAbort(signal, () => abandon(cancelledError(entry.name, signal))),
    ]
    function cleanUp(): void {
      timer.cancel()
      for (const unsubscribe of subscriptions) unsubscribe?.()
    }
    function abandon(error?: unknown): void {
      cleanUp()
      outer.waiting.delete(entry)
      outer.admitWaiting()
      if (error === undefined) resolve(undefined)
      else reject(error)
    }
    outer.waiting.set(entry, () => {
      cleanUp()
      resolve(entry)
    })
  })
}

const cancelledError = (path: string, { reason }: AbortSignal): CancelledError =>
  new CancelledError(`waiting for "${path}" was aborted`, { cause: reason })

/** Two tasks that both upgraded would wait for each other. */
function upgradeError({ name, count: heldCount }: Entry, count: number): InvalidArgumentError {
  return new InvalidArgumentError(
    heldCount === 0
      ? `"${name}" cannot be locked for writing inside a read of the same key; take the write lock first, or after the read has ended`
      : `a nested call needs ${count} permits of "${name}", but the run around it has ${heldCount}; raise the count of the outer run`,
  )
}
