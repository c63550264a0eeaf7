/**
 * The history: the migrations that build empty databases, until their first start. Old migrations know nothing of today's shard
 * keys, so they run as in one database. That one has all rows, and the others repeat the DDL.
 */
import { outcomeOf } from '../../../../core/errors/errors.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import type { Shard } from '../../database/shard.ts'
import { findMap, type ShardSet } from '../../map/shard-map.ts'
import { ask, sortedShards, withSpareConnections } from '../connections.ts'
import { type History, readRecord } from '../journal.ts'
import { existingTables } from '../schema.ts'

export interface Relation {
  readonly name: string
  readonly kind: 'TABLE' | 'VIEW' | 'MATERIALIZED VIEW'
  /** The query of a view. */
  readonly definition: string
}

const relationsSql = {
  postgres: `SELECT relname::text AS name, CASE relkind WHEN 'v' THEN 'VIEW' WHEN 'm' THEN 'MATERIALIZED VIEW' ELSE 'TABLE' END AS kind,
      CASE WHEN relkind IN ('v', 'm') THEN pg_get_viewdef(oid) END AS definition
    FROM pg_class WHERE relkind IN ('r', 'p', 'f', 'v', 'm') AND NOT relispartition AND pg_table_is_visible(oid)
      AND relnamespace <> 'pg_catalog'::regnamespace`,
  mysql: `SELECT table_name AS name, 'TABLE' AS kind, '' AS definition FROM information_schema.tables
      WHERE table_schema = DATABASE() AND table_type <> 'VIEW'
    UNION ALL SELECT table_name, 'VIEW', view_definition FROM information_schema.views WHERE table_schema = DATABASE()`,
}

export async function readRelations(shard: Shard): Promise<Relation[]> {
  const rows = await ask(shard, relationsSql[shard.dialect.name as keyof typeof relationsSql])
  return rows.map(({ name, kind, definition }) => ({
    name: textOf(name),
    kind: textOf(kind) as Relation['kind'],
    definition: textOf(definition ?? ''),
  }))
}

export const isShared = (set: ShardSet, table: string): boolean =>
  set.logicalTables.has(table) || set.tables.has(table) || set.broadcast.includes(table)

export const firstTable = (set: ShardSet, table: string): string =>
  set.tableShards.get(table)?.names[0] ?? table

export const wordsIn = (text: string): string[] => text.match(/[\p{L}\p{N}_$]+/gu) ?? []

export const hasRows = async (shard: Shard, table: string): Promise<boolean> =>
  (await ask(shard, `SELECT 1 FROM ${shard.dialect.quote(table)} LIMIT 1`)).length > 0

/** A database without Holdfast's tables has no journal. */
export const withoutTable = (error: unknown): undefined => {
  if (outcomeOf(error) !== 'invalid') throw error
}

/** Reads the journal of one database, without a lock. */
export async function peekHistory(set: ShardSet): Promise<History | undefined> {
  const { shards } = withSpareConnections(set)
  const shard = shards.get(set.defaultDatabase ?? '') ?? sortedShards({ ...set, shards })[0]
  if (shard === undefined || shard.dialect.name === 'sqlite') return undefined
  const head = await readRecord(shard, 'head').catch(withoutTable)
  return head && (await readRecord(shard, `log ${head.position}`))?.history
}

/** Whether the next migration would belong to the history. It decides that again under its locks. */
export async function isBuilding(set: ShardSet, mayBegin: boolean): Promise<boolean> {
  if (await findMap(set)) return false
  const history = await peekHistory(set)
  if (history || !mayBegin) return history !== undefined && !history.isEnded
  for (const shard of withSpareConnections(set).shards.values())
    if ((await existingTables(set, shard)).length > 0) return false
  return true
}
