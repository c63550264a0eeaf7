/**
 * Catches up with the row log. An event of a key that the target has copies one row. Any other event, and any that cannot be
 * copied alone, becomes an entry for its whole key in the change log.
 */

import { outcomeOf } from '../../../../core/errors/errors.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import { placeholders, quoteNames } from '../../database/literals.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { statements } from '../../database/shard.ts'
import { broadcastKey, deleteEvents, findRowLog } from '../../row-log/log.ts'
import { idVersion } from '../../row-log/moving-rows.ts'
import { halves } from '../../sql/list.ts'
import { asRemoved, type ChangedRow, copyRows } from './changed-rows.ts'
import type { CopyContext } from './copy.ts'
import { logWholeKeys } from './copy.ts'
import { nameOf, referencedByValue, selectRows, TooManyRowsError } from './row-sets.ts'
import type { Selection } from './row-sql.ts'
import { saveTotals, type Total } from './row-totals.ts'

interface MoveEvent {
  readonly id: string
  readonly key: string
  readonly table: string
  readonly verb: string
  readonly oldId: string
  readonly newId: string
}

interface Page {
  readonly events: readonly MoveEvent[]
  /** The keys whose rows the target has, apart from these events. */
  readonly copied: ReadonlySet<string>
  /** The other keys that are leaving, unless the change log names them already. */
  readonly unlisted: readonly string[]
}

/** The part of a key that a pass over its chunks has reached. */
interface Part {
  readonly key: string
  readonly tables: readonly string[]
}

/** What has come of the events of one page. */
interface Applied {
  /** The new total of each key that has been written, if it has one. */
  readonly totals: Map<string, Total | undefined>
  /** The keys whose events cannot be copied on their own. */
  readonly refused: Set<string>
}

const pageEventsMax = 1_000
const ofMoves = `holdfast_shard_row WHERE scope = ? AND shard_key <> '${broadcastKey}'`

/**
 * Copies the rows that the log names now. Later events wait for the next call, or a busy key would keep this one from ending.
 * @param part limits it to these events, which are applied although the copy of their key is incomplete.
 * @returns whether there were any.
 */
export async function copyLoggedRows(copy: CopyContext, part?: Part): Promise<boolean> {
  if (!copy.isLogged || part?.tables.length === 0) return false
  const source = copy.source.shard
  const newest = source.sql('SELECT max(id) AS id FROM holdfast_shard_row')
  const lastId = (await source.run(newest)).rows[0]?.id ?? undefined
  if (lastId === undefined) return false
  let hasFound = false
  for (;;) {
    const page = await source.read(readPage(copy, String(lastId), part))
    const { events, copied } = page
    if (events.length === 0) return hasFound
    hasFound = true
    const applied: Applied = { totals: new Map(), refused: new Set() }
    const applicable = events.filter(({ key }) => copied.has(key))
    await applyEvents(copy, applicable, applied)
    await source.write(acknowledge(copy, page, applied))
    if (events.length < pageEventsMax) return true
    await copy.throttle(true)
  }
}

/** Selects the rows of a key and table that the next catch-up will copy, unless there are none or over a page. */
export function* selectLoggedRows(
  copy: CopyContext,
  key: string,
  table: string,
): Steps<Selection | undefined> {
  if (!copy.isLogged || !copy.idColumns.get(table)?.length) return undefined
  const events = yield* readEvents(copy.source.shard, undefined, { key, tables: [table] })
  if (events.length === pageEventsMax) return undefined
  try {
    return selectRows(copy, toChanges(copy, events))[0]
  } catch (error) {
    if (error instanceof TooManyRowsError) return undefined
    throw error
  }
}

function* readEvents(
  { sql, scope }: Shard,
  lastId: string | undefined,
  part: Part | undefined,
): Steps<MoveEvent[]> {
  let from = ofMoves
  const values = [scope]
  if (part) {
    from += ` AND shard_key = ? AND table_name IN (${quoteNames(part.tables)})`
    values.push(part.key)
  }
  if (lastId !== undefined) from += ` AND id <= ${lastId}`
  const { rows } = yield sql(
    `SELECT id, shard_key, table_name, verb, old_row, new_row FROM ${from} ORDER BY id LIMIT ${pageEventsMax}`,
    ...values,
  )
  return rows.map((row) => ({
    id: String(row.id),
    key: textOf(row.shard_key),
    table: textOf(row.table_name),
    verb: textOf(row.verb),
    oldId: textOf(row.old_row ?? 'NULL'),
    newId: textOf(row.new_row ?? 'NULL'),
  }))
}

function* readPage(copy: CopyContext, lastId: string, part: Part | undefined): Steps<Page> {
  const { sql, scope } = copy.source.shard
  const events = yield* readEvents(copy.source.shard, lastId, part)
  const keys = keysOf(events)
  if (events.length === 0 || part) return { events, copied: new Set(keys), unlisted: [] }

  const buckets = [...new Set(keys.map(copy.bucketOfKey))]
  function* findKeys(table: string, among: readonly number[]): Steps<Set<string>> {
    const found = yield sql(
      `SELECT DISTINCT shard_key FROM ${table} WHERE scope = ? AND bucket IN (${among}) AND shard_key IN (${placeholders(keys)})`,
      scope,
      ...keys,
    )
    return new Set(found.rows.map((row) => textOf(row.shard_key)))
  }
  // A key in the change log will be copied whole, which covers its events.
  const listed = yield* findKeys('holdfast_shard_change', buckets)
  const copied = yield* findKeys('holdfast_shard_copied', copy.buckets)
  for (const key of listed) copied.delete(key)
  const states = yield sql(
    `SELECT bucket FROM holdfast_shard_bucket WHERE scope = ? AND bucket IN (${buckets}) AND state IN ('leaving', 'frozen')`,
    scope,
  )
  const leaving = new Set(states.rows.map(({ bucket }) => Number(bucket)))
  const isUnlisted = (key: string): boolean =>
    !listed.has(key) && !copied.has(key) && leaving.has(copy.bucketOfKey(key))
  return { events, copied, unlisted: keys.filter(isUnlisted) }
}

const keysOf = (events: readonly MoveEvent[]): string[] => [
  ...new Set(events.map(({ key }) => key)),
]

/** Halves the events until they can be copied. */
async function applyEvents(
  copy: CopyContext,
  all: readonly MoveEvent[],
  applied: Applied,
): Promise<void> {
  const events = all.filter(({ key }) => !applied.refused.has(key))
  const keys = keysOf(events)
  if (keys[0] === undefined) return
  try {
    const totals = await copyRows(copy, toChanges(copy, events))
    for (const key of keys) applied.totals.set(key, totals.get(key))
  } catch (error) {
    if (outcomeOf(error) !== 'invalid') throw error
    const parts = splitAfterFailure(events, error)
    if (parts.length === 0) applied.refused.add(keys[0])
    for (const part of parts) {
      await applyEvents(copy, part, applied)
      await copy.throttle(false)
    }
  }
}

/** Splits by key, to find the one that fails. The events of one key are split only if their number was the problem. */
function splitAfterFailure(events: readonly MoveEvent[], error: unknown): MoveEvent[][] {
  const keys = keysOf(events)
  if (keys.length > 1) {
    const keySets = halves(keys).map((half) => new Set(half))
    return keySets.map((half) => events.filter(({ key }) => half.has(key)))
  }
  return error instanceof TooManyRowsError && events.length > 1 ? halves(events) : []
}

/** One change for each row. `removed` is right for any history, because it also copies the row's children. */
function toChanges(copy: CopyContext, events: readonly MoveEvent[]): ChangedRow[] {
  // On MySQL, an update of a referenced value cascades without events.
  const cascading = copy.source.shard.dialect.name === 'mysql' ? referencedByValue(copy) : undefined
  const changes = new Map<string, ChangedRow>()
  function add(row: ChangedRow): void {
    const name = nameOf(row)
    if (!changes.has(name)) changes.set(name, row)
    else if (row.change !== 'updated') changes.set(name, asRemoved(row))
  }
  for (const { key, table, verb, oldId, newId } of events) {
    const [action, version] = verb.split(' ')
    if (!copy.idColumns.has(table) || version !== idVersion(copy.idColumns, table))
      throw new TooManyRowsError(`the primary key of ${table} has changed`)
    if (action === 'INSERT') {
      add({ table, key, id: newId, change: 'inserted' })
    } else if (action !== 'UPDATE') {
      add({ table, key, id: oldId, change: 'removed' })
    } else if (oldId === newId && !cascading?.has(table)) {
      add({ table, key, id: newId, change: 'updated' })
    } else {
      add({ table, key, id: oldId, change: 'removed' })
      add({ table, key, id: newId, change: 'removed' })
    }
  }
  return [...changes.values()]
}

/** Deletes by id rather than by range, because an event with a lower id can commit after the page was read. */
function* acknowledge(copy: CopyContext, page: Page, { totals, refused }: Applied): Steps<void> {
  const { shard } = copy.source
  const wholeKeys = [...page.unlisted, ...refused]
  if (wholeKeys.length > 0) yield logWholeKeys(copy, wholeKeys)
  if (totals.size > 0) yield* saveTotals(shard, [...totals.keys()], totals)
  const ids = page.events.map(({ id }) => id)
  yield deleteEvents(shard, ids)
}

/** Returns those keys that have events. */
export async function findKeysWithEvents(
  copy: CopyContext,
  keys: readonly string[],
): Promise<string[]> {
  if (!copy.isLogged || keys.length === 0) return []
  const { run, sql, scope } = copy.source.shard
  const text = `SELECT DISTINCT shard_key FROM ${ofMoves} AND shard_key IN (${placeholders(keys)})`
  return (await run(sql(text, scope, ...keys))).rows.map((row) => textOf(row.shard_key))
}

/** Has the copied keys with events copied whole again. */
export async function logKeysWithEvents(copy: CopyContext): Promise<void> {
  if (!copy.isLogged) return
  const { write, sql, scope } = copy.source.shard
  const text = `INSERT INTO holdfast_shard_change (scope, bucket, shard_key)
    SELECT DISTINCT scope, bucket, shard_key FROM holdfast_shard_row JOIN holdfast_shard_copied USING (scope, shard_key)
    WHERE scope = ? AND bucket IN (${copy.buckets})`
  await write(statements(sql(text, scope)))
}

/** Deletes one page of the events that are left when no bucket moves any more. @returns whether that was all. */
export function* dropEvents(shard: Shard): Steps<boolean> {
  if ((yield* findRowLog(shard)) === undefined) return true
  const { rows } = yield shard.sql(`SELECT id FROM ${ofMoves} LIMIT ${pageEventsMax}`, shard.scope)
  const ids = rows.map(({ id }) => String(id))
  if (ids.length > 0) yield deleteEvents(shard, ids)
  return rows.length < pageEventsMax
}
