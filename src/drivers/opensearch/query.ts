/**
 * The conditions of a search in OpenSearch's query language.
 *
 * Phrases need the positions of words, which the field `passages` has. Documents that 0.2 wrote lack that field, so those of
 * them that meet the other conditions are read and checked here.
 */
import { LimitExceededError } from '../../core/errors/errors.ts'
import { hasPhrases } from '../../core/ports/search/phrases.ts'
import type {
  SearchConditions,
  ShardQuery,
  TextCondition,
} from '../../core/ports/search/search-store.ts'
import { isPhrase, isPrefix } from '../../core/ports/search/text-conditions.ts'
import type { Send } from './client.ts'
import { notDeleted } from './tombstones.ts'
import type { EncodeValue } from './values.ts'

export const passagesMapping: object = { type: 'text', analyzer: 'whitespace', norms: false }

const checkedMax = 50_000
const pageLength = 1_000

export async function buildQuery(
  send: Send,
  alias: string,
  encode: EncodeValue,
  conditions: ShardQuery,
): Promise<{ readonly clause: object; readonly shardsMissing: number }> {
  const { text, equal, anyOf = [], ranges, phrases = [], optionalWords = [] } = conditions
  const must = wordClauses(conditions)
  const filter: object[] = [
    text === undefined ? notDeleted : textClause(text),
    ...anyOf.map(([field, values]) => ({ terms: { [`values.${field}`]: values.map(encode) } })),
    ...equal.map(([field, value]) => ({ term: { [`values.${field}`]: encode(value) } })),
    ...ranges.map(([field, gte, lte]) => ({ range: { [`numbers.${field}`]: { gte, lte } } })),
  ]
  const bool = { must, filter, should: optionalWords.map(scoredClause) }
  if (phrases.length === 0) return { clause: { bool }, shardsMissing: 0 }
  const must_not = { exists: { field: 'passages' } }
  const withoutPassages = { bool: { filter: [...must, ...filter], must_not } }
  const { ids, shardsMissing } = await findLegacyMatches(send, alias, withoutPassages, conditions)
  const allPhrases = phrases.map((spellings) => ({
    bool: { should: spellings.map((passages) => ({ match_phrase: { passages } })) },
  }))
  const should = [
    { bool: { filter: allPhrases } },
    { bool: { filter: { ids: { values: ids } }, must_not } },
  ]
  return { clause: { bool: { ...bool, filter: [...filter, { bool: { should } }] } }, shardsMissing }
}

export function textClause(condition: TextCondition): object {
  if (typeof condition !== 'string') {
    return 'all' in condition
      ? { bool: { filter: condition.all.map(textClause) } }
      : { bool: { should: condition.any.map(textClause) } }
  }
  if (isPhrase(condition)) return { match_phrase: { passages: condition } }
  return isPrefix(condition)
    ? { prefix: { words: condition.slice(0, -1) } }
    : { term: { words: condition } }
}

/** By default, every match of a prefix has the same score. */
const scoredClause = (word: string): object =>
  isPrefix(word)
    ? { prefix: { words: { value: word.slice(0, -1), rewrite: 'top_terms_blended_freqs_30' } } }
    : textClause(word)

function wordClauses({ words, otherWords }: SearchConditions): object[] {
  const all = (spelling: readonly string[]) => spelling.map((word) => ({ term: { words: word } }))
  if (otherWords === undefined) return all(words)
  const first = { bool: { must: all(words) } }
  return [{ bool: { should: [first, { bool: { must: all(otherWords), must_not: first } }] } }]
}

interface Page {
  readonly timed_out: boolean
  readonly _shards: { total: number; successful: number }
  readonly hits: { total: { value: number }; hits: { _id: string; _source: { words: string } }[] }
}

async function findLegacyMatches(
  send: Send,
  alias: string,
  query: object,
  conditions: SearchConditions,
) {
  const ids: string[] = []
  let shardsMissing = 0
  let search_after: string[] | undefined
  do {
    const { hits, _shards, timed_out } = await send<Page>({
      method: 'POST',
      path: `/${alias}/_search`,
      querystring: 'allow_partial_search_results=true',
      body: {
        query,
        search_after,
        sort: [{ id: 'asc' }],
        size: pageLength,
        _source: ['words'],
        track_total_hits: checkedMax + 1,
      },
    })
    if (hits.total.value > checkedMax) {
      throw new LimitExceededError(
        `more than ${checkedMax} documents that Holdfast 0.2 wrote have the words of the phrase; narrow the search, or set those documents again`,
      )
    }
    shardsMissing = Math.max(shardsMissing, _shards.total - _shards.successful, Number(timed_out))
    for (const { _id, _source } of hits.hits)
      if (hasPhrases([_source.words], conditions)) ids.push(_id)
    const last = hits.hits[pageLength - 1]
    search_after = last && [last._id]
  } while (search_after !== undefined)
  return { ids, shardsMissing }
}
