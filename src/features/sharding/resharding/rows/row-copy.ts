/**
 * Row copy by shard key. The change log of the source names keys; the target gets all rows that these keys have now, in
 * place of those that it had. The first copy goes through the same log, so it cannot overwrite a newer change.
 */

import { outcomeOf } from '../../../../core/errors/errors.ts'
import { readBroadcastMark, requireBroadcastMark } from '../../broadcast/moving.ts'
import { deleteChanges, logKeys } from '../../database/ownership.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { query, statements } from '../../database/shard.ts'
import {
  type CopyContext,
  changedByTargetError,
  pageKeysMax,
  read,
  selectKeys,
  write,
} from './copy.ts'
import { copyLargeKey } from './large-key.ts'
import { countOrphans, requireParentRows } from './references.ts'
import { deleteCopies, requireNoCascade } from './row-delete.ts'
import { copyLoggedRows, findKeysWithEvents, logKeysWithEvents } from './row-events.ts'
import { deleteSql, insertSql, type Selection } from './row-sql.ts'
import {
  type Checksum,
  checksumOfEach,
  insertTuples,
  isSameChecksum,
  measure,
  noRows,
  readTuplesOfEach,
  runTogether,
} from './row-steps.ts'
import {
  addRows,
  countOf,
  countRows,
  emptyDigest,
  forgetTotals,
  readTotals,
  requireOnlyCopies,
  saveTotals,
  type Totals,
  tally,
} from './row-totals.ts'

/** The bucket of each key. */
type Keys = ReadonlyMap<string, number>

interface TableRows {
  readonly table: string
  readonly selection: Selection
  readonly tuples: readonly string[]
  readonly sum: Checksum
}

/** A page of the change log, with the rows of its keys in the same snapshot. */
interface Page {
  readonly keys: Keys
  readonly changeIds: readonly unknown[]
  /** Whether it has a single key whose rows exceed the page size. Then no rows are read. */
  readonly isLarge: boolean
  /** Of all tables, parents first. */
  readonly tables: readonly TableRows[]
  readonly totals: Totals
  readonly orphans: ReadonlyMap<string, number>
  readonly broadcastMark: number | undefined
  readonly isLast: boolean
}

const pageChangesMax = 1_000

/** Copies one page of the change log, up to `lastId`. @returns whether the log had no more. */
export async function copyChanges(
  copy: CopyContext,
  lastId?: string,
  isRetry = false,
): Promise<boolean> {
  const { source, target } = copy
  const page = await read(source, readPage(copy, lastId))
  if (page === undefined) return true
  const { keys } = page
  if (page.isLarge) {
    const isCopied = await copyLarge(copy, keys)
    return isCopied && page.isLast
  }
  const replace = () => write(target, (isEnforced) => replaceRows(copy, page, isEnforced))
  try {
    await replace()
  } catch (error) {
    if (outcomeOf(error) !== 'invalid') throw error
    // A unique value may have passed between keys, so that an outdated copy of another key still holds it.
    if (!isRetry) {
      const hasCopiedEvents = await copyLoggedRows(copy)
      // That drops the events of this page's keys, so the page is read again.
      if (hasCopiedEvents) return copyChanges(copy, lastId, true)
    }
    const hasDropped = await dropOutdated(copy, keys)
    if (!hasDropped) throw error
    await replace()
  }
  await source.shard.write(acknowledge(source.shard, page))
  const count = page.tables.reduce((sum, { tuples }) => sum + tuples.length, 0)
  copy.onCopied(count, [...keys.keys()].at(-1))
  return page.isLast
}

/**
 * Returns the longest prefix of these keys that the adaptive page size allows. `isLarge` means that the first key alone
 * exceeds a page.
 */
export function* fitKeysToPage(
  copy: CopyContext,
  keys: readonly string[],
): Steps<{ keys: readonly string[]; isLarge: boolean }> {
  const { source, page } = copy
  for (;;) {
    const taken = keys.slice(0, page.keys)
    const selections = source.schema.order.map((table) => selectKeys(source, copy, table, taken))
    const pages = yield* measure(source.shard.dialect, selections)
    // Aims at 80% of a page.
    if (pages > 1) page.keys = Math.max(1, Math.floor((0.8 * taken.length) / pages))
    else if (pages < 0.4) page.keys = Math.min(pageKeysMax, 2 * page.keys)
    if (pages <= 1 || taken.length === 1) return { keys: taken, isLarge: pages > 1 }
  }
}

function* readPage(copy: CopyContext, lastId: string | undefined): Steps<Page | undefined> {
  const { source, target, buckets } = copy
  const { sql, scope, dialect } = source.shard
  const { rows: changes } = yield sql(
    `SELECT id, bucket, shard_key FROM holdfast_shard_change WHERE scope = ? AND bucket IN (${buckets})
     ${lastId === undefined ? '' : `AND id <= ${lastId}`} ORDER BY bucket, shard_key LIMIT ${pageChangesMax}`,
    scope,
  )
  if (changes.length === 0) return undefined
  const all = new Map(changes.map((row) => [String(row.shard_key), Number(row.bucket)]))
  const taken = yield* fitKeysToPage(copy, [...all.keys()])
  const keys = new Map([...all].slice(0, taken.keys.length))
  const counts = taken.isLarge ? [] : yield* countRows(source, copy, taken.keys)
  const filled = [...new Set(counts.map(({ table }) => table))]
  const select = (table: string): Selection => selectKeys(source, copy, table, taken.keys)
  const selections = filled.map(select)
  const tuples = yield* readTuplesOfEach(dialect, selections)
  const sums = yield* checksumOfEach(dialect, selections)
  const tables = target.schema.order.map((table) => {
    const at = filled.indexOf(table)
    return { table, selection: select(table), tuples: tuples[at] ?? [], sum: sums[at] ?? noRows }
  })
  const empty = { count: 0, digest: emptyDigest(source, copy) }
  const tallied = yield* tally(source, copy, selections)
  return {
    keys,
    totals: new Map(taken.keys.map((key) => [key, addRows(empty, tallied.get(key))])),
    orphans: yield* countOrphans(source, copy, selections),
    broadcastMark: yield* readBroadcastMark(copy.source.shard, copy.reach),
    changeIds: changes.filter((row) => keys.has(String(row.shard_key))).map(({ id }) => id),
    isLarge: taken.isLarge,
    tables,
    isLast: changes.length < pageChangesMax && keys.size === all.size,
  }
}

/** Deletes by id rather than by range, because a change with a lower id can commit after the page was read. */
function* acknowledge(
  source: Shard,
  { keys, changeIds, totals }: Pick<Page, 'keys' | 'changeIds' | 'totals'>,
): Steps<void> {
  yield logKeys(source, 'copied', keys)
  yield* saveTotals(source, [...keys.keys()], totals)
  if (changeIds.length > 0) yield deleteChanges(source, changeIds)
}

/** Commits only if the target has the count and checksum of the source in each table. */
function* replaceRows(copy: CopyContext, page: Page, isEnforced: boolean): Steps<void> {
  const { target } = copy
  const keys = [...page.keys.keys()]
  yield* requireBroadcastMark(target.shard, copy.reach, page.broadcastMark)
  const present = yield* countRows(target, copy, keys)
  yield* requireOnlyCopies(target, copy, keys, present)
  yield* acknowledge(target.shard, { ...page, changeIds: [] })

  const inTarget = new Set(present.map(({ table }) => table))
  const inSource = page.tables.filter(({ tuples }) => tuples.length > 0)
  const inEither = page.tables.filter((one) => inSource.includes(one) || inTarget.has(one.table))
  if (isEnforced) {
    yield* requireNoCascade(target, copy, keys)
    const deletes = inEither.map(({ selection }) => deleteSql(selection)).reverse()
    const inserts = inSource.map((one) =>
      insertSql(target.shard.dialect, one.selection, one.tuples),
    )
    yield* runTogether(target.shard, deletes)
    yield* runTogether(target.shard, inserts)
    const [differing] = yield* findDiffering(copy, page.tables)
    if (differing) throw changedByTargetError(copy, differing.table)
  } else {
    yield* replaceUntilEqual(copy, page.tables, yield* findDiffering(copy, inEither))
  }
  const selections = inSource.map(({ selection }) => selection)
  yield* requireParentRows(target, copy, selections, page.orphans)
}

/** Returns the tables in which the target has other rows than these. */
function* findDiffering({ target }: CopyContext, tables: readonly TableRows[]): Steps<TableRows[]> {
  const selections = tables.map(({ selection }) => selection)
  const sums = yield* checksumOfEach(target.shard.dialect, selections)
  return tables.filter(({ sum }, at) => !isSameChecksum(sums[at], sum))
}

/** A trigger that cannot be skipped may change a table that was written before, which is then written again. */
function* replaceUntilEqual(
  copy: CopyContext,
  all: readonly TableRows[],
  outdated: readonly TableRows[],
): Steps<void> {
  let pending = outdated
  for (let round = 0; ; round++) {
    for (const { selection, tuples } of pending) {
      yield* query(deleteSql(selection))
      yield* insertTuples(copy.target.shard.dialect, selection, tuples)
    }
    pending = yield* findDiffering(copy, all)
    if (pending[0] === undefined) return
    if (round === all.length) throw changedByTargetError(copy, pending[0].table)
  }
}

/** A unique value may have passed between keys, so this deletes the copies that the log says are outdated. @returns whether there were any. */
async function dropOutdated(copy: CopyContext, current: Keys): Promise<boolean> {
  const { source, buckets } = copy
  await logKeysWithEvents(copy)
  const { rows } = await source.shard.run(
    source.shard.sql(
      `SELECT DISTINCT shard_key FROM holdfast_shard_change JOIN holdfast_shard_copied USING (scope, bucket, shard_key)
       WHERE scope = ? AND bucket IN (${buckets}) LIMIT ${pageChangesMax}`,
      source.shard.scope,
    ),
  )
  const keys = rows.map((row) => String(row.shard_key)).filter((key) => !current.has(key))
  if (keys.length === 0) return false
  await deleteCopies(copy, keys)
  return true
}

/** @returns `false` if a concurrent write invalidated the pass. The key then stays in the log. */
async function copyLarge(copy: CopyContext, keys: Keys, isRetry = false): Promise<boolean> {
  const source = copy.source.shard
  const [key = ''] = keys.keys()
  const bucket = keys.get(key)
  const keyStatement = (head: string, tail = '') =>
    source.sql(
      `${head} FROM holdfast_shard_change WHERE scope = ? AND bucket = ${bucket} AND shard_key = ? ${tail}`,
      source.scope,
      key,
    )
  // One entry replaces all committed ones, so that one pass covers any number of writes.
  function* compact(): Steps<unknown> {
    yield keyStatement('DELETE')
    yield logKeys(source, 'change', keys)
    return (yield keyStatement('SELECT id', 'LIMIT 1')).rows[0]?.id
  }
  const id = await source.write(compact())
  try {
    await synchronizeLargeKey(copy, key)
  } catch (error) {
    if (outcomeOf(error) !== 'invalid') throw error
    const entries = await source.run(keyStatement('SELECT id', 'LIMIT 2'))
    if (entries.rows.length > 1) return false
    const keysWithEvents = await findKeysWithEvents(copy, [key])
    if (keysWithEvents.length > 0) return false
    if (isRetry) throw error
    const hasDropped = await dropOutdated(copy, keys)
    if (!hasDropped) throw error
    return copyLarge(copy, keys, true)
  }
  await source.write(statements(deleteChanges(source, [id])))
  return true
}

/** Makes one pass over a key that exceeds a page, and stores its totals. @returns a table that differed. */
export async function synchronizeLargeKey(
  copy: CopyContext,
  key: string,
): Promise<string | undefined> {
  const { source, target } = copy
  const keys = new Map([[key, copy.bucketOfKey(key)]])
  const broadcastMark = await read(source, readBroadcastMark(source.shard, copy.reach))
  await write(target, function* () {
    yield* requireBroadcastMark(target.shard, copy.reach, broadcastMark)
    const count = yield* requireOnlyCopies(target, copy, [key])
    yield logKeys(target.shard, 'copied', keys)
    if (target.schema.firesTriggers) {
      // The rows that a trigger adds are not counted.
      yield forgetTotals(target.shard, [key])
    } else if (count === 0) {
      const empty = { count, digest: emptyDigest(source, copy) }
      yield* saveTotals(target.shard, [key], new Map([[key, empty]]))
    }
  })
  await source.shard.write(statements(logKeys(source.shard, 'copied', keys)))
  const differing = await copyLargeKey(copy, key)
  if (copy.reach !== 'none') {
    // A broadcast during the pass may have cascaded into chunks that were already copied.
    for (const side of [source, target])
      await write(side, () => requireBroadcastMark(side.shard, copy.reach, broadcastMark))
  }
  const count = countOf(await read(target, countRows(target, copy, [key])), key)
  const summed = (await target.shard.read(readTotals(target.shard, [key]))).get(key)
  const totals = new Map([[key, summed?.count === count ? summed : { count }]])
  for (const { shard } of [target, source]) await shard.write(saveTotals(shard, [key], totals))
  return differing
}

/** Deletes one page of the logged times, or of the keys of moves that were given up. @returns whether that was all. */
export function* dropChanges(shard: Shard, what: 'keys' | 'times'): Steps<boolean> {
  const from =
    what === 'times'
      ? 'WHERE scope = ? AND bucket < 0'
      : "JOIN holdfast_shard_bucket USING (scope, bucket) WHERE scope = ? AND state = 'owned'"
  const { rows } = yield shard.sql(
    `SELECT id FROM holdfast_shard_change ${from} LIMIT ${pageChangesMax}`,
    shard.scope,
  )
  const ids = rows.map(({ id }) => id)
  if (ids.length > 0) yield deleteChanges(shard, ids)
  return rows.length < pageChangesMax
}
