/**
 * Decides when the scans of one table need positions, and remembers them between statements.
 * `holdfast_queue_locate` in `../routines/queues.sql` says what a position is.
 *
 * While an old transaction is open, Postgres keeps the dead versions of rows, and a scan from the front of an index
 * must step over more and more of them. A position lets the next scan start behind them. It may advance only past times
 * at which no transaction can still commit a row, which the `Horizon` states. `watchHorizon` detects such a transaction
 * and computes the horizon; `createScanPositions` keeps a position for each job name or queue.
 */
import type { Clock } from '../../../core/runtime/clock.ts'
import type { PostgresConnection } from '../client.ts'
import { sqlStateOf } from '../server/errors.ts'

/** The positions of one statement. */
export interface Scan {
  /** The argument `p_scan` of the function that locates the rows of this job name or queue. */
  argumentFor(key: string): object
  /** Call it only after the commit, with what that function returned. */
  remember(key: string, position: unknown): void
}

/** @returns `undefined` while no open transaction makes positions worth their cost. */
export type BeginScan = () => Scan | undefined

/**
 * Positions expire, because they miss rows that appear with an old time: after a crash that lost commits, an import, or a
 * clock that was set back. Computing a new one reads all old row versions, which may take about `share` of the total time.
 */
const lifetime = { minMs: 10_000, maxMs: 60_000, share: 0.01 } as const

/** A key is busy if it has had this many scans, and the last one was within this time. */
const busy = { scans: 32, withinMs: 200 } as const

interface Entry {
  position: unknown
  scans: number
  usedAtMs: number
  readonly expiresAtMs: number
}

export function createScanPositions(getHorizon: GetHorizon, clock: Clock): BeginScan {
  const entries = new Map<string, Entry>()
  return () => {
    const horizon = getHorizon()
    if (horizon === undefined) {
      if (entries.size > 0) entries.clear()
      return undefined
    }
    const startMs = clock.monotonicMs()
    /** The entries that this statement continues from. They keep their expiry; any other position starts a new entry. */
    const used: typeof entries = new Map()
    return {
      argumentFor(key) {
        const entry = entries.get(key)
        if (entry === undefined || entry.expiresAtMs <= startMs) return horizon
        used.set(key, entry)
        entry.scans += 1
        const isBusy = entry.scans >= busy.scans && startMs - entry.usedAtMs < busy.withinMs
        entry.usedAtMs = startMs
        return { ...horizon, position: entry.position, isBusy }
      },
      remember(key, position) {
        const entry = used.get(key)
        if (entry !== undefined) entry.position = position
        else {
          const amortizedMs = (clock.monotonicMs() - startMs) / lifetime.share
          const lifetimeMs = Math.min(lifetime.maxMs, Math.max(lifetime.minMs, amortizedMs))
          const scans = entries.get(key)?.scans ?? 0
          entries.set(key, {
            position,
            scans,
            usedAtMs: startMs,
            expiresAtMs: startMs + lifetimeMs,
          })
        }
      },
    }
  }
}

/** Every write that read the server's clock before `settledMs` has ended, except those of `writers`. */
export interface Horizon {
  readonly settledMs: number
  /** By transaction id, a time before its first write to the table. */
  readonly writers: Readonly<Record<string, number>>
}

/** Call it once for each statement. It never waits. @returns `undefined` while old row versions can be removed. */
export type GetHorizon = () => Horizon | undefined

interface CheckRow {
  readonly now_ms: number
  readonly next_xid: number
  readonly is_held: boolean | null
  readonly lockers: string | null
}
type Locker = [virtualId: string, isPrepared: boolean, xids: number[] | null]

/** A check is due only after both thresholds, so it is cheap for idle and busy nodes alike. */
const checkEvery = { free: { calls: 64, ms: 1_000 }, held: { calls: 32, ms: 100 } } as const
/** A snapshot of this age counts as an open transaction. */
const heldAfterMs = 1_000
/** A function may read the clock just before it locks the table. */
const marginMs = 50

const selectLockers = (table: string): string => `case when is_held then (
    select json_agg(locker)::text from (
      select json_build_array(virtualtransaction, bool_or(pid is null),
        array_agg(transactionid::text::bigint) filter (where locktype = 'transactionid' and mode = 'ExclusiveLock')) as locker
      from pg_locks group by virtualtransaction
      having bool_or(relation = '${table}'::regclass and mode = 'RowExclusiveLock')) lockers) end`

/** Every role sees these columns for all sessions. Only autovacuum has a snapshot and no user. */
const checkStatement = (table?: string): string => `
select floor(extract(epoch from statement_timestamp()) * 1000)::float8 as now_ms,
  txid_snapshot_xmax(txid_current_snapshot())::float8 as next_xid, is_held, ${table ? selectLockers(table) : 'null::text'} as lockers
from (
  select greatest(max(age(backend_xmin)), (select max(age(xmin)) from pg_replication_slots)) > age($1::text::xid) as is_held
  from pg_stat_activity where usesysid is not null and coalesce(datname = current_database(), true)) snapshots`

/** Locks name a transaction by the low 32 bits of its id. */
const widenXid = (xid: number, near: number): number => near + ((xid - near) | 0)

/**
 * Notices when an open transaction keeps Postgres from removing old row versions, and then tracks who may still commit rows.
 * @param table the table whose writers are tracked. Without it, only the presence of a horizon is meaningful.
 */
export function watchHorizon(
  connection: Pick<PostgresConnection, 'query' | 'outages'>,
  clock: Clock,
  table?: string,
): GetHorizon {
  const statement = checkStatement(table)
  let horizon: Horizon | undefined
  let calls = 0
  /** Infinite while a check is in flight, and for good after one that can never succeed. */
  let checkedAtMs = Number.NEGATIVE_INFINITY
  /** The next transaction id at recent checks, oldest first. */
  let samples: { readonly atMs: number; readonly xid: number }[] = []
  /** When the lockers were last listed, and a time before each of them got its lock. */
  let listed = { atMs: 0, sinceMs: new Map<string, number>() }

  function computeHorizon(row: CheckRow): Horizon {
    const lockers: Locker[] = JSON.parse(row.lockers ?? '[]')
    const previous = listed
    const writers: Record<string, number> = {}
    listed = { atMs: row.now_ms - marginMs, sinceMs: new Map() }
    let settledMs = listed.atMs
    for (const [id, isPrepared, xids] of lockers) {
      // A transaction may get another virtual id when it is prepared.
      const sinceMs = previous.sinceMs.get(id) ?? (isPrepared ? 0 : previous.atMs)
      listed.sinceMs.set(id, sinceMs)
      if (xids === null) settledMs = Math.min(settledMs, sinceMs)
      // The higher ids are those of subtransactions.
      else writers[Math.min(...xids.map((xid) => widenXid(xid, row.next_xid)))] = sinceMs
    }
    return { settledMs, writers }
  }

  async function check(atMs: number): Promise<void> {
    calls = 0
    checkedAtMs = Number.POSITIVE_INFINITY
    // A snapshot that is older than the next transaction id of a second ago has been open for at least that long.
    const old = samples.findLast((sample) => sample.atMs <= atMs - heldAfterMs)
    try {
      const values = [old === undefined ? null : String(old.xid % 2 ** 32)]
      const [row] = (await connection.query<CheckRow>(statement, values)) as [CheckRow]
      samples = [...samples.slice(old ? samples.indexOf(old) : 0), { atMs, xid: row.next_xid }]
      horizon = row.is_held ? computeHorizon(row) : undefined
    } catch (error) {
      // Scans start at the front again, which is always right. The other statements report an outage.
      horizon = undefined
      const state = sqlStateOf(error) ?? ''
      // The role lacks a privilege, or the server lacks a feature.
      if (/^(0A|42)/.test(state) && state !== '42P01') {
        connection.outages('the check for open transactions in Postgres').failed(error)
        return
      }
    }
    checkedAtMs = clock.monotonicMs()
  }

  return () => {
    const every = horizon && table ? checkEvery.held : checkEvery.free
    calls += 1
    if (calls >= every.calls && clock.monotonicMs() >= checkedAtMs + every.ms)
      void check(clock.monotonicMs())
    return horizon
  }
}
