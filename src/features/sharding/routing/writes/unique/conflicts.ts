/**
 * An upsert would miss a conflicting row in another physical table, and must not change one of another key. So the shards are asked
 * for such rows first, and the upsert is refused if there is one.
 */
import { logicalName } from '../../../migrate/names.ts'
import type { Formula, UniqueIndex } from '../../../query/unique-indexes.ts'
import { type List, some } from '../../../sql/list.ts'
import { unsupportedSql } from '../../../sql/refusal.ts'
import type { Expression, Insert } from '../../../sql/syntax/tree.ts'
import { descendants } from '../../../sql/syntax/walk.ts'
import type { RoutedCall } from '../../call.ts'
import type { Plan } from '../../plan.ts'
import type { Schema } from '../../schema.ts'
import type { NewRow } from '../new-rows.ts'
import { labelOf } from './duplicates.ts'
import { entriesOf } from './entries.ts'
import { covers, hasGeneratedId, keysOf } from './indexes.ts'
import { findClashOfRows, type Proposal } from './pages.ts'
import { cellOf, proposedValues } from './values.ts'

export function conflictRefusal(
  { schema }: Plan,
  { table: { name } }: Insert,
  reason: string,
): Error {
  return unsupportedSql(
    `The upsert into ${name.name} ${reason}`,
    `Select the row and then update or insert it, or add ${keysOf(schema, name.name).join(' and ')} to the unique index`,
  )
}

function columnOf(node: Expression): string | undefined {
  if (node.kind === 'operation' && node.operator === 'collate')
    return node.operands[0] && columnOf(node.operands[0])
  return node.kind === 'column' ? node.path.at(-1)?.name : undefined
}

/** Stands for an index that the catalog does not have yet. */
function assumedIndex(
  { catalog, quote }: Schema,
  table: string,
  target: readonly Expression[],
): UniqueIndex {
  const names = target.map(columnOf)
  const inputs = (catalog.tables.get(table) ?? []).filter(({ name }) => names.includes(name))
  return {
    name: '',
    isPrimary: false,
    isExclusion: false,
    isDeferrable: false,
    areNullsEqual: false,
    isComputable: !names.includes(undefined) && !inputs.some(({ isGenerated }) => isGenerated),
    elements: inputs.map(({ name }) => ({
      sql: quote(name),
      reads: [name],
      label: name,
      operator: '=',
      column: name,
    })),
    inputs,
    generated: [],
  }
}

/** Compares the whole columns, and the columns that the expressions read. Two indexes can be alike in these. */
function isTarget({ elements, isExclusion }: UniqueIndex, target: readonly Expression[]): boolean {
  const shape = (parts: readonly (string | readonly string[])[]) =>
    String(
      [
        ...new Set(parts.map((part) => (typeof part === 'string' ? part : `(${part.toSorted()})`))),
      ].sort(),
    )
  const columnsIn = (node: Expression) => [
    ...new Set(descendants(node).flatMap((one) => (one.kind === 'column' && columnOf(one)) || [])),
  ]
  const own = shape(elements.map(({ column, reads }) => column ?? reads))
  return !isExclusion && own === shape(target.map((node) => columnOf(node) ?? columnsIn(node)))
}

/** The indexes on which the upsert takes its alternative action, or more. */
export function arbitersOf({ schema }: Plan, insert: Insert): UniqueIndex[] {
  const { conflict } = insert
  if (conflict === undefined) return []
  const table = insert.table.name.name
  const all = (schema.catalog.uniqueIndexes.get(table) ?? []).filter((one) => !one.isDeferrable)
  const { target, constraint, conditions, assignments } = conflict
  if (target.length === 0) {
    const named = all.filter(
      ({ name }) => logicalName(schema.router.set, name) === constraint?.name,
    )
    return named.length > 0 ? named : all
  }
  // A condition before the assignments allows partial indexes.
  const isPartial = conditions.some(
    ({ start }) => start < (assignments[0]?.value.start ?? insert.end),
  )
  const found = all.filter((index) => (isPartial || !index.condition) && isTarget(index, target))
  return found.length > 0 ? found : [assumedIndex(schema, table, target)]
}

/** Those on which it can conflict with a row of other keys. */
export function globalArbiters(plan: Plan, insert: Insert): UniqueIndex[] {
  const { schema } = plan
  const table = insert.table.name.name
  return arbitersOf(plan, insert).filter(
    (index) =>
      !covers(schema, index, keysOf(schema, table)) && !hasGeneratedId(schema, table, index),
  )
}

/**
 * The entries that the rows propose. A part of the index with an unknown value is left out, which can only find more rows. A row
 * without any known value, such as one whose id comes from a sequence, has no entry.
 */
export async function proposedEntries(
  call: RoutedCall,
  insert: Insert,
  rows: readonly NewRow[],
  whole: UniqueIndex,
): Promise<Proposal> {
  const proposed = rows.map((place) => ({
    place,
    values: proposedValues(call, insert, place, whole.inputs, () => true),
  }))
  const given = proposed.filter(({ values }) =>
    whole.elements.some(({ reads }) => reads.every((name) => values.has(name))),
  )
  if (given.length === 0 || !whole.isComputable) return { index: whole, entries: [] }
  const isGiven = (name: string) => given.every(({ values }) => values.has(name))
  const isKnown = ({ reads }: Formula) => reads.every(isGiven)
  const index = {
    ...whole,
    elements: whole.elements.filter(isKnown),
    condition: whole.condition && isKnown(whole.condition) ? whole.condition : undefined,
    inputs: whole.inputs.filter(({ name }) => isGiven(name)),
    generated: whole.generated.filter(isKnown),
  }
  if (index.elements.length === 0)
    throw conflictRefusal(
      call.plan,
      insert,
      `leaves different parts of ${labelOf(whole)} to their defaults`,
    )
  return { index, entries: await entriesOf(call, index, proposed) }
}

export async function requireLocalConflicts(
  call: RoutedCall,
  insert: Insert,
  rows: List<NewRow>,
): Promise<void> {
  const { plan } = call
  const refusal = (reason: string) => conflictRefusal(plan, insert, reason)
  for (const arbiter of globalArbiters(plan, insert)) {
    const label = labelOf(arbiter)
    if (!arbiter.isComputable)
      throw refusal('can conflict on an expression, which other shards cannot be asked for')
    if (some(rows, ({ row }) => !row))
      throw refusal(`selects its rows, which can conflict on ${label} in other shards`)
    const readsTable = (row: NewRow) =>
      arbiter.inputs
        .flatMap(({ name }) => cellOf(plan.schema, insert, row, name) ?? [])
        .some(({ expression }) => descendants(expression).some(({ kind }) => kind === 'table'))
    if (some(rows, readsTable)) throw refusal(`takes ${label} from a subquery`)
    const clash = await findClashOfRows(call, insert, rows, (page) =>
      proposedEntries(call, insert, page, arbiter),
    )
    if (clash?.isRepeated) throw refusal(`has rows with the same ${label} and different keys`)
    if (clash)
      throw refusal(`conflicts on ${label} with a row that has another shard key or table key`)
  }
}
