/** Two segment trees for the stack checker's range queries, which take logarithmic time. */

export interface MaxTree {
  set(index: number, value: number): void
  valueAt(index: number): number
  /** Returns the index of the maximum in `[from, until)`, or -1 if all values are -Infinity. */
  maxIndex(from: number, until: number): number
}

/** All are -Infinity at first. */
export function createMaxTree(size: number): MaxTree {
  const values = new Float64Array(size).fill(Number.NEGATIVE_INFINITY)
  /** For each inner node, the index of the maximum in its range. Leaves start at `size`. */
  const best = new Int32Array(2 * size)
  for (let index = 0; index < size; index++) best[size + index] = index
  const larger = (a: number, b: number): number =>
    b < 0 || (a >= 0 && (values[a] ?? 0) >= (values[b] ?? 0)) ? a : b
  for (let node = size - 1; node > 0; node--) {
    best[node] = larger(best[2 * node] ?? 0, best[2 * node + 1] ?? 0)
  }
  return {
    set(index, value) {
      values[index] = value
      for (let node = (index + size) >> 1; node > 0; node >>= 1) {
        best[node] = larger(best[2 * node] ?? 0, best[2 * node + 1] ?? 0)
      }
    },
    valueAt: (index) => values[index] ?? Number.NEGATIVE_INFINITY,
    maxIndex(from, until) {
      let result = -1
      let low = from + size
      let high = until + size
      for (; low < high; low >>= 1, high >>= 1) {
        if (low & 1) result = larger(result, best[low++] ?? 0)
        if (high & 1) result = larger(result, best[--high] ?? 0)
      }
      return result >= 0 && (values[result] ?? 0) > Number.NEGATIVE_INFINITY ? result : -1
    },
  }
}

export interface CoverTree {
  /** Adds `delta`, which may be negative, to the cover count of each index in `[from, until)`. */
  cover(from: number, until: number, delta: number): void
  /** Returns an index in the range whose cover count is 0, or -1. */
  findUncovered(from: number, until: number): number
}

/** Nothing is covered at first. */
export function createCoverTree(length: number): CoverTree {
  let size = 1
  while (size < length) size *= 2
  /** The minimum count in a node's range, including its own `added` but not its ancestors'. */
  const min = new Int32Array(2 * size)
  const added = new Int32Array(2 * size)

  function add(
    node: number,
    low: number,
    high: number,
    from: number,
    until: number,
    delta: number,
  ): void {
    if (until <= low || high <= from) return
    if (from <= low && high <= until) {
      min[node] = (min[node] ?? 0) + delta
      added[node] = (added[node] ?? 0) + delta
      return
    }
    const middle = (low + high) >> 1
    add(2 * node, low, middle, from, until, delta)
    add(2 * node + 1, middle, high, from, until, delta)
    min[node] = Math.min(min[2 * node] ?? 0, min[2 * node + 1] ?? 0) + (added[node] ?? 0)
  }

  function find(node: number, low: number, high: number, from: number, until: number): number {
    if (until <= low || high <= from || (min[node] ?? 0) > 0) return -1
    if (high - low === 1) return low
    // A count added at this node covers all of its descendants.
    if ((added[node] ?? 0) > 0) return -1
    const middle = (low + high) >> 1
    const result = find(2 * node, low, middle, from, until)
    return result >= 0 ? result : find(2 * node + 1, middle, high, from, until)
  }

  return {
    cover(from, until, delta) {
      if (from < until) add(1, 0, size, from, until, delta)
    },
    findUncovered: (from, until) => (from < until ? find(1, 0, size, from, until) : -1),
  }
}
