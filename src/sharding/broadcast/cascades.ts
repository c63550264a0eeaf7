/**
 * Refuses a broadcast whose cascades would go wrong. The source cascades for the user's statements, but a copy only for the rows
 * that differ. And a cascade that changes a shard key leaves the row in its old shard.
 */

import { InvalidArgumentError } from '../../errors.ts'
import type { Shard, Steps } from '../database/shard.ts'
import { keyHashSql } from '../guard/row-counting.ts'
import type { ShardSet } from '../map/shard-map.ts'
import type { TableChange } from './changes.ts'
import {
  enforcesForeignKeys,
  everyRow,
  findDependent,
  findReferencedColumns,
  hasMatch,
  isReferenced,
  isSameName,
  type Reference,
  readReferences,
  referringConditions,
} from './foreign-keys.ts'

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
  if (actions.includes('SET DEFAULT')) return [everyRow]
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

/** A way in which a copy could cascade differently from the source. */
interface Divergence {
  readonly message: string
  /** It matters only if sharded rows refer to one of these rows. Without them, it could also delete a row that is written after the dry run. */
  readonly rows: readonly string[] | undefined
}

function* findDivergences(
  set: ShardSet,
  shard: Shard,
  references: readonly Reference[],
  change: TableChange,
): Steps<Divergence[]> {
  if (change.hasUnenforcedChange && !(yield* enforcesForeignKeys(shard))) return []
  const { after, removed, updated, written, hasChangedKey, hasReusedKey } = change
  const { table, primaryKey } = after
  const rewritten = written
    ? `${keyHashSql(shard.dialect, primaryKey)} IN (${['0', ...written].map((hash) => `'${hash}'`)})`
    : everyRow
  const rows = [rewritten, ...removed, ...updated]
  const dependent = findDependent(set, references, table, 'onDelete')
  const unlessDeleting = dependent !== undefined && removed.length > 0 ? undefined : rows
  const found: Divergence[] = []
  const skipped = change.hasUnenforcedChange && findCascadeTarget(set, references, change)
  if (skipped)
    found.push({
      message: `the broadcast changes ${table} while foreign keys are switched off, but the copies would cascade to ${skipped}; leave them on, and reload the table with an upsert`,
      rows: change.hasReplacedValue || hasChangedKey ? rows : removed,
    })
  if (dependent !== undefined && hasChangedKey)
    found.push({
      message: `the broadcast both removes and adds primary keys of ${table}, so the copies could apply ON DELETE of ${dependent} in place of ON UPDATE; keep the primary keys, or insert the new row, update ${dependent} to refer to it, and then delete the old one`,
      rows: unlessDeleting,
    })
  if (dependent !== undefined && hasReusedKey)
    found.push({
      message: `the broadcast deletes and inserts the same row of ${table}, so only one database would apply ON DELETE of ${dependent}; use an update or upsert, or, if you intend that cascade, delete and insert in two broadcasts`,
      rows,
    })
  const referrer = findDependent(set, references, table, 'onUpdate')
  if (referrer !== undefined && hasChangedKey && hasReusedKey)
    found.push({
      message: `the broadcast gives a primary key of ${table} to another row, so ${referrer} would refer to different rows in different databases; insert a row with the new key, and update ${referrer} to refer to it`,
      rows,
    })
  const acting = references.filter(
    (one) =>
      (one.onDelete ?? one.onUpdate) &&
      (!isSameName(one.parent, table) || findReferencedColumns([one], after).length > 0),
  )
  // A copy would update a row that was reinserted with another value.
  const isIndirect = change.hasIntermediateValue || (hasReusedKey && change.hasReplacedValue)
  const affected = isIndirect && findDependent(set, acting, table, 'onUpdate')
  if (affected)
    found.push({
      message: `the broadcast changes a referenced value of ${table} and writes that row again, so the copies could cascade differently to ${affected}; change the value in a broadcast of its own`,
      rows: unlessDeleting,
    })
  return found
}

/** Call it in each database but the source, before the changes are written there. @throws {InvalidArgumentError} */
export function* requireEqualCascades(
  set: ShardSet,
  target: Shard,
  changes: readonly TableChange[],
): Steps<void> {
  const references = yield* readReferencesTo(set, target, changes)
  for (const change of changes)
    for (const { message, rows } of yield* findDivergences(set, target, references, change))
      if (
        rows === undefined ||
        (yield* isReferenced(set, target, references, change.after.table, rows))
      )
        throw new InvalidArgumentError(message)
}

const canChangeKey = (set: ShardSet, { child, columns, onDelete, onUpdate }: Reference): boolean =>
  (onUpdate !== undefined || (onDelete ?? 'CASCADE') !== 'CASCADE') &&
  keyColumnsOf(set, child).some((key) => columns.some((name) => isSameName(key, name)))

/**
 * Call it in each database, after the changes are written there.
 * @param isStrict refuses a divergence whatever rows there are. A migration's snapshot can be too old to show them.
 * @throws {InvalidArgumentError}
 */
export function* requireSafeCascades(
  set: ShardSet,
  shard: Shard,
  changes: readonly TableChange[],
  { isStrict = false }: { isStrict?: boolean } = {},
): Steps<void> {
  const references = yield* readReferencesTo(set, shard, changes)
  for (const change of changes) {
    const { table } = change.after
    const own = references.filter(({ parent }) => isSameName(parent, table))
    // After a divergence, the copies do not show which shard keys have changed.
    const viaCopies = own.some(({ child }) => set.broadcast.some((name) => isSameName(name, child)))
    if (isStrict || (viaCopies ? references : own).some((one) => canChangeKey(set, one))) {
      const [divergence] = yield* findDivergences(set, shard, references, change)
      if (divergence) throw new InvalidArgumentError(divergence.message)
    }
    for (const reference of own) {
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
