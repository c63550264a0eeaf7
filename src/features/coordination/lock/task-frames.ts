/**
 * Tells which calls of `run` the current task is inside of. The async context is enabled only while one of them runs.
 */

import type { HoldfastNode } from '../../../core/ports/node.ts'
import { asyncContext, canEnterContext } from '../../../core/runtime/lifecycle/async-context.ts'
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

const context = asyncContext<readonly Frame[]>()
const noFrames: readonly Frame[] = []
let running = 0

const leaveFrames = <Result>(work: () => Result): Result =>
  context.getStore() === undefined ? work() : context.run(noFrames, work, noFrames)

/** @returns the outermost first. */
export const currentFrames = (): readonly Frame[] =>
  context.getStore()?.filter(({ isOpen }) => isOpen) ?? noFrames

/**
 * Opens the frame, which the caller must close. Call it only after an `await`, because the context may last for the rest of
 * the current microtask.
 */
export function runInFrame<Result>(
  frame: Frame,
  work: () => Result | Promise<Result>,
): Result | Promise<Result> {
  const outer = currentFrames()
  const frames = outer.length === 0 ? [frame] : [...outer, frame]
  heldLocks.leave = leaveFrames
  running += 1
  // A lazy thenable, such as a query builder, starts when it is awaited. That must also happen inside.
  if (!canEnterContext) return context.run(frames, async () => await work(), frames)
  // It costs half as much as `run`, and covers the caller's `await`.
  context.enterWith?.(frames)
  return work()
}

export function closeFrame(frame: Frame): void {
  frame.isOpen = false
  running -= 1
  if (running === 0 && !canEnterContext) context.disable()
}
