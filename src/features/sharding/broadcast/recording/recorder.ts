/**
 * What a process knows of one database's broadcast tables, and whether that database can record their changes. Each broadcast
 * compares a fingerprint of the catalog, within statements that it sends anyway, so it need not read all this again.
 */

import { textOf } from '../../../../core/sql/join/runner.ts'
import { quoteNames } from '../../database/literals.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { query } from '../../database/shard.ts'
import { digestOf } from '../../guard/settings.ts'
import type { ShardSet } from '../../map/shard-map.ts'
import { findRowLog } from '../../row-log/log.ts'
import { type Reference, readReferences } from '../references.ts'
import { findShape, formatShape, type Shape } from '../rows.ts'
import { inspectOnMysql, mysqlFingerprint, planOnMysql } from './mysql.ts'
import { planOnPostgres, postgresFingerprint } from './postgres.ts'

export interface Recorder {
  /** As the state lists them. Another process may broadcast more than this one. */
  readonly tables: readonly string[]
  readonly fingerprint: string
  /** If not, broadcasts compare and copy whole tables. */
  readonly canRecord: boolean
  /** Of the tables that exist. */
  readonly shapes: ReadonlyMap<string, Shape>
  /** Equal in all databases, unless their columns differ. */
  readonly shapesDigest: string
  readonly references: readonly Reference[]
  /** MySQL: the tables without triggers of the user. A write to them has no effects that could be recorded. */
  readonly plainTables: ReadonlySet<string>
}

const recorders = new WeakMap<Shard, Recorder>()

export function cachedRecorder(shard: Shard, tables?: readonly string[]): Recorder | undefined {
  const recorder = recorders.get(shard)
  return tables === undefined || String(tables) === String(recorder?.tables) ? recorder : undefined
}

export function fingerprintSql({ dialect }: Shard, tables: readonly string[]): string {
  if (tables.length === 0) return "''"
  if (dialect.name === 'postgres') return postgresFingerprint(tables)
  if (dialect.name === 'mysql') return mysqlFingerprint(tables)
  return `(SELECT group_concat(sql) FROM sqlite_master
    WHERE type = 'table' AND (name COLLATE NOCASE IN (${quoteNames(tables)}) OR sql LIKE '%references%'))`
}

/** Returns the steps that install the missing triggers, by table. */
export function* planRecording(set: ShardSet, shard: Shard): Steps<Map<string, Steps<unknown>>> {
  const { name } = shard.dialect
  if (name === 'sqlite' || set.broadcast.length === 0) return new Map()
  const plan = name === 'mysql' ? planOnMysql : planOnPostgres
  return (yield* plan(set, shard, [...set.broadcast, ...set.tables.keys()])) ?? new Map()
}

/** Reads the catalog, unless its fingerprint is unchanged and the database could record. */
export function* readRecorder(
  set: ShardSet,
  shard: Shard,
  tables: readonly string[],
): Steps<Recorder> {
  const { name: dialect } = shard.dialect
  const [row] = yield* query(`SELECT ${fingerprintSql(shard, tables)} AS fingerprint`)
  const fingerprint = textOf(row?.fingerprint ?? '')
  const cached = cachedRecorder(shard, tables)
  if (cached?.fingerprint === fingerprint && cached.canRecord) return cached
  let canRecord =
    (dialect === 'sqlite' || set.guard !== false) && (yield* findRowLog(shard)) !== undefined
  const shapes = new Map<string, Shape>()
  const plainTables = new Set<string>()
  for (const table of tables) {
    const shape = yield* findShape(shard, table)
    if (shape) shapes.set(table, shape)
    // A table that has been dropped need not be named any more. The snapshot copy reports any other.
    else canRecord &&= !set.broadcast.includes(table)
    if (!shape || !canRecord || dialect !== 'mysql') continue
    const triggers = yield* inspectOnMysql(set, shard, table)
    canRecord = triggers?.isCurrent === true
    if (!triggers?.hasUserTriggers) plainTables.add(table)
  }
  if (canRecord && dialect === 'postgres' && tables.length > 0)
    canRecord = (yield* planOnPostgres(set, shard, tables))?.size === 0
  const recorder = {
    tables,
    fingerprint,
    canRecord,
    shapes,
    shapesDigest: digestOf([...shapes.values()].map(formatShape).join()),
    references: yield* readReferences(shard, tables),
    plainTables,
  }
  recorders.set(shard, recorder)
  return recorder
}
