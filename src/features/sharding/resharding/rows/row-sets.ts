/**
 * Sets of single rows, by table, shard key and id, and the rows that foreign keys connect them with.
 */
import { CorruptDataError } from '../../../../core/errors/errors.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import type { Steps } from '../../database/shard.ts'
import { idSql, parseId } from '../../row-log/row-ids.ts'
import { type ForeignKey, queryEach } from '../schema/engine.ts'
import { type Side, shardedName } from '../schema/schema.ts'
import { type CopyContext, selectKeys } from './copy.ts'
import {
  escapeForCondition,
  joinBalanced,
  keyColumns,
  keysCondition,
  type Selection,
} from './row-sql.ts'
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
  const idsByKey = new Map<string, string[][]>()
  for (const { key, id } of rows) {
    const parts = parseId(dialect, id, fields.length)
    if (parts === undefined) throw new TooManyRowsError(`a row of ${table} has no usable id`)
    const ids = idsByKey.get(key) ?? []
    idsByKey.set(key, ids)
    ids.push(columns.map(({ at }) => escapeForCondition(dialect, parts[at] ?? '')))
  }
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

function byTable(rows: Iterable<RowRef>): Map<string, RowRef[]> {
  const groups = new Map<string, RowRef[]>()
  for (const row of rows) {
    const group = groups.get(row.table) ?? []
    groups.set(row.table, group)
    group.push(row)
  }
  return groups
}

/** One selection for each table that has any of the rows, parents first. */
export function selectRows(copy: CopyContext, rows: Iterable<RowRef>): Selection[] {
  const groups = byTable(rows)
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
      const key = dialect.keyText(keyColumns(dialect, copy, tables[at] ?? ''))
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

interface Link extends ForeignKey {
  readonly childTable: string
  readonly parentTable: string
}

function linksOf({ schema }: Side, { tables }: CopyContext): Link[] {
  return schema.foreignKeys.flatMap((key) => {
    const childTable = shardedName(tables, key.child)
    const parentTable = shardedName(tables, key.parent)
    return childTable && parentTable ? { ...key, childTable, parentTable } : []
  })
}

/** Selects the rows that refer to these, which need not exist. A reference to other columns than the id selects more rows. */
export function selectChildren(copy: CopyContext, rows: readonly RowRef[]): Selection[] {
  const groups = byTable(rows)
  return linksOf(copy.target, copy).flatMap((link) => {
    const parents = groups.get(link.parentTable)
    const columnOf = (name: string) => link.columns[link.parentColumns.indexOf(name)]
    return parents ? selectByIds(copy, link.childTable, parents, columnOf) : []
  })
}

export function selectParents(copy: CopyContext, rows: readonly RowRef[]): Selection[] {
  const { quote } = copy.source.shard.dialect
  const children = selectRows(copy, rows)
  return linksOf(copy.target, copy).flatMap((link) => {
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
  return new Set(
    linksOf(copy.source, copy)
      .filter(
        ({ parentTable, parentColumns }) => !parentColumns.every((one) => isId(parentTable, one)),
      )
      .map(({ parentTable }) => parentTable),
  )
}
