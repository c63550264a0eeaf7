/**
 * Bucket ownership, as each database stores it beside the user's rows. This is the truth; a map only says where to ask.
 *
 *   source   owned → leaving ⇄ frozen → left
 *   target           arriving ──────────────→ owned
 *
 * A move takes effect when the source commits `left`. Any process may take the two steps that end a pause: from
 * `frozen` back to `leaving`, and after `left` from `arriving` to `owned`. So no write waits for a dead mover.
 */

import { errorText } from '../../../core/errors/describe-error.ts'
import { ConfigurationError, InvalidArgumentError, outcomeOf } from '../../../core/errors/errors.ts'
import type { PartTables } from '../../../core/ports/transaction.ts'
import { type MigrationContext, runMigrations } from '../../../core/runtime/migrations/migrator.ts'
import type { SqlSchema } from '../../../core/runtime/migrations/sql-schema.ts'
import {
  ensureSchema,
  revokeDefaultGrants,
  sqlTarget,
} from '../../../core/runtime/migrations/sql-target.ts'
import { joinByKey } from '../../../core/runtime/text/mysql-key-join.ts'
import type { Row, Statement } from './dialects.ts'
import { statements as mysqlBaseline } from './migrations/001-baseline.mysql.sql'
import { statements as postgresBaseline } from './migrations/001-baseline.postgres.sql'
import { statements as sqliteBaseline } from './migrations/001-baseline.sqlite.sql'
import { statements as mysqlRowLog } from './migrations/002-row-log.mysql.sql'
import { statements as postgresRowLog } from './migrations/002-row-log.postgres.sql'
import { statements as sqliteRowLog } from './migrations/002-row-log.sqlite.sql'
import { resetAdvice, type Shard, type Steps } from './shard.ts'

export interface Bucket {
  readonly state: 'owned' | 'leaving' | 'frozen' | 'left' | 'arriving'
  /** The other database of its last move. */
  readonly peer: string
  /** Names that move, in both databases. */
  readonly moveId: string
}

export interface Holdings {
  /** Grows whenever `isMoving` changes, or a bucket comes or goes. */
  readonly version: number
  /** Only while this is set can buckets come or go, and can the tables have rows of buckets that are not held. */
  readonly isMoving: boolean
  readonly placement: string
  readonly buckets: ReadonlyMap<number, Bucket>
}

/** For reads, a process trusts holdings that are not moving for this long. The mover waits longer before it starts. */
export const readLeaseMs = 250

export const shardTables: PartTables = {
  postgres: postgresBaseline,
  mysql: mysqlBaseline,
  sqlite: sqliteBaseline,
}

export const shardSchema: SqlSchema = {
  name: 'shards',
  baseline: shardTables,
  migrations: [
    {
      name: 'row-log',
      isOptional: true,
      postgres: postgresRowLog,
      mysql: mysqlRowLog,
      sqlite: sqliteRowLog,
    },
  ],
  numbered: [
    { table: 'holdfast_shard_change', column: 'id' },
    { table: 'holdfast_shard_row', column: 'id' },
  ],
}

/** Also creates the row log, if this user may. Those who need it ask `findRowLog`, and report that it is missing. */
export async function ensureShardTables(
  context: MigrationContext,
  { database, run }: Shard,
): Promise<void> {
  const { dialect, migrate, schema } = database
  const migrated = { dialect, migrate, schema, run, session: () => database.session() }
  await ensureSchema(context, migrated, shardSchema)
  if (migrate === false) return
  await runMigrations(sqlTarget(context, migrated, shardSchema), context).catch(
    (error: unknown) => {
      if (outcomeOf(error) !== 'invalid') throw error
    },
  )
  await revokeDefaultGrants(context, migrated)
}

export const isHeld = (bucket: Pick<Bucket, 'state'> | undefined): boolean =>
  bucket !== undefined && bucket.state !== 'left' && bucket.state !== 'arriving'

/**
 * The table of buckets, for a statement that locks some of them. InnoDB would scan it, and wait for the transactions on all
 * buckets. A SELECT must also read `state`, or it scans the index.
 */
export const bucketsByKey = ({ dialect }: Shard): string =>
  `holdfast_shard_bucket${dialect.name === 'mysql' ? ' FORCE INDEX (PRIMARY)' : ''}`

export const selectHead = ({ sql, scope }: Shard): Statement =>
  sql('SELECT version, token, scanned FROM holdfast_shard WHERE scope = ?', scope)

export const incrementVersion = ({ sql, scope }: Shard): Statement =>
  sql('UPDATE holdfast_shard SET version = version + 1 WHERE scope = ?', scope)

/** Returns `undefined` if the database has never been one of these shards. */
export async function findHoldings(shard: Shard): Promise<Holdings | undefined> {
  const text = `SELECT name, placement, version, moving, bucket, state, peer, move_id
    FROM holdfast_shard LEFT JOIN holdfast_shard_bucket USING (scope) WHERE scope = ? ORDER BY bucket`
  const { rows } = await shard.run(shard.sql(text, shard.scope)).catch((cause: unknown) => {
    throw cause instanceof InvalidArgumentError ? notAShardError(shard, cause) : cause
  })
  const [head] = rows
  if (head === undefined) return undefined
  if (head.name !== shard.name) {
    throw new ConfigurationError(
      `the database given as "${shard.name}" is shard "${head.name}" of ${shard.scope}; expected each database under its own name`,
    )
  }
  const entry = ({ bucket, state, peer, move_id: moveId }: Row) =>
    [Number(bucket), { state, peer, moveId } as Bucket] as const
  return {
    version: Number(head.version),
    isMoving: Number(head.moving) === 1,
    placement: String(head.placement),
    buckets: new Map(rows.filter(({ state }) => state !== null).map(entry)),
  }
}

export async function readHoldings(shard: Shard): Promise<Holdings> {
  const holdings = await findHoldings(shard)
  if (holdings === undefined) throw notAShardError(shard)
  return holdings
}

export function notAShardError({ name, scope }: Shard, cause?: unknown): ConfigurationError {
  return new ConfigurationError(
    `the database given as "${name}" has no bucket assignments for ${scope}; expected the one that had this name before${cause ? ` (${errorText(cause)})` : ''}. ${resetAdvice}`,
    { cause },
  )
}

/** Makes the database a shard with these buckets, unless it is one already. */
export function* enrol(shard: Shard, placement: string, buckets: readonly number[]): Steps<void> {
  const { sql, scope, name, dialect } = shard
  const head = dialect.insertMissing('holdfast_shard (scope, name, placement) VALUES (?, ?, ?)')
  const { changed } = yield sql(head, scope, name, placement)
  if (changed > 0 && buckets.length > 0) yield addBuckets(shard, buckets, 'owned')
}

export function addBuckets(
  shard: Shard,
  buckets: readonly number[],
  state: Bucket['state'],
): Statement {
  const rows = buckets.map((bucket) => `(?, ${bucket}, '${state}')`)
  const into = `holdfast_shard_bucket (scope, bucket, state) VALUES ${rows}`
  return shard.sql(shard.dialect.insertMissing(into), ...buckets.map(() => shard.scope))
}

/** Call it only after the source was seen to have `left` for this move. Safe to repeat, and to come late. */
export function* completeMove(
  target: Shard,
  buckets: readonly number[],
  moveId: string,
): Steps<void> {
  // The head is always locked before the buckets.
  yield target.sql('UPDATE holdfast_shard SET version = version WHERE scope = ?', target.scope)
  const text = `UPDATE ${bucketsByKey(target)} SET state = 'owned'
    WHERE scope = ? AND bucket IN (${buckets}) AND state = 'arriving' AND move_id = ?`
  const { changed } = yield target.sql(text, target.scope, moveId)
  if (changed > 0) yield incrementVersion(target)
}

export function* unfreeze(shard: Shard, buckets: readonly number[]): Steps<void> {
  const text = `UPDATE ${bucketsByKey(shard)} SET state = 'leaving' WHERE scope = ? AND bucket IN (${buckets}) AND state = 'frozen'`
  yield { ...shard.sql(text, shard.scope), readsLatest: true }
}

/** Adds keys to the change log, or to the list of those that are in two databases. */
export function logKeys(
  { sql, scope, dialect }: Shard,
  table: 'change' | 'copied',
  bucketsOfKeys: ReadonlyMap<string, number>,
): Statement {
  const rows = [...bucketsOfKeys.values()].map((bucket) => `(?, ${bucket}, ?)`)
  const into = `holdfast_shard_${table} (scope, bucket, shard_key) VALUES ${rows}`
  const values = [...bucketsOfKeys.keys()].flatMap((key) => [scope, key])
  return sql(table === 'change' ? `INSERT INTO ${into}` : dialect.insertMissing(into), ...values)
}

/**
 * Logs a transaction on a leaving bucket: its key, and under the bucket `~bucket` its start time on the writer's clock. That
 * time tells the mover how old the deduplication markers that the transaction writes can be.
 * @param key none if triggers log the transaction's rows.
 */
export function logWrite(
  { sql, scope }: Shard,
  bucket: number,
  key: string | undefined,
  wallMs: number,
): Statement {
  const insert = 'INSERT INTO holdfast_shard_change (scope, bucket, shard_key) VALUES'
  const time = `(?, ${~bucket}, '${Math.floor(wallMs)}')`
  if (key === undefined) return sql(`${insert} ${time}`, scope)
  return sql(`${insert} (?, ${bucket}, ?), ${time}`, scope, key, scope)
}

/** Deletes entries of a log, without waiting for those of open transactions, as a scan of InnoDB would. @param ids at least one. */
export function deleteById(
  { sql, dialect }: Shard,
  table: 'holdfast_shard_change' | 'holdfast_shard_row',
  ids: readonly unknown[],
): Statement {
  if (dialect.name !== 'mysql') return sql(`DELETE FROM ${table} WHERE id IN (${ids})`)
  return sql(`DELETE ${table} FROM ${joinByKey(table, ['id'], ids.length, 'SIGNED')}`, ...ids)
}

export const deleteChanges = (shard: Shard, ids: readonly unknown[]): Statement =>
  deleteById(shard, 'holdfast_shard_change', ids)

/** Buckets that share their peer and their move. */
export interface Move {
  readonly peer: string
  readonly moveId: string
  readonly buckets: number[]
}

export function listMoves({ buckets }: Holdings, wanted: Bucket['state']): readonly Move[] {
  const moves = new Map<string, Move>()
  for (const [bucket, { state, peer, moveId }] of buckets) {
    if (state !== wanted) continue
    const move = moves.get(moveId || peer) ?? { peer, moveId, buckets: [] }
    moves.set(moveId || peer, move)
    move.buckets.push(bucket)
  }
  return [...moves.values()]
}

/** Those buckets of a move that the target still waits for. */
export function arrivingBuckets(target: Holdings | undefined, { buckets, moveId }: Move): number[] {
  return buckets.filter((bucket) => {
    const held = target?.buckets.get(bucket)
    return held?.state === 'arriving' && held.moveId === moveId
  })
}
