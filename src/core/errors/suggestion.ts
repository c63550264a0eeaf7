/**
 * Suggestions for typing errors, by edit distance: the fewest letters to insert, delete, replace or swap with
 * their neighbour (Damerau and Levenshtein, in the form that edits no place twice).
 */

/** @returns the known word closest to the one given, or `undefined` if none is close. */
export function closestWord(input: string, candidates: readonly string[]): string | undefined {
  // The distance takes quadratic time, and such a long word is not a typing error.
  if (input.length === 0 || input.length > 40) return undefined
  const ranked = candidates
    .map((word) => ({ word, distance: word.startsWith(input) ? 0 : editDistance(input, word) }))
    .filter(({ word, distance }) => distance <= Math.max(1, Math.floor(word.length / 3)))
    .sort((a, b) => a.distance - b.distance)
  return ranked[0]?.word
}

/** Like `closestWord`, for names that users may also invent: only a slip of one letter counts, or of two in a long word. */
export function mistypedWord(input: string, candidates: readonly string[]): string | undefined {
  const word = closestWord(input, candidates)
  if (word === undefined) return undefined
  const distance = editDistance(input.toLowerCase(), word.toLowerCase())
  return distance <= (word.length < 14 ? 1 : 2) ? word : undefined
}

export function editDistance(source: string, target: string): number {
  let beforeLast: readonly number[] = []
  let last: readonly number[] = Array.from({ length: target.length + 1 }, (_, index) => index)
  for (let row = 1; row <= source.length; row++) {
    const current = [row]
    for (let column = 1; column <= target.length; column++) {
      const isSame = source[row - 1] === target[column - 1]
      const isSwap =
        source[row - 1] === target[column - 2] && source[row - 2] === target[column - 1]
      const costs = [
        at(last, column) + 1,
        at(current, column - 1) + 1,
        at(last, column - 1) + (isSame ? 0 : 1),
      ]
      if (row > 1 && column > 1 && isSwap) costs.push(at(beforeLast, column - 2) + 1)
      current.push(Math.min(...costs))
    }
    beforeLast = last
    last = current
  }
  return at(last, target.length)
}

function at(row: readonly number[], column: number): number {
  return row[column] ?? Number.POSITIVE_INFINITY
}
