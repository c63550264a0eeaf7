/**
 * `EntryStore` on Postgres, in the table of records. A batch is one statement. It looks up each row by itself, because a join
 * could scan a whole space that the statistics do not know yet.
 */
import {
  type EntryStore,
  type EntryWrite,
  entrySpacePrefix,
  mayCreate,
} from '../../core/ports/data/entry-store.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import { numberPlaceholders } from '../../core/runtime/text/sql-text.ts'
import { isolateBlocked } from '../shared/connection/blocked-requests.ts'
import { batchedEntries, inLockOrder } from '../shared/entries/batched-entries.ts'
import { liveKeys, type SqlEntryTable, sqlKeyIndexes } from '../shared/entries/live-keys.ts'
import { type SweptPage, sweepWindow, sweepWithCursor } from '../shared/entries/sweep-cursor.ts'
import type { PostgresStatements } from './client.ts'
import { isLockTimeout, withLockTimeout } from './connection/local-settings.ts'
import { versionAfter } from './record-statements.ts'

const isLive = 'r.value is not null and r.expires > clock_timestamp()'

/** Arrays are in subqueries, which hides their length, so that Postgres keeps one plan. */
const readStatement = `select asked.key, found.* from unnest((select $2::text[])) as asked (key), lateral (
    select case when octet_length(value) > $3::int then '' else value end as value, version::text
    from holdfast_record r where space = $1 and key = asked.key and ${isLive} limit 1) as found`

/**
 * Rows are locked and written one by one, in the order given. A write that needs an existing entry locks it first, so it never
 * inserts. `expected` is null for a write that may create, and 0 for any version. `$6` has the keys that must be absent. An
 * empty value deletes, and leaves the row to the sweep.
 */
const writeStatement = `insert into holdfast_record as r (space, key, version, value, expires)
  select $1::text, key, (select ${versionAfter('0')}), value, clock_timestamp() + ttl * interval '1 ms'
    from unnest(${withLockTimeout('$2::text[]', '$7')}, (select $3::bigint[]), (select $4::text[]), (select $5::float8[]))
      as asked (key, expected, value, ttl)
    where expected is null or exists (select from holdfast_record r
      where space = $1 and key = asked.key and asked.expected in (0, version) and ${isLive} for no key update)
  on conflict (space, key) do update set version = greatest(r.version + 1, excluded.version),
      value = case when excluded.value is null then r.value else nullif(excluded.value, '') end,
      expires = coalesce(excluded.expires, r.expires)
    where r.key <> all ($6::text[]) or not (${isLive})
  returning key`

const toUs = (time: string): string => `round(extract(epoch from ${time}) * 1000000)::float8`
const fromCursor = `holdfast_record where expires >= 'epoch'::timestamptz + $2::float8 * interval '1 microsecond'`

const sweepStatement = `with edge as (
    select expires from ${fromCursor} and expires <= now() order by expires limit 1 offset (select ${sweepWindow})),
  deleted as (
    delete from holdfast_record where ctid = any (array(
      select ctid from ${fromCursor} and expires <= coalesce((select expires from edge), now())
        and strpos(space, $1) = 1 order by expires limit (select $3::int) for update skip locked))
    returning expires)
  select ${toUs('now()')} as now, (select ${toUs('expires')} from edge) as edge,
    (select ${toUs('max(expires)')} from deleted having count(*) = $3::int) as last,
    (select ${toUs('min(expires)')} from holdfast_record where expires > now()) as next`

export function postgresEntries(
  connection: PostgresStatements,
  timers: Timers,
  scope: (space: string) => string,
  scheduleRecordSweep: () => void,
): EntryStore {
  const table: SqlEntryTable = {
    byKey: 'holdfast_record',
    byExpiry: 'holdfast_record',
    key: 'key',
    expires: 'expires',
    now: 'now()',
    // With an unknown limit the planner follows the index, and does not sort a range whose size it underestimates.
    count: '(select ?::int)',
    query: (text, values) => connection.query(numberPlaceholders(text, '$'), values),
  }

  async function write(space: string, writes: readonly EntryWrite[], lockTimeoutMs: number) {
    const sorted = inLockOrder(writes)
    const rows = await connection.query<{ key: string }>(writeStatement, [
      scope(space),
      sorted.map(({ key }) => key),
      sorted.map((one) => {
        if (mayCreate(one)) return null
        return one.expected === 'present' ? 0 : one.expected
      }),
      sorted.map(({ value = null, expiresInMs }) => (expiresInMs === 0 ? '' : value)),
      sorted.map(({ expiresInMs = null }) => expiresInMs),
      sorted.filter(({ expected }) => expected === 'absent').map(({ key }) => key),
      lockTimeoutMs,
    ])
    const written = new Set(rows.map(({ key }) => key))
    return writes.map(({ key }) => written.has(key))
  }

  return {
    ...batchedEntries(timers, { sizeMax: 100, inFlightMax: 4 }, (space) => ({
      async read(reads, bytesMax) {
        const keys = reads.map(({ key }) => key)
        type Row = Record<'key' | 'value' | 'version', string>
        const rows = await connection.query<Row>(readStatement, [scope(space), keys, bytesMax])
        const found = new Map(rows.map((row) => [row.key, row]))
        return keys.map((key) => found.get(key))
      },
      write: isolateBlocked<EntryWrite, boolean>({
        timers,
        isLockTimeout,
        keyOf: ({ key }) => key,
        send: (writes, lockTimeoutMs) => write(space, writes, lockTimeoutMs),
      }),
    })),
    keys: (space, range) => liveKeys(sqlKeyIndexes(table, scope(space)), range),
    sweep: sweepWithCursor(async (fromUs, limit) => {
      scheduleRecordSweep()
      const values = [scope(entrySpacePrefix), fromUs, limit]
      return (await connection.query<SweptPage>(sweepStatement, values))[0] as SweptPage
    }),
  }
}
