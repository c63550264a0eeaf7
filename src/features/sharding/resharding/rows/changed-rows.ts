/**
 * Copies single rows: the target gets the state that they have in the source now, so the order of their changes does not matter.
 *
 * A cascade changes rows without an event: on MySQL, where it runs no triggers, and in a broadcast, which each database cascades
 * by itself. So the rows that refer to a removed row are copied with it. Where the target enforces foreign keys, this also makes
 * the deletion safe, and the parents of each row come along because the target may lack them.
 */
import { outcomeOf } from '../../../../core/errors/errors.ts'
import { readBroadcastMark, requireBroadcastMark } from '../../broadcast/moving.ts'
import type { Steps } from '../../database/shard.ts'
import { shardedName } from '../schema/schema.ts'
import { type CopyContext, changedByTargetError, isMissingParent, read, write } from './copy.ts'
import { countOrphans, requireParentRows } from './references.ts'
import { deleteSql, runTogether } from './row-delete.ts'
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
import { insertSql, type Selection } from './row-sql.ts'
import {
  checksumOfEach,
  insertTuples,
  isSameChecksum,
  measure,
  readTuplesOfEach,
} from './row-steps.ts'
import { type Totals, tally, updateTotals } from './row-totals.ts'

export interface ChangedRow extends RowRef {
  /** `inserted` and `updated` say whether the target is expected to have it. After `removed` it may exist again. */
  readonly change: 'inserted' | 'updated' | 'removed'
}

interface RowSet {
  readonly rows: Map<string, ChangedRow>
  /** The names of the removed rows whose children are in `rows`. */
  readonly expanded: Set<string>
  /** How many generations of parents are copied too. */
  readonly depth: number
}

/** A parent that is new itself may have a new parent. Few copies need more than one generation. */
const depths = [1, 4, 64]
const pagesMax = 3

/** @returns the totals of their keys. @throws an `invalid` error if these rows cannot be copied on their own. */
export async function copyRows(copy: CopyContext, changes: readonly ChangedRow[]): Promise<Totals> {
  const attempt = (rows: readonly ChangedRow[], depth: number): Promise<Totals> =>
    copySet(copy, {
      rows: new Map(rows.map((row) => [nameOf(row), row])),
      expanded: new Set(),
      depth,
    })
  const { shard, schema } = copy.target
  if (shard.dialect.name !== 'postgres' || schema.isReplica) return attempt(changes, 0)
  for (const depth of depths) {
    try {
      return await attempt(changes, depth)
    } catch (error) {
      if (outcomeOf(error) !== 'invalid') throw error
      if (!isMissingParent(error)) break
    }
  }
  // An update in place fails if two rows swap a unique value, or if the role may not update.
  return attempt(
    changes.map((row) => ({ ...row, change: 'removed' })),
    0,
  )
}

async function copySet(copy: CopyContext, set: RowSet): Promise<Totals> {
  let removed = [...set.rows.values()].filter(({ change }) => change === 'removed')
  for (;;) {
    await addChildren(copy, set, removed)
    const page = await read(copy.source, readRows(copy, set))
    const updated = new Set(page.kept.map(({ table }) => table))
    const result = await write(
      copy.target,
      (isEnforced) => replaceRows(copy, set, page, isEnforced),
      [...updated],
    )
    if (result.totals) {
      copy.onCopied(page.tuples.flat().length, page.keys.at(-1))
      return result.totals
    }
    removed = result.removed
  }
}

async function addChildren(
  copy: CopyContext,
  set: RowSet,
  removed: readonly RowRef[],
): Promise<void> {
  for (let parents = removed; ; await copy.throttle(false)) {
    for (const row of parents) {
      set.rows.set(nameOf(row), { ...row, change: 'removed' })
      set.expanded.add(nameOf(row))
    }
    if (set.rows.size > setRowsMax)
      throw new TooManyRowsError('too many rows refer to a removed one')
    const children = selectChildren(copy, parents)
    if (children.length === 0) return
    const found = await Promise.all(
      [copy.source, copy.target].map((side) => read(side, listRows(copy, children))),
    )
    parents = found.flat().filter((row) => !set.expanded.has(nameOf(row)))
  }
}

function* readRows(copy: CopyContext, { rows, expanded, depth }: RowSet) {
  const { dialect } = copy.source.shard
  const all = new Map<string, RowRef>(rows)
  const changed = selectRows(copy, all.values())
  const present = yield* listRows(copy, changed)
  if (present.length > 1 && (yield* measure(dialect, changed)) > pagesMax)
    throw new TooManyRowsError('the changed rows are too large')
  const keys = new Set([...rows.values()].map(({ key }) => key))
  let children = present
  for (let level = 0; level < depth && children.length > 0; level++) {
    const parents = yield* listRows(copy, selectParents(copy, children))
    children = parents.filter((row) => keys.has(row.key) && !all.has(nameOf(row)))
    for (const row of children) all.set(nameOf(row), row)
    if (all.size > setRowsMax) throw new TooManyRowsError('the changed rows have too many parents')
  }
  const isKept = (row: RowRef): boolean =>
    isReferenced(copy, row.table) && !expanded.has(nameOf(row))
  const selections = all.size > rows.size ? selectRows(copy, all.values()) : changed
  return {
    keys: [...keys],
    present: new Set(present.map(nameOf)),
    /** Deleting these could cascade into rows that stay. */
    kept: [...all.values()].filter(isKept),
    replaced: [...all.values()].filter((row) => !isKept(row)),
    selections,
    tuples: yield* readTuplesOfEach(dialect, selections),
    sums: yield* checksumOfEach(dialect, selections),
    orphans: yield* countOrphans(copy.source, copy, selections),
    broadcastMark: yield* readBroadcastMark(copy.source.shard, copy.reach),
  }
}

type Page = ReturnType<typeof readRows> extends Steps<infer Result> ? Result : never

/** Writes nothing, and returns the rows that turn out to be removed, if the set lacks their children. */
function* replaceRows(
  copy: CopyContext,
  set: RowSet,
  page: Page,
  isEnforced: boolean,
): Steps<{ readonly totals?: Totals; readonly removed: ChangedRow[] }> {
  const { target } = copy
  const { dialect } = target.shard
  const { selections, tuples } = page
  yield* requireBroadcastMark(target.shard, copy.reach, page.broadcastMark)
  const atTarget = new Set((yield* listRows(copy, selections)).map(nameOf))
  const removed = page.kept.flatMap((kept) => {
    const name = nameOf(kept)
    const row = set.rows.get(name)
    const isAsExpected =
      page.present.has(name) && atTarget.has(name) === (row?.change === 'updated')
    return row && !isAsExpected ? row : []
  })
  if (removed.length > 0) return { removed }
  const before = yield* tally(target, copy, selections)
  if (isEnforced) yield* writeEnforced(copy, page)
  else {
    yield* runTogether(target.shard, selections.map(deleteSql))
    for (const [at, selection] of selections.entries())
      yield* insertTuples(dialect, selection, tuples[at] ?? [])
  }
  const sums = yield* checksumOfEach(dialect, selections)
  const differing = selections.find((_, at) => !isSameChecksum(sums[at], page.sums[at]))
  if (differing) throw changedByTargetError(copy, shardedName(copy.tables, differing.table) ?? '')
  yield* requireParentRows(target, copy, selections, page.orphans)
  const after = yield* tally(target, copy, selections)
  return { totals: yield* updateTotals(target.shard, page.keys, after, before), removed }
}

function* writeEnforced(
  copy: CopyContext,
  { selections, tuples, kept, replaced }: Page,
): Steps<void> {
  const { shard } = copy.target
  yield* runTogether(shard, selectRows(copy, replaced).map(deleteSql).reverse())
  const updated = new Set(kept.map(({ table }) => shard.dialect.quote(table)))
  const inserts = selections.flatMap((selection, at) => {
    const texts = (tuples[at] ?? []).map(({ text }) => text)
    const onConflict = updated.has(selection.table) ? orUpdateSql(copy, selection) : ''
    return texts.length > 0 ? insertSql(shard.dialect, selection, texts) + onConflict : []
  })
  yield* runTogether(shard, inserts)
}

function orUpdateSql({ target, tables }: CopyContext, { table, fields }: Selection): string {
  const { quote } = target.shard.dialect
  const primaryKey = target.schema.primaryKeys.get(shardedName(tables, table) ?? '')
  if (primaryKey === undefined) throw new TooManyRowsError(`${table} has no primary key`)
  const assignments = fields
    .filter(({ name }) => !primaryKey.includes(name))
    .map(({ name }) => `${quote(name)} = excluded.${quote(name)}`)
  const action = assignments.length > 0 ? `UPDATE SET ${assignments}` : 'NOTHING'
  return ` ON CONFLICT (${primaryKey.map(quote)}) DO ${action}`
}
