/**
 * Fences keys in a transaction of the pool, with the locks of `fenced-transaction.ts`. The transaction may be open in that
 * database already, and then cannot simply begin again.
 */

import { DeadlineExceededError } from '../../../../core/errors/errors.ts'
import { withoutSnapshotCheck } from '../../../../core/runtime/text/snapshot-check.ts'
import type { Row } from '../../database/dialects.ts'
import { advisoryKey, createPause, logTransaction } from '../../database/fenced-transaction.ts'
import { textLiteral } from '../../database/literals.ts'
import { bucketsByKey, isHeld, unfreeze } from '../../database/ownership.ts'
import { isContention, runSteps, type Shard } from '../../database/shard.ts'
import { guardSettings } from '../../guard/settings.ts'
import type { Router } from '../../map/router.ts'
import { type CanonicalKey, keyText } from '../../map/shard-key.ts'
import { getShard } from '../../map/shard-map.ts'
import { RangeSplitError } from '../../map/split-ranges.ts'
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
  const select = `SELECT ${['bucket', 'state', 'move_id', ...columns]}`
  const inScope = `bucket IN (${buckets}) AND scope = ${textLiteral(shard.dialect, shard.scope)}`
  if (shard.dialect.name === 'mysql')
    return `${select} ${shard.sql(`FROM ${bucketsByKey(shard)}`).text} WHERE ${inScope} LOCK IN SHARE MODE`
  const from = `FROM (SELECT count(pg_advisory_xact_lock_shared(${advisoryKey}, n)) FROM unnest(ARRAY[${buckets}]) n) locks,
        holdfast_shard_bucket b`
  return `${select} ${shard.sql(from).text} WHERE locks.count > 0 AND ${inScope} FOR SHARE OF b`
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
      const local = await transaction.localOf(shard)
      const fence = new Fence(transaction, router, local, group)
      const closed = isNew ? await fence.inNewTransaction() : await fence.inOpenTransaction()
      if (closed !== undefined) await pause.whileFrozen(shardIn(transaction, shard), closed)
    } catch (error) {
      if (isNew && isContention(error)) {
        await pause.wait()
        continue
      }
      // After any other error, a part that was open already may have lost its work.
      const mayRepeat = isNew || error instanceof RangeSplitError
      const hasNewMap = mayRepeat && (await router.reload(error))
      if (!hasNewMap) throw error
    }
  }
  pause.report()
  const localOf = (key: CanonicalKey) => fenced.get(keyText(key))?.local as LocalTransaction
  const groups = Map.groupBy(keys, localOf)
  for (const key of keys) {
    const local = localOf(key)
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

/** One attempt to fence some keys in one database. Each of its two methods returns a bucket that has refused, if any. */
class Fence {
  readonly #transaction: PoolTransaction
  readonly #router: Router
  readonly #local: LocalTransaction
  readonly #keys: readonly { readonly key: CanonicalKey; readonly bucket: number }[]
  /** Sorted, so that all transactions lock them in one order. */
  readonly #buckets: readonly number[]

  constructor(
    transaction: PoolTransaction,
    router: Router,
    local: LocalTransaction,
    keys: readonly CanonicalKey[],
  ) {
    this.#transaction = transaction
    this.#router = router
    this.#local = local
    this.#keys = keys.map((key) => ({ key, bucket: router.bucketOf(key) }))
    this.#buckets = [...new Set(this.#keys.map(({ bucket }) => bucket))].sort((a, b) => a - b)
  }

  /** The database has no work of the transaction yet, so a rollback there releases the locks. */
  async inNewTransaction(): Promise<number | undefined> {
    const local = this.#local
    try {
      const closed = await local.asOwner(async () => {
        const rows = await this.#lock(false)
        return findClosed(this.#buckets, rows) ?? this.#accept(rows)
      })
      if (closed !== undefined) await this.#transaction.discard(local)
      return closed
    } catch (error) {
      await this.#transaction.discard(local)
      throw error
    }
  }

  /** A lock on a frozen or arriving bucket would block the step that this transaction waits for, so it must not keep one. */
  async inOpenTransaction(): Promise<number | undefined> {
    const router = this.#router
    const local = this.#local
    const buckets = this.#buckets
    const { shard } = local
    const view = router.cachedViews(buckets)?.[0]
    if (view?.shard !== shard || !(await router.confirm(view)))
      return buckets.find((bucket) => !router.cachedViews([bucket])) ?? buckets[0]
    if (view.isMoving && shard.dialect.name === 'postgres')
      return local.asOwner(() => this.#lockUnderSavepoint())

    // MySQL cannot release a lock, so another connection tries it first.
    const unlocked = buckets.filter((bucket) => !local.lockedBuckets.has(bucket))
    if (view.isMoving && unlocked.length > 0) {
      const { rows } = await shard.run({ text: lockBucketsSql(shard, unlocked), values: [] })
      const closed = findClosed(unlocked, rows)
      if (closed !== undefined) return closed
    }
    return local.asOwner(() => this.#lockUntilCommit())
  }

  async #lockUnderSavepoint(): Promise<number | undefined> {
    await this.#local.defer('SAVEPOINT holdfast_fence')
    const rows = await this.#lockInSnapshot()
    const closed = findClosed(this.#buckets, rows)
    if (closed !== undefined) {
      await this.#local.run('ROLLBACK TO holdfast_fence; RELEASE holdfast_fence')
      return closed
    }
    await this.#local.run('RELEASE holdfast_fence')
    return this.#accept(rows)
  }

  async #lockUntilCommit(): Promise<undefined> {
    const { shard } = this.#local
    const rows = await this.#lockInSnapshot()
    if (findClosed(this.#buckets, rows) !== undefined) {
      if (rows.some(({ state }) => ['left', 'arriving'].includes(String(state))))
        throw movedError(this.#transaction.context)
      // It was frozen just now, and the lock stays. So end the pause, as any writer may. The mover tries again.
      await this.#local.use((tx) => runSteps(shard.dialect, tx, unfreeze(shard, this.#buckets)))
    }
    return this.#accept(rows)
  }

  async #lockInSnapshot(): Promise<readonly Row[]> {
    const rows = await this.#lock(true)
    // The database holds them all, so this snapshot is older than their arrival.
    if (rows.length < this.#buckets.length) throw movedError(this.#transaction.context)
    return rows
  }

  /** Also gives the guard the keys. @param mayHaveSnapshot the transaction has already run a statement in this database. */
  #lock(mayHaveSnapshot: boolean): Promise<readonly Row[]> {
    const { context, progress } = this.#transaction
    const local = this.#local
    const { shard } = local
    const earlier = [...progress.keys.values()].filter((one) => one.local === local)
    const keys = [...earlier, ...this.#keys].map(({ key }) => key)
    const guard = guardSettings(context.set, shard.dialect, keys, true)
    local.hasGuard = guard.length > 0
    const text = lockBucketsSql(shard, this.#buckets, guard)
    const run = (sql: string) => local.run(sql)
    if (mayHaveSnapshot && shard.dialect.name === 'mysql')
      return withoutSnapshotCheck(text, { run, set: run })
    return run(text)
  }

  /** Records the keys as fenced, and logs the transaction for the mover if their bucket is leaving. */
  async #accept(rows: readonly Row[]): Promise<undefined> {
    const { context, progress } = this.#transaction
    const local = this.#local
    const { shard } = local
    const states = statesOf(rows)
    for (const { key, bucket } of this.#keys) {
      local.lockedBuckets.add(bucket)
      if (states.get(bucket) === 'owned') {
        context.movingBuckets.delete(bucket)
        continue
      }
      context.movingBuckets.add(bucket)
      const moveId = String(rows.find((row) => Number(row.bucket) === bucket)?.move_id)
      const log = logTransaction(this.#router, shard, bucket, key, moveId)
      await local.use((tx) => runSteps(shard.dialect, tx, log))
    }
    for (const { key } of this.#keys) progress.keys.set(keyText(key), { key, local })
  }
}
