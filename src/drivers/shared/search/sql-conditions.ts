/**
 * What the search queries of SQLite and Postgres share. The inverted index finds a superset of the matches, and the rows are
 * checked for what it cannot tell.
 */
import type {
  FieldValue,
  SearchConditions,
  ShardHit,
  ShardQuery,
  TextCondition,
} from '../../../core/ports/search/search-store.ts'
import {
  allOf,
  anyOf,
  isPhrase,
  isPrefix,
  termsOf,
  textConditionOf,
} from '../../../core/ports/search/text-conditions.ts'
import { valueTerm } from './inverted-index.ts'

/** A range with fewer values is read from the B-tree, even if the search has other conditions. */
export const narrowCountMax = 2_000

/** The first and last word that a word or a prefix stands for. */
export const wordRange = (word: string): readonly [string, string] =>
  isPrefix(word) ? [word.slice(0, -1), `${word.slice(0, -1)}\u{10ffff}`] : [word, word]

/**
 * Returns the condition on terms for the inverted index, or `undefined` if it excludes nothing.
 * @param expand replaces a prefix, with `undefined` if the index should not be asked for it.
 */
export function indexedCondition(
  conditions: SearchConditions,
  expand: (prefix: string) => TextCondition | undefined = (prefix) => prefix,
): TextCondition | undefined {
  /** The index has no phrases, so one becomes all its words. An alternative that the index cannot decide voids its whole `any`. */
  function widen(condition: TextCondition | undefined): TextCondition | undefined {
    if (condition === undefined) return undefined
    if (typeof condition === 'string')
      return isPrefix(condition) ? expand(condition) : allOf(condition.split(' '))
    const asked = 'all' in condition ? condition.all : condition.any
    const parts = asked.flatMap((part) => widen(part) ?? [])
    if ('all' in condition) return parts.length > 0 ? allOf(parts) : undefined
    return parts.length === asked.length ? anyOf(parts) : undefined
  }
  const { equal, anyOf: choices = [] } = conditions
  const parts = [
    widen(textConditionOf(conditions)) ?? [],
    equal.map(([field, value]) => valueTerm(field, value)),
    choices.map(([field, values]) => anyOf(values.map((value) => valueTerm(field, value)))),
  ].flat()
  return parts.length > 0 ? allOf(parts) : undefined
}

export function conditionSql(condition: TextCondition, has: (term: string) => string): string {
  if (typeof condition === 'string') return has(condition)
  const [parts, operator] = 'all' in condition ? [condition.all, 'AND'] : [condition.any, 'OR']
  return `(${parts.map((part) => conditionSql(part, has)).join(` ${operator} `)})`
}

/** Returns the conditions that have a phrase or a prefix, and so need the words of the row. */
export function checkedConditions(conditions: SearchConditions): readonly TextCondition[] {
  const text = textConditionOf(conditions)
  if (text === undefined) return []
  return (typeof text === 'object' && 'all' in text ? text.all : [text]).filter((part) =>
    termsOf(part).some((term) => isPhrase(term) || isPrefix(term)),
  )
}

export interface Order {
  /** For rows with the columns `sort0` and so on, `score` and `id`. */
  readonly orderBy: string
  readonly isAfter: string
}

export function orderSql(
  { sort = [], after }: ShardQuery,
  bind: (value: FieldValue) => string,
): Order {
  const keys = sort.map((key, at) => `sort${at} ${key.isDescending ? 'DESC' : 'ASC'} NULLS LAST`)
  const orderBy = [...keys, 'score DESC', 'id'].join()
  if (after === undefined) return { orderBy, isAfter: 'true' }
  // A row is after the cursor if its first sort key is, or if that is equal and the later keys are. Nulls sort last.
  const isAfter = sort.reduceRight(
    (later, { isDescending }, at) => {
      const column = `sort${at}`
      const value = after.sortValues?.[at] ?? null
      if (value === null) return `(${column} IS NULL AND ${later})`
      const bound = bind(value)
      return `(${column} IS NULL OR ${column} ${isDescending ? '<' : '>'} ${bound} OR (${column} = ${bound} AND ${later}))`
    },
    `(-score, id) > (${bind(-after.score)}, ${bind(after.id)})`,
  )
  return { orderBy, isAfter }
}

export function toShardHit(
  row: Readonly<Record<string, unknown>>,
  { sort = [], wantsBodies }: ShardQuery,
): ShardHit {
  return {
    id: row.id as string,
    version: row.version as number,
    score: row.score as number,
    ...(sort.length > 0 && { sortValues: sort.map((_, at) => row[`sort${at}`] as FieldValue) }),
    ...(wantsBodies && { body: row.body as string }),
  }
}

/**
 * Returns the range that is read from the B-tree, if any.
 * @param count returns the number of values in each range, up to `narrowCountMax`.
 */
export async function chooseRange(
  { ranges }: SearchConditions,
  hasTerms: boolean,
  count: () => Promise<readonly number[]>,
): Promise<SearchConditions['ranges'][number] | undefined> {
  if (ranges.length === 0 || (ranges.length === 1 && !hasTerms)) return ranges[0]
  const counts = await count()
  const least = Math.min(...counts)
  return hasTerms && least >= narrowCountMax ? undefined : ranges[counts.indexOf(least)]
}
