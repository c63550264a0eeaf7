/** Describes what a broadcast's statements did at the source. */

import type { Shard, Steps } from '../database/shard.ts'
import { countChangedValue } from '../guard/row-counting.ts'
import type { ShardSet } from '../map/shard-map.ts'
import {
  enforcesForeignKeys,
  findReferencedColumns,
  isSameName,
  type Reference,
  readReferences,
} from './foreign-keys.ts'
import {
  type KeyChanges,
  type ReadKeyChanges,
  type RowCounts,
  type WatchedTable,
  watchRows,
} from './row-counters.ts'
import type { TableCopy } from './rows.ts'

/** What the statements did to one table. Rows are given by the conditions that select them. */
export interface TableChange extends KeyChanges {
  readonly before: TableCopy
  readonly after: TableCopy
  readonly added: readonly string[]
  readonly removed: readonly string[]
  readonly updated: readonly string[]
  /** Whether a referenced column outside the primary key has lost a value. */
  readonly hasReplacedValue: boolean
}

function countValues(
  before: WatchedTable,
  after: TableCopy,
  updated: readonly string[],
): Pick<RowCounts, 'replacedValues' | 'generatedValues'> {
  const counts = { replacedValues: 0, generatedValues: 0 }
  for (const column of before.referenced) {
    const at = before.fields.findIndex(({ name }) => isSameName(name, column))
    for (const id of updated) {
      if (at < 0) counts.generatedValues++
      else
        counts.replacedValues += countChangedValue(
          before.rows.get(id)?.[at],
          after.rows.get(id)?.[at],
        )
    }
  }
  return counts
}

function* describeChange(
  before: WatchedTable,
  after: TableCopy,
  readKeyChanges: ReadKeyChanges,
  isEnforced: boolean,
): Steps<TableChange> {
  const added = [...after.rows.keys()].filter((id) => !before.rows.has(id))
  const removed = [...before.rows.keys()].filter((id) => !after.rows.has(id))
  const kept = [...before.rows.keys()].filter((id) => after.rows.has(id))
  const updated = kept.filter((id) => String(before.rows.get(id)) !== String(after.rows.get(id)))
  const counts = { added: added.length, removed: removed.length, updated: updated.length }
  const values = countValues(before, after, updated)
  const found = yield* readKeyChanges({ ...counts, ...values })
  return {
    ...found,
    before,
    after,
    added,
    removed,
    updated,
    hasReplacedValue: values.replacedValues > 0,
    hasUnenforcedChange: found.hasUnenforcedChange || !isEnforced,
    hasReusedKey: found.hasReusedKey && kept.length > 0,
  }
}

/**
 * Without the whole guard, counts can cancel each other out, and MySQL counts no row that a cascade changes. So keys that were both
 * removed and added count as changed where the schema provides for that.
 */
function mayHideChangedKey(
  { after, added, removed }: TableChange,
  all: readonly TableChange[],
  references: readonly Reference[],
): boolean {
  if (added.length === 0 || removed.length === 0) return false
  const hasCascaded = all.some((one) => one.hasChangedKey || one.hasReplacedValue)
  return references.some(
    ({ parent, child, onUpdate, onDelete }) =>
      (isSameName(parent, after.table) && onUpdate === 'CASCADE' && onDelete) ||
      (isSameName(child, after.table) && onUpdate && hasCascaded),
  )
}

/** Call it at the source before the statements, and its result with the copies after them. Insertions alone are no change. */
export function* watchChanges(
  set: ShardSet,
  source: Shard,
  copies: readonly TableCopy[],
): Steps<(later: readonly TableCopy[]) => Steps<TableChange[]>> {
  const filled = copies.filter(({ rows }) => rows.size > 0)
  const references = yield* readReferences(source, [
    ...set.broadcast,
    ...filled.map(({ table }) => table),
  ])
  const watched: [WatchedTable, ReadKeyChanges][] = []
  for (const copy of filled) {
    const table = { ...copy, referenced: findReferencedColumns(references, copy) }
    watched.push([table, yield* watchRows[source.dialect.name](source, table, set)])
  }
  const wasEnforced = yield* enforcesForeignKeys(source)
  return function* (later) {
    const isEnforced = wasEnforced && (yield* enforcesForeignKeys(source))
    const changes: TableChange[] = []
    for (const [before, readKeyChanges] of watched) {
      const after = later.find(({ table }) => table === before.table)
      changes.push(
        yield* describeChange(
          before,
          after ?? { ...before, rows: new Map() },
          readKeyChanges,
          isEnforced,
        ),
      )
    }
    return changes
      .map((one) =>
        mayHideChangedKey(one, changes, references) ? { ...one, hasChangedKey: true } : one,
      )
      .filter(
        (one) =>
          one.hasReusedKey ||
          one.hasIntermediateValue ||
          one.removed.length + one.updated.length > 0,
      )
  }
}
