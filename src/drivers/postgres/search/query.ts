/**
 * The statement of one search of a shard. A prefix, or a range beside other conditions, first asks for counts, so that the
 * plan does not depend on the planner's estimates.
 *
 * A search takes up to three statements: `expandPrefixes` looks up the words of each prefix, `chooseRange` counts the
 * numbers in each range, and the last one (`answerSql`) finds, scores, sorts and counts the matches.
 *
 * All shards share the tables, so each document key and each indexed term begins with the shard's id. Of a document,
 * `terms` is the array in the GIN index, `words` the text in which phrases and prefixes are checked, `repeats` the
 * counts of repeated words, and `fields` the sorted values of each field.
 *
 * Parameters are numbered in the order of the calls of `bind`.
 */
import type {
  FieldValue,
  ShardAnswer,
  ShardQuery,
  TextCondition,
} from '../../../core/ports/search/search-store.ts'
import {
  anyOf,
  isPhrase,
  isPrefix,
  partsOf,
  substringOf,
  termsOf,
} from '../../../core/ports/search/text-conditions.ts'
import { anyTerm } from '../../shared/search/inverted-index.ts'
import {
  checkedConditions,
  chooseRange,
  conditionSql,
  indexedCondition,
  narrowCountMax,
  orderSql,
  toShardHit,
  wordRange,
} from '../../shared/search/sql-conditions.ts'
import type { PostgresArgument } from '../client.ts'

export interface QueriedShard {
  readonly id: string
  readonly hasNumbers: boolean
  /** Evaluates an expression beside the shard's row, whose id is `$1`. */
  selectJson<Result>(expression: string, ...values: PostgresArgument[]): Promise<Result>
}

type Bind = (value: PostgresArgument, type: 'text' | 'text::text[]' | 'float8' | 'int') => string
type Range = ShardQuery['ranges'][number]

function select<Result>(shard: QueriedShard, compose: (bind: Bind) => string): Promise<Result> {
  const values: PostgresArgument[] = []
  const expression = compose((value, type) => `$${values.push(value) + 1}::${type}`)
  return shard.selectJson(expression, ...values)
}

const inRange = ([field, min, max]: Range, bind: Bind): string => `holdfast_search_number n
  where n.shard = $1 and field = ${bind(field, 'text')} and value between ${bind(min, 'float8')} and ${bind(max, 'float8')}`

export async function queryShard(shard: QueriedShard, query: ShardQuery): Promise<ShardAnswer> {
  const expansions = await expandPrefixes(shard, termsOf(query.text).filter(isPrefix))
  const terms = indexedCondition(query, (prefix) => expansions.get(prefix))
  const countSql = (range: Range, bind: Bind): string =>
    `(select count(*) from (select from ${inRange(range, bind)} order by value limit ${narrowCountMax}) some_of)`
  const countRanges = (): Promise<number[]> =>
    select(shard, (bind) => `json_build_array(${query.ranges.map((one) => countSql(one, bind))})`)
  const range = shard.hasNumbers
    ? await chooseRange(query, terms !== undefined, countRanges)
    : undefined
  type Answer = Omit<ShardAnswer, 'hits'> & { readonly hits: readonly Record<string, unknown>[] }
  const answer = await select<Answer>(shard, (bind) =>
    answerSql(shard.id, query, matchesSql(shard.id, query, terms, range, bind), bind),
  )
  return { ...answer, hits: answer.hits.map((row) => toShardHit(row, query)) }
}

/**
 * GIN compares each match with each word. A prefix is left to the check of the rows if that would cost more than reading
 * every document.
 */
async function expandPrefixes(
  shard: QueriedShard,
  prefixes: readonly string[],
): Promise<ReadonlyMap<string, TextCondition | undefined>> {
  if (prefixes.length === 0) return new Map()
  const wordsSql = (prefix: string, bind: Bind): string => {
    const [low, high] = wordRange(prefix).map((end) => bind(shard.id + end, 'text'))
    return `(select case when count(*) * coalesce(sum(w.documents), 0) <= 100 * holdfast_search_shard.documents
      then coalesce(array_agg(substr(term, length($1) + 1)), '{}') end
      from holdfast_search_word w where term between ${low} and ${high})`
  }
  const lists = await select<(string[] | null)[]>(
    shard,
    (bind) => `json_build_array(${prefixes.map((prefix) => wordsSql(prefix, bind))})`,
  )
  const expand = (prefix: string, words: string[] | null | undefined): TextCondition | undefined =>
    words ? anyOf([prefix.slice(0, -1), ...words]) : undefined
  return new Map(prefixes.map((prefix, at) => [prefix, expand(prefix, lists[at])]))
}

/** The subqueries hide the terms from the planner, which would otherwise scan the table for a common one. */
function termsSql(id: string, condition: TextCondition, bind: Bind): string {
  const parts = typeof condition === 'string' ? [condition] : partsOf(condition)
  const isAny = typeof condition !== 'string' && 'any' in condition
  const terms = parts.filter((part) => typeof part === 'string').map((term) => id + term)
  const nested = parts.filter((part) => typeof part !== 'string')
  const conditions: string[] = []
  if (terms.length > 0)
    conditions.push(`terms ${isAny ? '&&' : '@>'} (select ${bind(terms, 'text::text[]')})`)
  for (const part of nested) conditions.push(termsSql(id, part, bind))
  return `(${conditions.join(isAny ? ' or ' : ' and ')})`
}

/** Checks one term in a row, without the index. */
const hasTermSql = (id: string, term: string, bind: Bind): string =>
  isPhrase(term) || isPrefix(term)
    ? `strpos(' ' || words || ' ' collate "C", ${bind(substringOf(term), 'text')}) > 0`
    : `${bind(id + term, 'text')} = any(terms)`

/**
 * The condition of the matches. Indexes find the candidates, and the rest of the query is checked in their rows.
 * @param terms What the GIN index can decide.
 * @param range The range that is looked up in the table of numbers.
 */
function matchesSql(
  id: string,
  query: ShardQuery,
  terms: TextCondition | undefined,
  range: Range | undefined,
  bind: Bind,
): string {
  const rangeCheck = ([field, min, max]: Range): string =>
    `jsonb_path_exists(fields -> ${bind(field, 'text')}, '$[*] ? (@ >= $min && @ <= $max)',
      ${bind(JSON.stringify({ min, max }), 'text')}::jsonb)`
  const conditions: string[] = []
  if (range) conditions.push(`key = any(array(select n.key from ${inRange(range, bind)}))`)
  // Without any indexed condition, the term that every document has confines the scan to this shard.
  if (terms !== undefined || !range) conditions.push(termsSql(id, terms ?? anyTerm, bind))
  for (const other of query.ranges) if (other !== range) conditions.push(rangeCheck(other))
  for (const part of checkedConditions(query))
    conditions.push(conditionSql(part, (term) => hasTermSql(id, term, bind)))
  return conditions.join(' and ')
}

/** BM25: each word adds `weight / (1 + norm / count)`, where `norm` grows with the document's length. */
function scoreSql(id: string, query: ShardQuery, bind: Bind): string {
  const { words, optionalWords = [], ranking } = query
  if (words.length + optionalWords.length === 0) return '0::float8'
  const norm = `(${bind(ranking.base, 'float8')} + ${bind(ranking.slope, 'float8')} * length)`
  function countSql(word: string): string {
    if (!isPrefix(word)) return `coalesce((repeats -> ${bind(word, 'text')})::int, 1)`
    // Each replacement makes the text one byte longer.
    const start = bind(substringOf(word), 'text')
    return `greatest(1, octet_length(replace(' ' || words collate "C", ${start}, ${start} || '+')) - octet_length(words) - 1)`
  }
  const parts = [...words, ...optionalWords].map((word, index) => {
    const score = `${bind(ranking.weights[index] ?? 0, 'float8')} / (1 + ${norm} / ${countSql(word)})`
    if (index < words.length) return score
    return `case when ${hasTermSql(id, word, bind)} then ${score} else 0 end`
  })
  return parts.join(' + ')
}

/**
 * One JSON object with the number of matches, their facets, and the best hits. Only these hits have their bodies read.
 */
function answerSql(id: string, query: ShardQuery, matches: string, bind: Bind): string {
  // A field with several values sorts by its smallest, or in descending order by its largest.
  const keys = (query.sort ?? []).map(({ field, isNumeric, isDescending }, at) => {
    const value = `(fields -> ${bind(field, 'text')} ->> ${isDescending ? -1 : 0})`
    return `, ${value}${isNumeric ? '::float8' : ' collate "C"'} as sort${at}`
  })
  const { orderBy, isAfter } = orderSql(query, (value: FieldValue) =>
    bind(value, typeof value === 'number' ? 'float8' : 'text'),
  )
  const facets = query.facets.map(
    (field) => `array(
      select json_build_array(value, count(*)) from matches, jsonb_array_elements(fields -> ${bind(field, 'text')})
      group by value order by count(*) desc,
        case jsonb_typeof(value) when 'number' then value::float8 end, value #>> '{}' collate "C"
      limit ${bind(query.facetValuesMax, 'int')})`,
  )
  const columns = ['id', 'version', 'score', ...keys.map((_, at) => `sort${at}`)].join()
  const body = query.wantsBodies
    ? ', (select body from holdfast_search_document where key = $1 || best.id) as body'
    : ''
  return `
    with matches as materialized (
      select id, version, ${scoreSql(id, query, bind)} as score ${keys.join('')} ${facets.length > 0 ? ', fields' : ''}
      from holdfast_search_document where ${matches})
    select json_build_object(
      'total', (select count(*) from matches),
      'facets', json_build_array(${facets.join()}),
      'hits', (select coalesce(json_agg(hit order by ${orderBy}), '[]') from (
        select * ${body} from (
          select ${columns} from matches where ${isAfter}
          order by ${orderBy} limit ${bind(query.limit, 'int')}) best) hit))`
}
