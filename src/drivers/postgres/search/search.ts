/**
 * `SearchStore` on Postgres. All shards share the same tables, and each request to a shard is one statement.
 */
import { UnavailableError } from '../../../errors.ts'
import type { DriverContext } from '../../../ports/driver.ts'
import type {
  IndexedDocument,
  SearchShard,
  SearchStore,
  ShardQuery,
} from '../../../ports/search/search-store.ts'
import type { Timers } from '../../../runtime/clock.ts'
import { scopeOf } from '../../shared/names.ts'
import {
  batchedApply,
  buildPostings,
  queryTerms,
  requireLayout,
  tombstoneHorizon,
  toShardChange,
  wordsColumn,
} from '../../shared/search/inverted-index.ts'
import type { PostgresArgument, PostgresConnection } from '../client.ts'

const DEFINE_INDEX = `
  insert into holdfast_search_index values ($1, $2) on conflict (name) do update set name = $1 returning layout`
const DEFINE_SHARD = `
  insert into holdfast_search_shard (id, name, shard, copy) values ($1, $2, $3, $4)
  on conflict (name, shard, copy) do update set name = $2 returning id`

// Expressions that give JSON. `$1` is the shard.
const APPLY = 'holdfast_search_apply($1, $2::text::json, $3::bigint)'
const STATISTICS = `
  json_build_object('documents', documents, 'length', length, 'frequencies', array(
    select coalesce((select w.documents from holdfast_search_word w where term = $1 || word), 0)
    from unnest($2::text::text[]) with ordinality as asked (word, n) order by n))`
const FETCH = `
  select coalesce(json_agg(d), '[]') from (
    select id, version, body from holdfast_search_document where key = any($2::text::text[]) and body <> '') d`
const CHANGES = `
  select coalesce(json_agg(d order by position), '[]') from (
    select position, id, version, body, words, fields::text from holdfast_search_document
    where shard = $1 and position > $2::bigint order by position limit $3::int) d`
const SET_CHECKPOINT = `
  update holdfast_search_shard set checkpoints = checkpoints || jsonb_build_object($2::text, $3::bigint) where id = $1`

export function postgresSearch(
  connection: PostgresConnection,
  { runtime, namespace }: Pick<DriverContext, 'runtime' | 'namespace'>,
): Pick<SearchStore, 'open'> {
  return {
    async open(definition) {
      const { index, layout, shard, copy } = definition
      const name = scopeOf(namespace, index)
      const [stored] = await connection.query<{ layout: string }>(DEFINE_INDEX, [name, layout])
      requireLayout(definition, stored?.layout)
      const newId = runtime.random.id('search-shard').slice(0, 10)
      const [row] = await connection.query<{ id: string }>(DEFINE_SHARD, [newId, name, shard, copy])
      return postgresShard(connection, String(row?.id), runtime.timers)
    },
  }
}

function postgresShard(connection: PostgresConnection, id: string, timers: Timers): SearchShard {
  /** Throws if the shard's row is gone, so that an emptied database does not look like a shard without matches. */
  async function selectJson<Result>(
    expression: string,
    ...values: PostgresArgument[]
  ): Promise<Result> {
    const text = `select (${expression})::text as json from holdfast_search_shard where id = $1::text`
    const [row] = await connection.query<{ json: string | null }>(text, [id, ...values])
    if (!row?.json)
      throw new UnavailableError(`the search shard ${id} is no longer in this database`)
    return JSON.parse(row.json)
  }
  const addShardPrefix = (texts: readonly string[]) => texts.map((text) => id + text)
  function toRow(document: IndexedDocument): object {
    const { id, version, body, words, values } = document
    const { repeats, terms } = buildPostings(document)
    return {
      id,
      version,
      body,
      fields: values,
      length: words.length,
      words: wordsColumn(document),
      repeats: Object.fromEntries(repeats),
      terms: addShardPrefix(terms),
    }
  }
  return {
    apply: batchedApply(timers, async (documents) => {
      const rows = JSON.stringify(documents.map(toRow))
      return new Map(await selectJson<[string, number][]>(APPLY, rows, tombstoneHorizon(documents)))
    }),
    statistics: (words) => selectJson(STATISTICS, words),
    query(query) {
      const values: PostgresArgument[] = queryTerms(query).map(addShardPrefix)
      const expression = queryExpression(
        query,
        (value, type) => `$${values.push(value) + 1}::${type}`,
      )
      return selectJson(expression, ...values)
    },
    fetch: (ids) => selectJson(FETCH, addShardPrefix(ids)),
    replication: {
      id,
      changes: async (after, limit) =>
        (await selectJson<Record<string, unknown>[]>(CHANGES, after, limit)).map(toShardChange),
      checkpoints: () => selectJson('checkpoints'),
      async setCheckpoint(name, position) {
        await connection.query(SET_CHECKPOINT, [id, name, position])
      },
    },
  }
}

type Bind = (value: PostgresArgument, type: 'text' | 'float8' | 'int') => string

/** `$2` has the terms, and `$3` those of `otherWords`. */
function queryExpression(query: ShardQuery, bind: Bind): string {
  const { ranking, after } = query
  const real = (value: number) => bind(value, 'float8')
  const scores = query.words.map((word, index) => {
    const norm = `(${real(ranking.base)} + ${real(ranking.slope)} * length)`
    const occurrences = `coalesce((repeats -> ${bind(word, 'text')})::int, 1)`
    return `${real(ranking.weights[index] ?? 0)} / (1 + ${norm} / ${occurrences})`
  })
  const ranges = query.ranges.map(
    ([
      field,
      min,
      max,
    ]) => `and jsonb_path_exists(fields -> ${bind(field, 'text')}, '$[0] ? (@ >= $min && @ <= $max)',
      ${bind(JSON.stringify({ min, max }), 'text')}::jsonb)`,
  )
  const phrases = (query.phrases ?? []).map((spellings) => {
    const conditions = spellings.map(
      (spelling) => `strpos(' ' || words || ' ' collate "C", ${bind(` ${spelling} `, 'text')}) > 0`,
    )
    return `and (${conditions.join(' or ')})`
  })
  const otherTerms = query.otherWords ? 'or terms @> (select $3::text::text[])' : ''
  const facets = query.facets.map(
    (field) => `array(
      select json_build_array(value, count(*)) from matches, jsonb_array_elements(fields -> ${bind(field, 'text')})
      group by value limit ${bind(query.facetValuesMax, 'int')})`,
  )
  return `
    with matches as materialized (
      select id, version, ${scores.join(' + ') || '0::float8'} as score ${facets.length > 0 ? ', fields' : ''}
      from holdfast_search_document where (terms @> (select $2::text::text[]) ${otherTerms})
      ${[...ranges, ...phrases].join(' ')})
    select json_build_object(
      'total', (select count(*) from matches),
      'facets', json_build_array(${facets.join()}),
      'hits', (select coalesce(json_agg(best order by score desc, id), '[]') from (
        select id, version, score from matches
        ${after ? `where (-score, id) > (${real(-after.score)}, ${bind(after.id, 'text')})` : ''}
        order by score desc, id limit ${bind(query.limit, 'int')}) best))`
}
