/**
 * The first copy of a chunk of a large key, into a range in which the target has no rows.
 */

import { textOf } from '../../../../core/sql/join/runner.ts'
import { readBroadcastMark, requireBroadcastMark } from '../../broadcast/moving.ts'
import type { Steps } from '../../database/shard.ts'
import { query } from '../../database/shard.ts'
import { shardedName } from '../schema/schema.ts'
import { type CopyContext, changedByTargetError } from './copy.ts'
import { countOrphans, requireParentRows } from './references.ts'
import type { Selection } from './row-sql.ts'
import { insertTuples, isSameChecksum, readTuples } from './row-steps.ts'
import { type Tally, tally, updateTotals } from './row-totals.ts'

export interface ChunkRows {
  readonly sums: Tally
  readonly orphans: ReadonlyMap<string, number>
  readonly broadcastMark: number | undefined
  insert(): Steps<unknown>
}

/** Postgres ships the chunk as one array of the target's row type, so neither its parser nor this process handles single rows. */
function* readArray({ target, tables }: CopyContext, chunk: Selection): Steps<ChunkRows['insert']> {
  const { quote } = target.shard.dialect
  const all = target.schema.catalog.get(shardedName(tables, chunk.table) ?? '') ?? []
  const [row] =
    yield* query(`SELECT coalesce(array_agg(ROW(${all.map(({ name }) => quote(name))}))::text, '{}') AS chunk
    FROM ${chunk.table} WHERE ${chunk.where}`)
  const columns = chunk.fields.map(({ name }) => quote(name))
  // The empty array gives the parameter its type. The table's name would not do: it may also be that of a built-in type.
  const text = `INSERT INTO ${chunk.table} (${columns}) OVERRIDING SYSTEM VALUE SELECT ${columns.map((column) => `(one).${column}`)}
    FROM (SELECT unnest(coalesce($1, ARRAY(SELECT holdfast_row FROM ${chunk.table} holdfast_row WHERE false))) AS one) AS chunk`
  return function* () {
    yield { text, values: [textOf(row?.chunk)] }
  }
}

function* readList({ source }: CopyContext, chunk: Selection): Steps<ChunkRows['insert']> {
  const { dialect } = source.shard
  const tuples = yield* readTuples(dialect, chunk)
  return () => insertTuples(dialect, chunk, tuples)
}

export function* readChunkRows(copy: CopyContext, chunk: Selection): Steps<ChunkRows> {
  const { source } = copy
  const readRows = source.shard.dialect.name === 'postgres' ? readArray : readList
  return {
    insert: yield* readRows(copy, chunk),
    sums: yield* tally(source, copy, [chunk]),
    orphans: yield* countOrphans(source, copy, [chunk]),
    broadcastMark: yield* readBroadcastMark(copy.source.shard, copy.reach),
  }
}

export function* hasRows({ table, where }: Selection): Steps<boolean> {
  return (yield* query(`SELECT 1 FROM ${table} WHERE ${where} LIMIT 1`)).length > 0
}

/** @returns `false` if the target has rows in the range. */
export function* appendChunk(
  copy: CopyContext,
  key: string,
  chunk: Selection,
  rows: ChunkRows,
): Steps<boolean> {
  const { target } = copy
  if (yield* hasRows(chunk)) return false
  yield* requireBroadcastMark(target.shard, copy.reach, rows.broadcastMark)
  yield* rows.insert()
  const added = copy.isVerifiedLater ? rows.sums : yield* tally(target, copy, [chunk])
  if (!isSameChecksum(added.get(key), rows.sums.get(key)))
    throw changedByTargetError(copy, shardedName(copy.tables, chunk.table) ?? '')
  yield* requireParentRows(target, copy, [chunk], rows.orphans)
  yield* updateTotals(target.shard, [key], added, new Map())
  return true
}
