/**
 * Sets of single rows, by table, shard key and id, and the rows that foreign keys connect them with.
 */

import { CorruptDataError } from '../../../../core/errors/errors.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import { joinBalanced } from '../../database/literals.ts'
import type { Steps } from '../../database/shard.ts'
import { queryEach } from '../../database/shard.ts'
import { idSql, parseId } from '../../row-log/row-ids.ts'
import { shardedName } from '../schema/schema.ts'
import { type CopyContext, selectKeys } from './copy.ts'
import { findShardedLinks } from './references.ts'
import { keyColumns, keysCondition, keyTextSql, type Selection } from './row-sql.ts'
import { pageRowsMax } from './row-steps.ts'

export interface RowRef {
  readonly table: string
  readonly key: string
  /** See `row-log/row-ids.ts`. */
  readonly id: string
}

/** The rows and those connected with them cannot be copied in one transaction. */
export class TooManyRowsError extends CorruptDataError {}

export const setRowsMax: number = 3 * pageRowsMax

/** Identifies a row in a map. The length keeps a key with a space from running into the id. */
export const nameOf = ({ table, key, id }: RowRef): string => `${table} ${key.length} ${key} ${id}`

export const isReferenced = ({ target }: CopyContext, table: string): boolean =>
  target.schema.foreignKeys.some(({ parent }) => parent === target.shard.dialect.quote(table))

/** @param columnOf the column of `table` to compare with a column of the ids. Without one, that part of the ids is ignored. */
function selectByIds(
  copy: CopyContext,
  table: string,
  rows: readonly RowRef[],
  columnOf: (idColumn: string) => string | undefined,
): Selection {
  const { dialect } = copy.source.shard
  const fields = copy.idColumns.get(rows[0]?.table ?? '') ?? []
  const columns = fields.flatMap(({ name }, at) => {
    const column = columnOf(name)
    return column === undefined ? [] : [{ at, column: dialect.quote(column) }]
  })
  function literalsOf({ id }: RowRef): string[] {
    const parts = parseId(dialect, id, fields.length)
    if (parts === undefined) throw new TooManyRowsError(`a row of ${table} has no usable id`)
    return columns.map(({ at }) => parts[at] ?? '')
  }
  const idsByKey = new Map<string, string[][]>()
  for (const [key, own] of Map.groupBy(rows, (row) => row.key))
    idsByKey.set(key, own.map(literalsOf))
  const whole = selectKeys(copy.source, copy, table, [...idsByKey.keys()])
  if (columns.length === 0) return whole
  const isEqual = (id: readonly string[]): string =>
    columns.map(({ column }, at) => `${column} = ${id[at]}`).join(' AND ')
  const terms = [...idsByKey].map(([key, ids]) => {
    const isListed =
      columns.length === 1
        ? `${columns[0]?.column} IN (${ids})`
        : joinBalanced(ids.map(isEqual), 'OR')
    return `${keysCondition(dialect, copy, keyColumns(dialect, copy, table), [key])} AND ${isListed}`
  })
  return { ...whole, where: joinBalanced(terms, 'OR') }
}

/** One selection for each table that has any of the rows, parents first. */
export function selectRows(copy: CopyContext, rows: Iterable<RowRef>): Selection[] {
  const groups = Map.groupBy(rows, ({ table }) => table)
  return copy.target.schema.order.flatMap((table) => {
    const group = groups.get(table)
    return group ? selectByIds(copy, table, group, (column) => column) : []
  })
}

/** Takes one round trip. @throws {TooManyRowsError} */
export function* listRows(copy: CopyContext, selections: readonly Selection[]): Steps<RowRef[]> {
  const { dialect } = copy.source.shard
  const tables = selections.map(({ table }) => shardedName(copy.tables, table) ?? '')
  const results = yield* queryEach(
    selections.map(({ table, where }, at) => {
      const key = keyTextSql(dialect, copy, tables[at] ?? '')
      const id = idSql(dialect, copy.idColumns.get(tables[at] ?? '') ?? [])
      return `SELECT ${key} AS holdfast_key, ${id} AS holdfast_id FROM ${table} WHERE ${where} LIMIT ${setRowsMax + 1}`
    }),
  )
  const rows = tables.flatMap((table, at) =>
    (results[at] ?? []).map((row) => ({
      table,
      key: textOf(row.holdfast_key),
      id: textOf(row.holdfast_id ?? 'NULL'),
    })),
  )
  if (rows.length > setRowsMax) throw new TooManyRowsError(`too many rows of ${tables} are linked`)
  return rows
}

/** Selects the rows that refer to these, which need not exist. A reference to other columns than the id selects more rows. */
export function selectChildren(copy: CopyContext, rows: readonly RowRef[]): Selection[] {
  const groups = Map.groupBy(rows, ({ table }) => table)
  return findShardedLinks(copy.target.schema.foreignKeys, copy.tables).flatMap((link) => {
    const parents = groups.get(link.parentTable)
    const columnOf = (name: string) => link.columns[link.parentColumns.indexOf(name)]
    return parents ? selectByIds(copy, link.childTable, parents, columnOf) : []
  })
}

export function selectParents(copy: CopyContext, rows: readonly RowRef[]): Selection[] {
  const { quote } = copy.source.shard.dialect
  const children = selectRows(copy, rows)
  return findShardedLinks(copy.target.schema.foreignKeys, copy.tables).flatMap((link) => {
    const child = children.find(({ table }) => table === link.child)
    if (child === undefined) return []
    const values = `SELECT ${link.columns.map(quote)} FROM ${child.table} WHERE ${child.where}`
    return {
      table: link.parent,
      fields: [],
      where: `(${link.parentColumns.map(quote)}) IN (${values})`,
    }
  })
}

/** The tables that a cascade can change because of an update that keeps the id of a row. */
export function referencedByValue(copy: CopyContext): Set<string> {
  const isId = (table: string, column: string): boolean | undefined =>
    copy.tables.get(table)?.includes(column) ||
    copy.idColumns.get(table)?.some(({ name }) => name === column)
  const byValue = findShardedLinks(copy.source.schema.foreignKeys, copy.tables).filter(
    ({ parentTable, parentColumns }) => parentColumns.some((column) => !isId(parentTable, column)),
  )
  return new Set(byValue.map(({ parentTable }) => parentTable))
}
