/**
 * The controller of a resharding owns its decision. It claims the shard map and runs the mover until the goal is reached. It
 * rolls back if the resharding is cancelled or cannot succeed, and waits for a database that is down.
 */

import { errorMessage } from '../../errors/describe-error.ts'
import { ConfigurationError, outcomeOf, StoreBusyError } from '../../errors.ts'
import type { End } from '../../ports/durable.ts'
import type { Ownership } from '../../primitives/decision/types.ts'
import { exponentialMs } from '../../runtime/backoff.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import { sleep } from '../../runtime/sleep.ts'
import { setMembers } from '../sharding/broadcast/membership.ts'
import { replicate } from '../sharding/broadcast/replication.ts'
import {
  openMap,
  type ShardMap,
  type ShardSet,
  shardNamed,
  writeMap,
} from '../sharding/shard-map.ts'
import { bucketFinder, type SplitPlan } from '../sharding/split-ranges.ts'
import { type Moved, moveBuckets } from './mover.ts'
import { fenceShards, PauseExceededError } from './mover-fence.ts'
import { moverShard, requireSameDatabase } from './mover-shards.ts'
import { preflight } from './preflight.ts'
import { addParts, retireParents } from './range-split.ts'

export interface ReshardingState {
  readonly format: 1
  readonly databases: readonly string[]
  /** The placement that the caller passed. */
  readonly placement?: string
  readonly pauseMaxMs: number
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

type Own = Ownership<ReshardingState, End>

const groupSizeMax = 16
/** The most consecutive attempts that may exceed `pauseMaxMs`. Each halves the group size. */
const overrunsMax = 10
const backoff = { baseMs: 50, capMs: 5_000 }

export async function controlResharding(
  set: ShardSet,
  own: Own,
  stopping: AbortSignal,
): Promise<void> {
  const { runtime, observer } = set.node
  const lost = new AbortController()
  own.heed(() => own.stopped && lost.abort(own.stopped))
  const signal = AbortSignal.any([stopping, lost.signal])
  const moves = trackOutage(set.node, {
    task: `resharding of "${set.name}"`,
    fields: { name: set.name },
    failedEvent: 'reshardingInterrupted',
    signal,
  })
  let overruns = 0
  let failures = 0

  async function move(claimed: ShardMap, goal: readonly string[]): Promise<Moved> {
    let map = claimed
    const names = new Set([...map.owners, ...goalOf(own.state)])
    for (const name of names) await requireSameDatabase(set, name)
    const shards = await fenceShards(
      await Promise.all([...names].map((name) => moverShard(set, name))),
      () => own.save({ ...own.state, attempts: own.state.attempts + 1 }),
      signal,
    )
    const { split, pauseMaxMs } = own.state
    const isRollback = own.outcome !== undefined
    if (!isRollback) await broadcastTo(set, own, names)
    if (split && !isRollback && !map.splits?.placements.includes(split.placements.at(-1) ?? '')) {
      const { map: current, version } = await openMap(set)
      if (JSON.stringify(current) !== JSON.stringify(map))
        throw new StoreBusyError('the map has changed')
      map = await addParts(shards.values(), map, split)
      await replaceMap(set, own, map, version)
    }
    await retireParents(shards.values(), map, pauseMaxMs)
    return moveBuckets({
      ...{ ...set, shards, goal, isRollback, signal, kinds: map.kinds, pauseMaxMs },
      bucketOf: bucketFinder(set.placement, map.splits),
      ownShard: (name) => shardNamed(set, name),
      groupSize: Math.max(1, groupSizeMax >> overruns),
      async moved(buckets) {
        overruns = 0
        failures = 0
        moves.recovered()
        observer.count('bucketsMoved', { name: set.name }, buckets)
        const bucketsMoved = Math.max(
          0,
          own.state.bucketsMoved + (own.outcome ? -buckets : buckets),
        )
        await own.save({ ...own.state, bucketsMoved })
      },
    })
  }

  async function failed(cause: unknown): Promise<void> {
    const error = errorMessage(cause).slice(0, 500)
    moves.failed(cause)
    if (cause instanceof PauseExceededError) overruns += 1
    const state = { ...own.state, error }
    if (outcomeOf(cause) !== 'invalid' && overruns < overrunsMax) return own.save(state)
    overruns = 0
    if (own.outcome === undefined)
      await own.resolve({ status: 'rolled-back', reason: error }, state)
    else await own.save({ ...state, stuck: state.stuck ?? error })
  }

  while (!signal.aborted) {
    try {
      if (own.outcome === undefined) {
        await move(await claimMap(set, own), goalOf(own.state))
        await own.resolve(committed, own.state)
      }
      await conclude(set, own, move)
      return moves.recovered()
    } catch (error) {
      if (signal.aborted) break
      await failed(error)
      await sleep(runtime.timers, exponentialMs(backoff, ++failures), { signal }).catch(() => {})
    }
  }
  if (own.stopped === undefined) await own.giveUp({ state: own.state, dueInMs: 0 })
}

const goalOf = ({ goal, databases }: ReshardingState): string[] =>
  goal.map((at) => databases[at] ?? '')

async function replaceMap(set: ShardSet, own: Own, map: ShardMap, version: bigint): Promise<void> {
  // This write proves that the decision was still ours after the map was read.
  await own.save(own.state)
  if (!(await writeMap(set, map, version))) throw new StoreBusyError('the map has changed')
}

/** Afterwards these databases have the broadcast tables, and get their changes. */
async function broadcastTo(set: ShardSet, own: Own, names: Iterable<string>): Promise<void> {
  if (set.broadcast.length === 0) return
  const members = [...names]
  const from = await setMembers(set, members, () => own.save(own.state))
  if (from === undefined) return
  await replicate(set, from).catch((error: unknown) => {
    if (own.outcome === undefined || outcomeOf(error) !== 'invalid') throw error
    // A copy that a database rejects must not keep the resharding from ending. Each started process reports it.
    // But a handover must be complete, because the previous source is about to be retired.
    if (!members.includes(from.name)) throw error
  })
}

async function claimMap(set: ShardSet, own: Own): Promise<ShardMap> {
  const { map, version } = await openMap(set)
  if (map.resharding === own.key) return map
  if (map.resharding !== undefined) throw new ConfigurationError(`${map.resharding} is under way`)
  const { goal, split } = own.state
  if (goal.length - (split?.parents.length ?? 0) !== map.owners.length)
    throw new ConfigurationError('another resharding has split ranges since this one began')
  await preflight(set, map, goalOf(own.state))
  const claimed = { ...map, resharding: own.key }
  await replaceMap(set, own, claimed, version)
  return claimed
}

async function conclude(
  set: ShardSet,
  own: Own,
  move: (map: ShardMap, goal: readonly string[]) => Promise<Moved>,
): Promise<void> {
  const outcome = own.outcome as End
  const { map, version } = await openMap(set)
  if (map.resharding === own.key) {
    const isCommitted = outcome.status === 'committed'
    const moved = isCommitted ? undefined : await move(map, own.state.stuck ? [] : map.owners)
    // No database holds a retired bucket.
    const owners = moved
      ? map.owners.map((name, at) => moved.owners[at] ?? name)
      : goalOf(own.state)
    const { stuck, ...state } = own.state
    if (stuck && !moved?.leftover && String(owners) === String(map.owners)) await own.save(state)
    await broadcastTo(set, own, owners)
    await replaceMap(set, own, { ...map, owners, resharding: undefined }, version)
  } else if (map.resharding === undefined) {
    // Writing a new version rejects any claim of an earlier owner that is still in flight.
    await replaceMap(set, own, map, version)
  }
  await own.settle(outcome, own.state)
  set.node.observer.event('reshardingEnded', { name: set.name, ...endOf(outcome, own.state) })
}

export function endOf(outcome: End, state: ReshardingState | null): End {
  if (outcome.status === 'committed') return committed
  if (state?.stuck === undefined) return outcome
  return { status: 'mixed', reason: `${outcome.reason}; the rollback failed: ${state.stuck}` }
}
