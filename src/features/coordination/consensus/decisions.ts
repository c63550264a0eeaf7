/**
 * The state machine of a consensus: the first proposal of a key wins. It is bounded, because a state that no snapshot can
 * hold would stop all members for good.
 */
export interface Decisions {
  count: number
  /** The characters of keys and values. */
  size: number
  /** Stored values as JSON. Each key has a prefix, so that none is a property of all objects. */
  readonly chosen: Record<string, string>
}

export const keysMax = 1_000_000
export const sizeMax = 67_108_864

/** @returns the value that is chosen; `undefined` if there is none, and no room for one. */
export function decide(
  decisions: Decisions,
  [key, value]: readonly [string, string],
): string | undefined {
  const size = decisions.size + key.length + value.length
  if (decisions.chosen[key] === undefined && decisions.count < keysMax && size <= sizeMax) {
    decisions.chosen[key] = value
    decisions.count += 1
    decisions.size = size
  }
  return decisions.chosen[key]
}

/** A snapshot holds several copies of the state at once. Heaps differ, so this is the proposer's check and not part of `decide`. */
export function fitsHeap(
  { count, size }: Decisions,
  [key, value]: readonly [string, string],
  heapBytes: number,
): boolean {
  return size + key.length + value.length + 100 * count <= heapBytes / 10
}
