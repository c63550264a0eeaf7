/**
 * Drops a search index. Its shards are gone after the first statement, and their rows are then deleted in batches. A marker
 * for each shard lets the next drop of any index finish that after a crash.
 */
import type { PostgresConnection } from '../client.ts'

/** The name of an index begins with a digit. */
const marker = 'dropped shard '
const UNLIST = `
  with listed as (delete from holdfast_search_index where name = $1 returning name),
  shards as (delete from holdfast_search_shard where name = $1 returning id)
  insert into holdfast_search_index select '${marker}' || id, id from shards`
const MARKERS = `select layout as id from holdfast_search_index where name like '${marker}%'`
const UNMARK = `delete from holdfast_search_index where name = '${marker}' || $1::text`

const batchLength = 2_000

const deleteSql = (table: string, isOfShard: string): string => `
  with deleted as (delete from ${table} where ctid = any(array(
    select ctid from ${table} where ${isOfShard} limit ${batchLength})) returning 1)
  select count(*)::int as count from deleted`

const deletions = [
  deleteSql('holdfast_search_document', 'shard = $1::text'),
  deleteSql('holdfast_search_word', 'term >= $1::text and term < $1::text || chr(1114111)'),
  deleteSql('holdfast_search_number', 'shard = $1::text'),
]

export async function dropIndex(connection: PostgresConnection, name: string): Promise<void> {
  await connection.query(UNLIST, [name])
  const shards = await connection.query<{ id: string }>(MARKERS)
  for (const { id } of shards) {
    for (const sql of deletions) {
      for (let count = 1; count > 0;)
        count = (await connection.query<{ count: number }>(sql, [id]))[0]?.count ?? 0
    }
    await connection.query(UNMARK, [id])
  }
}
