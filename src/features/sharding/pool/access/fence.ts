/**
 * Fences keys in a transaction of the pool, with the locks of `fenced-transaction.ts`. The transaction may be open in that
 * database already, and then cannot simply begin again.
 */
import { DeadlineExceededError } from '../../../../core/errors/errors.ts'
import { withoutSnapshotCheck } from '../../../../core/runtime/text/snapshot-check.ts'
import type { Row } from '../../database/dialects.ts'
import { advisoryKey, createPause, logTransaction } from '../../database/fenced-transaction.ts'
import { bucketsByKey, isHeld, unfreeze } from '../../database/ownership.ts'
import { isContention, runSteps, type Shard } from '../../database/shard.ts'
import { guardSettings } from '../../guard/settings.ts'
import type { Router } from '../../map/router.ts'
import { type CanonicalKey, keyText } from '../../map/shard-key.ts'
import { getShard } from '../../map/shard-map.ts'
import { RangeSplitError } from '../../map/split-ranges.ts'
import { textLiteral } from '../../resharding/rows/row-sql.ts'
import { routerIn, shardIn } from '../deadlocks.ts'
import { movedError } from '../errors.ts'
import type { LocalTransaction } from '../local-transaction.ts'
import type { PoolTransaction } from '../transaction.ts'

export const describeKey = (key: CanonicalKey): string =>
  `the shard key ${key.map((part) => (typeof part === 'string' ? JSON.stringify(part) : part)).join(', ')}`

/** Locks the buckets for sharing, and selects their states. */
export function lockBucketsSql(
  shard: Shard,
  buckets: readonly number[],
  columns: readonly string[] = [],
): string {
  const from =
    shard.dialect.name === 'mysql'
      ? `${bucketsByKey(shard)} WHERE bucket IN (${buckets})`
      : `(SELECT count(pg_advisory_xact_lock_shared(${advisoryKey}, n)) FROM unnest(ARRAY[${buckets}]) n) locks,
        holdfast_shard_bucket b WHERE locks.count > 0 AND bucket IN (${buckets})`
  const lock = shard.dialect.name === 'mysql' ? 'LOCK IN SHARE MODE' : 'FOR SHARE OF b'
  return `SELECT ${['bucket', 'state', 'move_id', ...columns]} ${shard.sql(`FROM ${from}`).text} AND scope = ${textLiteral(shard.dialect, shard.scope)} ${lock}`
}

const statesOf = (rows: readonly Row[]) =>
  new Map(rows.map((row) => [Number(row.bucket), String(row.state)]))

/** Returns a bucket that accepts no writes there. */
export function findClosed(buckets: readonly number[], rows: readonly Row[]): number | undefined {
  const states = statesOf(rows)
  return buckets.find((bucket) => !['owned', 'leaving'].includes(states.get(bucket) ?? ''))
}

export const keptMovingError = ({ set }: Router): Error =>
  new DeadlineExceededError(
    'not-applied',
    `buckets of "${set.name}" kept moving for ${set.timeoutMs} ms`,
  )

/** Returns the keys by their part of the transaction. */
export async function fenceKeys(
  transaction: PoolTransaction,
  shared: Router,
  keys: readonly CanonicalKey[],
): Promise<Map<LocalTransaction, CanonicalKey[]>> {
  const router = routerIn(transaction, shared)
  await transaction.bind(keys.map(describeKey))
  const fenced = transaction.progress.keys
  const ownerOf = (key: CanonicalKey) => router.owners[router.bucketOf(key)]
  const pause = createPause(router)
  for (;;) {
    const missing = keys.filter((key) => !fenced.has(keyText(key)))
    if (missing.length === 0) break
    if (pause.isOver()) throw keptMovingError(router)
    const shard = getShard(router.set, missing.map(ownerOf).sort()[0])
    const isNew = !transaction.locals.has(shard)
    try {
      const group = missing.filter((key) => ownerOf(key) === shard.name)
      const closed = await (isNew ? fenceNew : fenceOpen)(transaction, router, shard, group)
      if (closed !== undefined) await pause.whileFrozen(shardIn(transaction, shard), closed)
    } catch (error) {
      if (isNew && isContention(error)) await pause.wait()
      else if (!(isNew || error instanceof RangeSplitError) || !(await router.reload(error)))
        throw error
    }
  }
  pause.report()
  const groups = new Map<LocalTransaction, CanonicalKey[]>()
  for (const key of keys) {
    const local = fenced.get(keyText(key))?.local as LocalTransaction
    if (!groups.has(local)) groups.set(local, [])
    groups.get(local)?.push(key)
    const hasMoved = [...transaction.locals.values()].some(
      (other) =>
        other !== local &&
        other.hasReadShards &&
        isHeld(other.view?.buckets.get(router.bucketOf(key))),
    )
    if (hasMoved && (await transaction.keepsSnapshot())) throw movedError(transaction.context)
  }
  for (const local of groups.keys()) await transaction.addWriter(local)
  if (groups.size > 1) transaction.lastWriter = undefined
  return groups
}

/** Returns a bucket that has refused, if any. */
type Fence = (
  transaction: PoolTransaction,
  router: Router,
  shard: Shard,
  keys: readonly CanonicalKey[],
) => Promise<number | undefined>

function createFence(
  transaction: PoolTransaction,
  router: Router,
  local: LocalTransaction,
  keys: readonly CanonicalKey[],
) {
  const { shard } = local
  const { set, movingBuckets } = transaction.context
  const placed = keys.map((key) => ({ key, bucket: router.bucketOf(key) }))
  const buckets = [...new Set(placed.map(({ bucket }) => bucket))].sort((a, b) => a - b)
  return {
    buckets,
    /** @param mayHaveSnapshot the transaction has already run a statement in this database. */
    lock(mayHaveSnapshot = false): Promise<readonly Row[]> {
      const earlier = [...transaction.progress.keys.values()].filter((one) => one.local === local)
      const guard = guardSettings(
        set,
        shard.dialect,
        [...earlier.map(({ key }) => key), ...keys],
        true,
      )
      local.hasGuard = guard.length > 0
      const text = lockBucketsSql(shard, buckets, guard)
      const run = (sql: string) => local.run(sql)
      return mayHaveSnapshot && shard.dialect.name === 'mysql'
        ? withoutSnapshotCheck(text, { run, set: run })
        : run(text)
    },
    async accept(rows: readonly Row[]): Promise<undefined> {
      const states = statesOf(rows)
      for (const { key, bucket } of placed) {
        local.lockedBuckets.add(bucket)
        movingBuckets.delete(bucket)
        if (states.get(bucket) === 'owned') continue
        movingBuckets.add(bucket)
        const moveId = String(rows.find((row) => Number(row.bucket) === bucket)?.move_id)
        const log = logTransaction(router, shard, bucket, key, moveId)
        await local.use((tx) => runSteps(shard.dialect, tx, log))
      }
      for (const key of keys) transaction.progress.keys.set(keyText(key), { key, local })
    },
  }
}

const fenceNew: Fence = async (transaction, router, shard, keys) => {
  const local = await transaction.localOf(shard)
  const { buckets, lock, accept } = createFence(transaction, router, local, keys)
  try {
    const closed = await local.asOwner(() =>
      lock().then((rows) => findClosed(buckets, rows) ?? accept(rows)),
    )
    if (closed !== undefined) await transaction.discard(local)
    return closed
  } catch (error) {
    await transaction.discard(local)
    throw error
  }
}

/** A lock on a frozen or arriving bucket would block the step that this transaction waits for, so it must not keep one. */
const fenceOpen: Fence = async (transaction, router, shard, keys) => {
  const local = await transaction.localOf(shard)
  const { buckets, lock, accept } = createFence(transaction, router, local, keys)
  const view = router.cachedViews(buckets)?.[0]
  if (view?.shard !== shard || !(await router.confirm(view)))
    return buckets.find((bucket) => !router.cachedViews([bucket])) ?? buckets[0]
  const canUnlock = view.isMoving && shard.dialect.name === 'postgres'
  const unlocked = buckets.filter((bucket) => !local.lockedBuckets.has(bucket))
  if (view.isMoving && !canUnlock && unlocked.length > 0) {
    const { rows } = await shard.run({ text: lockBucketsSql(shard, unlocked), values: [] })
    const closed = findClosed(unlocked, rows)
    if (closed !== undefined) return closed
  }
  return local.asOwner(async () => {
    if (canUnlock) await local.defer('SAVEPOINT holdfast_fence')
    const rows = await lock(true)
    // The database holds them all, so this snapshot is older than their arrival.
    if (rows.length < buckets.length) throw movedError(transaction.context)
    const closed = findClosed(buckets, rows)
    if (canUnlock)
      await local.run(
        `${closed === undefined ? '' : 'ROLLBACK TO holdfast_fence; '}RELEASE holdfast_fence`,
      )
    if (closed === undefined || canUnlock) return closed ?? accept(rows)
    if (rows.some(({ state }) => ['left', 'arriving'].includes(String(state))))
      throw movedError(transaction.context)
    // It was frozen just now, and the lock stays. So end the pause, as any writer may. The mover tries again.
    await local.use((tx) => runSteps(shard.dialect, tx, unfreeze(shard, buckets)))
    return accept(rows)
  })
}
