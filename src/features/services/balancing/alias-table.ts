/**
 * The alias method draws an index in proportion to its weight in constant time. The weights are packed into n equal boxes,
 * each with parts of at most two weights. A draw chooses a box, and then one of its two parts.
 *
 * M. D. Vose, "A linear algorithm for generating random numbers with a given distribution", 1991.
 */
export interface AliasTable {
  /** @param share uniform in [0, 1): its first part chooses the box, the rest the piece. */
  draw(share: number): number
}

/** @param weights at least one, each above 0. */
export function aliasTable(weights: readonly number[]): AliasTable {
  const count = weights.length
  const total = weights.reduce((sum, weight) => sum + weight, 0)
  // The fraction of box i that belongs to index i. The rest belongs to `alias[i]`.
  const probability = Float64Array.from(weights, (weight) => (weight * count) / total)
  const alias = Int32Array.from(weights, (_, index) => index)
  const small: number[] = []
  const large: number[] = []
  probability.forEach((share, index) => {
    ;(share < 1 ? small : large).push(index)
  })
  while (small.length > 0 && large.length > 0) {
    const taker = small.pop() ?? 0
    const giver = large.pop() ?? 0
    alias[taker] = giver
    probability[giver] = (probability[giver] ?? 0) - (1 - (probability[taker] ?? 0))
    ;((probability[giver] ?? 0) < 1 ? small : large).push(giver)
  }
  // What is left in either list is a full box but for rounding.
  for (const index of [...small, ...large]) probability[index] = 1

  return {
    draw(share) {
      const index = Math.floor(share * count)
      const piece = share * count - index
      return piece < (probability[index] ?? 1) ? index : (alias[index] ?? index)
    },
  }
}

/** A single draw in linear time, for weights that change with each pick. @returns `undefined` if all are 0. */
export function drawOnce(weights: readonly number[], share: number): number | undefined {
  let left = share * weights.reduce((sum, weight) => sum + weight, 0)
  for (const [index, weight] of weights.entries()) {
    left -= weight
    if (left < 0) return index
  }
  return undefined
}
