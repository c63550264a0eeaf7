/**
 * Checks the unique values that an INSERT stores. An upsert stores the values that it proposes only for the rows that it inserts,
 * and those of its SET for the others, so a query first finds the rows that it will meet.
 *
 * For example, `users` is sharded by `id`, and has a unique `email`:
 *
 *     INSERT INTO users (id, email) VALUES (7, 'a@x') ON CONFLICT (id) DO UPDATE SET email = lower(users.email)
 *
 * If user 7 does not exist, this stores 'a@x'. Otherwise it stores the old address in lower case, and another user may have
 * 'a@x'. Each index that spans shards is checked in up to two steps:
 *
 * 1. Search the other shards as if all rows were inserted. That is all for a plain INSERT, and for an upsert that has no clash
 *    and whose SET gives the index no other entries than the proposed or stored ones.
 * 2. Otherwise predict which rows are inserted and which are updated to what, and search for exactly those entries.
 *
 * If no query can predict the SET, the upsert is refused after a clash in step 1. Without a clash, the values of that SET are not
 * checked. An *arbiter* is an index on whose conflict the upsert acts, here the primary key. The *inputs* of an index are the
 * columns that its entries are computed from. `clashes.ts` defines entries and clashes.
 */
import type { IndexInput, UniqueIndex } from '../../../query/unique-indexes.ts'
import type { List } from '../../../sql/list.ts'
import type { Expression, Insert, Item } from '../../../sql/syntax/tree.ts'
import { childrenOf, type SyntaxNode } from '../../../sql/syntax/walk.ts'
import { type Parts, type RoutedCall, separated } from '../../call.ts'
import type { Schema } from '../../schema.ts'
import { distinctKeys } from '../../values.ts'
import type { NewRow } from '../new-rows.ts'
import { matchSql, placeSql, visibleSql } from './clashes.ts'
import { arbitersOf, conflictRefusal, proposedEntries } from './conflicts.ts'
import { type Change, duplicateError, findDuplicate, labelOf, unlessDropped } from './duplicates.ts'
import { batchesOf, entriesOf, queryNewest } from './entries.ts'
import { indexesToCheck } from './indexes.ts'
import { findClashOfRows } from './pages.ts'
import { insertedValues } from './queried-values.ts'
import { type Assigned, assignmentsTo, changeOutputs, toChange } from './update.ts'
import { assignedItems, isPredictable, proposedValues, readsAssigned } from './values.ts'

interface Upsert {
  readonly call: RoutedCall
  readonly insert: Insert
  readonly rows: List<NewRow>
  /** What the SET assigns to each column: see `assignedItems`. */
  readonly assigned: ReadonlyMap<string, Item | undefined>
}

/** Each row has a SELECT of its own. */
const rowsPerProbe = 100

/** The column of the proposed row that the node names, as `excluded.a`, `VALUES(a)` or through an alias. */
function proposedColumn(
  { isPostgres, fold }: Schema,
  insert: Insert,
  node: SyntaxNode,
): string | undefined {
  const isCall = !isPostgres && node.kind === 'call' && /^values?$/.test(node.name)
  const column: SyntaxNode | undefined = isCall ? node.arguments[0]?.expression : node
  if (column?.kind !== 'column') return undefined
  const alias = isPostgres ? 'excluded' : insert.conflict?.alias?.name
  const isProposed = isCall || (column.path.length === 2 && column.path[0]?.name === alias)
  return isProposed ? fold(column.path.at(-1)?.name ?? '') : undefined
}

/**
 * An expression of the upsert's SET or WHERE for one proposed row, as a query over the stored `holdfast_row` can evaluate it. For
 * a row that proposes `n` = 5, `t.n + excluded.n` becomes in outline `(holdfast_row.n) + (5)`.
 * @param target the column that the expression is assigned to.
 * @returns `undefined` if a query could give another value than the upsert, as with a subquery or a volatile function.
 */
function upsertSql(upsert: Upsert, row: NewRow, item: Item, target = ''): Parts | undefined {
  const { call, insert, assigned } = upsert
  const { schema } = call.plan
  const table = insert.table.name.name
  // The inputs of indexes come first, because they have their defaults.
  const columns: IndexInput[] = [
    ...(schema.catalog.uniqueIndexes.get(table) ?? []).flatMap(({ inputs }) => inputs),
    ...(schema.catalog.tables.get(table) ?? []),
  ]
  const named = (name: string) => columns.find((one) => schema.fold(one.name) === name)
  const edits: { readonly start: number; readonly end: number; readonly sql: Parts }[] = []
  /** Adds an edit for each reference to a column. Returns whether the node can be predicted. */
  function visit(node: SyntaxNode): boolean {
    const proposed = proposedColumn(schema, insert, node)
    if (proposed === undefined && node.kind !== 'column') {
      const isOpaque = node.kind === 'subquery' || node.kind === 'star'
      return !isOpaque && isPredictable(schema, node) && childrenOf(node).every(visit)
    }
    if (node.kind !== 'column' && node.kind !== 'call') return false
    const stored = node.kind === 'column' ? schema.fold(node.path.at(-1)?.name ?? '') : ''
    const column = named(proposed ?? stored)
    if (!column || (proposed ? column.isGenerated : readsAssigned(schema, assigned, target, node)))
      return false
    const sql = proposed
      ? proposedValues(call, insert, row, [column]).get(column.name)?.sql
      : [`holdfast_row.${schema.quote(column.name)}`]
    if (sql) edits.push({ start: node.start, end: node.end, sql: ['(', ...sql, ')'] })
    return sql !== undefined
  }
  if (!visit(item.expression)) return undefined
  edits.sort((one, other) => one.start - other.start)
  return [
    // The spans of the statement's own text between the edits, each followed by its replacement.
    ...edits.flatMap(({ start, sql }, at) => [
      { start: edits[at - 1]?.end ?? item.start, end: start },
      ...sql,
    ]),
    { start: edits.at(-1)?.end ?? item.start, end: item.end },
  ]
}

/** What the upsert does to the index's inputs in a row that it meets. `undefined` if no query can tell. */
function actionOn(
  upsert: Upsert,
  row: NewRow,
  { inputs }: UniqueIndex,
): { readonly columns: readonly Assigned[]; readonly condition: Parts } | undefined {
  const { call, insert, assigned } = upsert
  const { schema } = call.plan
  if (!inputs.some(({ name }) => assigned.has(schema.fold(name))))
    return { columns: [], condition: ['false'] }
  const { assignments = [], conditions = [] } = insert.conflict ?? {}
  // A condition before the assignments belongs to a partial index.
  const where = conditions.find(({ start }) => start > (assignments[0]?.value.start ?? 0))
  const condition = where ? upsertSql(upsert, row, where) : ['true']
  const columns = assignmentsTo(schema, inputs, assigned, (item, column) =>
    upsertSql(upsert, row, item, column),
  )
  return columns && condition && { columns, condition }
}

/** For each row, a condition on the stored rows for each index on which it can conflict. */
async function conflictTests(
  { call, insert }: Upsert,
  rows: readonly NewRow[],
): Promise<Parts[][]> {
  const tests = rows.map((): Parts[] => [])
  for (const arbiter of arbitersOf(call.plan, insert)) {
    const { index, entries } = await proposedEntries(call, insert, rows, arbiter)
    for (const [at, entry] of entries.entries())
      if (entry) tests[at]?.push(matchSql(call.plan.schema, index, entry))
  }
  return tests
}

interface Prediction {
  /** The rows that meet no stored row. */
  readonly inserted: readonly NewRow[]
  readonly updated: readonly Change[]
  /** Whether `updated` has all changes. */
  readonly isComplete: boolean
}

/**
 * Asks for the stored row that each proposed row conflicts with, and for the index's inputs in it before and after the SET. It
 * looks only under the proposed row's own keys, because `requireLocalConflicts` has refused a conflict with any other.
 */
async function predictUpsert(upsert: Upsert, index: UniqueIndex): Promise<Prediction> {
  const { call, insert } = upsert
  const rows = [...upsert.rows]
  const { plan } = call
  const { schema } = plan
  const table = insert.table.name.name
  const tests = await conflictTests(upsert, rows)
  const probes = rows.flatMap((row, at) =>
    tests[at]?.length ? { row, tests: tests[at], action: actionOn(upsert, row, index) } : [],
  )
  const inserted = new Set(rows)
  const updated: Change[] = []
  let isComplete = true
  const nameOf = (name: string) => `holdfast_row.${schema.quote(name)}`
  // All branches of a union need the same outputs.
  const known = probes.filter(({ action }) => action)
  const unknown = probes.filter(({ action }) => !action)
  for (const batch of [known, unknown].flatMap((list) => batchesOf(list, rowsPerProbe))) {
    const found = await queryNewest(call, distinctKeys(batch.map(({ row }) => row.key)), (view) =>
      separated(
        batch.map(({ row, tests, action }, at) => [
          `SELECT '${at}' AS holdfast_at, CASE WHEN (`,
          ...(action?.condition ?? ['false']),
          ") THEN 'yes' END AS holdfast_updates",
          ...changeOutputs(schema, action?.columns ?? [], nameOf),
          ` FROM ${schema.quote(row.table)} AS holdfast_row WHERE ${visibleSql(plan, table, view)}`,
          ` AND ${placeSql(schema, table, row)} AND (`,
          ...separated(tests, ' OR '),
          ')',
        ]),
        ' UNION ALL ',
      ),
    )
    for (const [at, updates, ...texts] of found) {
      const { row, action } = batch[Number(at)] as (typeof batch)[number]
      inserted.delete(row)
      if (!action) isComplete = false
      else if (updates) updated.push(...toChange(schema, action.columns, row, texts))
    }
  }
  return { inserted: [...inserted], updated, isComplete }
}

/** Whether the SET can give the index another entry than the stored or the proposed one. */
function setsOwnValues({ call, insert, assigned }: Upsert, { inputs }: UniqueIndex): boolean {
  const { schema } = call.plan
  // A key keeps its value.
  const keys = [
    ...schema.shardKey(insert.table.name.name),
    ...schema.tableKey(insert.table.name.name),
  ]
  const names = inputs.map(({ name }) => schema.fold(name)).filter((name) => !keys.includes(name))
  const isProposed = (name: string): boolean => {
    const node: Expression | undefined = assigned.get(name)?.expression
    return node !== undefined && proposedColumn(schema, insert, node) === name
  }
  return names.some((name) => assigned.has(name)) && !names.every(isProposed)
}

/** For an upsert, `requireLocalConflicts` must have passed. */
export async function requireUniqueInsert(
  call: RoutedCall,
  insert: Insert,
  rows: List<NewRow>,
): Promise<void> {
  const { plan } = call
  const indexes = indexesToCheck(call, insert.table.name.name)
  if (indexes.length === 0) return
  const arbiters = arbitersOf(plan, insert)
  const assigned = await assignedItems(plan, insert.conflict?.assignments ?? [])
  const upsert = { call, insert, rows, assigned }
  for (const index of indexes) {
    // `requireLocalConflicts` has already searched for the proposed entries of an arbiter.
    const changesOf = async (own: readonly NewRow[]): Promise<Change[]> =>
      arbiters.includes(index) ? [] : insertedValues(call, insert, own, index.inputs)
    const search = findClashOfRows(call, insert, rows, async (page) => ({
      index,
      entries: await entriesOf(call, index, await changesOf(page)),
    }))
    let clash = await unlessDropped(call, insert, index, search)
    if (insert.conflict && (clash || setsOwnValues(upsert, index))) {
      const { inserted, updated, isComplete } = await predictUpsert(upsert, index)
      if (clash && !isComplete)
        throw conflictRefusal(
          plan,
          insert,
          `has the same ${labelOf(index)} as a row of another key`,
        )
      clash = await findDuplicate(call, insert, index, [...(await changesOf(inserted)), ...updated])
    }
    if (clash) throw duplicateError(plan, insert, index, clash)
  }
}
