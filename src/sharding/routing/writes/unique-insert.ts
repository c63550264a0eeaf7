/**
 * Checks the unique values of an INSERT in other shards. `conflicts.ts` checks the indexes on which an upsert can conflict.
 */

import type { UniqueIndex } from '../../query/logical-catalog.ts'
import type { Insert, Item } from '../../sql/syntax/tree.ts'
import { descendants, type SyntaxNode } from '../../sql/syntax/walk.ts'
import { insertedColumns } from '../analysis/conditions.ts'
import { compose, type RoutedCall, separated, textRows } from '../call.ts'
import type { Plan } from '../plan.ts'
import { constantOf, distinctKeys } from '../values.ts'
import { conflictRefusal, type Entry } from './conflicts.ts'
import {
  duplicateError,
  findRepeated,
  findStored,
  indexesOf,
  isPredictable,
  storedSql,
  wasDropped,
} from './duplicates.ts'
import { targetOf } from './find-keys.ts'
import { isDefault, type NewRow, type NewRows } from './new-rows.ts'

const isKnown = (plan: Plan, cell: Item | undefined): cell is Item =>
  isPredictable(plan, cell, () => false)

const cellOf = ({ schema }: Plan, insert: Insert, { row }: NewRow, column: string) =>
  row?.cells[insertedColumns(schema, insert).indexOf(schema.fold(column))]

const arbiterOf = ({ conflict }: Insert) =>
  conflict?.target.map((node) => node.kind === 'column' && node.path.at(-1)?.name)

const excludedColumn = (node: SyntaxNode) =>
  node.kind === 'column' && node.path[0]?.name === 'excluded' ? node.path[1]?.name : undefined

function constantText(constant: unknown): string | undefined {
  if (constant instanceof Date) return constant.toJSON() ?? undefined
  if (constant instanceof Uint8Array) return `\\x${Buffer.from(constant).toString('hex')}`
  return /symbol|object/.test(typeof constant) ? undefined : String(constant)
}

/** Empty if a value cannot be known, or is null in a unique index. */
function entriesOf(
  { plan, request }: RoutedCall,
  { columns, exclusion }: UniqueIndex,
  { key, tableKey, row }: NewRow,
  cells: readonly (Item | undefined)[],
): Entry[] {
  if (exclusion) {
    const values = columns.flatMap((column, at) => {
      const cell = cells[at]
      const fallback = row && (!cell || isDefault(cell)) && exclusion.inputs[at]?.fallback
      const value = isKnown(plan, cell) ? cell : fallback
      return value ? [storedSql(plan, column, value)] : []
    })
    const place = [...key, ...tableKey]
    return values.length === columns.length ? [{ place, values, texts: undefined }] : []
  }
  if (!cells.every((cell) => isKnown(plan, cell))) return []
  const constants = cells.map(
    ({ expression }) => constantOf(expression, request.values, 'text') ?? null,
  )
  if (constants.includes(null)) return []
  const texts = constants.flatMap((constant) => constantText(constant) ?? [])
  const values = columns.map((column, at) => storedSql(plan, column, cells[at] as Item))
  return [
    {
      place: [...key, ...tableKey],
      values,
      texts: texts.length === cells.length ? texts : undefined,
    },
  ]
}

/** What an upsert on Postgres will do with its only row, if a query can tell. */
async function predictUpsert(
  call: RoutedCall,
  insert: Insert,
  row: NewRow,
): Promise<'insert' | 'update' | 'skip' | undefined> {
  const { access, plan } = call
  const { assignments = [], conditions: [condition] = [] } = insert.conflict ?? {}
  const columns = plan.schema.catalog.tables.get(insert.table.name.name)
  const equalities = (arbiterOf(insert) ?? []).map((name) => {
    const column = columns?.find((one) => one.name === name)
    const cell = column && cellOf(plan, insert, row, column.name)
    return column && isKnown(plan, cell)
      ? [`${plan.schema.quote(column.name)} = `, ...storedSql(plan, column, cell)]
      : []
  })
  // A condition before the assignments belongs to a partial index.
  const isSelectable = (item: Item) =>
    item.start > (assignments[0]?.value.start ?? insert.end) &&
    !descendants(item.expression).some(excludedColumn) &&
    isPredictable(plan, item, () => true)
  const isAlone = plan.statement.tree === insert && !insert.with
  if (
    !isAlone ||
    equalities.length === 0 ||
    equalities.some(({ length }) => length === 0) ||
    (condition && !isSelectable(condition))
  )
    return undefined
  const query = compose(call, [
    'SELECT (',
    condition ?? 'true',
    ')::text FROM ',
    insert.table,
    ' ',
    insert.table.alias ?? '',
    ' WHERE ',
    ...separated(equalities, ' AND '),
  ])
  const [stored] = textRows(access, await call.run(query))
  if (!stored) return 'insert'
  return assignments[0] && stored[0] === 'true' ? 'update' : 'skip'
}

/** An upsert stores the duplicate that it proposes only if it inserts. @returns the duplicate that it would store. */
async function upsertDuplicate(
  call: RoutedCall,
  insert: Insert,
  index: UniqueIndex,
  [row, second]: readonly NewRow[],
  proposed: Entry['texts'],
): Promise<Entry['texts']> {
  const { plan } = call
  const names = index.columns.map(({ name }) => name)
  const refusal = () =>
    conflictRefusal(plan, insert, `has the same ${names} as a row of another key`)
  const action = row && !second && (await predictUpsert(call, insert, row))
  if (!action) throw refusal()
  if (action === 'insert') return proposed
  const assignments = names.map((name) =>
    insert.conflict?.assignments.find(({ columns }) =>
      columns.some(({ path }) => path[0]?.name === name),
    ),
  )
  if (action === 'skip' || !assignments.some(Boolean)) return undefined
  const cells = assignments.map((assignment) => {
    if (!assignment || assignment.columns[1]) return undefined
    const column = excludedColumn(assignment.value.expression)
    return column ? cellOf(plan, insert, row, column) : assignment.value
  })
  if (!cells.every((cell) => isKnown(plan, cell))) throw refusal()
  return findStored(call, targetOf(plan, insert), index, entriesOf(call, index, row, cells))
}

export async function requireUniqueInsert(
  call: RoutedCall,
  insert: Insert,
  { rows }: NewRows,
): Promise<void> {
  const { plan } = call
  const arbiter = arbiterOf(insert)
  const target = targetOf(plan, insert)
  for (const index of indexesOf(plan, target)) {
    const { columns, exclusion } = index
    const isArbiter = exclusion
      ? arbiter?.length === 0 && !insert.conflict?.constraint
      : arbiter?.every((name) => columns.some((column) => column.name === name))
    if (isArbiter) continue
    const entries = rows.flatMap((row) =>
      entriesOf(
        call,
        index,
        row,
        columns.map(({ name }) => cellOf(plan, insert, row, name)),
      ),
    )
    const areNew = !arbiter && distinctKeys(entries.map(({ place }) => place)).length > 1
    const proposed =
      findRepeated(index, entries) ?? (await findStored(call, target, index, entries, areNew))
    if (!proposed || (await wasDropped(call, target, index))) continue
    const texts = arbiter ? await upsertDuplicate(call, insert, index, rows, proposed) : proposed
    if (texts) throw duplicateError(plan, target.table, index, texts)
  }
}
