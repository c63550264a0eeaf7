/**
 * Finds the element of an earlier list from which each element of a later one comes, without comparing all with all.
 */
import type { Shape } from './shape.ts'

/** Bounds the search among many elements that resemble each other. */
const rivalsMax = 16
/** A value that only the schema gives is hardly there by chance. */
const convertedWeight = 100
/** Names and ids identify an element better than counts and flags. */
const textWeight = 2

interface Match {
  readonly element: number
  readonly source: number
  readonly score: number
}

/** Whether the schema has made this member of the source. */
type IsConverted = (source: number, key: unknown) => boolean

/**
 * Pairs the same objects first, then equal elements, then those with the most members in common. No source is used twice.
 * @returns for each element, the index of its source.
 */
export function pairElements(
  elements: readonly Shape[],
  sources: readonly Shape[],
  isConverted: IsConverted = () => false,
): (number | undefined)[] {
  const pairs: (number | undefined)[] = elements.map(() => undefined)
  const used = new Set<number>()
  const unpaired = () => [...elements.entries()].filter(([at]) => pairs[at] === undefined)
  const unused = () => [...sources.entries()].filter(([at]) => !used.has(at))

  function pair(element: number, source: number | undefined): void {
    if (source === undefined || pairs[element] !== undefined || used.has(source)) return
    pairs[element] = source
    used.add(source)
  }

  function pairEqual(keyOf: (shape: Shape) => unknown): void {
    const index = indexBy(unused().reverse(), (shape) => [keyOf(shape)])
    for (const [at, element] of unpaired()) pair(at, index.get(keyOf(element))?.pop())
  }

  // A primitive has no identity, so its shape stands in, which no other has.
  pairEqual((shape) => (typeof shape.value === 'object' ? shape.value : shape))
  pairEqual(({ id }) => id)

  // The best matches go first, so that a new element cannot take the source of an edited one by a common quantity.
  // A round sees only some of many similar sources, and the next one sees those that are left.
  for (;;) {
    const index = indexBy(unused(), ({ members }) => Array.from(members, featureOf))
    const matches = unpaired().flatMap(([at, shape]) => matchesOf(at, shape, index, isConverted))
    if (matches.length === 0) return pairs
    matches.sort((one, other) => other.score - one.score)
    for (const { element, source } of matches) pair(element, source)
  }
}

const featureOf = ([key, { id }]: readonly [unknown, Shape]): string => `${id} ${String(key)}`

function indexBy(
  sources: readonly (readonly [number, Shape])[],
  keysOf: (shape: Shape) => readonly unknown[],
): Map<unknown, number[]> {
  const index = new Map<unknown, number[]>()
  for (const [at, source] of sources) {
    for (const key of keysOf(source)) {
      const holders = index.get(key) ?? []
      holders.push(at)
      index.set(key, holders)
    }
  }
  return index
}

/** A member that few sources have, such as an id, counts for more than a common one. */
function matchesOf(
  element: number,
  { members }: Shape,
  index: ReadonlyMap<unknown, readonly number[]>,
  isConverted: IsConverted,
): Match[] {
  const scores = new Map<number, number>()
  for (const member of members) {
    const holders = index.get(featureOf(member)) ?? []
    const ownWeight = typeof member[1].value === 'string' ? textWeight : 1
    // Each element looks at other rivals, so that equal sources are spread over them.
    const start = holders.length > rivalsMax ? element : 0
    for (let step = 0; step < Math.min(holders.length, rivalsMax); step += 1) {
      const source = holders[(start + step) % holders.length] as number
      const weight = isConverted(source, member[0]) ? convertedWeight : ownWeight
      scores.set(source, (scores.get(source) ?? 0) + weight / holders.length)
    }
  }
  return Array.from(scores, ([source, score]) => ({ element, source, score }))
}
