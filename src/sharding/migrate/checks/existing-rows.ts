/**
 * Each physical table applies DDL to its own rows. So a new counter would give several rows one number, and a unique index would
 * accept equal values in different tables, if it is new or its values change. Both are checked beforehand, because MySQL cannot roll DDL back.
 */

import { textOf } from '../../../primitives/join/runner.ts'
import type { Shard } from '../../database/shard.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import { TokenCursor, type TokenizedStatement } from '../../sql/syntax/tokens.ts'
import { ask, engineOf } from '../connections.ts'
import { columnId } from '../ddl/columns.ts'
import type { PhysicalDdl } from '../ddl/context.ts'
import { findNewCounter, inlineIndexes, type NewIndex, newIndexes } from '../ddl/indexes.ts'
import type { Draft } from '../draft.ts'
import { logicalName } from '../names.ts'
import { readDdlContext } from '../schema.ts'
import { type ChangedRows, predictRows } from './changed-rows.ts'

interface PhysicalTable {
  readonly shard: Shard
  readonly table: string
}

/** About this many hashes are in memory at once. */
const hashesPerScan = 500_000

/** Equal values have equal hashes, on MySQL also under their collation. */
function hashSql({ dialect }: Shard, { parts }: NewIndex, caseless: readonly string[]): string {
  if (dialect.name === 'postgres') {
    const values = parts.map(({ text, column = '' }) =>
      caseless.includes(column) ? `lower(${text}::text)` : text,
    )
    return `encode(sha256(convert_to(ROW(${values})::text, 'UTF8')), 'hex') COLLATE "C"`
  }
  const weights = parts.map(({ text }) => `HEX(WEIGHT_STRING(CONCAT(${text})))`)
  return `SHA2(CONCAT_WS(',', ${weights}), 256)`
}

async function countRows({ shard, table }: PhysicalTable, limit = ''): Promise<number> {
  const rows = `(SELECT 1 FROM ${shard.dialect.quote(table)} ${limit}) AS found`
  return Number((await ask(shard, `SELECT count(*) AS total FROM ${rows}`))[0]?.total)
}

/** No index can find the values yet, so each table is scanned once for each range of hashes. */
async function findDuplicate(
  logical: string,
  tables: readonly PhysicalTable[],
  index: NewIndex,
  { outputs, caseless }: ChangedRows,
): Promise<readonly PhysicalTable[] | undefined> {
  let total = 0
  for (const table of tables) total += await countRows(table)
  const prefixes = 16 ** 4
  const step = Math.ceil(prefixes / Math.ceil(total / hashesPerScan))
  const hex = (prefix: number) => prefix.toString(16).padStart(4, '0')
  const isSet = index.parts.map(({ text }) => `${text} IS NOT NULL`).join(' AND ')
  for (let from = 0; from < prefixes; from += step) {
    const range = `BETWEEN '${hex(from)}' AND '${hex(Math.min(from + step, prefixes) - 1)}'`
    const seen = new Map<string, PhysicalTable>()
    for (const physical of tables) {
      const { shard, table } = physical
      const { quote } = shard.dialect
      const rows = outputs
        ? `(SELECT ${outputs} FROM ${quote(table)} AS ${quote(logical)})`
        : quote(table)
      const hashes = `SELECT ${hashSql(shard, index, caseless)} AS hash FROM ${rows} AS ${quote(logical)}
        WHERE ${isSet} AND (${index.condition})`
      const text = `SELECT LEFT(hash, 32) AS hash FROM (${hashes}) AS found WHERE LEFT(hash, 4) ${range}`
      for (const { hash } of await ask(shard, text)) {
        const first = seen.get(textOf(hash)) ?? physical
        if (first !== physical) return [first, physical]
        seen.set(textOf(hash), physical)
      }
    }
  }
  return undefined
}

/** Hashes find only equal values, and a comparison of all pairs of rows would take too long. */
function requireLocalExclusion(table: string, keys: readonly string[], { parts }: NewIndex): void {
  const missing = keys.filter((key) => !parts.some((one) => one.isEquality && one.column === key))
  if (missing.length === 0 || parts.every(({ isEquality }) => isEquality)) return
  throw unsupportedSql(
    `The constraint would miss conflicts between rows of ${table} in different shards`,
    `Add ${[...new Set(missing)].join(' and ')} to it. On Postgres you can instead rule out such rows yourself, and add it with each()`,
  )
}

/** @throws {InvalidArgumentError} */
export async function checkExistingRows(
  draft: Draft,
  ddl: TokenizedStatement,
  expanded: readonly PhysicalDdl[],
): Promise<void> {
  const { set, home, holders } = draft
  const names = expanded.flatMap(({ table = '', on }) =>
    on === 'all' && set.tables.has(table) ? table : [],
  )
  const [first] = names
  if (first === undefined || set.guard === false || names.length * holders.length < 2) return
  const cursor = () => new TokenCursor(ddl, engineOf(set))
  const counter = ddl.tokens[0]?.key === 'alter' && findNewCounter(cursor())
  const indexes = [...newIndexes(cursor()), ...inlineIndexes(cursor())]
  const idOf = (name: string) => columnId(cursor(), name)
  if (ddl.tokens[0]?.key !== 'alter' && indexes.length === 0) return
  const predicted = await predictRows(draft, cursor, first)
  const { known: columns, indexes: changed } = predicted
  if (!counter && indexes.length + changed.length === 0) return
  // The statement reports a missing table, and IF NOT EXISTS skips an existing index or column.
  const { objects } = await readDdlContext(set, home)
  const exists = objects.some(({ kind, name }) => kind === 'index' && name === expanded[0]?.index)
  if (columns.length === 0 || exists) return

  const logical = logicalName(set, first)
  const filled: PhysicalTable[] = []
  for (const shard of holders)
    for (const table of names)
      if ((await countRows({ shard, table }, 'LIMIT 1')) > 0) filled.push({ shard, table })
  const keys = [
    ...(set.logicalTables.get(logical) ?? []),
    ...(set.tableShards.get(logical)?.keys ?? []),
  ].map(idOf)
  // On MariaDB nothing would check later writes either.
  if (filled.length > 1 || engineOf(set) === 'mysql')
    for (const index of indexes) requireLocalExclusion(logical, keys, index)
  if (filled.length < 2) return
  if (counter && !columns.includes(idOf(counter)))
    throw unsupportedSql(
      `Each shard would number its own rows of ${logical}, so the values of ${counter} would repeat`,
      'Add a plain column, and fill it with unique ids',
    )
  for (const index of [...indexes, ...changed]) {
    const named = index.parts.flatMap(({ column }) => column ?? [])
    const hasNewColumn = named.some((column) => !columns.includes(column))
    if (hasNewColumn || keys.every((key) => named.includes(key))) continue
    const unhashable = named.find((column) => predicted.nondeterministic.includes(column))
    if (unhashable)
      throw unsupportedSql(
        `The values of ${unhashable} in different shards cannot be compared under a nondeterministic collation`,
        'Add the shard key to the unique index, or rule out duplicates yourself and use each()',
      )
    const places = await findDuplicate(logical, filled, index, predicted)
    if (places)
      throw unsupportedSql(
        `The unique index would miss a duplicate of (${index.parts.map(({ text }) => text).join(', ')}) in ${places.map(({ shard, table }) => `${table} of "${shard.name}"`).join(' and ')}`,
        'Find it with GROUP BY through the pool, and change or delete one of the rows',
      )
  }
}
