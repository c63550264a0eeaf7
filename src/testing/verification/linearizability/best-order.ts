/**
 * The longest valid prefix that the search has found. An update copies only what has changed, so that backtracking does not
 * copy a million operations each time.
 */
export interface BestOrder {
  /** The stack shrinks to this depth. */
  onBacktrack(depth: number): void
  /** @returns whether this order is longer than any before */
  offer(completedDone: number, stack: Int32Array, depth: number): boolean
  order(): Int32Array
}

export function createBestOrder(count: number): BestOrder {
  const kept = new Int32Array(count)
  let keptDepth = 0
  let completed = -1
  /** The length of the common prefix of `kept` and the stack. */
  let commonDepth = 0
  return {
    onBacktrack(depth) {
      if (depth < commonDepth) commonDepth = depth
    },
    offer(completedDone, stack, depth) {
      if (completedDone <= completed) return false
      completed = completedDone
      kept.set(stack.subarray(commonDepth, depth), commonDepth)
      keptDepth = depth
      commonDepth = depth
      return true
    },
    order: () => kept.subarray(0, keptDepth),
  }
}
