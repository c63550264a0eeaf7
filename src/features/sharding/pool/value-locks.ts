/**
 * Locks unique values until a transaction has ended, so that the next writer's check sees its rows.
 *
 * A value is locked in every database that the check reads, in the order of their names. So writers queue in the first one, which
 * sees their deadlocks, and a resharding cannot give two writers different places for one lock.
 */
import { textLiteral } from '../database/literals.ts'
import type { Shard } from '../database/shard.ts'
import { digestOf } from '../guard/settings.ts'
import { pagesOf } from '../sql/list.ts'
import { databaseError, isConnectionLost, lostError } from './errors.ts'
import { randomLockWaitMs } from './local-transaction.ts'
import { namesPerStatement, releaseSql } from './lock-session.ts'
import type { PoolTransaction } from './transaction.ts'
import type { UniqueValues } from './types.ts'

/** MariaDB searches all locks of a session for each new one. Above this number, a transaction locks the whole index. */
const namedLocksMax = 5_000
const userLockDeadlock = 3058

function deadlockError({ context }: PoolTransaction, shard: Shard, cause?: unknown): Error {
  const message = `deadlock assumed: a transaction with locks waited for a unique value that another one writes, in "${shard.name}"; try restarting the transaction`
  return Object.assign(databaseError(context, 'deadlock', message), { cause })
}

/**
 * A row that is inserted and deleted blocks other inserts of its key until its transaction ends, also once that is prepared.
 * Advisory locks would run out in a bulk write. A scan of the table would make SERIALIZABLE transactions conflict.
 */
async function lockOnPostgres(
  transaction: PoolTransaction,
  shard: Shard,
  { index, hashes }: UniqueValues,
  waitMs: number | undefined,
): Promise<void> {
  const table = shard.sql('holdfast_shard_copied').text
  const scope = textLiteral(shard.dialect, `unique ${digestOf(`${shard.scope} ${index}`)}`)
  const limit = `IF waits::interval NOT BETWEEN '1ms' AND '${waitMs}ms' THEN SET LOCAL lock_timeout = ${waitMs}; END IF;`
  const text = `DO $holdfast$ DECLARE
      waits text := current_setting('lock_timeout'); scans text := current_setting('enable_seqscan'); ids tid[];
    BEGIN
      ${waitMs === undefined ? '' : limit}
      WITH locked AS (INSERT INTO ${table} (scope, bucket, shard_key) SELECT ${scope}, 0, unnest('{${hashes}}'::text[]) RETURNING ctid)
        SELECT array_agg(ctid) INTO ids FROM locked;
      SET LOCAL enable_seqscan = off;
      DELETE FROM ${table} WHERE ctid = ANY(ids);
      PERFORM set_config('lock_timeout', waits, true), set_config('enable_seqscan', scans, true);
    END $holdfast$`
  const local = await transaction.localOf(shard)
  try {
    await local.asOwner(() => local.run(text))
  } catch (error) {
    const isLate = waitMs !== undefined && Object(error).code === '55P03'
    throw isLate ? deadlockError(transaction, shard, error) : error
  }
}

/**
 * A writer locks its values, and then waits until the index is free. A bulk writer locks the index, and then waits until each of
 * its values is free. So whichever comes second waits for the other.
 */
async function lockOnMysql(
  transaction: PoolTransaction,
  shard: Shard,
  { index, hashes }: UniqueValues,
  waitMs: number | undefined,
): Promise<void> {
  const { names, lent } = await transaction.lockSessionOf(shard)
  // The names are global to a server, which can have several shards.
  const whole = `holdfast-${digestOf(`${shard.scope} ${shard.name} ${index}`)}`
  const values = hashes.map((hash) => `${whole}-${hash}`).filter((name) => !names.has(name))
  if (values.length === 0) return
  const seconds = waitMs === undefined ? '@@innodb_lock_wait_timeout' : Math.floor(waitMs / 1_000)
  const hold = (name: string): string => `GET_LOCK('${name}', ${seconds})`
  const pass = (name: string): string => `${hold(name)} AND ${releaseSql(name)}`
  const isBulk = names.has(whole) || names.size + values.length > namedLocksMax
  const held = (isBulk ? [whole] : values).filter((name) => !names.has(name))
  const awaited = isBulk ? values : [whole]
  const steps = [...held.map(hold), ...awaited.map(pass)]
  for (const name of held) names.add(name)
  for (const page of pagesOf(steps, namesPerStatement)) {
    const [row] = await lent.ask(`SELECT ${page.join(' AND ')} AS got`).catch((error: unknown) => {
      if (Object(error).errno === userLockDeadlock) throw deadlockError(transaction, shard, error)
      throw isConnectionLost(error) ? lostError(shard.name, error) : error
    })
    if (Number(row?.got) === 1) continue
    if (waitMs !== undefined) throw deadlockError(transaction, shard)
    const message = 'Lock wait timeout exceeded for a unique value; try restarting transaction'
    throw databaseError(transaction.context, 'lockTimeout', message)
  }
}

export async function lockValues(
  transaction: PoolTransaction,
  shards: readonly Shard[],
  values: UniqueValues,
): Promise<void> {
  const { context, progress, session } = transaction
  const isPostgres = context.engine === 'postgres'
  const lock = isPostgres ? lockOnPostgres : lockOnMysql
  const [first, ...others] = shards.toSorted((one, other) => (one.name < other.name ? -1 : 1))
  // No database sees a deadlock with the locks of rows in another. Each such cycle has a waiter that holds some.
  const holdsLocks = progress.writers.size > 0 || transaction.lockHolder || session.pinned
  const waitMs = randomLockWaitMs(context)
  await lock(transaction, first as Shard, values, holdsLocks ? waitMs : undefined)
  // Connections are taken one at a time and in order. The locks can then be requested together.
  for (const shard of others) {
    if (isPostgres) await transaction.localOf(shard)
    else await transaction.lockSessionOf(shard)
  }
  const locking = others.map((shard) => lock(transaction, shard, values, waitMs))
  await Promise.allSettled(locking)
  await Promise.all(locking)
}

/** A lock that was lost with its connection has not protected the writes. Those in a database that commits need no check. */
export async function requireValueLocks({
  lockSessions,
  progress,
}: PoolTransaction): Promise<void> {
  const written = [...progress.writers].map(({ shard }) => shard)
  const checks = [...lockSessions]
    .filter(([shard]) => !written.includes(shard))
    .map(([shard, { lent }]) =>
      lent.ask('DO 0').catch((error: unknown) => Promise.reject(lostError(shard.name, error))),
    )
  await Promise.all(checks)
}
