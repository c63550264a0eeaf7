/**
 * Tells which calls of `run` the current task is inside of. The async context is enabled only while one of them runs.
 */

import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { asyncContext } from '../../../../core/runtime/lifecycle/async-context.ts'
import { heldLocks } from '../../../../core/runtime/lifecycle/continuation.ts'
import type { Entry } from './entry.ts'

export interface Frame {
  /** Two nodes exclude each other like two processes. */
  readonly node: HoldfastNode
  readonly entry: Entry
  /** `false` for a read lock without the option, which can be nested but takes no part in deadlock detection. */
  readonly isReentrant: boolean
}

const context = asyncContext<readonly Frame[]>()
let running = 0

const openFrames = (): Frame[] => context.getStore()?.filter(({ entry }) => entry.isOpen) ?? []

const leaveFrames = <Result>(work: () => Result): Result =>
  context.getStore() === undefined ? work() : context.run([], work, [])

/** @returns the outermost first. */
export const currentFrames = (node: HoldfastNode): Frame[] =>
  openFrames().filter((frame) => frame.node === node)

export async function runInFrames<Result>(
  added: readonly Frame[],
  work: () => Result | Promise<Result>,
): Promise<Result> {
  const frames = [...openFrames(), ...added]
  heldLocks.leave = leaveFrames
  running += 1
  try {
    // A lazy thenable, such as a query builder, starts when it is awaited. That must also happen inside.
    return await context.run(frames, async () => await work(), frames)
  } finally {
    running -= 1
    if (running === 0) context.disable()
  }
}
