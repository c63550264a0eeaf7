/**
 * Catches up with the row log. An event of a key that the target has copies one row. Any other event, and any that cannot be
 * copied alone, becomes an entry for its whole key in the change log.
 */
import { outcomeOf } from '../../../../core/errors/errors.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import { logKeys } from '../../database/ownership.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { broadcastKey, deleteEvents, findRowLog } from '../../row-log/log.ts'
import { idVersion } from '../../row-log/moving-rows.ts'
import { quoteNames, statements } from '../schema/engine.ts'
import { type ChangedRow, copyRows } from './changed-rows.ts'
import type { CopyContext } from './copy.ts'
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

/** The new total of each key that has been written, if it has one. */
type NewTotals = Map<string, Total | undefined>

const pageEventsMax = 1_000
const ofMoves = `holdfast_shard_row WHERE scope = ? AND shard_key <> '${broadcastKey}'`
const placeholders = (keys: readonly string[]): string => keys.map(() => '?').join()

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
  for (let hasFound = false; ; hasFound = true) {
    const page = await source.read(readPage(copy, String(lastId), part))
    const { events, copied } = page
    if (events.length === 0) return hasFound
    const refused = new Set<string>()
    const totals: NewTotals = new Map()
    await applyEvents(
      copy,
      events.filter(({ key }) => copied.has(key)),
      refused,
      totals,
    )
    await source.write(acknowledge(copy, page, [...page.unlisted, ...refused], totals))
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
  const { events } = yield* readPage(copy, undefined, { key, tables: [table] })
  if (events.length === pageEventsMax) return undefined
  try {
    return selectRows(copy, toChanges(copy, events))[0]
  } catch (error) {
    if (error instanceof TooManyRowsError) return undefined
    throw error
  }
}

function* readPage(
  copy: CopyContext,
  lastId: string | undefined,
  part: Part | undefined,
): Steps<Page> {
  const { sql, scope } = copy.source.shard
  const only = part ? [part.key] : []
  const inPart = part ? `AND shard_key = ? AND table_name IN (${quoteNames(part.tables)})` : ''
  const { rows } = yield sql(
    `SELECT id, shard_key, table_name, verb, old_row, new_row FROM ${ofMoves} ${inPart}
     ${lastId === undefined ? '' : `AND id <= ${lastId}`} ORDER BY id LIMIT ${pageEventsMax}`,
    scope,
    ...only,
  )
  const events = rows.map((row) => ({
    id: String(row.id),
    key: textOf(row.shard_key),
    table: textOf(row.table_name),
    verb: textOf(row.verb),
    oldId: textOf(row.old_row ?? 'NULL'),
    newId: textOf(row.new_row ?? 'NULL'),
  }))
  if (events.length === 0 || part) return { events, copied: new Set(only), unlisted: [] }
  const keys = [...new Set(events.map(({ key }) => key))]
  const buckets = [...new Set(keys.map(copy.bucketOfKey))]
  function* findKeys(table: string, among: readonly number[]): Steps<Set<string>> {
    const found = yield sql(
      `SELECT DISTINCT shard_key FROM ${table} WHERE scope = ? AND bucket IN (${among}) AND shard_key IN (${placeholders(keys)})`,
      scope,
      ...keys,
    )
    return new Set(found.rows.map((row) => textOf(row.shard_key)))
  }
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

/** Halves the events until they can be copied. @param refused gets the keys for which that fails. */
async function applyEvents(
  copy: CopyContext,
  all: readonly MoveEvent[],
  refused: Set<string>,
  totals: NewTotals,
): Promise<void> {
  const events = all.filter(({ key }) => !refused.has(key))
  const keys = [...new Set(events.map(({ key }) => key))]
  if (keys.length === 0) return
  try {
    const updated = await copyRows(copy, toChanges(copy, events))
    for (const key of keys) totals.set(key, updated.get(key))
  } catch (error) {
    if (outcomeOf(error) !== 'invalid') throw error
    const firstKeys = new Set(keys.slice(0, keys.length >> 1))
    const mayHalve = keys.length > 1 || (error instanceof TooManyRowsError && events.length > 1)
    if (!mayHalve) return void refused.add(keys[0] ?? '')
    const isInFirstHalf = ({ key }: MoveEvent, at: number): boolean =>
      keys.length > 1 ? firstKeys.has(key) : at < events.length >> 1
    for (const isFirst of [true, false]) {
      const half = events.filter((event, at) => isInFirstHalf(event, at) === isFirst)
      await applyEvents(copy, half, refused, totals)
      await copy.throttle(false)
    }
  }
}

function toChanges(copy: CopyContext, events: readonly MoveEvent[]): ChangedRow[] {
  const cascading = copy.source.shard.dialect.name === 'mysql' ? referencedByValue(copy) : undefined
  const changes = new Map<string, ChangedRow>()
  function add(row: ChangedRow): void {
    if (row.change !== 'updated' || !changes.has(nameOf(row))) {
      const isRemoved = changes.has(nameOf(row)) || row.change === 'removed'
      changes.set(nameOf(row), isRemoved ? { ...row, change: 'removed' } : row)
    }
  }
  for (const { key, table, verb, oldId, newId } of events) {
    const [action, version] = verb.split(' ')
    if (!copy.idColumns.has(table) || version !== idVersion(copy.idColumns, table))
      throw new TooManyRowsError(`the primary key of ${table} has changed`)
    if (action === 'INSERT') add({ table, key, id: newId, change: 'inserted' })
    else if (action === 'UPDATE' && oldId === newId && !cascading?.has(table))
      add({ table, key, id: newId, change: 'updated' })
    else {
      add({ table, key, id: oldId, change: 'removed' })
      if (action === 'UPDATE') add({ table, key, id: newId, change: 'removed' })
    }
  }
  return [...changes.values()]
}

/** Deletes by id rather than by range, because an event with a lower id can commit after the page was read. */
function* acknowledge(
  { source: { shard }, bucketOfKey }: CopyContext,
  { events }: Page,
  keysToLog: readonly string[],
  totals: NewTotals,
): Steps<void> {
  if (keysToLog.length > 0)
    yield logKeys(shard, 'change', new Map(keysToLog.map((key) => [key, bucketOfKey(key)])))
  if (totals.size > 0) yield* saveTotals(shard, [...totals.keys()], totals)
  yield deleteEvents(
    shard,
    events.map(({ id }) => id),
  )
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
  if (rows.length > 0)
    yield deleteEvents(
      shard,
      rows.map(({ id }) => String(id)),
    )
  return rows.length < pageEventsMax
}
