/**
 * The SQL for leased rows on Postgres. A waiter must learn which transaction has a row, and under which fencing token. An
 * uncommitted row is invisible, so a transaction marks itself with advisory locks, which every role can read in `pg_locks` and
 * which end with the transaction. The gate is the advisory lock that stands for the row: a statement can try it without
 * waiting, which an insert cannot do with the row itself.
 *
 * The keys are a format between releases. `hash 0` to `hash 3` are the first 32-bit words of the SHA-256 of the row's key.
 *
 *   gate      exclusive   (hash 0, hash 1 ^ table)              taken before the row
 *   token     shared      (hash 2, high), (hash 3, low)         the halves of the token
 *   marked    shared      (markedKey, table)                    the transaction takes gates
 *   overflow  shared      (markedKey + 1, table)                but not for all its rows
 *   reconnect shared      (markedKey + 2, table)                its client would go on without it, so it must not be ended
 */

import type { PartStatement, PartValue } from '../../ports/transaction.ts'
import { toHex } from '../../runtime/bytes.ts'
import { sha256Hex } from '../../runtime/sha256.ts'
import type { LeasedRow, LeasedStatement } from './types.ts'

const markedKey = 0x68667200
const marks = { marked: markedKey, overflow: markedKey + 1, reconnect: markedKey + 2 } as const
type Mark = keyof typeof marks
/** The words of the digest under which the halves of the token are locked. */
const tokenWords = { high: 2, low: 3 } as const
/** Advisory locks share a table that is sized for 64 locks in each transaction. */
export const markedRowsMax = 16
/** postgres.js names every session, with its own name or the user's. */
const mayBePostgresJs = (applicationName: string): string => `${applicationName} <> ''`
/** A dot for each row of the transaction. Casts and operators would take longer to plan. */
const rowTally = "current_setting('holdfast.leased_rows', true)"
const isOverflow = (tally: string): string =>
  `starts_with(${tally}, '${'.'.repeat(markedRowsMax + 1)}')`
const countRow = `set_config('holdfast.leased_rows', concat(${rowTally}, '.'), true)`
const inThisDatabase = 'database = (SELECT oid FROM pg_database WHERE datname = current_database())'

/** Returns the SQL for a value. Call it in the order of the text. */
type Bind = (value: PartValue) => string

/** `DO` has no parameters. Hexadecimal text means the same under every setting, and has nothing that a client would replace. */
const literal: Bind = (value) =>
  typeof value === 'string'
    ? `convert_from(decode('${toHex(value)}', 'hex'), 'UTF8')`
    : `(${value})`

function withValues(before: readonly PartValue[], build: (bind: Bind) => string): PartStatement {
  const values = [...before]
  const text = build((value) => {
    values.push(value)
    return '?'
  })
  return { text, values }
}

const digestOf = ({ key }: LeasedRow): DataView =>
  new DataView(
    Uint8Array.from(Buffer.from(sha256Hex(JSON.stringify(Object.values(key))), 'hex')).buffer,
  )

const share = (keys: string): string => `pg_try_advisory_xact_lock_shared(${keys})`
const gateKey = ({ table }: LeasedRow, digest: DataView, bind: Bind): string =>
  `int8xor(${bind(digest.getBigInt64(0))}::bigint, '${table}'::regclass::bigint)`

/**
 * Marks the transaction, and is true if it has the gate or needs none. Every fence plans this, so keep it small.
 *
 * Only `CASE` fixes the order of evaluation, so the steps are its branches. The first sets the reconnect mark, and falls
 * through unless that fails. The second counts the row, and takes no gate beyond `markedRowsMax`. The third publishes the
 * token before it tries the gate, so a gate is never seen without its token.
 */
function tryGate(row: LeasedRow, reconnects: boolean | undefined, bind: Bind): string {
  const { table, token } = row
  const digest = digestOf(row)
  const mark = (name: Mark): string => share(`${marks[name]}, '${table}'::regclass::int`)
  const markHalf = (index: number, bits: bigint): string =>
    share(`${bind((BigInt(digest.getInt32(4 * index)) << 32n) | BigInt.asUintN(32, bits))}::bigint`)
  const markToken =
    token === undefined
      ? ''
      : ` AND ${markHalf(tokenWords.high, token >> 32n)} AND ${markHalf(tokenWords.low, token)}`
  const mayReconnect = reconnects ?? mayBePostgresJs("current_setting('application_name')")
  const markClient = mayReconnect
    ? `WHEN CASE WHEN ${mayReconnect} THEN NOT ${mark('reconnect')} END THEN false`
    : ''
  return `CASE ${markClient} WHEN ${isOverflow(countRow)} THEN ${mark('overflow')}
    WHEN ${mark('marked')}${markToken} THEN pg_try_advisory_xact_lock(${gateKey(row, digest, bind)}) ELSE false END`
}

/** Expressions about one row. Most are functions, because each use binds its values again, in the order of the text. */
function fragments(row: LeasedRow, bind: Bind) {
  const { table, key } = row
  const digest = digestOf(row)
  const hash = (index: number): string => `${bind(digest.getInt32(4 * index))}::int`
  const oid = `'${table}'::regclass::oid`
  const isAdvisory = (first: string, second = 'objid'): string =>
    `(locktype = 'advisory' AND granted AND classid = (${first})::oid AND objid = (${second})::oid)`
  const isMarked = (name: Mark) => `bool_or(${isAdvisory(`${marks[name]}`, oid)})`
  return {
    oid,
    gate: () => gateKey(row, digest, bind),
    isGate: () => isAdvisory(hash(0), `${hash(1)} # ${oid}::int`),
    tokenHalf: (index: number) => `max(objid::bigint) FILTER (WHERE ${isAdvisory(hash(index))})`,
    isMarked,
    /** An aggregate over the locks of one transaction: it may have locked a row of the table without its gate. */
    isUnmarked: `(bool_or(relation = ${oid} AND mode IN ('RowShareLock', 'RowExclusiveLock'))
      AND bool_or(locktype = 'transactionid') AND (NOT ${isMarked('marked')} OR ${isMarked('overflow')}))`,
    fromRow: () =>
      `FROM ${table} WHERE ${Object.entries(key)
        .map(([column, value]) => `${column} = ${bind(value)}`)
        .join(' AND ')}`,
  }
}

const othersLocks = `FROM pg_locks WHERE pid IS DISTINCT FROM pg_backend_pid()
  AND (database IS NULL OR ${inThisDatabase})`

/**
 * The statement, changed to return no row where it would wait for a gate, or with `findsUnmarked` for any transaction.
 * @param reconnects from `reconnectsInTransaction`.
 */
export function withoutWaiting(
  { text, values, row }: LeasedStatement,
  reconnects: boolean | undefined,
): PartStatement {
  return withValues(values, (bind) => {
    const hasGate = tryGate(row, reconnects, bind)
    const sql = row.findsUnmarked && fragments(row, bind)
    // Under SERIALIZABLE, reading an absent key would make transactions on other new keys conflict.
    const condition = sql
      ? `CASE WHEN NOT (${hasGate}) THEN false
          WHEN current_setting('transaction_isolation') <> 'serializable'
            AND EXISTS (SELECT ${sql.fromRow()} FOR NO KEY UPDATE SKIP LOCKED) THEN true
          ELSE NOT EXISTS (SELECT FROM pg_locks WHERE pid <> pg_backend_pid() GROUP BY pid
            HAVING ${sql.isUnmarked} OR bool_or(${sql.isGate()})) END`
      : hasGate
    return text.replace(/VALUES \(([^)]*)\)/, (_, list) => `SELECT ${list} WHERE ${condition}`)
  })
}

/** The body of a `DO` that waits for the gate and the row. Its timeout leaves the transaction usable. */
export function boundedWait(row: LeasedRow, waitMs: number, insert?: PartStatement): string {
  const sql = fragments(row, literal)
  const values = [...(insert?.values ?? [])]
  const lockRow = insert?.text
    .replace(/\sRETURNING\s.*/s, '')
    .replaceAll('?', () => literal(values.shift() ?? null))
  return `DECLARE saved text DEFAULT current_setting('lock_timeout'); BEGIN
    PERFORM pg_stat_clear_snapshot(), set_config('holdfast.row_locked', 'no', true);
    BEGIN
      PERFORM set_config('lock_timeout', '${waitMs}', true);
      IF ${isOverflow(rowTally)} IS NOT TRUE THEN PERFORM pg_advisory_xact_lock(${sql.gate()}); END IF;
      ${lockRow ?? 'NULL'};
      PERFORM set_config('lock_timeout', saved, true), set_config('holdfast.row_locked', 'yes', true);
    EXCEPTION WHEN lock_not_available THEN NULL;
    END;
  END`
}

export interface LockState {
  readonly pid: number
  /** The committed token. */
  readonly token: string | null
  /** The session's own limit for a wait. */
  readonly timeoutMs: number | null
  readonly deadlockMs: number
  readonly sessions: readonly LockSession[] | null
}

/** Another transaction that has the row's gate, or may have the row without it. */
export interface LockSession {
  /** `null` for a prepared transaction. */
  readonly pid: number | null
  /** Its virtual transaction id. */
  readonly id: string
  readonly about: string
  readonly hasGate: boolean
  /** It has locked or changed the committed version of the row. */
  readonly hasRow: boolean | null
  /** It has run a write on the row's table. */
  readonly hasWritten: boolean | null
  /** The halves of its token. */
  readonly high: number | null
  readonly low: number | null
  readonly ageMs: number | null
  readonly idleMs: number | null
  readonly reconnects: boolean | null
  /** The current role may terminate its session. */
  readonly mayEnd: boolean | null
}

/** Selects a row if the last `boundedWait` of this transaction has succeeded. */
export const selectIfLocked: PartStatement = {
  text: "SELECT 1 AS locked WHERE current_setting('holdfast.row_locked', true) = 'yes'",
  values: [],
}

/** Selects a `LockState` as JSON. */
export function selectLockState(row: LeasedRow): PartStatement {
  const msSince = (time: string) => `extract(epoch FROM clock_timestamp() - ${time}) * 1000`
  return withValues([], (bind) => {
    const sql = fragments(row, bind)
    return `SELECT json_build_object(
      'pid', pg_backend_pid(),
      'token', ${row.token === undefined ? 'NULL' : `(SELECT token::text ${sql.fromRow()})`},
      'timeoutMs', (SELECT min(nullif(setting, '0')::int) FROM pg_settings WHERE name IN ('lock_timeout', 'statement_timeout')),
      'deadlockMs', extract(epoch FROM current_setting('deadlock_timeout')::interval) * 1000,
      'sessions', (SELECT json_agg(found) FROM (
        SELECT locks.*, concat_ws(', ', usename, nullif(application_name, ''), host(client_addr), state) AS about,
          ${msSince('xact_start')} AS "ageMs", ${msSince('state_change')} AS "idleMs",
          "hasReconnectMark" OR (NOT marked AND ${mayBePostgresJs('application_name')}) AS reconnects,
          has_function_privilege('pg_terminate_backend'::regproc::oid, 'EXECUTE')
            AND (pg_has_role(usesysid, 'USAGE') OR pg_has_role('pg_signal_backend', 'USAGE'))
            AND (SELECT rolsuper FROM pg_roles WHERE oid = usesysid)
              <= (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) AS "mayEnd"
        FROM (
          SELECT pid, virtualtransaction AS id, bool_or(${sql.isGate()}) AS "hasGate",
            bool_or(granted AND transactionid = (SELECT xmax ${sql.fromRow()})) AS "hasRow",
            bool_or(relation = ${sql.oid} AND mode = 'RowExclusiveLock') AS "hasWritten",
            ${sql.tokenHalf(tokenWords.high)} AS high, ${sql.tokenHalf(tokenWords.low)} AS low, ${sql.isUnmarked} AS unmarked,
            ${sql.isMarked('marked')} AS marked, ${sql.isMarked('reconnect')} AS "hasReconnectMark"
          ${othersLocks} GROUP BY pid, virtualtransaction
        ) AS locks LEFT JOIN pg_stat_activity USING (pid) WHERE "hasGate" OR unmarked
      ) AS found))::text AS state`
  })
}

/** For a second connection: the sessions that block `pid`. The gate proves that it is the same server. */
export function selectBlockingPids(row: LeasedRow, pid: number): PartStatement {
  return withValues(
    [pid],
    (bind) => `SELECT unnest(pg_blocking_pids(pid)) AS pid FROM pg_locks
      WHERE pid = ?::int AND ${fragments(row, bind).isGate()}`,
  )
}

/** Checks in the same statement that the session is still in that transaction, because a pooler passes it on afterwards. */
export const terminate = ({ pid, id }: LockSession): PartStatement => ({
  text: `SELECT pg_terminate_backend(pid) AS ended FROM pg_locks
    WHERE pid = ?::int AND virtualxid = ? AND granted`,
  values: [pid, id],
})
