/**
 * Finds the element of an earlier list from which each element of a later one comes, in linear time.
 */
import type { Shape } from './shape.ts'

/** Bounds the search among many elements that resemble each other. */
const rivalsMax = 16

/**
 * Pairs the same objects first, then equal elements, then those with the most members in common. No source is used twice.
 * @returns for each element, the index of its source.
 */
export function pairElements(
  elements: readonly Shape[],
  sources: readonly Shape[],
): (number | undefined)[] {
  const pairs: (number | undefined)[] = elements.map(() => undefined)
  const used = new Set<number>()

  function pairBy(keysOf: (shape: Shape) => readonly unknown[]): void {
    const index = indexSources(sources, used, keysOf)
    for (const [at, element] of elements.entries()) {
      if (pairs[at] !== undefined) continue
      const source = bestSource(keysOf(element), index, used)
      if (source === undefined) continue
      pairs[at] = source
      used.add(source)
    }
  }

  pairBy(({ value }) => (typeof value === 'object' ? [value] : []))
  pairBy(({ id }) => [id])
  pairBy(({ members }) => Array.from(members, ([key, { id }]) => `${id} ${String(key)}`))
  return pairs
}

/** The unused sources that have each key, the first one last. */
function indexSources(
  sources: readonly Shape[],
  used: ReadonlySet<number>,
  keysOf: (shape: Shape) => readonly unknown[],
): Map<unknown, number[]> {
  const index = new Map<unknown, number[]>()
  for (const [at, source] of [...sources.entries()].reverse()) {
    if (used.has(at)) continue
    for (const key of keysOf(source)) {
      const holders = index.get(key) ?? []
      holders.push(at)
      index.set(key, holders)
    }
  }
  return index
}

/** A key that few sources have, such as an id, counts for more than a common one. */
function bestSource(
  keys: readonly unknown[],
  index: ReadonlyMap<unknown, number[]>,
  used: ReadonlySet<number>,
): number | undefined {
  const scores = new Map<number, number>()
  for (const key of keys) {
    const holders = index.get(key) ?? []
    while (used.has(holders.at(-1) ?? -1)) holders.pop()
    for (const at of holders.slice(-rivalsMax).reverse()) {
      if (!used.has(at)) scores.set(at, (scores.get(at) ?? 0) + 1 / holders.length)
    }
  }
  let best: number | undefined
  let bestScore = 0
  for (const [at, score] of scores) {
    if (score <= bestScore) continue
    best = at
    bestScore = score
  }
  return best
}
