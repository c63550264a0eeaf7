/**
 * Refuses a broadcast whose cascades would go wrong. The source cascades for the user's statements, but a copy only for the rows
 * that differ. And a cascade that changes a shard key leaves the row in its old shard.
 */

import { InvalidArgumentError } from '../../../errors.ts'
import { countChangedValue } from '../guard/row-counting.ts'
import type { Shard, Steps } from '../shard.ts'
import type { ShardSet } from '../shard-map.ts'
import {
  enforcesForeignKeys,
  findDependent,
  findReferencedColumns,
  hasMatch,
  isSameName,
  type Reference,
  readReferences,
  referringConditions,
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
    return changes.filter(
      (one) =>
        one.hasReusedKey || one.hasIntermediateValue || one.removed.length + one.updated.length > 0,
    )
  }
}

function keyColumnsOf({ tables, tableShards }: ShardSet, table: string): string[] {
  const name = [...tables.keys()].find((sharded) => isSameName(sharded, table)) ?? ''
  const { keys = [] } = [...tableShards.values()].find(({ names }) => names.includes(name)) ?? {}
  return [...(tables.get(name) ?? []), ...keys]
}

/** Returns conditions that select the rows whose shard key or table key this foreign key has changed. */
function changedKeyConditions(
  set: ShardSet,
  shard: Shard,
  reference: Reference,
  { before, after, ...change }: TableChange,
): string[] {
  const { child, columns, parentColumns: referred, onDelete, onUpdate } = reference
  const keys = keyColumnsOf(set, child)
  const keyParts = columns.flatMap((name, at) =>
    keys.some((key) => isSameName(key, name)) ? at : [],
  )
  if (keyParts.length === 0) return []
  const fields = keyParts.map((at) =>
    after.fields.findIndex(({ name }) => isSameName(name, referred[at])),
  )
  const ids = [
    ...(change.hasChangedKey ? change.added : []),
    ...change.updated.filter((id) =>
      fields.some((at) => before.rows.get(id)?.[at] !== after.rows.get(id)?.[at]),
    ),
  ]
  const actions = [change.removed.length > 0 && onDelete, ids.length > 0 && onUpdate]
  if (actions.includes('SET DEFAULT')) return ['1 = 1']
  const conditions = actions.includes('SET NULL')
    ? keyParts.map((at) => `${shard.dialect.quote(columns[at] ?? '')} IS NULL`)
    : []
  return [
    ...conditions,
    ...(onUpdate === 'CASCADE' ? referringConditions(shard, reference, ids) : []),
  ]
}

/** Another process may broadcast more tables than this one lists. */
function* readReferencesTo(
  set: ShardSet,
  shard: Shard,
  changes: readonly TableChange[],
): Steps<Reference[]> {
  if (changes.length === 0) return []
  return yield* readReferences(shard, [
    ...set.broadcast,
    ...changes.map(({ after }) => after.table),
  ])
}

/** Returns a table that is not copied, and whose rows a cascade of this change may have changed. */
function findCascadeTarget(
  set: ShardSet,
  references: readonly Reference[],
  change: TableChange,
): string | undefined {
  const { after, removed, hasReplacedValue, hasChangedKey } = change
  const updating = references.filter(
    ({ onUpdate }) => onUpdate && (hasReplacedValue || hasChangedKey),
  )
  return (
    findDependent(set, removed.length > 0 ? references : [], after.table, 'onDelete') ??
    findDependent(set, updating, after.table, 'onUpdate')
  )
}

export function* mayHaveCascaded(
  set: ShardSet,
  shard: Shard,
  changes: readonly TableChange[],
): Steps<boolean> {
  const references = yield* readReferencesTo(set, shard, changes)
  return changes.some((change) => findCascadeTarget(set, references, change))
}

/** Call it in each database, after the changes are written there. @throws {InvalidArgumentError} */
export function* requireSafeCascades(
  set: ShardSet,
  shard: Shard,
  changes: readonly TableChange[],
): Steps<void> {
  const references = yield* readReferencesTo(set, shard, changes)
  for (const change of changes) {
    const { table } = change.after
    const dependent = findDependent(set, references, table, 'onDelete')
    const skipped = change.hasUnenforcedChange && findCascadeTarget(set, references, change)
    if (skipped && (yield* enforcesForeignKeys(shard))) {
      throw new InvalidArgumentError(
        `the broadcast changes ${table} while foreign keys are switched off, but the copies would cascade to ${skipped}; leave them on, and reload the table with an upsert`,
      )
    }
    if (dependent !== undefined && change.hasChangedKey) {
      throw new InvalidArgumentError(
        `the broadcast both removes and adds primary keys of ${table}, so the copies could apply ON DELETE of ${dependent} in place of ON UPDATE; keep the primary keys, or delete and insert in two broadcasts`,
      )
    }
    if (dependent !== undefined && change.hasReusedKey) {
      throw new InvalidArgumentError(
        `the broadcast deletes and inserts the same row of ${table}, so only one database would apply ON DELETE of ${dependent}; update the row, or delete and insert in two broadcasts`,
      )
    }
    const referrer = findDependent(set, references, table, 'onUpdate')
    if (referrer !== undefined && change.hasChangedKey && change.hasReusedKey) {
      throw new InvalidArgumentError(
        `the broadcast gives a primary key of ${table} to another row, so ${referrer} would refer to different rows in different databases; insert a row with the new key, and update ${referrer} to refer to it`,
      )
    }
    const acting = references.filter(
      (one) =>
        (one.onDelete ?? one.onUpdate) &&
        (!isSameName(one.parent, table) || findReferencedColumns([one], change.after).length > 0),
    )
    const affected = change.hasIntermediateValue && findDependent(set, acting, table, 'onUpdate')
    if (affected) {
      throw new InvalidArgumentError(
        `the broadcast changes a referenced value of ${table} and writes that row again, so the copies could cascade differently to ${affected}; change the value in a broadcast of its own`,
      )
    }
    for (const reference of references.filter(({ parent }) => isSameName(parent, table))) {
      if (
        yield* hasMatch(shard, reference.child, changedKeyConditions(set, shard, reference, change))
      ) {
        throw new InvalidArgumentError(
          `the change of ${table} would cascade as a changed shard key in ${reference.child}; delete those rows, and insert them under the new key`,
        )
      }
    }
  }
}
