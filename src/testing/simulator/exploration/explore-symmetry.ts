/**
 * Symmetry reduction. Members that differ only in name produce equivalent states: six of each with three acceptors. If the key
 * is the smallest rendering over all permutations of the names, an exploration visits only one of them.
 *
 * This is sound only if the code under test treats the names alike. Leave a name out of `names` if the code compares it (to
 * break a tie, for example) or the initial state favours it.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'

/** Returns all permutations of at most 7 items (5_040 permutations). */
export function permutations<Item>(items: readonly Item[]): readonly (readonly Item[])[] {
  if (items.length > 7) {
    throw new InvalidArgumentError(`${items.length} items have too many orders; expected at most 7`)
  }
  if (items.length === 0) return [[]]
  return items.flatMap((item, index) =>
    permutations(items.toSpliced(index, 1)).map((rest) => [item, ...rest]),
  )
}

/**
 * Creates a key function for symmetry reduction, which returns the smallest result of `render` over all permutations of
 * `names`. Create it once per exploration: `const key = leastKey(['a', 'b', 'c'], (state, swapped) => …)`.
 *
 * `swapped` maps a name to its replacement, and leaves other strings unchanged. Lists that are ordered by name must be sorted
 * after swapping.
 */
export function leastKey<State>(
  names: readonly string[],
  render: (state: State, swapped: (name: string) => string) => string,
): (state: State) => string {
  const swaps = permutations(names).map((order) => {
    const to = new Map(names.map((name, index) => [name, order[index] ?? name]))
    return (name: string): string => to.get(name) ?? name
  })
  return (state) => {
    let least: string | undefined
    for (const swapped of swaps) {
      const text = render(state, swapped)
      if (least === undefined || text < least) least = text
    }
    return least ?? ''
  }
}
