/**
 * `SearchStore` on Postgres. All shards share the same tables, and each request to a shard is one statement.
 */
import { UnavailableError } from '../../../core/errors/errors.ts'
import type { DriverContext } from '../../../core/ports/driver.ts'
import type {
  IndexedDocument,
  SearchShard,
  SearchStore,
} from '../../../core/ports/search/search-store.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { scopeOf } from '../../shared/names.ts'
import {
  batchedApply,
  buildPostings,
  droppedError,
  hasNumberIndex,
  requireLayout,
  tombstoneHorizon,
  toShardChange,
  wordsColumn,
} from '../../shared/search/inverted-index.ts'
import { wordRange } from '../../shared/search/sql-conditions.ts'
import type { PostgresArgument, PostgresConnection } from '../client.ts'
import { dropIndex } from './drop.ts'
import { queryShard } from './query.ts'

const LAYOUT = 'select layout from holdfast_search_index where name = $1'
const DEFINE_INDEX = `
  insert into holdfast_search_index values ($1, $2) on conflict (name) do update set name = $1 returning layout`
const DEFINE_SHARD = `
  insert into holdfast_search_shard (id, name, shard, copy)
  select $1::text, name, $3::int, $4::int from holdfast_search_index where name = $2::text for share
  on conflict (name, shard, copy) do update set name = $2 returning id`

// Expressions that give JSON. `$1` is the shard.
const APPLY = `
  select holdfast_search_apply($1, $2::text::json, $3::bigint) from set_config('gin_pending_list_limit', '64', true)`
const WRITE = 'holdfast_search_write($1, $2::text::json, $3::bigint)'
const STATISTICS = `
  json_build_object('documents', documents, 'length', length, 'frequencies', array(
    select coalesce((select sum(w.documents) from holdfast_search_word w where term between low and high), 0)
    from unnest($2::text::text[], $3::text::text[]) with ordinality as asked (low, high, n) order by n))`
const FETCH = `
  select coalesce(json_agg(d), '[]') from (
    select id, version, body from holdfast_search_document where key = any($2::text::text[]) and body <> '') d`
const SCAN = `
  select coalesce(json_agg(d order by id), '[]') from (
    select id, version, body from holdfast_search_document
    where key > $2::text and key <= $3::text and shard = $1 order by key limit $4::int) d`
const CHANGES = `
  select coalesce(json_agg(d order by position), '[]') from (
    select position, id, version, body, words, fields::text from holdfast_search_document
    where shard = $1 and position > $2::bigint order by position limit $3::int) d`
const SET_CHECKPOINT = `
  update holdfast_search_shard set checkpoints = checkpoints || jsonb_build_object($2::text, $3::bigint) where id = $1`

export function postgresSearch(
  connection: PostgresConnection,
  { runtime, namespace }: Pick<DriverContext, 'runtime' | 'namespace'>,
): Required<Omit<SearchStore, 'capabilities'>> {
  async function layoutOf(index: string): Promise<string | undefined> {
    const [row] = await connection.query<{ layout: string }>(LAYOUT, [scopeOf(namespace, index)])
    return row?.layout
  }
  return {
    layoutOf,
    async open(definition) {
      const { index, layout, shard, copy, mustExist } = definition
      const name = scopeOf(namespace, index)
      const stored = mustExist
        ? await layoutOf(index)
        : (await connection.query<{ layout: string }>(DEFINE_INDEX, [name, layout]))[0]?.layout
      requireLayout(definition, stored)
      const newId = runtime.random.id('search-shard').slice(0, 10)
      const [row] = await connection.query<{ id: string }>(DEFINE_SHARD, [newId, name, shard, copy])
      if (row === undefined) throw droppedError(index)
      return postgresShard(connection, row.id, hasNumberIndex(definition), runtime.timers)
    },
    drop: (index) => dropIndex(connection, scopeOf(namespace, index)),
  }
}

function postgresShard(
  connection: PostgresConnection,
  id: string,
  hasNumbers: boolean,
  timers: Timers,
): SearchShard {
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
  async function write(documents: readonly IndexedDocument[]): Promise<Map<string, number>> {
    const values = [JSON.stringify(documents.map(toRow)), tombstoneHorizon(documents)]
    return new Map(await selectJson<[string, number][]>(hasNumbers ? WRITE : APPLY, ...values))
  }
  return {
    queryVersion: 2,
    apply: batchedApply(timers, write, { sizeMax: hasNumbers ? 1_000 : 250, inFlightMax: 1 }),
    statistics(words) {
      const ranges = words.map(wordRange)
      const ends = [0, 1].map((end) => addShardPrefix(ranges.map((range) => range[end] ?? '')))
      return selectJson(STATISTICS, ...ends)
    },
    query: (query) => queryShard({ id, hasNumbers, selectJson }, query),
    scan: (afterId, limit) =>
      selectJson(SCAN, id + (afterId ?? ''), `${id}\u{10ffff}\u{10ffff}`, limit),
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
