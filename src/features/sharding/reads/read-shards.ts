/**
 * Reads outside a transaction. A result counts only if its shard held the same buckets throughout; otherwise the whole read runs
 * again. A move therefore neither hides nor duplicates a row.
 */

import { isHoldfastError, outcomeOf } from '../../../core/errors/errors.ts'
import { timeoutExecutor } from '../../../core/resilience/timeout.ts'
import { selectHead } from '../database/ownership.ts'
import { inEnvelope, type Steps, shardError } from '../database/shard.ts'
import type { Router, ShardView } from '../map/router.ts'
import type { ReadScope, ReadShards, ReadTarget } from '../pool/types.ts'
import type { ReplicaReads } from '../read-write-split/replica-reads.ts'
import { isTableRebuilt } from './rebuilt-tables.ts'
import { repeatRead } from './repeat-read.ts'

export interface ReadOptions {
  readonly signal?: AbortSignal | undefined
  /** Never a replica. */
  readonly isPrimary?: boolean
  /** Throws the client's own errors, and has no time limit for a statement. */
  readonly isForPool?: boolean
}

type Work<Result> = (connection: unknown) => Promise<Result>

/** Ends an attempt whose view was stale. */
class StaleView extends Error {
  override readonly message = 'the buckets of a database have changed'
}

/** The database that last answered for the scope `any`. */
const preferred = new WeakMap<Router, string>()

/** Each database with one of its buckets. The others are listed only if the preferred one fails. */
function* candidates(router: Router): Generator<readonly [shard: string, bucket: number]> {
  const { owners } = router
  const last = preferred.get(router) ?? ''
  const bucket = router.allBuckets().findLast((at) => owners[at] === last)
  if (bucket !== undefined) yield [last, bucket]
  const bucketAt = new Map(router.allBuckets().map((at) => [owners[at] ?? '', at]))
  yield* [...bucketAt].filter(([shard]) => shard !== last)
}

export function readShards(router: Router, options: ReadOptions = {}): ReadShards {
  const { signal } = options

  async function attempt<Result>(
    buckets: readonly number[],
    work: (targets: readonly ReadTarget[]) => Promise<Result>,
    isRepeat: boolean,
  ): Promise<Result> {
    const cached = isRepeat ? undefined : router.cachedViews(buckets)
    const views = cached ?? (await router.locate(buckets, signal))
    return work(views.map((view) => createTarget(router, view, options, isRepeat)))
  }

  async function attemptAny<Result>(
    work: (targets: readonly ReadTarget[]) => Promise<Result>,
    isRepeat: boolean,
  ): Promise<Result> {
    let failure: unknown
    for (const [shard, bucket] of candidates(router)) {
      try {
        const result = await attempt([bucket], work, isRepeat)
        preferred.set(router, shard)
        return result
      } catch (error) {
        if (isStale(error) || isFinal(error) || isInvalid(error)) throw error
        failure ??= error
      }
    }
    throw failure
  }

  const bucketsOf = (scope: Exclude<ReadScope, 'any'>): readonly number[] =>
    scope === 'all' ? router.allBuckets() : scope.map(router.bucketOf)

  // A database that fails may have been retired.
  const canRepeat = (error: unknown): boolean | Promise<boolean> =>
    isStale(error) || (!isFinal(error) && router.reload(error))

  return (scope, work) => {
    if (scope === 'any' || scope.length === 0)
      return repeatRead(router, (isRepeat) => attemptAny(work, isRepeat), canRepeat)
    return repeatRead(router, (isRepeat) => attempt(bucketsOf(scope), work, isRepeat), canRepeat)
  }
}

const isStale = (error: unknown): boolean => error instanceof StaleView || isTableRebuilt(error)
const isFinal = (error: unknown): boolean =>
  isHoldfastError(error) && ['cancelled', 'limit-exceeded'].includes(error.code)
const isInvalid = (error: unknown): boolean => outcomeOf(shardError('', error)) === 'invalid'

function createTarget(
  router: Router,
  view: ShardView,
  { signal, isPrimary, isForPool }: ReadOptions,
  isRepeat: boolean,
): ReadTarget {
  const { shard } = view

  /** Returns `undefined` if the server is not at the version of the view. */
  async function atVersion<Result>(connection: unknown, work: Work<Result>) {
    const { rows } = await shard.dialect.run(connection, selectHead(shard))
    if (Number(rows[0]?.version) !== view.version) return undefined
    return { result: await work(connection) }
  }

  const inSnapshot = <Result>(connection: unknown, work: Work<Result>) =>
    inEnvelope(shard, connection, 'REPEATABLE READ', () => atVersion(connection, work))

  async function onPrimary<Result>(work: Work<Result>, isSnapshot: boolean): Promise<Result> {
    const options = { signal, isForPool, isAutocommit: !isSnapshot }
    if (!isSnapshot) return shard.use(work, options)
    const done = await shard.use((connection) => inSnapshot(connection, work), options)
    if (done === undefined) throw new StaleView()
    return done.result
  }

  /** The lease does not cover lag, so a replica must have reached the view's version, and the primary must still be at it. */
  function onReplica<Result>(connection: unknown, work: Work<Result>, isSnapshot: boolean) {
    const run = () => (isSnapshot ? inSnapshot : atVersion)(connection, work)
    const { node, timeoutMs } = router.set
    return isForPool ? run() : timeoutExecutor(node.runtime, { timeoutMs }).execute(run)
  }

  function onAnyServer<Result>(replicas: ReplicaReads, work: Work<Result>, isSnapshot: boolean) {
    const reading = replicas.read({
      signal,
      onReplica: (connection) => onReplica(connection, work, isSnapshot),
      onPrimary: () => onPrimary(work, isSnapshot),
    })
    return reading.catch((error: unknown) => {
      throw isForPool || error instanceof StaleView ? error : shardError(shard.name, error)
    })
  }

  async function use<Result>(work: Work<Result>, isSnapshot = false): Promise<Result> {
    const replicas = isPrimary || isRepeat ? undefined : shard.replicas
    // A snapshot costs more, but it lets a query finish even if it takes longer than the time between two moves.
    if ((isRepeat || isSnapshot) && !replicas && shard.dialect.name !== 'sqlite')
      return onPrimary(work, true)
    const result = await (replicas
      ? onAnyServer(replicas, work, isSnapshot)
      : shard.use(work, { signal, isForPool, isAutocommit: true }))
    // Within the view's lease the answer is synchronous, and needs no await.
    const confirmed = router.confirm(view)
    if (confirmed === true || (await confirmed)) return result
    throw new StaleView()
  }

  async function read<Result>(steps: Steps<Result>): Promise<Result> {
    const done = await shard.read(stepsAtVersion(view, steps), signal)
    if (done === undefined) throw new StaleView()
    return done.result
  }

  return shard.dialect.name === 'sqlite' ? { view, use, read } : { view, use }
}

function* stepsAtVersion<Result>(
  { shard, version }: ShardView,
  steps: Steps<Result>,
): Steps<{ readonly result: Result } | undefined> {
  const { rows } = yield selectHead(shard)
  if (Number(rows[0]?.version) !== version) return undefined
  return { result: yield* steps }
}
