/**
 * Fails a write with the engine's own error if it would store a unique value that a row of another place has.
 *
 * A row's *place* is its shard key and table key, and its *entry* is the values that it has in one unique index. `clashes.ts`
 * runs the search. This file chooses the entries that an update must search for, and builds the error.
 */
import { outcomeOf } from '../../../../../core/errors/errors.ts'
import { shardError } from '../../../database/shard.ts'
import { catalogOf } from '../../../query/query-catalog.ts'
import { indexId, type UniqueIndex } from '../../../query/unique-indexes.ts'
import { unsupportedSql } from '../../../sql/refusal.ts'
import type { Write } from '../../../sql/syntax/tree.ts'
import type { RoutedCall } from '../../call.ts'
import type { Plan } from '../../plan.ts'
import { targetOf } from '../find-keys.ts'
import { type Clash, findClash } from './clashes.ts'
import { type Entry, entriesOf, type PlacedValues } from './entries.ts'
import type { RowValues } from './values.ts'

/** A row as the write leaves it. */
export interface Change extends PlacedValues {
  /** Absent for a new row. */
  readonly before?: RowValues
}

const indexFreshMs = 1_000
/** So many entries of an UPDATE are compared with each other at once. */
const changesPerQuery = 5_000

export const labelOf = ({ elements }: UniqueIndex): string =>
  elements.map(({ label }) => label).join(', ')

/**
 * A text by which entries can be compared in this process, or `undefined` unless the database has printed all their values. Equal
 * texts are equal entries, but a collation can also make different texts equal.
 */
const textOf = (entry: Entry | undefined): string | undefined =>
  entry?.values.every(({ text }) => text !== undefined)
    ? entry.values.map(({ text }) => text).join()
    : undefined

/**
 * Looks for a clash of the entries that the changes create. The search runs before the write, so it still finds the old entries
 * of the changed rows, which must not count.
 *
 * For example, `SET position = position + 1` turns the entries 1 and 2 into 2 and 3. The old entries 1 and 2 are *freed*. The new
 * 2 is therefore not sought among the stored rows, where it would find the row that is about to become 3. Only 3 is sought. Both
 * new entries are still locked, and compared with each other.
 */
async function findChangeClash(
  call: RoutedCall,
  write: Write,
  index: UniqueIndex,
  changes: readonly Change[],
): Promise<Clash | undefined> {
  const use = targetOf(call.plan, write)
  const after = await entriesOf(call, index, changes)
  const all = after.filter((entry) => entry !== undefined)
  if (all.length === 0 || changes.every(({ before }) => !before))
    return findClash(call, use, index, all)
  const oldRows = changes.map(({ place, before = new Map() }) => ({ place, values: before }))
  const old = (await entriesOf(call, index, oldRows)).map(textOf)
  // A row that keeps its entry needs no check, and frees nothing. One without a known old entry counts as changed.
  const isChanged = (at: number) => old[at] === undefined || old[at] !== textOf(after[at])
  const freed = new Set(old.filter((text, at) => text !== undefined && isChanged(at)))
  // Only the entries of one batch are compared with each other. They are sorted so that equal texts are neighbours, and each
  // batch begins with the last entry of the one before, so that no pair of neighbours is missed.
  const entries = after
    .flatMap((entry, at) => (entry && isChanged(at) ? { entry, text: textOf(entry) ?? '' } : []))
    .sort((one, other) => Number(one.text > other.text) - Number(one.text < other.text))
  for (let from = 0; from < entries.length; from += changesPerQuery) {
    const batch = entries.slice(Math.max(0, from - 1), from + changesPerQuery)
    const sought = batch.flatMap(({ entry, text }) => (freed.has(text) ? [] : entry))
    const clash = await findClash(
      call,
      use,
      index,
      batch.map(({ entry }) => entry),
      sought,
    )
    if (clash) return clash
  }
  return undefined
}

/** Another process may have dropped the index, or one of its columns, since the catalog was read. */
async function wasDropped(
  { access }: RoutedCall,
  table: string,
  index: UniqueIndex,
): Promise<boolean> {
  const { current } = catalogOf(access.router)
  const catalog = await access.readPrimary('any', (targets) => current(targets, indexFreshMs))
  return !catalog.uniqueIndexes.get(table)?.some((one) => indexId(one) === indexId(index))
}

export const findDuplicate = (
  call: RoutedCall,
  write: Write,
  index: UniqueIndex,
  changes: readonly Change[],
): Promise<Clash | undefined> =>
  unlessDropped(call, write, index, findChangeClash(call, write, index, changes))

/** The result of a search, if its index still exists. */
export async function unlessDropped(
  call: RoutedCall,
  write: Write,
  index: UniqueIndex,
  search: Promise<Clash | undefined>,
): Promise<Clash | undefined> {
  const { table } = targetOf(call.plan, write)
  const clash = await search.catch(async (error: unknown) => {
    const isRejected = outcomeOf(shardError('', error)) === 'invalid'
    // In a transaction that the error has aborted, the catalog cannot be read.
    if (isRejected && (await wasDropped(call, table, index).catch(() => false))) return undefined
    throw error
  })
  return clash && !(await wasDropped(call, table, index)) ? clash : undefined
}

/** ORMs parse these fields and messages. */
export function duplicateError(plan: Plan, write: Write, index: UniqueIndex, clash: Clash): Error {
  const { name, isExclusion } = index
  if (!plan.schema.isPostgres) {
    if (/\bignore\b/i.test(plan.statement.text.slice(write.start, write.table.start)))
      return unsupportedSql(
        `${write.kind.toUpperCase()} IGNORE meets the same ${labelOf(index)} in a row of another key`,
        'Leave out IGNORE, and handle the error',
      )
    const sqlMessage = `Duplicate entry '${clash.proposed}' for key '${name}'`
    const fields = { code: 'ER_DUP_ENTRY', errno: 1062, sqlState: '23000', sqlMessage, sql: '' }
    return Object.assign(new Error(sqlMessage), fields)
  }
  const key = `(${labelOf(index)})`
  const [code, message, detail] = isExclusion
    ? [
        '23P01',
        'conflicting key value violates exclusion',
        `conflicts with existing key ${key}=(${clash.other})`,
      ]
    : ['23505', 'duplicate key value violates unique', 'already exists']
  return Object.assign(new Error(`${message} constraint "${name}"`), {
    severity: 'ERROR',
    code,
    detail: `Key ${key}=(${clash.proposed}) ${detail}.`,
    table: targetOf(plan, write).table,
    constraint: name,
  })
}
