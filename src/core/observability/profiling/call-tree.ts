/**
 * The call tree: a profile as it travels between processes, bounded in size. pprof files and flame graphs are made from it.
 */

export type ProfileKind = 'cpu' | 'heap'

export interface CallTree {
  readonly kind: ProfileKind
  readonly startedAtMs: number
  readonly durationMs: number
  /** The first is the root, and each caller comes before its callees. */
  readonly frames: readonly Frame[]
}

export interface Frame {
  /** The index of the caller; -1 for the root. */
  readonly parent: number
  readonly name: string
  /** Empty for native code. */
  readonly file: string
  /** Where the function begins, from 1. */
  readonly line: number
  /** Nanoseconds or bytes, without the callees. */
  readonly self: number
}

/** For each frame, its weight with all its callees. */
export function totalWeights(frames: readonly Frame[]): number[] {
  const totals = frames.map(({ self }) => self)
  for (const [index, { parent }] of [...frames.entries()].reverse()) {
    if (parent >= 0) totals[parent] = (totals[parent] ?? 0) + (totals[index] ?? 0)
  }
  return totals
}

/** The indexes from a frame up to the root, without the root. */
export function stackOf(frames: readonly Frame[], index: number): number[] {
  const stack: number[] = []
  for (let at = index; at > 0; at = Math.min(at - 1, frames[at]?.parent ?? 0)) stack.push(at)
  return stack
}

/** Keeps the heaviest frames. The weight of the others goes to their callers, so the totals stay the same. */
export function pruneFrames(frames: readonly Frame[], framesMax: number): Frame[] {
  const totals = totalWeights(frames)
  const tooLight = totals.toSorted((a, b) => b - a)[framesMax] ?? 0
  const kept: (Frame & { self: number })[] = []
  const keptAs: number[] = []
  for (const [index, frame] of frames.entries()) {
    const parent = keptAs[frame.parent] ?? -1
    const caller = kept[parent]
    if (caller === undefined || (totals[index] ?? 0) > tooLight) {
      keptAs.push(kept.push({ ...frame, parent }) - 1)
    } else {
      caller.self += frame.self
      keptAs.push(parent)
    }
  }
  return kept
}
