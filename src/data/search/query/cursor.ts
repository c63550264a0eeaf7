/**
 * The pagination cursor. It keeps the weights of the words, so that scores do not move from page to page while others write.
 */
import { InvalidArgumentError } from '../../../errors.ts'
import { requireText, shownValue } from '../../../ports/arguments.ts'
import type { Ranking, SortKey } from '../../../ports/search/search-store.ts'
import { requireStorable } from '../fields.ts'
import { type Place, rankingBase } from './ranking.ts'

export interface Cursor {
  readonly ranking: Ranking
  readonly after: Place
  /** How many of the rarest words give partial matches. 0 if the search is not relaxed. */
  readonly candidateCount: number
  /** Whether `after` is a partial match. */
  readonly isPartial: boolean
}

const lengthMax = 16_000

/** Without sorting and partial matches, it is the cursor of earlier releases. */
export function encodeCursor({ ranking, after, candidateCount, isPartial }: Cursor): string {
  const { score, id, sortValues = [] } = after
  const more = JSON.stringify([candidateCount, isPartial, ...sortValues])
  const isPlain = candidateCount === 0 && sortValues.length === 0
  const tail = isPlain ? '' : `!${Buffer.from(more).toString('base64url')}`
  return `${[score, ranking.slope, ...ranking.weights].join('_')}${tail}~${id}`
}

function parseMore(text: string | undefined): readonly unknown[] {
  if (text === undefined) return [0, false]
  try {
    return [JSON.parse(Buffer.from(text, 'base64url').toString())].flat()
  } catch {
    return []
  }
}

const fits = (value: unknown, { isNumeric }: SortKey): boolean =>
  value === null ||
  (isNumeric
    ? Number.isFinite(value)
    : typeof value === 'string' && value.isWellFormed() && !value.includes('\0'))

/**
 * A cursor may come from a browser, so it must not affect the filters.
 * @throws {InvalidArgumentError}
 */
export function parseCursor(text: string, wordCount: number, sort: readonly SortKey[]): Cursor {
  requireText('after', text, lengthMax)
  requireStorable('after', text, lengthMax)
  const [head = '', id] = text.split(/~(.+)/s)
  const [listed = '', more] = head.split('!')
  const numbers = listed.split('_').map(Number)
  const [candidateCount, isPartial, ...values] = parseMore(more)
  const isValid =
    numbers.every((number) => number === 0 || (number > 1e-30 && number < 1e30)) &&
    numbers.length === wordCount + 2 &&
    Number.isInteger(candidateCount) &&
    values.length === sort.length &&
    sort.every((key, at) => fits(values[at], key))
  if (id === undefined || !isValid) {
    throw new InvalidArgumentError(
      `after is ${shownValue(text)}; expected the \`next\` of the same search`,
    )
  }
  const [score = 0, slope = 0, ...weights] = numbers
  const sortValues = values as NonNullable<Place['sortValues']>
  return {
    ranking: { weights, base: rankingBase, slope },
    after: sort.length > 0 ? { id, score, sortValues } : { id, score },
    candidateCount: Math.max(0, Number(candidateCount)),
    isPartial: isPartial === true,
  }
}
