/**
 * A unique index without the keys holds in one physical table only. So a write first asks the others for its new values, and fails
 * with the engine's own error if one has them. It takes no lock. Primary keys are taken for globally unique ids.
 */

import type { ShardView } from '../../map/router.ts'
import { canonicalKey, keySeparator, keyText } from '../../map/shard-key.ts'
import type { QueryColumn, UniqueIndex } from '../../query/logical-catalog.ts'
import { catalogOf } from '../../query/query-catalog.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import { render } from '../../sql/syntax/render.ts'
import type { Item, UpdateOrDelete } from '../../sql/syntax/tree.ts'
import { descendants } from '../../sql/syntax/walk.ts'
import { isVolatile } from '../../sql/volatile.ts'
import {
  compose,
  type Parts,
  queryPrimaries,
  type RoutedCall,
  separated,
  type TextRow,
  textRows,
} from '../call.ts'
import { columnsSql, heldSql, type Naming, tableEdits } from '../physical.ts'
import type { Plan, TableUse } from '../plan.ts'
import { amongSql, literalSql } from '../schema.ts'
import { distinctKeys } from '../values.ts'
import { comparisonsPerQuery, type Entry, keysOf } from './conflicts.ts'
import { exclusionError, findExcluded } from './exclusions.ts'
import { rowsOf, targetOf } from './find-keys.ts'
import { isDefault } from './new-rows.ts'

/** Postgres nests a list of rows, up to the limit of its stack. */
const entriesPerQuery = 500
const indexFreshMs = 1_000

export function indexesOf({ schema }: Plan, { table, shards }: TableUse): UniqueIndex[] {
  const { catalog, fold, router } = schema
  if (router.set.guard === false) return []
  return (catalog.secondaryUniques.get(table) ?? []).filter(({ columns, exclusion }) => {
    const equal =
      exclusion?.elements.flatMap(({ equalColumn }) => equalColumn ?? []) ??
      columns.map(({ name }) => fold(name))
    const covers = (key: readonly string[]) => key.every((part) => equal.includes(fold(part)))
    // The children of one row are in its database.
    const hasParent = catalog.foreignKeys.some(
      (key) =>
        key.table === table && router.set.logicalTables.has(key.parent) && covers(key.columns),
    )
    const isInOneDatabase =
      router.set.shards.size === 1 || hasParent || covers(schema.shardKey(table))
    return (
      !(isInOneDatabase && covers(shards?.keys ?? [])) &&
      !columns.some(({ isGenerated, type }) => isGenerated || /^bit\b/.test(type))
    )
  })
}

/** Whether a query can compute it beforehand, with the same result and no effect. */
export function isPredictable(
  { schema }: Plan,
  cell: Item | undefined,
  mayRead: (column: string) => boolean,
): cell is Item {
  const { userFunctions, setReturning } = schema.catalog
  if (!cell || isDefault(cell)) return false
  return descendants(cell.expression).every((node) => {
    if (node.kind === 'column') return mayRead(schema.fold(node.path.at(-1)?.name ?? ''))
    if (node.kind !== 'call') return node.kind !== 'subquery' && node.kind !== 'variable'
    const isStateful = /^(last_insert_id|currval|lastval|default)$/.test(node.name)
    return !(
      isStateful ||
      isVolatile(node) ||
      userFunctions.has(node.name) ||
      setReturning.has(node.name)
    )
  })
}

const isBinary = ({ schema }: Plan, { type }: QueryColumn) =>
  !schema.isPostgres && /^\w*(binary|blob)\b/.test(type)

/** What the column would store, such as a rounded number. */
export function storedSql({ schema }: Plan, column: QueryColumn, value: Item | string): Parts {
  // A cast would cut a text that an assignment rejects.
  if (schema.isPostgres)
    return ['(', value, `)::${column.declaredType.replace(/^(character varying)\(\d+\)/, '$1')}`]
  const [rounding] = /^(date|datetime|timestamp|decimal)\b(\(.*\))?/.exec(column.type) ?? []
  if (rounding) return ['CAST(', value, ` AS ${rounding.replace('timestamp', 'datetime')})`]
  // MySQL would compare a text column with a number as numbers.
  return [/^\w*(char|text|binary|blob)\b/.test(column.type) ? 'CONCAT(' : '(', value, ')']
}

export function findRepeated({ columns }: UniqueIndex, entries: readonly Entry[]): Entry['texts'] {
  const places = new Map<string, string>()
  return entries.find(({ texts, place }) => {
    if (!texts) return false
    const value = JSON.stringify(
      texts.map((text, at) => (columns[at]?.collation.endsWith('_ci') ? text.toLowerCase() : text)),
    )
    if (!places.has(value)) places.set(value, keyText(place))
    return places.get(value) !== keyText(place)
  })?.texts
}

/** A condition that the row is in the place of the entry whose values it has. The index itself decides about that row. */
function ownPlaceSql(
  { schema }: Plan,
  place: string,
  compared: readonly string[],
  entries: readonly Entry[],
): Parts {
  const places = distinctKeys(entries.map((entry) => [keyText(entry.place)]))
  if (places.length < 2) return [amongSql(schema, [place], places)]
  const tuples = entries.map((entry) => [
    '(',
    ...separated(entry.values, ', '),
    `, ${literalSql(schema, keyText(entry.place))})`,
  ])
  return [`(${compared}, ${place}) IN (`, ...separated(tuples, ', '), ')']
}

/** @param areNew no entry can belong to a stored row, which allows a shorter query. */
export async function findStored(
  call: RoutedCall,
  use: TableUse,
  { columns, exclusion }: UniqueIndex,
  entries: readonly Entry[],
  areNew = false,
): Promise<Entry['texts']> {
  if (exclusion) return findExcluded(call, use, columns, exclusion, entries)
  const [{ access, plan, request }, { table, shards }] = [call, use]
  const { schema } = plan
  const qualified = (name: string) => `holdfast_row.${schema.quote(name)}`
  const [tables, shardKey] = [shards?.names ?? [table], schema.shardKey(table)]
  const compared = columns.map(({ name }) => qualified(name))
  const outputs = compared.map((column, at) => `CONCAT(${column}) AS holdfast_${at}`)
  const hasKey = shardKey.every((key) => columns.some(({ name }) => schema.fold(name) === key))
  const scope = hasKey
    ? distinctKeys(entries.map(({ place }) => place.slice(0, shardKey.length)))
    : 'all'
  const size = Math.min(entriesPerQuery, Math.ceil(comparisonsPerQuery / tables.length))
  for (let at = 0; at < entries.length; at += size) {
    const batch = entries.slice(at, at + size)
    const tuples = batch.map(({ values }) => ['(', ...separated(values, ', '), ')'])
    function select(view: ShardView) {
      const place = view.shard.dialect.keyText(keysOf(plan, table).map(qualified))
      const own = ownPlaceSql(plan, place, compared, areNew ? [] : batch)
      const held = view.isMoving ? ` AND ${heldSql(plan, view, shardKey.map(qualified))}` : ''
      const branches = tables.map((name) => [
        `SELECT ${outputs} FROM ${schema.quote(name)} AS holdfast_row WHERE (${compared}) IN (`,
        ...separated(tuples, ', '),
        ') AND (',
        ...own,
        `) IS NOT TRUE${held}`,
      ])
      const parts = [...separated(branches, ' UNION ALL '), ' LIMIT 1']
      return {
        ...render(plan.statement, request.values, [], parts),
        isPrepared: request.isPrepared,
      }
    }
    const [row] = textRows(access, await queryPrimaries(access, scope, select, access.readUnique))
    if (row) return row.map(String)
  }
  return undefined
}

/** Another process may have dropped the index since the catalog was read. */
export async function wasDropped(
  { access }: RoutedCall,
  { table }: TableUse,
  { name }: UniqueIndex,
): Promise<boolean> {
  const { current } = catalogOf(access.router)
  const catalog = await access.readPrimary('any', (targets) => current(targets, indexFreshMs))
  return !catalog.secondaryUniques.get(table)?.some((index) => index.name === name)
}

/** ORMs parse these fields and messages. */
export function duplicateError(
  { schema }: Plan,
  table: string,
  { name, columns, exclusion }: UniqueIndex,
  texts: readonly string[],
): Error {
  if (exclusion) return exclusionError(table, name, exclusion, texts)
  if (!schema.isPostgres) {
    const sqlMessage = `Duplicate entry '${texts.join('-')}' for key '${name}'`
    const fields = { code: 'ER_DUP_ENTRY', errno: 1062, sqlState: '23000', sqlMessage, sql: '' }
    return Object.assign(new Error(sqlMessage), fields)
  }
  const names = columns.map(({ name }) =>
    /^[a-z_][a-z_\d]*$/.test(name) ? name : schema.quote(name),
  )
  return Object.assign(new Error(`duplicate key value violates unique constraint "${name}"`), {
    severity: 'ERROR',
    code: '23505',
    detail: `Key (${names.join(', ')})=(${texts.join(', ')}) already exists.`,
    table,
    constraint: name,
  })
}

/** Selects the place, the new values and the old values of the statement's rows. */
async function selectChanges(
  call: RoutedCall,
  tree: UpdateOrDelete,
  naming: Naming,
  { columns }: UniqueIndex,
  cells: readonly (Item | undefined)[],
): Promise<TextRow[]> {
  const { access, plan } = call
  const { table, reference } = targetOf(plan, tree)
  const { set } = access.router
  const probe: Naming = { ...naming, probe: 'plain' }
  const named = (names: readonly string[]) => columnsSql(plan, reference, names, probe)
  const outputs = [cells, []].flatMap((given, side) =>
    columns.flatMap((column, at) => {
      const value = storedSql(plan, column, given[at] ?? String(named([column.name])))
      const alias = ` AS holdfast_${side}_${at}`
      if (plan.schema.isPostgres) return [', ', ...value, `::text${alias}`]
      return [isBinary(plan, column) ? ', HEX(' : ', CONCAT(', ...value, `)${alias}`]
    }),
  )
  const order = tree.order.flatMap((item, at) => [
    at ? ', ' : ' ORDER BY ',
    item,
    ` ${item.direction}`,
  ])
  const rest = [
    ...outputs,
    ...rowsOf(tree),
    ...order,
    ' LIMIT ',
    tree.limit ?? `${set.rowsMax + 1}`,
  ]
  // Postgres takes the type of a parameter from its first use, and reads the WHERE of an UPDATE before its SET.
  const typing =
    plan.schema.isPostgres && tree.where
      ? ['CASE WHEN false AND (', tree.where, ") THEN '' ELSE '' END || "]
      : []
  const select = (view: ShardView) =>
    compose(
      call,
      [
        'SELECT ',
        ...typing,
        `${view.shard.dialect.keyText(named(keysOf(plan, table)))} AS holdfast_place`,
        ...rest,
      ],
      tableEdits(plan, { ...probe, view }),
    )
  const rows = textRows(
    access,
    await queryPrimaries(access, naming.keys ?? 'all', select, access.readUnique),
  )
  if (rows.length > set.rowsMax)
    throw unsupportedSql(
      `The UPDATE sets unique values in more than ${set.rowsMax} rows, which other shards must be asked for`,
      'Update them in batches, or raise rowsMax',
    )
  return rows
}

const isUnchanged = (both: TextRow): boolean =>
  both.slice(both.length / 2).every((old, at) => old === both[at])

function changedEntries(
  { access, plan }: RoutedCall,
  { table }: TableUse,
  { columns, exclusion }: UniqueIndex,
  rows: readonly TextRow[],
): Entry[] {
  const { kinds, tableKinds } = access.router
  return rows.flatMap(([key, ...both]) => {
    const texts = both.slice(0, columns.length)
    // An expression can give null a meaning, such as the open end of a range.
    if ((!exclusion && texts.includes(null)) || isUnchanged(both)) return []
    const values = columns.map((column, at) => {
      const text = texts[at] ?? undefined
      if (text === undefined) return ['NULL']
      return [isBinary(plan, column) ? `UNHEX('${text}')` : literalSql(plan.schema, text)]
    })
    const place = canonicalKey(key?.split(keySeparator), [
      ...kinds,
      ...(tableKinds.get(table) ?? []),
    ])
    return { place, values, texts: exclusion ? undefined : texts.map(String) }
  })
}

export async function requireUniqueUpdate(
  call: RoutedCall,
  tree: UpdateOrDelete,
  naming: Naming,
): Promise<void> {
  const { plan } = call
  const { fold, isPostgres } = plan.schema
  const target = targetOf(plan, tree)
  for (const index of indexesOf(plan, target)) {
    const assigned = new Map(
      tree.assignments.flatMap(({ columns, value }) =>
        columns.map(({ path }) => [fold(path.at(-1)?.name ?? ''), columns[1] ? undefined : value]),
      ),
    )
    const names = index.columns.map(({ name }) => fold(name))
    const changed = names.filter((name) => assigned.has(name))
    // On MySQL an assignment sees the earlier ones.
    const isKnown = (name: string) =>
      isPredictable(
        plan,
        assigned.get(name),
        (read) => isPostgres || read === name || !assigned.has(read),
      )
    if (changed.length === 0 || !changed.every(isKnown)) continue
    const rows = await selectChanges(
      call,
      tree,
      naming,
      index,
      names.map((name) => assigned.get(name)),
    )
    const entries = changedEntries(call, target, index, rows)
    const freed = new Set(
      rows.flatMap(([, ...both]) =>
        isUnchanged(both) ? [] : JSON.stringify(both.slice(names.length)),
      ),
    )
    const added = entries.filter(({ texts }) => !freed.has(JSON.stringify(texts)))
    const texts = findRepeated(index, entries) ?? (await findStored(call, target, index, added))
    if (!texts || (await wasDropped(call, target, index))) continue
    if (/\bignore\b/i.test(plan.statement.text.slice(tree.start, tree.table.start)))
      throw unsupportedSql(
        `UPDATE IGNORE meets the same ${names} in a row of another key`,
        'Leave out IGNORE, and handle the error',
      )
    throw duplicateError(plan, target.table, index, texts)
  }
}
