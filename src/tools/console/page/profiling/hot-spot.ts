/**
 * Finds the function with the largest self weight in a profile, and the application function that calls it.
 */
import { type Frame, stackOf } from '../../../../core/observability/profiling/call-tree.ts'

export interface HotSpot {
  readonly frame: Frame
  readonly weight: number
  /** On its heaviest stack. It may be the frame itself. */
  readonly own: Frame | undefined
}

export const keyOf = ({ name, file, line }: Frame): string => `${name} ${file}:${line}`
export const isAppCode = ({ file }: Frame): boolean => !/^$|^node:|\/node_modules\//.test(file)

export function findHotSpot(frames: readonly Frame[]): HotSpot | undefined {
  const spots = new Map<string, HotSpot>()
  const lightestFirst = [...frames.entries()]
    .filter(([, { self }]) => self > 0)
    .sort(([, a], [, b]) => a.self - b.self)
  for (const [index, leaf] of lightestFirst) {
    const stack = stackOf(frames, index).flatMap((at) => frames[at] ?? [])
    // Native code has names such as `run`; the function that calls it says more.
    const frame = stack.find(({ file }) => file !== '') ?? leaf
    const weight = leaf.self + (spots.get(keyOf(frame))?.weight ?? 0)
    spots.set(keyOf(frame), { frame, weight, own: stack.find(isAppCode) })
  }
  return [...spots.values()].sort((a, b) => b.weight - a.weight)[0]
}
