/**
 * The statements of one search of a shard. `+ 0` keeps SQLite from preparing a statement again for each limit.
 *
 * A shard has several tables, which the statements know by these aliases:
 * - `f`: the candidates, from the FTS5 index or from a range of the table `_number`. `f.rowid` is a document's
 *   position.
 * - `r`: the narrow table `_rank`, with the id, version, length and repeated words of a document, for scoring.
 * - `d`: the wide row with its words, terms, fields and body, for what the indexes cannot decide.
 *
 * The hits, the total and each facet are one statement each, and all are read in one batch.
 */
import type {
  FieldValue,
  ShardAnswer,
  ShardQuery,
  TextCondition,
} from '../../../core/ports/search/search-store.ts'
import { isPhrase, isPrefix, substringOf } from '../../../core/ports/search/text-conditions.ts'
import type { SqlFile, SqlStatement, SqlValue } from '../../../core/runtime/sql.ts'
import { anyTerm } from '../../shared/search/inverted-index.ts'
import {
  checkedConditions,
  chooseRange,
  conditionSql,
  indexedCondition,
  narrowCountMax,
  orderSql,
  toShardHit,
} from '../../shared/search/sql-conditions.ts'
import { shardTable } from './tables.ts'

type Bind = (value: SqlValue) => string
type Range = ShardQuery['ranges'][number]

interface Plan {
  readonly table: string
  readonly query: ShardQuery
  readonly terms: TextCondition | undefined
  /** It is read from the B-tree. */
  readonly range: Range | undefined
}

function buildStatement(compose: (bind: Bind) => string): SqlStatement {
  const parameters: SqlValue[] = []
  return { sql: compose((value) => `?${parameters.push(value)}`), parameters }
}

/** No term has a quote. */
export const toMatchQuery = (terms: TextCondition = anyTerm): string =>
  conditionSql(terms, (term) => (isPrefix(term) ? `"${term.slice(0, -1)}"*` : `"${term}"`))

const inRange = (table: string, [field, min, max]: Range, bind: Bind): string =>
  `${table}_number WHERE field = ${bind(field)} AND value BETWEEN ${bind(min)} AND ${bind(max)}`

export async function queryShard(
  file: Pick<SqlFile, 'run'>,
  id: string,
  hasNumbers: boolean,
  query: ShardQuery,
): Promise<ShardAnswer> {
  const table = shardTable(id)
  async function read(composers: readonly ((bind: Bind) => string)[]) {
    const { results } = await file.run({ mode: 'read', statements: composers.map(buildStatement) })
    return results.map(({ rows }) => rows)
  }
  async function countRanges(): Promise<number[]> {
    const counts = query.ranges.map(
      (range) => (bind: Bind) =>
        `SELECT count(*) AS count FROM (SELECT 1 FROM ${inRange(table, range, bind)} LIMIT ${narrowCountMax})`,
    )
    return (await read(counts)).map(([row]) => Number(row?.count))
  }
  const terms = indexedCondition(query)
  const range = hasNumbers ? await chooseRange(query, terms !== undefined, countRanges) : undefined
  const plan = { table, query, terms, range }
  const [hits = [], total, ...facets] = await read([
    (bind) => hitsSql(plan, bind),
    (bind) => `SELECT count(*) AS count FROM ${matchesSql(plan, bind, '', false)}`,
    ...query.facets.map((field) => (bind: Bind) => facetSql(plan, field, bind)),
  ])
  return {
    hits: hits.map((row) => toShardHit(row, query)),
    total: Number(total?.[0]?.count),
    facets: facets.map((rows) => rows.map((row) => [row.value as FieldValue, Number(row.count)])),
  }
}

const paddedWords = "' ' || d.words || ' '"

const hasTermSql = (term: string, bind: Bind): string =>
  isPhrase(term) || isPrefix(term)
    ? `instr(${paddedWords}, ${bind(substringOf(term))})`
    : `instr(d.terms, ${bind(`"${term}"`)})`

/** Returns what follows `FROM`. The wide row `d` of a match is read only if something needs it. */
function matchesSql(plan: Plan, bind: Bind, joins: string, needsRow: boolean): string {
  const { table, query, terms, range } = plan
  const checks = [
    ...query.ranges.filter((other) => other !== range).map((other) => rangeCheckSql(other, bind)),
    ...checkedConditions(query).map((part) => conditionSql(part, (term) => hasTermSql(term, bind))),
  ]
  const row = needsRow || checks.length > 0 ? `CROSS JOIN ${table} d ON d.position = f.rowid` : ''
  const positions = range && `position AS rowid FROM ${inRange(table, range, bind)}`
  if (positions && terms === undefined)
    return `(SELECT DISTINCT ${positions}) f ${row} ${joins} WHERE ${checks.join(' AND ') || 'true'}`
  // The `+` keeps FTS5 from evaluating the query again for each position.
  const narrowed = positions ? [`+f.rowid IN (SELECT ${positions})`] : []
  const conditions = [`${table}_fts MATCH ${bind(toMatchQuery(terms))}`, ...narrowed, ...checks]
  return `${table}_fts f ${row} ${joins} WHERE ${conditions.join(' AND ')}`
}

/** Most fields have one value, so the first is checked directly, and the list is opened only if it has more. */
function rangeCheckSql([field, min, max]: Range, bind: Bind): string {
  const between = `* 1.0 BETWEEN ${bind(min)} AND ${bind(max)}`
  return `((d.fields ->> ${bind(`$.${field}[0]`)}) ${between} OR (d.fields ->> ${bind(`$.${field}[1]`)} IS NOT NULL
    AND EXISTS (SELECT 1 FROM json_each(d.fields, ${bind(`$.${field}`)}) WHERE value ${between})))`
}

function hitsSql(plan: Plan, bind: Bind): string {
  const { table, query } = plan
  const { sort = [], optionalWords = [], limit, wantsBodies } = query
  const keys = sort.map(({ field, isNumeric, isDescending }, at) => {
    const path = bind(`$.${field}[${isDescending ? '#-1' : '0'}]`)
    return `, (d.fields ->> ${path})${isNumeric ? ' * 1.0' : ''} AS sort${at}`
  })
  const { orderBy, isAfter } = orderSql(query, bind)
  const ranks = `CROSS JOIN ${table}_rank r ON r.position = f.rowid`
  const joins = optionalWords.every(isPrefix)
    ? ranks
    : `${ranks} CROSS JOIN ${foundSql(plan, bind)}`
  const best = `SELECT * FROM (
    SELECT r.position, r.id, r.version, ${scoreSql(plan, bind)} AS score ${keys.join('')}
    FROM ${matchesSql(plan, bind, joins, sort.length > 0 || optionalWords.some(isPrefix))})
    WHERE ${isAfter} ORDER BY ${orderBy} LIMIT ${bind(limit)} + 0`
  if (!wantsBodies) return best
  return `SELECT *, (SELECT body FROM ${table} WHERE position = best.position) AS body
    FROM (${best}) best ORDER BY ${orderBy}`
}

/**
 * One row with the number of candidates. It is not a common table expression, because SQLite 3.54 refuses a reference to one
 * after a statement's first 1,000 tables, which a long text reaches.
 */
function foundSql({ table, terms }: Plan, bind: Bind): string {
  const count = terms
    ? `count(*) AS count FROM ${table}_fts(${bind(toMatchQuery(terms))})`
    : '0 AS count'
  return `(SELECT ${count}) found`
}

function facetSql(plan: Plan, field: string, bind: Bind): string {
  const values = `CROSS JOIN json_each(d.fields, ${bind(`$.${field}`)}) v`
  return `SELECT iif(v.type = 'text', v.value, v.value * 1.0) AS value, count(*) AS count
    FROM ${matchesSql(plan, bind, values, true)}
    GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT ${bind(plan.query.facetValuesMax)} + 0`
}

/** Reading the row of a match costs about as much as listing this many documents of a word. */
const rowCost = 20

/**
 * Whether a match has an optional word. For a rare word, the index lists its documents once; for a common one, the row
 * of each match is read. Each subquery without `f` runs at most once.
 */
function hasOptionalSql(table: string, word: string, bind: Bind): string {
  if (isPrefix(word)) return hasTermSql(word, bind)
  const isRare = `coalesce((SELECT documents FROM ${table}_word WHERE word = ${bind(word)}), 0) <= ${rowCost} * found.count`
  return `iif(${isRare}, +f.rowid IN (SELECT rowid FROM ${table}_fts(${bind(toMatchQuery(word))})),
    (SELECT ${hasTermSql(word, bind)} FROM ${table} d WHERE d.position = f.rowid))`
}

/** BM25: each word adds `weight / (1 + norm / occurrences)`, where `norm` grows with the document's length. */
function scoreSql({ table, query }: Plan, bind: Bind): string {
  const { words, optionalWords = [], ranking } = query
  if (words.length + optionalWords.length === 0) return '0.0'
  const norm = `(${bind(ranking.base)} * 1.0 + ${bind(ranking.slope)} * r.length)`
  const parts = [...words, ...optionalWords].map((word, index) => {
    const occurrences = isPrefix(word) ? prefixCountSql(word, bind) : wordCountSql(word, bind)
    const score = `${bind(ranking.weights[index] ?? 0)} / (1 + ${norm} / ${occurrences})`
    return index < words.length ? score : `iif(${hasOptionalSql(table, word, bind)}, ${score}, 0.0)`
  })
  return parts.join(' + ')
}

/** `repeats` lists only the words that occur more than once, each as ` word:count`. */
function wordCountSql(word: string, bind: Bind): string {
  const label = bind(` ${word}:`)
  const labelIndex = `instr(r.repeats, ${label})`
  return `iif(${labelIndex}, CAST(substr(r.repeats, ${labelIndex} + length(${label}), 7) AS INTEGER), 1)`
}

/** Each replacement makes the text one character longer. */
function prefixCountSql(prefix: string, bind: Bind): string {
  const start = bind(substringOf(prefix))
  return `max(1, length(replace(' ' || d.words, ${start}, ${start} || '+')) - length(d.words) - 1)`
}
