/**
 * Reads the tables of a database a page at a time, with all rows visible. Each page is a transaction of its own.
 */

import { ConfigurationError } from '../../../core/errors/errors.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { type Catalog, readCatalog } from '../database/catalog.ts'
import type { Dialect } from '../database/dialects.ts'
import type { Field } from '../database/literals.ts'
import type { Shard, Steps } from '../database/shard.ts'
import type { ShardSet } from '../map/shard-map.ts'
import { Walk } from '../resharding/rows/chunks.ts'
import type { Selection } from '../resharding/rows/row-sql.ts'
import { engines } from '../resharding/schema/schema.ts'
import { type IndexShape, readIndexes } from './indexes.ts'

export interface Scan {
  readonly set: ShardSet
  readonly signal: AbortSignal
}

/** One database, with those of the physical and broadcast tables that are read in it. */
export interface Source {
  readonly shard: Shard
  readonly catalog: Catalog
  /** By the logical table. */
  readonly indexes: ReadonlyMap<string, readonly IndexShape[]>
}

export const pause = ({ set, signal }: Scan, delayMs: number): Promise<void> =>
  sleep(set.node.runtime.timers, delayMs, { signal })

/** @throws {ConfigurationError} row security would hide rows. */
export function read<Result>(
  { signal }: Scan,
  shard: Shard,
  steps: Steps<Result>,
): Promise<Result> {
  return shard.read(engines[shard.dialect.name].reading(steps), signal).catch((error: unknown) => {
    const { cause } = Object(error)
    if (Object(cause).code !== '42501') throw error
    throw new ConfigurationError(
      `verify() cannot read all rows of "${shard.name}" (${cause.message}); give moverDatabases a role that may select them and has BYPASSRLS`,
      { cause },
    )
  })
}

export async function openSource(
  scan: Scan,
  shard: Shard,
  tables: readonly string[],
): Promise<Source> {
  const catalog = await read(
    scan,
    shard,
    readCatalog(shard, new Map(tables.map((name) => [name, []]))),
  )
  return { shard, catalog, indexes: await read(scan, shard, readIndexes(scan.set, shard, tables)) }
}

export const physicalTables = ({ tableShards }: ShardSet, table: string): readonly string[] =>
  tableShards.get(table)?.names ?? [table]

export const fieldsOf = (
  { catalog }: Source,
  physical: string,
  names: readonly (string | undefined)[],
): Field[] =>
  names.flatMap((name) => catalog.get(physical)?.find((column) => column.name === name) ?? [])

/** The columns of the primary key, as far as ranges can be made of them, or else those of the shard key. */
export function cursorOf({ set }: Scan, source: Source, table: string, physical: string): Field[] {
  const primary = source.indexes.get(table)?.find(({ isPrimary }) => isPrimary)
  const names = primary?.elements.map(({ column, prefix }) => column ?? prefix?.column) ?? []
  const fields = fieldsOf(source, physical, names)
  // MySQL compares an ENUM in another order than it sorts it.
  const end = fields.findIndex(({ type }) => /^(enum|set)\(/.test(type))
  const ordered = end < 0 ? fields : fields.slice(0, end)
  return ordered.length > 0 ? ordered : fieldsOf(source, physical, set.tables.get(physical) ?? [])
}

/** Divides the selection into ranges of the cursor. The ranges cover it without a gap, in any database. */
export async function* pagesOf(
  scan: Scan,
  shard: Shard,
  whole: Selection,
  cursor: readonly Field[],
  rowsMax: number = Number.POSITIVE_INFINITY,
): AsyncGenerator<Selection> {
  if (cursor.length === 0) return yield whole
  const { dialect } = shard
  const isSet = cursor.map(({ name }) => `${dialect.quote(name)} IS NOT NULL`).join(' AND ')
  const walk = new Walk(dialect, { ...whole, where: `${whole.where} AND ${isSet}` }, cursor)
  while (!walk.isDone) {
    walk.rows = Math.min(walk.rows, rowsMax)
    yield await read(scan, shard, walk.next())
    // SQLite answers without giving the event loop a turn.
    await pause(scan, 1)
  }
  yield { ...whole, where: `${whole.where} AND NOT (${isSet})` }
}

/** An expression that shows these values to a person. */
export function labelSql({ name }: Dialect, values: readonly string[]): string {
  const texts = values.map((sql) => {
    if (name === 'postgres')
      return `CASE WHEN (${sql}) IS NULL THEN 'NULL' ELSE concat(${sql}) END COLLATE "C"`
    if (name === 'sqlite')
      return `CASE WHEN typeof(${sql}) IN ('blob', 'null') THEN quote(${sql}) ELSE ${sql} || '' END`
    const text = `IF(COLLATION(CONCAT(${sql})) = 'binary', CONVERT(HEX(${sql}) USING utf8mb4), CONVERT(${sql} USING utf8mb4))`
    return `IFNULL(${text} COLLATE utf8mb4_bin, 'NULL')`
  })
  return name === 'mysql'
    ? `CONCAT_WS(', ', ${texts})`
    : `(${texts.map((text) => `(${text})`).join(" || ', ' || ")})`
}
