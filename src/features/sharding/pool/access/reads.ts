/**
 * Reads in a transaction of the pool, while a resharding may move buckets. A read must see the rows of each bucket exactly once.
 *
 * A *part* (`LocalTransaction`) is the transaction's work in one database. A *view* (`ShardView`) lists the buckets that one
 * database holds at one version, so equal views are one object. The router has the newest views that it knows, but the snapshot
 * of a part can be older than these. A read therefore takes one of two paths:
 *
 * 1. The parts agree with the router. The read uses the router's views, and confirms afterwards that they were still accurate.
 * 2. They disagree. `readInSnapshots` asks each part which buckets its own snapshot holds.
 *
 * For example, a REPEATABLE READ transaction reads database A, and then bucket 5 moves from A to B. The router now names B, but
 * the snapshot in A still holds the bucket, so the read uses A. If the transaction also has a snapshot in B from after the move,
 * both hold the bucket and the read fails with `movedError`. It also fails if neither does. At READ COMMITTED it is repeated
 * instead, because the next statement gets new snapshots.
 */

import { createPause } from '../../database/fenced-transaction.ts'
import { isHeld, readHoldings, selectHead } from '../../database/ownership.ts'
import type { Shard } from '../../database/shard.ts'
import type { Router, ShardView } from '../../map/router.ts'
import { noSettings } from '../../sql/pool/settings.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import { readBeside, routerIn } from '../deadlocks.ts'
import { movedError } from '../errors.ts'
import type { LocalTransaction } from '../local-transaction.ts'
import type { PoolTransaction } from '../transaction.ts'
import type { ReadScope, ReadShards, ReadTarget } from '../types.ts'
import { describeKey, findClosed, keptMovingError, lockBucketsSql } from './fence.ts'

type Work<Result> = (targets: readonly ReadTarget[]) => Promise<Result>
/** `undefined` asks for another attempt. */
type Attempt<Result> = Promise<{ readonly result: Result } | undefined>

const holds = ({ view }: LocalTransaction, bucket: number) => isHeld(view?.buckets.get(bucket))
const targetOf = (local: LocalTransaction, view = local.view as ShardView): ReadTarget => ({
  view,
  use: (work) => local.use(work),
  useAsOwner: (work) => local.useAsOwner(work),
})
const confirmAll = async (router: Router, views: readonly ShardView[]) =>
  (await Promise.all(views.map((view) => router.confirm(view)))).every(Boolean)

/** Repeats the attempt until it gives a result or the time limit passes. Only the first attempt may use cached views. */
async function withViews<Result>(
  router: Router,
  scope: Exclude<ReadScope, 'any'>,
  attempt: (views: readonly ShardView[], buckets: readonly number[]) => Attempt<Result>,
): Promise<Result> {
  const pause = createPause(router)
  for (let isFirst = true; !pause.isOver(); isFirst = false) {
    const buckets = scope === 'all' ? router.allBuckets() : scope.map(router.bucketOf)
    let views = isFirst ? router.cachedViews(buckets) : undefined
    views ??= await router.locate(buckets).catch(async (error: unknown) => {
      const hasNewMap = await router.reload(error)
      if (!hasNewMap) throw error
      return undefined
    })
    const done = views && (await attempt(views, buckets))
    if (done) return done.result
  }
  throw keptMovingError(router)
}

/**
 * Chooses the part for a statement that any database can answer. It prefers parts that are open, and skips a database that is
 * down.
 * @param isForBroadcast whether the statement reads broadcast tables. It then needs the source of the transaction's own
 * broadcast, if there is one, and otherwise a database that owns buckets.
 */
export async function anyLocal(
  transaction: PoolTransaction,
  isForBroadcast = false,
): Promise<LocalTransaction> {
  const { context, progress, locals } = transaction
  const owners = isForBroadcast ? context.open.current?.owners : undefined
  const [writer] = progress.writers
  if (isForBroadcast && progress.broadcast) return progress.broadcast.local
  if (writer && !isForBroadcast) return writer
  let failure: unknown
  for (const shard of new Set([...locals.keys(), context.home, ...context.set.shards.values()])) {
    try {
      if (owners?.includes(shard.name) !== false) return await transaction.localOf(shard)
    } catch (error) {
      failure ??= error
    }
  }
  throw failure
}

export function readInTransaction(transaction: PoolTransaction, shared: Router): ReadShards {
  const router = routerIn(transaction, shared)
  return async (scope, work) => {
    if (scope === 'any' || scope.length === 0) {
      const local = await anyLocal(transaction, true)
      return work([targetOf(local, local.view ?? (await viewInSnapshot(local, [])))])
    }
    // `holdBuckets` may roll back all parts, which is harmless only before the transaction has done anything.
    let isFirst = transaction.locals.size === 0
    return withViews(router, scope, async (views, buckets) => {
      if (isFirst) {
        const areHeld = await holdBuckets(transaction, router, views, buckets)
        if (!areHeld) return undefined
        isFirst = false
      }
      const shards = views.map(({ shard }) => shard)
      // Whether the snapshots of the transaction have the buckets where these views have them.
      const isCurrent = () =>
        [...transaction.locals.values()].every((local) => {
          if (shards.includes(local.shard)) return views.includes(local.view as ShardView)
          return !buckets.some((bucket) => holds(local, bucket))
        })
      const locals: LocalTransaction[] = []
      if (isCurrent()) for (const shard of shards) locals.push(await transaction.localOf(shard))
      await requireSerializable(transaction, scope)
      // The check is repeated, because a part that has just begun may have got a newer view from the router.
      if (!isCurrent()) return readInSnapshots(transaction, views, buckets, work)
      // With this mark, `fenceKeys` notices a later write to a key that has moved away from the snapshot that was read.
      for (const local of locals) local.hasReadShards = true
      const result = await work(locals.map((local) => targetOf(local)))
      return (await confirmAll(router, views)) ? { result } : undefined
    })
  }
}

async function requireSerializable(
  transaction: PoolTransaction,
  scope: Exclude<ReadScope, 'any'>,
): Promise<void> {
  if ((await transaction.isolation()) !== 'serializable') return
  if (scope !== 'all') return transaction.bind(scope.map(describeKey))
  throw unsupportedSql(
    'A SERIALIZABLE transaction cannot read all shards, because no database would see all its conflicts',
    'Name the shard key in each statement, or use a lower isolation level',
  )
}

/**
 * REPEATABLE READ is the default on MySQL, where programs expect no serialization failure. So during a resharding, the first read
 * of a transaction takes shared locks that keep its buckets in place, as a write does.
 * @returns `false` if the views are stale or a bucket is being handed over. The caller must then locate the buckets again.
 */
async function holdBuckets(
  transaction: PoolTransaction,
  router: Router,
  views: readonly ShardView[],
  buckets: readonly number[],
): Promise<boolean> {
  if (transaction.context.engine !== 'mysql' || transaction.characteristics.readOnly) return true
  if (!(await confirmAll(router, views))) return false
  for (const { shard, buckets: held } of views.filter(({ isMoving }) => isMoving)) {
    const local = await transaction.localOf(shard)
    if (!(await transaction.keepsSnapshot())) break
    const own = buckets.filter((bucket) => isHeld(held.get(bucket)))
    const closed = findClosed(own, await local.run(lockBucketsSql(shard, own)))
    for (const bucket of own) local.lockedBuckets.add(bucket)
    if (closed === undefined) continue
    // MySQL releases a lock only with its transaction, and the lock would block the move that this read now waits for.
    for (const begun of [...transaction.locals.values()]) await transaction.discard(begun)
    await createPause(router).whileFrozen(shard, closed)
    return false
  }
  return true
}

/**
 * Sets `local.view` to the view that the part's own snapshot has, and returns it.
 * @param known views that spare the query for the buckets if one has the same version.
 */
function viewInSnapshot(local: LocalTransaction, known: readonly ShardView[]): Promise<ShardView> {
  const { shard } = local
  const run: Shard['run'] = (statement) => local.use((tx) => shard.dialect.run(tx, statement))
  return local.asOwner(async () => {
    const version = Number((await run(selectHead(shard))).rows[0]?.version)
    const same = [...known, local.view].find(
      (view) => view?.shard === shard && view.version === version,
    )
    if (same) {
      local.view = same
    } else {
      const holdings = await readHoldings({ ...shard, run })
      local.view = { ...holdings, shard, validUntilMs: Number.NEGATIVE_INFINITY }
    }
    return local.view
  })
}

/**
 * Reads each bucket from the one part whose snapshot holds it. It begins a new part only for a bucket that no open part holds.
 */
async function readInSnapshots<Result>(
  transaction: PoolTransaction,
  views: readonly ShardView[],
  buckets: readonly number[],
  work: Work<Result>,
): Attempt<Result> {
  const isNeeded = (local: LocalTransaction) =>
    local.view !== undefined || views.some(({ shard }) => shard === local.shard)
  const locals = [...transaction.locals.values()].filter(isNeeded)
  const holdersOf = (bucket: number) => locals.filter((local) => holds(local, bucket))
  for (const local of locals) await viewInSnapshot(local, views)
  for (const view of views) {
    const isMissing = (bucket: number) =>
      isHeld(view.buckets.get(bucket)) && holdersOf(bucket).length === 0
    if (transaction.locals.has(view.shard) || !buckets.some(isMissing)) continue
    const local = await transaction.localOf(view.shard)
    await viewInSnapshot(local, views)
    locals.push(local)
  }
  const holders = buckets.map(holdersOf)
  if (holders.some(({ length }) => length !== 1)) {
    if (await transaction.keepsSnapshot()) throw movedError(transaction.context)
    return undefined
  }
  const chosen = [...new Set(holders.flat())]
  const result = await work(chosen.map((local) => targetOf(local)))
  for (const local of chosen) {
    local.hasReadShards = true
    // At READ COMMITTED, buckets may have moved during the read.
    const before = local.view
    const after = await viewInSnapshot(local, [])
    if (after !== before) return undefined
  }
  return { result }
}

/**
 * Reads the rows that a write would see. On MySQL a write sees the newest rows, but a plain read at REPEATABLE READ sees the
 * snapshot. So this reads *beside* the transaction, on other connections. In a database where the transaction has written, it
 * uses the transaction's own part, because no other connection sees those writes.
 * @param purpose selects a variant:
 * - `primary` does just that.
 * - `keys` uses both connections where the transaction has written, so it misses no row, but a row can appear twice.
 * - `unique` also reads beside a transaction of Postgres that keeps a snapshot, because a unique index ignores snapshots.
 */
export function readNewest(
  transaction: PoolTransaction,
  router: Router,
  purpose: 'primary' | 'keys' | 'unique',
): ReadShards {
  const { context, locals } = transaction
  const isPostgres = context.engine === 'postgres'
  async function isBeside(): Promise<boolean> {
    if (purpose === 'unique') return transaction.keepsSnapshot()
    return !isPostgres && (await transaction.isolation()) === 'repeatable read'
  }
  const outside = (view: ShardView): ReadTarget => ({
    view,
    use: (work) => readBeside(transaction, view.shard, work),
    useAsOwner: (work) => readBeside(transaction, view.shard, work, noSettings),
  })
  return async (scope, work) => {
    if (scope === 'any' || scope.length === 0 || !(await isBeside()))
      return readInTransaction(transaction, router)(scope, work)
    return withViews(router, scope, async (views) => {
      const own = views.flatMap((view) => {
        const local = locals.get(view.shard)
        return local && transaction.progress.writers.has(local) ? [targetOf(local, view)] : []
      })
      const others = views.filter(
        (view) => purpose === 'keys' || !own.some((target) => target.view === view),
      )
      // Buckets have come or gone since a writing part got its view, so its snapshot may not hold those that the router expects.
      const isStale = own.some(({ view }) => locals.get(view.shard)?.view !== view)
      if (isStale && purpose === 'primary')
        return { result: await readInTransaction(transaction, router)(scope, work) }
      const result = await work([...others.map(outside), ...own])
      return (await confirmAll(router, views)) ? { result } : undefined
    })
  }
}
