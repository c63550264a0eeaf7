/**
 * The pagination cursor. It names the last hit of a page, and keeps the BM25 weights of the words, so that scores do not move
 * from page to page while others write.
 *
 *     SCORE_SLOPE_WEIGHT_WEIGHT~ID         the short form, with one weight for each scored word
 *     SCORE_SLOPE_WEIGHT_WEIGHT!MORE~ID    the long form
 *
 * MORE is `[generation, offset, candidateCount, isPartial, ...sortValues]` as JSON in base64url. The short form stands for
 * `[null, 0, 0, false]`. The id comes last, so it may contain the separators.
 *
 * A generation is one build of the index. Scores mean nothing in another one, so a cursor with weights that outlives a rebuild
 * is "foreign": the search starts again, and skips as many hits as the earlier pages had.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireText, shownValue } from '../../../core/options/arguments.ts'
import type { Ranking, SortKey } from '../../../core/ports/search/search-store.ts'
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

export interface PageStart {
  /** Without it, the search begins anew and skips `offset` hits. */
  readonly cursor: Cursor | undefined
  /** The number of hits on earlier pages. */
  readonly offset: number
}

const lengthMax = 16_000
/**
 * The largest offset of a foreign cursor. With one more page, it stays within the 10,000 hits that OpenSearch returns by
 * default.
 */
const skippedMax = 5_000

/**
 * The short form of a cursor has no generation and no offset.
 * @param generation `undefined` for the first one of an index in format 1.
 */
export function encodeCursor(
  { ranking, after, candidateCount, isPartial }: Cursor,
  generation: string | undefined,
  offset: number,
): string {
  const { score, id, sortValues = [] } = after
  const more = JSON.stringify([generation, offset, candidateCount, isPartial, ...sortValues])
  const needsGeneration = generation !== undefined && ranking.weights.length > 0
  const isPlain = !needsGeneration && candidateCount === 0 && sortValues.length === 0
  const tail = isPlain ? '' : `!${Buffer.from(more).toString('base64url')}`
  return `${[score, ranking.slope, ...ranking.weights].join('_')}${tail}~${id}`
}

/** Malformed text gives an empty list, which `parseCursor` rejects. */
function parseMore(text: string | undefined): readonly unknown[] {
  if (text === undefined) return [null, 0, 0, false]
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
export function parseCursor(
  text: string,
  wordCount: number,
  sort: readonly SortKey[],
  generation: string | undefined,
): PageStart {
  requireText('after', text, lengthMax)
  requireStorable('after', text, lengthMax)
  const [head = '', id] = text.split(/~(.+)/s)
  const [listed = '', more] = head.split('!')
  const numbers = listed.split('_').map(Number)
  const [origin, count, candidateCount, isPartial, ...values] = parseMore(more)
  const offset = Number.isSafeInteger(count) ? Number(count) : -1
  const isForeign = wordCount > 0 && numbers.length > 2 && origin !== (generation ?? null)
  const isValid =
    numbers.every((number) => number === 0 || (number > 1e-30 && number < 1e30)) &&
    // Another generation may split the text into another number of words.
    (isForeign || numbers.length === wordCount + 2) &&
    offset >= 0 &&
    Number.isInteger(candidateCount) &&
    values.length === sort.length &&
    sort.every((key, at) => fits(values[at], key))
  if (id === undefined || !isValid) {
    throw new InvalidArgumentError(
      `after is ${shownValue(text)}; expected the \`next\` of the same search`,
    )
  }
  if (isForeign) {
    if (offset > 0 && offset <= skippedMax) return { cursor: undefined, offset }
    throw new InvalidArgumentError(
      'after is from another generation of the index, and cannot be continued; expected the same search from its first page',
    )
  }
  const [score = 0, slope = 0, ...weights] = numbers
  const sortValues = values as NonNullable<Place['sortValues']>
  const cursor = {
    ranking: { weights, base: rankingBase, slope },
    after: sort.length > 0 ? { id, score, sortValues } : { id, score },
    candidateCount: Math.max(0, Number(candidateCount)),
    isPartial: isPartial === true,
  }
  return { cursor, offset }
}
