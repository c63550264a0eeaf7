/**
 * Replication positions as counters that only grow: the timeline and the LSN on Postgres, the GTID sequence number of
 * each domain on MariaDB, and the end of each GTID interval on MySQL. A server has a write if none of its counters is
 * behind.
 */
import { InvalidArgumentError, UnavailableError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import type { PartAnswer } from '../../../core/ports/transaction.ts'

export type Position = ReadonlyMap<string, bigint>

/** A placeholder for a position that could not be read. No replica ever reaches it. */
export const primaryOnly: Position = new Map([['primary', 1n]])

export function includes(position: Position, other: Position): boolean {
  for (const [counter, value] of other) if ((position.get(counter) ?? 0n) < value) return false
  return true
}

/** The earliest position that includes both. */
export function latest(one?: Position, other?: Position): Position | undefined {
  if (one === undefined || other === undefined) return one ?? other
  const merged = new Map(one)
  for (const [counter, value] of other)
    if ((merged.get(counter) ?? 0n) < value) merged.set(counter, value)
  return merged
}

/** Returns text such as `v1.timeline-1.lsn-24156800`, which needs no escaping in a cookie or URL. This format must not change. */
export function formatPosition(position: Position): string {
  return ['v1', ...[...position].map((counter) => counter.join('-'))].join('.')
}

/** @throws {InvalidArgumentError} */
export function parsePosition(text: string, subject = 'atLeast'): Position {
  if (typeof text === 'string' && /^v1(\.\w{1,10}-\d{1,20}){0,100}$/.test(text)) {
    return parseCounters(text.split('.').slice(1))
  }
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(text)}; expected a position that write() gave`,
  )
}

/** A GTID has the id of a server in the middle. */
function parseCounters(texts: readonly string[]): Position {
  const parts = texts.filter((text) => text !== '').map((text) => text.split('-'))
  return new Map(parts.map(([counter = '', ...rest]) => [counter, BigInt(rest.at(-1) ?? 0)]))
}

/** Reads MySQL's `uuid:1-5:8-9:tag:1,uuid:1-3`. An interval is named by its start, so a gap never counts as applied. */
function parseGtidSet(gtidSet: string): Position {
  const counters = new Map<string, bigint>()
  for (const ofServer of gtidSet.split(',')) {
    const [uuid, ...parts] = ofServer.trim().split(':')
    let tag = ''
    for (const part of parts) {
      const [start = '', end = start] = part.split('-')
      if (/^\d/.test(part)) counters.set(shortName(`${uuid}:${tag}:${start}`), BigInt(end))
      else tag = part
    }
  }
  return counters
}

/** A hash of ten characters, the most that the text of a position allows. It is part of that format. */
const shortName = (text: string): string =>
  [...text]
    .reduce((hash, letter) => (hash * 131n + BigInt(letter.charCodeAt(0))) % (36n ** 10n - 7n), 0n)
    .toString(36)

/** Reads the answer to one of the `PositionQueries`. */
export function parsePositionRow([row]: PartAnswer['rows']): Position {
  if (row !== undefined) {
    const text = String(row.position)
    return text.includes(':') ? parseGtidSet(text) : parseCounters(text.split(','))
  }
  throw new UnavailableError(
    'the server does not have its configured role (primary or replica), or has no binary log with GTIDs',
  )
}

/** Each query returns no row on a server in another role. */
export interface PositionQueries {
  /** On the primary: includes every commit, flushed or not. */
  readonly written: string
  /** On the primary: what replicas can have by now. */
  readonly flushed: string
  readonly replayed: string
  /** On any server: a `value` that differs between servers. */
  readonly identity?: string
  rows(tx: unknown, text: string): Promise<PartAnswer['rows']>
}

type Queryable<Result> = { query(statement: string | object): Promise<Result> }

// At the start of a page the insert position lies behind a header of 24 bytes, where no replica gets without more writes.
const onPrimary = (lsn: string): string => `SELECT concat(
    'timeline-', ('x' || left(pg_walfile_name(lsn), 8))::bit(32)::integer,
    ',lsn-', lsn - '0/0' - CASE (lsn - '0/0') % current_setting('wal_block_size')::integer WHEN 24 THEN 24 ELSE 0 END
  ) AS position FROM ${lsn} lsn WHERE current_setting('transaction_read_only') = 'off'`

export const postgresPositions: PositionQueries = {
  written: onPrimary('pg_current_wal_insert_lsn()'),
  flushed: onPrimary('pg_current_wal_flush_lsn()'),
  // Only `pg_monitor` may see the receiver. The checkpoint learns of a new timeline later, which errs on the safe side.
  replayed: `SELECT concat(
    'timeline-', coalesce(nullif((pg_stat_get_wal_receiver()).received_tli, 0), (pg_control_checkpoint()).timeline_id),
    ',lsn-', pg_last_wal_replay_lsn() - '0/0'
  ) AS position WHERE pg_is_in_recovery()`,
  identity: `SELECT extract(epoch FROM pg_postmaster_start_time())::text AS value`,
  rows: async (tx, text) => (await (tx as Queryable<PartAnswer>).query(text)).rows,
}

/** Each server runs only its own kind of executable comment. */
const gtids = (ofMariadb: string): string =>
  `SELECT /*M! ${ofMariadb} */ /*!80000 @@global.gtid_executed */ AS position FROM DUAL
  WHERE TRUE /*!80000 AND @@gtid_mode = 'ON' */`
const binaryLog = `${gtids('@@gtid_binlog_pos')} AND @@log_bin`

export const mariadbPositions: PositionQueries = {
  written: binaryLog,
  flushed: binaryLog,
  replayed: gtids('@@gtid_slave_pos'),
  rows: async (tx, sql) =>
    (
      await (tx as Queryable<[PartAnswer['rows']]>).query({
        sql,
        rowsAsArray: false,
        nestTables: false,
      })
    )[0],
}
