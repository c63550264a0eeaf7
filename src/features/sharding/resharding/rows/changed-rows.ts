/**
 * Copies single rows: the target gets the state that they have in the source now, so the order of their changes does not matter.
 * One copy is a snapshot of the source (`readSource`) and a transaction in the target (`writeTarget`).
 *
 * Foreign keys add rows to a copy:
 *
 * - **Children.** A cascade changes rows without an event: on MySQL, where it runs no triggers, and in a broadcast, which each
 *   database cascades by itself. So the rows that refer to a removed row are copied with it.
 * - **Parents.** Where the target enforces foreign keys, it may lack the parent of a row, so that comes along.
 *
 * Where foreign keys are enforced, a deletion in the target cascades too. So a row that others can refer to is deleted only if
 * its children are in the copy, and is otherwise updated in place.
 */

import { outcomeOf } from '../../../../core/errors/errors.ts'
import { readBroadcastMark, requireBroadcastMark } from '../../broadcast/moving.ts'
import type { Steps } from '../../database/shard.ts'
import { shardedName } from '../schema/schema.ts'
import {
  type CopyContext,
  changedByTargetError,
  isMissingParent,
  read,
  readBoth,
  write,
} from './copy.ts'
import { countOrphans, requireParentRows } from './references.ts'
import {
  isReferenced,
  listRows,
  nameOf,
  type RowRef,
  selectChildren,
  selectParents,
  selectRows,
  setRowsMax,
  TooManyRowsError,
} from './row-sets.ts'
import { deleteSql, insertSql, type Selection } from './row-sql.ts'
import {
  type Checksum,
  checksumOfEach,
  insertTuples,
  isSameChecksum,
  measure,
  readTuplesOfEach,
  runTogether,
} from './row-steps.ts'
import { type Totals, tally, updateTotals } from './row-totals.ts'

export interface ChangedRow extends RowRef {
  /** `inserted` and `updated` say whether the target is expected to have it. After `removed` it may exist again. */
  readonly change: 'inserted' | 'updated' | 'removed'
}

export const asRemoved = (row: RowRef): ChangedRow => ({ ...row, change: 'removed' })

/** The rows of one copy, by `nameOf`. It grows while the children of removed rows are found. */
interface RowSet {
  readonly rows: Map<string, ChangedRow>
  /** The removed rows whose children are in `rows`. */
  readonly withChildren: Set<string>
}

/** The rows of a `RowSet` and their parents, in one snapshot of the source. */
interface Snapshot {
  readonly keys: readonly string[]
  /** The names of those changed rows that the source has. */
  readonly existing: ReadonlySet<string>
  /** Deleting these could cascade into rows that are not copied. */
  readonly upserted: readonly RowRef[]
  /** These are deleted, and inserted again if the source has them. */
  readonly replaced: readonly RowRef[]
  /** One for each table, parents first. `tuples` and `checksums` have the same order. */
  readonly selections: readonly Selection[]
  readonly tuples: readonly (readonly string[])[]
  readonly checksums: readonly Checksum[]
  readonly orphans: ReadonlyMap<string, number>
  readonly broadcastMark: number | undefined
}

type WriteResult =
  | { readonly status: 'written'; readonly totals: Totals }
  /** Nothing was written. These rows must count as removed, which adds their children to the copy. */
  | { readonly status: 'incomplete'; readonly removed: readonly RowRef[] }

/** How many generations of parents each attempt copies. A new parent may have a new parent itself, but few do. */
const parentGenerations = [1, 4, 64]
/** The size limit of one copy, in pages. A single row may be larger. */
const pagesMax = 3

/** @returns the totals of their keys. @throws an `invalid` error if these rows cannot be copied on their own. */
export async function copyRows(copy: CopyContext, changes: readonly ChangedRow[]): Promise<Totals> {
  const { shard, schema } = copy.target
  const checksEachStatement = shard.dialect.name === 'postgres' && !schema.isReplica
  if (!checksEachStatement) return copyWithRelatives(copy, changes, 0)

  for (const generations of parentGenerations) {
    try {
      return await copyWithRelatives(copy, changes, generations)
    } catch (error) {
      if (outcomeOf(error) !== 'invalid') throw error
      if (!isMissingParent(error)) break
    }
  }
  // An update in place fails if two rows swap a unique value, or if the role may not update. Removed rows are deleted first.
  return copyWithRelatives(copy, changes.map(asRemoved), 0)
}

async function copyWithRelatives(
  copy: CopyContext,
  changes: readonly ChangedRow[],
  generations: number,
): Promise<Totals> {
  const set: RowSet = {
    rows: new Map(changes.map((row) => [nameOf(row), row])),
    withChildren: new Set(),
  }
  let removed: readonly RowRef[] = changes.filter(({ change }) => change === 'removed')
  // This ends, because each round adds rows to `withChildren`, and the size of the set is limited.
  for (;;) {
    await addDescendants(copy, set, removed)
    const snapshot = await read(copy.source, readSource(copy, set, generations))
    const updatedTables = [...new Set(snapshot.upserted.map(({ table }) => table))]
    const result = await write(
      copy.target,
      (isEnforced) => writeTarget(copy, set, snapshot, isEnforced),
      updatedTables,
    )
    if (result.status === 'written') {
      copy.onCopied(snapshot.tuples.flat().length, snapshot.keys.at(-1))
      return result.totals
    }
    removed = result.removed
  }
}

/** Marks these rows as removed, and with them all that refer to them, directly or not. */
async function addDescendants(
  copy: CopyContext,
  set: RowSet,
  removed: readonly RowRef[],
): Promise<void> {
  let generation = removed
  for (;;) {
    for (const row of generation) {
      set.rows.set(nameOf(row), asRemoved(row))
      set.withChildren.add(nameOf(row))
    }
    if (set.rows.size > setRowsMax)
      throw new TooManyRowsError('too many rows refer to a removed one')
    const children = selectChildren(copy, generation)
    if (children.length === 0) return
    // Only the target still has the children that a cascade has deleted, and only the source has the new ones.
    const found = await readBoth(copy, () => listRows(copy, children))
    generation = found.flat().filter((row) => !set.withChildren.has(nameOf(row)))
    await copy.throttle(false)
  }
}

function* readSource(copy: CopyContext, set: RowSet, generations: number): Steps<Snapshot> {
  const { shard } = copy.source
  const changed = selectRows(copy, set.rows.values())
  const existing = yield* listRows(copy, changed)
  if (existing.length > 1) {
    const pages = yield* measure(shard.dialect, changed)
    if (pages > pagesMax) throw new TooManyRowsError('the changed rows are too large')
  }

  const rows = yield* withAncestors(copy, set, existing, generations)
  const selections = rows.length > set.rows.size ? selectRows(copy, rows) : changed
  const mayBeDeleted = (row: RowRef): boolean =>
    !isReferenced(copy, row.table) || set.withChildren.has(nameOf(row))
  return {
    keys: [...keysOf(set)],
    existing: new Set(existing.map(nameOf)),
    upserted: rows.filter((row) => !mayBeDeleted(row)),
    replaced: rows.filter(mayBeDeleted),
    selections,
    tuples: yield* readTuplesOfEach(shard.dialect, selections),
    checksums: yield* checksumOfEach(shard.dialect, selections),
    orphans: yield* countOrphans(copy.source, copy, selections),
    broadcastMark: yield* readBroadcastMark(shard, copy.reach),
  }
}

const keysOf = ({ rows }: RowSet): Set<string> => new Set([...rows.values()].map(({ key }) => key))

/** Returns the rows of the set, and so many generations of the parents of those that exist. */
function* withAncestors(
  copy: CopyContext,
  set: RowSet,
  existing: readonly RowRef[],
  generations: number,
): Steps<RowRef[]> {
  const keys = keysOf(set)
  const all = new Map<string, RowRef>(set.rows)
  let generation = existing
  for (let count = 0; count < generations && generation.length > 0; count++) {
    const parents = yield* listRows(copy, selectParents(copy, generation))
    // A parent under another shard key may not be moving at all.
    generation = parents.filter((row) => keys.has(row.key) && !all.has(nameOf(row)))
    for (const row of generation) all.set(nameOf(row), row)
    if (all.size > setRowsMax) throw new TooManyRowsError('the changed rows have too many parents')
  }
  return [...all.values()]
}

/** Commits only if the target then has the checksums of the source. */
function* writeTarget(
  copy: CopyContext,
  set: RowSet,
  snapshot: Snapshot,
  isEnforced: boolean,
): Steps<WriteResult> {
  const { target } = copy
  const { selections } = snapshot
  yield* requireBroadcastMark(target.shard, copy.reach, snapshot.broadcastMark)
  const removed = yield* findRemoved(copy, set, snapshot)
  if (removed.length > 0) return { status: 'incomplete', removed }

  const before = yield* tally(target, copy, selections)
  if (isEnforced) yield* upsertOrReplace(copy, snapshot)
  else yield* replaceAll(copy, snapshot)

  const checksums = yield* checksumOfEach(target.shard.dialect, selections)
  const differing = selections.find(
    (_, at) => !isSameChecksum(checksums[at], snapshot.checksums[at]),
  )
  if (differing) throw changedByTargetError(copy, shardedName(copy.tables, differing.table) ?? '')
  yield* requireParentRows(target, copy, selections, snapshot.orphans)

  const after = yield* tally(target, copy, selections)
  const totals = yield* updateTotals(target.shard, snapshot.keys, after, before)
  return { status: 'written', totals }
}

/**
 * Returns the referenced rows that are not where their events say. Such a row has been deleted, perhaps to be inserted again, by
 * a change that is not among these. That may have cascaded.
 */
function* findRemoved(copy: CopyContext, set: RowSet, snapshot: Snapshot): Steps<RowRef[]> {
  const inTarget = new Set((yield* listRows(copy, snapshot.selections)).map(nameOf))
  return snapshot.upserted.filter((row) => {
    const name = nameOf(row)
    const change = set.rows.get(name)?.change
    const isOnlyParent = change === undefined
    if (isOnlyParent) return false
    if (!snapshot.existing.has(name)) return true
    return change === 'updated' ? !inTarget.has(name) : inTarget.has(name)
  })
}

/** With foreign keys switched off, no deletion cascades. */
function* replaceAll({ target }: CopyContext, { selections, tuples }: Snapshot): Steps<void> {
  yield* runTogether(target.shard, selections.map(deleteSql))
  for (const [at, selection] of selections.entries())
    yield* insertTuples(target.shard.dialect, selection, tuples[at] ?? [])
}

function* upsertOrReplace(copy: CopyContext, snapshot: Snapshot): Steps<void> {
  const { shard } = copy.target
  const childrenFirst = selectRows(copy, snapshot.replaced).reverse()
  yield* runTogether(shard, childrenFirst.map(deleteSql))

  const upsertedTables = new Set(snapshot.upserted.map(({ table }) => shard.dialect.quote(table)))
  const inserts = snapshot.selections.flatMap((selection, at) => {
    const onConflict = upsertedTables.has(selection.table) ? onConflictSql(copy, selection) : ''
    const tuples = snapshot.tuples[at] ?? []
    if (tuples.length === 0) return []
    return insertSql(shard.dialect, selection, tuples) + onConflict
  })
  yield* runTogether(shard, inserts)
}

function onConflictSql({ target, tables }: CopyContext, { table, fields }: Selection): string {
  const { quote } = target.shard.dialect
  const primaryKey = target.schema.primaryKeys.get(shardedName(tables, table) ?? '')
  if (primaryKey === undefined) throw new TooManyRowsError(`${table} has no primary key`)
  const assignments = fields
    .filter(({ name }) => !primaryKey.includes(name))
    .map(({ name }) => `${quote(name)} = excluded.${quote(name)}`)
  const action = assignments.length > 0 ? `UPDATE SET ${assignments}` : 'NOTHING'
  return ` ON CONFLICT (${primaryKey.map(quote)}) DO ${action}`
}
