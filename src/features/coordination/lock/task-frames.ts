/**
 * Tells which calls of `run` the current task is inside of.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { heldLocks } from '../../../core/runtime/lifecycle/continuation.ts'
import type { Call } from './deadlock/awaited-calls.ts'
import type { Grant } from './lease-source.ts'

/** One call of `run` or `runAll`. */
export interface Frame {
  /** Two nodes exclude each other like two processes. */
  readonly node: HoldfastNode
  readonly grants: readonly Grant[]
  /** Whether the grants take part in deadlock detection. */
  readonly isWatched: boolean
  /** Tells whether the frames around this one wait for it. */
  readonly call: Call | undefined
  isOpen: boolean
}

const context = new AsyncLocalStorage<readonly Frame[]>()
const noFrames: readonly Frame[] = []

const leaveFrames = <Result>(work: () => Result): Result =>
  context.getStore() === undefined ? work() : context.run(noFrames, work)

/** @returns the outermost first. */
export const currentFrames = (): readonly Frame[] =>
  context.getStore()?.filter(({ isOpen }) => isOpen) ?? noFrames

/**
 * Opens the frame, which the caller must close. Call it only after an `await`, because the context lasts for the rest of
 * the current microtask.
 */
export function runInFrame<Result>(
  frame: Frame,
  work: () => Result | Promise<Result>,
): Result | Promise<Result> {
  const outer = currentFrames()
  const frames = outer.length === 0 ? [frame] : [...outer, frame]
  heldLocks.leave = leaveFrames
  // It costs half as much as `run`, and covers the caller's `await`, at which a lazy thenable such as a query builder starts.
  context.enterWith(frames)
  return work()
}
