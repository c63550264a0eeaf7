/**
 * The controller of a resharding owns its decision. It claims the shard map and runs the mover until the goal is reached. It
 * rolls back if the resharding is cancelled or cannot succeed, and waits for a database that is down.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { ConfigurationError, outcomeOf, StoreBusyError } from '../../../core/errors/errors.ts'
import { shorten } from '../../../core/errors/shorten.ts'
import type { End } from '../../../core/ports/durable.ts'
import type { Ownership } from '../../../core/primitives/decision/types.ts'
import { exponentialMs } from '../../../core/runtime/backoff.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { setMembers } from '../broadcast/membership.ts'
import { replicate } from '../broadcast/replication.ts'
import { getShard, openMap, type ShardMap, type ShardSet, writeMap } from '../map/shard-map.ts'
import { bucketFinder, type SplitPlan } from '../map/split-ranges.ts'
import { settleMigrations } from '../migrate/recovery.ts'
import { recoverAbandoned } from '../pool/commit/branches.ts'
import { type MoveResult, moveBuckets } from './mover.ts'
import { fenceShards, PauseExceededError } from './mover-fence.ts'
import { openMoverShard, requireSameDatabase } from './mover-shards.ts'
import { preflight } from './preflight.ts'
import { type RowProgress, trackProgress, watchShard } from './progress.ts'
import { addChildBuckets, retireParents } from './range-split.ts'

export interface ReshardingState extends RowProgress {
  readonly format: 1
  readonly databases: readonly string[]
  /** The placement that the caller passed. */
  readonly placement?: string
  readonly pauseMaxMs: number
  readonly ignoreUnknownStandbys?: true
  /** For each bucket, its index in `databases`. */
  readonly goal: readonly number[]
  /** Only a process that has all of these may be the mover. */
  readonly needs: {
    readonly databases: readonly string[]
    readonly tables: readonly string[]
    readonly moverDatabases?: readonly string[]
  }
  /** The ranges that are split first. `goal` has their buckets. */
  readonly split?: SplitPlan
  readonly bucketsToMove: number
  /** For display: a crash can lose the count of one group. */
  readonly bucketsMoved: number
  readonly attempts: number
  readonly error?: string
  /** Why the rollback has failed. */
  readonly stuck?: string
}

export const committed: End = { status: 'committed', results: undefined }

/**
 * Stored among the required tables, so that only a process with these abilities takes over.
 */
export const moverAbilities: readonly string[] = [
  'a mover that verifies',
  'a mover that counts',
  'a mover that reads the row log',
]

type Owned = Ownership<ReshardingState, End>

const groupSizeMax = 16
/** The most consecutive attempts that may exceed `pauseMaxMs`. Each halves the group size. */
const overrunsMax = 10
const backoff = { baseMs: 50, capMs: 5_000 }

export async function controlResharding(
  set: ShardSet,
  ownership: Owned,
  stopping: AbortSignal,
): Promise<void> {
  const { runtime, observer } = set.node
  const lost = new AbortController()
  ownership.heed(() => ownership.stopped && lost.abort(ownership.stopped))
  const signal = anySignal([stopping, lost.signal])
  const outage = trackOutage(set.node, {
    task: `resharding of "${set.name}"`,
    fields: { name: set.name },
    failedEvent: 'reshardingInterrupted',
    signal,
  })
  const id = ownership.key.slice(`resharding/${set.name}/`.length)
  const progress = trackProgress(set.node, { name: set.name, id }, ownership.state, (rows) =>
    ownership.save({ ...ownership.state, ...rows }),
  )
  let overruns = 0
  let failures = 0

  async function move(claimed: ShardMap, goal: readonly string[]): Promise<MoveResult> {
    let map = claimed
    const names = new Set([...map.owners, ...goalOf(ownership.state)])
    for (const name of names) await requireSameDatabase(set, name)
    const opened = await Promise.all([...names].map((name) => openMoverShard(set, name)))
    const shards = await fenceShards(
      opened.map((shard) => watchShard(progress, shard)),
      () => ownership.save(nextAttempt(ownership.state)),
      signal,
    )
    const { split, pauseMaxMs, ignoreUnknownStandbys } = ownership.state
    const isRollback = ownership.outcome !== undefined
    if (!isRollback) await broadcastTo(set, ownership, names)
    if (split && !isRollback && !map.splits?.placements.includes(split.placements.at(-1) ?? '')) {
      const { map: current, version } = await openMap(set)
      if (JSON.stringify(current) !== JSON.stringify(map))
        throw new StoreBusyError('the map has changed')
      map = await addChildBuckets(shards.values(), map, split)
      await replaceMap(set, ownership, map, version)
    }
    await retireParents(shards.values(), map, pauseMaxMs)
    return moveBuckets({
      ...set,
      shards,
      goal,
      isRollback,
      signal,
      progress,
      kinds: map.kinds,
      pauseMaxMs,
      ignoreUnknownStandbys,
      bucketOf: bucketFinder(set.placement, map.splits),
      appShard: (name) => getShard(set, name),
      groupSize: Math.max(1, groupSizeMax >> overruns),
      async onMoved(buckets) {
        overruns = 0
        failures = 0
        outage.recovered()
        progress.onMoved()
        observer.count('bucketsMoved', { name: set.name }, buckets)
        const bucketsMoved = Math.max(
          0,
          ownership.state.bucketsMoved + (ownership.outcome ? -buckets : buckets),
        )
        await ownership.save({ ...ownership.state, ...progress.rows, bucketsMoved })
      },
    })
  }

  async function onFailure(cause: unknown): Promise<void> {
    const error = shorten(errorMessage(cause), 500)
    outage.failed(cause)
    progress.onFailed(error, cause instanceof PauseExceededError)
    if (cause instanceof PauseExceededError) overruns += 1
    const state = { ...ownership.state, error }
    if (outcomeOf(cause) !== 'invalid' && overruns < overrunsMax) return ownership.save(state)
    overruns = 0
    if (ownership.outcome === undefined)
      await ownership.resolve({ status: 'rolled-back', reason: error }, state)
    else await ownership.save({ ...state, stuck: state.stuck ?? error })
  }

  async function attemptUntilEnded(): Promise<void> {
    while (!signal.aborted) {
      try {
        await untilAborted(recoverAbandoned(set, signal), signal)
        if (ownership.outcome === undefined) {
          await move(await claimMap(set, ownership, signal), goalOf(ownership.state))
          await ownership.resolve(committed, ownership.state)
        }
        await conclude(set, ownership, move)
        return outage.recovered()
      } catch (error) {
        if (signal.aborted) break
        await onFailure(error)
        await sleep(runtime.timers, exponentialMs(backoff, ++failures), { signal }).catch(() => {})
      }
    }
    if (ownership.stopped === undefined)
      await ownership.giveUp({ state: ownership.state, dueInMs: 0 })
  }

  await attemptUntilEnded().finally(progress.stop)
}

/** An older mover that continued its own resharding after this one would leave the row counts outdated. */
function nextAttempt(state: ReshardingState): ReshardingState {
  const tables = [...new Set([...state.needs.tables, ...moverAbilities])]
  return { ...state, needs: { ...state.needs, tables }, attempts: state.attempts + 1 }
}

const goalOf = ({ goal, databases }: ReshardingState): string[] =>
  goal.map((at) => databases[at] ?? '')

async function replaceMap(
  set: ShardSet,
  ownership: Owned,
  map: ShardMap,
  version: bigint,
): Promise<void> {
  // This write proves that the decision was still ours after the map was read.
  await ownership.save(ownership.state)
  if (!(await writeMap(set, map, version))) throw new StoreBusyError('the map has changed')
}

/** Afterwards these databases have the broadcast tables, and get their changes. */
async function broadcastTo(
  set: ShardSet,
  ownership: Owned,
  names: Iterable<string>,
): Promise<void> {
  if (set.broadcast.length === 0) return
  const members = [...names]
  const from = await setMembers(set, members, () => ownership.save(ownership.state))
  if (from === undefined) return
  await replicate(set, from).catch((error: unknown) => {
    if (ownership.outcome === undefined || outcomeOf(error) !== 'invalid') throw error
    // A copy that a database rejects must not keep the resharding from ending. Each started process reports it.
    // But a handover must be complete, because the previous source is about to be retired.
    if (!members.includes(from.name)) throw error
  })
}

async function claimMap(set: ShardSet, ownership: Owned, signal: AbortSignal): Promise<ShardMap> {
  const { map, version } = await openMap(set)
  const settle = () =>
    untilAborted(settleMigrations(set, [...map.owners, ...goalOf(ownership.state)]), signal)
  if (map.resharding === ownership.key) return settle().then(() => map)
  if (map.resharding !== undefined) throw new ConfigurationError(`${map.resharding} is under way`)
  const { goal, split, ignoreUnknownStandbys } = ownership.state
  if (goal.length - (split?.parents.length ?? 0) !== map.owners.length)
    throw new ConfigurationError('another resharding has split ranges since this one began')
  const position = await settle()
  await preflight(set, map, goalOf(ownership.state), split, { signal, ignoreUnknownStandbys })
  const claimed = { ...map, resharding: ownership.key }
  await replaceMap(set, ownership, claimed, version)
  const isUnchanged = await settle().then(
    (now) => now === position,
    () => false,
  ) // the next attempt reports the error
  if (!isUnchanged) {
    await replaceMap(set, ownership, map, (await openMap(set)).version)
    throw new StoreBusyError('a migration may have changed the schema since it was checked')
  }
  return claimed
}

async function conclude(
  set: ShardSet,
  ownership: Owned,
  move: (map: ShardMap, goal: readonly string[]) => Promise<MoveResult>,
): Promise<void> {
  const outcome = ownership.outcome as End
  const { map, version } = await openMap(set)
  if (map.resharding === ownership.key) {
    const isCommitted = outcome.status === 'committed'
    const moved = isCommitted ? undefined : await move(map, ownership.state.stuck ? [] : map.owners)
    // No database holds a retired bucket.
    const owners = moved
      ? map.owners.map((name, at) => moved.owners[at] ?? name)
      : goalOf(ownership.state)
    const { stuck, ...state } = ownership.state
    if (stuck && !moved?.leftover && String(owners) === String(map.owners))
      await ownership.save(state)
    await broadcastTo(set, ownership, owners)
    await replaceMap(set, ownership, { ...map, owners, resharding: undefined }, version)
  } else if (map.resharding === undefined) {
    // Writing a new version rejects any claim of an earlier owner that is still in flight.
    await replaceMap(set, ownership, map, version)
  }
  await ownership.settle(outcome, ownership.state)
  set.node.observer.event('reshardingEnded', { name: set.name, ...toEnd(outcome, ownership.state) })
}

export function toEnd(outcome: End, state: ReshardingState | null): End {
  if (outcome.status === 'committed') return committed
  if (state?.stuck === undefined) return outcome
  return { status: 'mixed', reason: `${outcome.reason}; the rollback failed: ${state.stuck}` }
}
