/**
 * A unique index without the keys holds in one physical table only. So a write first asks the others for its new values, and fails
 * with the engine's own error if one has them. It takes no lock. Primary keys are taken for globally unique ids.
 */
import { unsupportedSql } from '../../../sql/refusal.ts'
import { render } from '../../../sql/syntax/render.ts'
import type { Insert, Item, UpdateOrDelete } from '../../../sql/syntax/tree.ts'
import { descendants } from '../../../sql/syntax/walk.ts'
import { isVolatile } from '../../../sql/volatile.ts'
import type { QueryColumn, UniqueIndex } from '../../query/logical-catalog.ts'
import { catalogOf } from '../../query/query-catalog.ts'
import type { ShardView } from '../../router.ts'
import { type CanonicalKey, canonicalKey, keySeparator, keyText } from '../../shard-key.ts'
import { insertedColumns } from '../analysis/conditions.ts'
import {
  compose,
  type Parts,
  queryPrimaries,
  type RoutedCall,
  separated,
  textRows,
} from '../call.ts'
import { columnsSql, heldSql, type Naming, tableEdits } from '../physical.ts'
import type { Plan, TableUse } from '../plan.ts'
import { amongSql, literalSql } from '../schema.ts'
import { constantOf, distinctKeys, type Keys } from '../values.ts'
import { comparisonsPerQuery, conflictRefusal, keysOf } from './conflicts.ts'
import { rowsOf, targetOf } from './find-keys.ts'
import { isDefault, type NewRows } from './new-rows.ts'

/** What one row gets in the columns of an index. */
interface Entry {
  /** Its shard key and table key. */
  readonly place: CanonicalKey
  readonly values: readonly Parts[]
  /** Absent if only the database can compute them. */
  readonly texts: readonly string[] | undefined
}

/** Postgres nests a list of rows, up to the limit of its stack. */
const entriesPerQuery = 500
const indexFreshMs = 1_000

function indexesOf({ schema }: Plan, { table, shards }: TableUse): UniqueIndex[] {
  const { catalog, fold, router } = schema
  if (router.set.guard === false) return []
  return (catalog.secondaryUniques.get(table) ?? []).filter(({ columns }) => {
    const covers = (key: readonly string[]) =>
      key.every((part) => columns.some(({ name }) => fold(name) === fold(part)))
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
function isPredictable(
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

/** MySQL would compare a text column with a number as numbers. */
function storedSql({ schema }: Plan, column: QueryColumn, value: Item | string): Parts {
  if (schema.isPostgres) return ['(', value, `)::${column.declaredType}`]
  return [/^\w*(char|text|binary|blob)\b/.test(column.type) ? 'CONCAT(' : '(', value, ')']
}

function findRepeated({ columns }: UniqueIndex, entries: readonly Entry[]): Entry['texts'] {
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

/** @param ignored the places whose rows the statement may change, or checks by itself. */
async function findStored(
  { access, plan, request }: RoutedCall,
  { table, shards }: TableUse,
  { columns }: UniqueIndex,
  entries: readonly Entry[],
  ignored: Keys,
): Promise<Entry['texts']> {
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
    const tuples = entries
      .slice(at, at + size)
      .map(({ values }) => ['(', ...separated(values, ', '), ')'])
    function select(view: ShardView) {
      const place = view.shard.dialect.keyText(keysOf(plan, table).map(qualified))
      const own = amongSql(
        schema,
        [place],
        ignored.map((key) => [keyText(key)]),
      )
      const held = view.isMoving ? ` AND ${heldSql(plan, view, shardKey.map(qualified))}` : ''
      const branches = tables.map((name) => [
        `SELECT ${outputs} FROM ${schema.quote(name)} AS holdfast_row WHERE (${compared}) IN (`,
        ...separated(tuples, ', '),
        `) AND NOT (${own})${held}`,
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
async function wasDropped({ access }: RoutedCall, { table }: TableUse, { name }: UniqueIndex) {
  const { current } = catalogOf(access.router)
  const catalog = await access.readPrimary('any', (targets) => current(targets, indexFreshMs))
  return !catalog.secondaryUniques.get(table)?.some((index) => index.name === name)
}

/** ORMs parse these fields and messages. */
function duplicateError(
  { schema }: Plan,
  table: string,
  { name, columns }: UniqueIndex,
  texts: readonly string[],
): Error {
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

export async function requireUniqueInsert(
  call: RoutedCall,
  insert: Insert,
  { rows }: NewRows,
): Promise<void> {
  const { plan, request } = call
  const { conflict } = insert
  // `conflicts.ts` checks the indexes on which an upsert can conflict.
  if (conflict?.target.length === 0) return
  const arbiter = conflict?.target.map((node) => node.kind === 'column' && node.path.at(-1)?.name)
  const target = targetOf(plan, insert)
  for (const index of indexesOf(plan, target)) {
    const { columns } = index
    if (arbiter?.every((name) => columns.some((column) => column.name === name))) continue
    const inserted = insertedColumns(plan.schema, insert)
    const entries = rows.flatMap(({ row, key, tableKey }): Entry[] => {
      const cells = columns.map(({ name }) => row?.cells[inserted.indexOf(plan.schema.fold(name))])
      if (!cells.every((cell) => isPredictable(plan, cell, () => false))) return []
      const constants = cells.map(
        ({ expression }) => constantOf(expression, request.values, 'text') ?? null,
      )
      if (constants.includes(null)) return []
      const isPlain = constants.every((constant) => !/symbol|object/.test(typeof constant))
      const values = columns.map((column, at) => storedSql(plan, column, cells[at] as Item))
      return [
        {
          place: [...key, ...tableKey],
          values,
          texts: isPlain ? constants.map(String) : undefined,
        },
      ]
    })
    const places = distinctKeys(entries.map(({ place }) => place))
    const ignored = conflict || places.length === 1 ? places : []
    const texts =
      findRepeated(index, entries) ?? (await findStored(call, target, index, entries, ignored))
    if (!texts || (await wasDropped(call, target, index))) continue
    if (conflict)
      throw conflictRefusal(
        plan,
        insert,
        `has the same ${columns.map(({ name }) => name)} as a row of another key`,
      )
    throw duplicateError(plan, target.table, index, texts)
  }
}

/** Selects the old and new values of the statement's rows, and returns the new ones that differ. */
async function changedEntries(
  call: RoutedCall,
  tree: UpdateOrDelete,
  naming: Naming,
  { columns }: UniqueIndex,
  cells: readonly (Item | undefined)[],
): Promise<Entry[]> {
  const { access, plan } = call
  const { table, reference } = targetOf(plan, tree)
  const { set, kinds, tableKinds } = access.router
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
  const select = (view: ShardView) =>
    compose(
      call,
      [
        `SELECT ${view.shard.dialect.keyText(named(keysOf(plan, table)))} AS holdfast_place`,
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
  return rows.flatMap(([key, ...both]) => {
    const texts = both.slice(0, columns.length)
    if (!texts.every((text) => text !== null)) return []
    if (texts.every((text, at) => text === both[columns.length + at])) return []
    const values = columns.map((column, at) => [
      isBinary(plan, column) ? `UNHEX('${texts[at]}')` : literalSql(plan.schema, texts[at] ?? ''),
    ])
    const place = canonicalKey(key?.split(keySeparator), [
      ...kinds,
      ...(tableKinds.get(table) ?? []),
    ])
    return { place, values, texts }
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
    const entries = await changedEntries(
      call,
      tree,
      naming,
      index,
      names.map((name) => assigned.get(name)),
    )
    const places = distinctKeys(entries.map(({ place }) => place))
    const texts =
      findRepeated(index, entries) ?? (await findStored(call, target, index, entries, places))
    if (!texts || (await wasDropped(call, target, index))) continue
    if (/\bignore\b/i.test(plan.statement.text.slice(tree.start, tree.table.start)))
      throw unsupportedSql(
        `UPDATE IGNORE meets the same ${names} in a row of another key`,
        'Leave out IGNORE, and handle the error',
      )
    throw duplicateError(plan, target.table, index, texts)
  }
}
