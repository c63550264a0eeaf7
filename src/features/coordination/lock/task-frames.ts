/**
 * Tells which calls of `run` the current task is inside of. The async context is enabled only while one of them runs.
 */

import type { HoldfastNode } from '../../../core/ports/node.ts'
import { asyncContext } from '../../../core/runtime/lifecycle/async-context.ts'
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

export async function runInFrame<Result>(
  frame: Frame,
  work: () => Result | Promise<Result>,
): Promise<Result> {
  const frames = [...currentFrames(), frame]
  heldLocks.leave = leaveFrames
  running += 1
  try {
    // A lazy thenable, such as a query builder, starts when it is awaited. That must also happen inside.
    return await context.run(frames, async () => await work(), frames)
  } finally {
    frame.isOpen = false
    running -= 1
    if (running === 0) context.disable()
  }
}
