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
import type { Shard } from '../database/shard.ts'
import { getShard, openMap, type ShardMap, type ShardSet, writeMap } from '../map/shard-map.ts'
import { bucketFinder, type SplitPlan } from '../map/split-ranges.ts'
import { settleMigrations } from '../migrate/recovery.ts'
import { recoverAbandoned } from '../pool/commit/branches.ts'
import { type MoveResult, moveBuckets } from './mover.ts'
import { fenceShards, PauseExceededError } from './mover-fence.ts'
import { openMoverShard, requireSameDatabase } from './mover-shards.ts'
import { preflight } from './preflight.ts'
import { Progress, type RowProgress } from './progress.ts'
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

/** Runs while this process owns the decision. */
export class Controller {
  readonly #set: ShardSet
  readonly #ownership: Owned
  /** Aborts when the node stops or the decision is lost. */
  readonly #signal: AbortSignal
  readonly #outage: ReturnType<typeof trackOutage>
  readonly #progress: Progress
  /** The attempts that have exceeded `pauseMaxMs` since a group last moved. */
  #overruns = 0
  /** All attempts that have failed since then. */
  #failures = 0

  constructor(set: ShardSet, ownership: Owned, stopping: AbortSignal) {
    const lost = new AbortController()
    ownership.heed(() => ownership.stopped && lost.abort(ownership.stopped))
    this.#set = set
    this.#ownership = ownership
    this.#signal = anySignal([stopping, lost.signal])
    this.#outage = trackOutage(set.node, {
      task: `resharding of "${set.name}"`,
      fields: { name: set.name },
      failedEvent: 'reshardingInterrupted',
      signal: this.#signal,
    })
    const id = ownership.key.slice(`resharding/${set.name}/`.length)
    this.#progress = new Progress(set.node, { name: set.name, id }, ownership.state, (rows) =>
      ownership.save({ ...ownership.state, ...rows }),
    )
  }

  run(): Promise<void> {
    return this.#attemptUntilEnded().finally(() => this.#progress.stop())
  }

  async #attemptUntilEnded(): Promise<void> {
    const ownership = this.#ownership
    const signal = this.#signal
    while (!signal.aborted) {
      try {
        await untilAborted(recoverAbandoned(this.#set, signal), signal)
        if (ownership.outcome === undefined) {
          const map = await this.#claimMap()
          await this.#move(map, goalOf(ownership.state))
          await ownership.resolve(committed, ownership.state)
        }
        await this.#conclude()
        this.#outage.recovered()
        return
      } catch (error) {
        if (signal.aborted) break
        await this.#onFailure(error)
        const delayMs = exponentialMs(backoff, this.#failures)
        await sleep(this.#set.node.runtime.timers, delayMs, { signal }).catch(() => {})
      }
    }
    if (ownership.stopped === undefined)
      await ownership.giveUp({ state: ownership.state, dueInMs: 0 })
  }

  /** Checks that the resharding can succeed, and names it in the map, which keeps out other reshardings and migrations. */
  async #claimMap(): Promise<ShardMap> {
    const set = this.#set
    const signal = this.#signal
    const { key, state } = this.#ownership
    const { map, version } = await openMap(set)
    const goal = goalOf(state)
    const settle = () => untilAborted(settleMigrations(set, [...map.owners, ...goal]), signal)
    if (map.resharding === key) {
      await settle()
      return map
    }
    if (map.resharding !== undefined) throw new ConfigurationError(`${map.resharding} is under way`)
    const { split, ignoreUnknownStandbys } = state
    if (goal.length - (split?.parents.length ?? 0) !== map.owners.length)
      throw new ConfigurationError('another resharding has split ranges since this one began')

    const lastMigration = await settle()
    await preflight(set, map, goal, split, { signal, ignoreUnknownStandbys })
    const claimed = { ...map, resharding: key }
    await this.#replaceMap(claimed, version)
    // After an error, the next attempt reports it.
    const isUnchanged = await settle().then(
      (now) => now === lastMigration,
      () => false,
    )
    if (isUnchanged) return claimed
    await this.#replaceMap(map, (await openMap(set)).version)
    throw new StoreBusyError('a migration may have changed the schema since it was checked')
  }

  /** One attempt of the mover, forward or back. */
  async #move(claimed: ShardMap, goal: readonly string[]): Promise<MoveResult> {
    const set = this.#set
    const ownership = this.#ownership
    const names = new Set([...claimed.owners, ...goalOf(ownership.state)])
    for (const name of names) await requireSameDatabase(set, name)
    const opened = await Promise.all([...names].map((name) => openMoverShard(set, name)))
    const shards = await fenceShards(
      opened.map((shard) => this.#progress.watch(shard)),
      () => ownership.save(nextAttempt(ownership.state)),
      this.#signal,
    )
    const { pauseMaxMs, ignoreUnknownStandbys } = ownership.state
    const isRollback = ownership.outcome !== undefined
    let map = claimed
    if (!isRollback) {
      await this.#broadcastTo([...names])
      map = await this.#splitRanges(claimed, shards.values())
    }
    await retireParents(shards.values(), map, pauseMaxMs)
    return moveBuckets({
      ...set,
      shards,
      goal,
      isRollback,
      signal: this.#signal,
      progress: this.#progress,
      kinds: map.kinds,
      pauseMaxMs,
      ignoreUnknownStandbys,
      bucketOf: bucketFinder(set.placement, map.splits),
      appShard: (name) => getShard(set, name),
      groupSize: Math.max(1, groupSizeMax >> this.#overruns),
      onMoved: (buckets) => this.#onMoved(buckets),
    })
  }

  /** @returns the map with the new buckets, which an earlier attempt may have added. */
  async #splitRanges(map: ShardMap, shards: Iterable<Shard>): Promise<ShardMap> {
    const { split } = this.#ownership.state
    if (!split || map.splits?.placements.includes(split.placements.at(-1) ?? '')) return map
    const { map: current, version } = await openMap(this.#set)
    if (JSON.stringify(current) !== JSON.stringify(map))
      throw new StoreBusyError('the map has changed')
    const withChildren = await addChildBuckets(shards, map, split)
    await this.#replaceMap(withChildren, version)
    return withChildren
  }

  async #onMoved(buckets: number): Promise<void> {
    const ownership = this.#ownership
    this.#overruns = 0
    this.#failures = 0
    this.#outage.recovered()
    this.#progress.onMoved()
    this.#set.node.observer.count('bucketsMoved', { name: this.#set.name }, buckets)
    const isRollback = ownership.outcome !== undefined
    const bucketsMoved = Math.max(
      0,
      ownership.state.bucketsMoved + (isRollback ? -buckets : buckets),
    )
    await ownership.save({ ...ownership.state, ...this.#progress.rows, bucketsMoved })
  }

  /** A failure that a retry cannot fix turns a move into a rollback, and makes a rollback leave each bucket where it is. */
  async #onFailure(cause: unknown): Promise<void> {
    const ownership = this.#ownership
    const error = shorten(errorMessage(cause), 500)
    const isOverrun = cause instanceof PauseExceededError
    this.#outage.failed(cause)
    this.#progress.onFailed(error, isOverrun)
    this.#failures += 1
    if (isOverrun) this.#overruns += 1
    const state = { ...ownership.state, error }
    const mayRetry = outcomeOf(cause) !== 'invalid' && this.#overruns < overrunsMax
    if (mayRetry) return ownership.save(state)
    this.#overruns = 0
    if (ownership.outcome === undefined)
      await ownership.resolve({ status: 'rolled-back', reason: error }, state)
    else await ownership.save({ ...state, stuck: state.stuck ?? error })
  }

  /** Carries out the outcome, releases the map, and settles the decision. */
  async #conclude(): Promise<void> {
    const set = this.#set
    const ownership = this.#ownership
    const outcome = ownership.outcome as End
    const { map, version } = await openMap(set)
    if (map.resharding === ownership.key) {
      const isCommitted = outcome.status === 'committed'
      const owners = isCommitted ? goalOf(ownership.state) : await this.#rollBack(map)
      await this.#broadcastTo(owners)
      await this.#replaceMap({ ...map, owners, resharding: undefined }, version)
    } else if (map.resharding === undefined) {
      // Writing a new version rejects any claim of an earlier owner that is still in flight.
      await this.#replaceMap(map, version)
    }
    await ownership.settle(outcome, ownership.state)
    const end = toEnd(outcome, ownership.state)
    set.node.observer.event('reshardingEnded', { name: set.name, ...end })
  }

  /** @returns the owner of each bucket afterwards. */
  async #rollBack(map: ShardMap): Promise<string[]> {
    const ownership = this.#ownership
    const moved = await this.#move(map, ownership.state.stuck ? [] : map.owners)
    // No database holds a retired bucket.
    const owners = map.owners.map((name, at) => moved.owners[at] ?? name)
    const { stuck, ...state } = ownership.state
    const isRestored = !moved.leftover && String(owners) === String(map.owners)
    if (stuck && isRestored) await ownership.save(state)
    return owners
  }

  /** Afterwards these databases have the broadcast tables, and get their changes. */
  async #broadcastTo(members: string[]): Promise<void> {
    const set = this.#set
    const ownership = this.#ownership
    if (set.broadcast.length === 0) return
    const from = await setMembers(set, members, () => ownership.save(ownership.state))
    if (from === undefined) return
    await replicate(set, from).catch((error: unknown) => {
      if (ownership.outcome === undefined || outcomeOf(error) !== 'invalid') throw error
      // A copy that a database rejects must not keep the resharding from ending. Each started process reports it.
      // But a handover must be complete, because the previous source is about to be retired.
      if (!members.includes(from.name)) throw error
    })
  }

  async #replaceMap(map: ShardMap, version: bigint): Promise<void> {
    // This write proves that the decision was still ours after the map was read.
    await this.#ownership.save(this.#ownership.state)
    const isWritten = await writeMap(this.#set, map, version)
    if (!isWritten) throw new StoreBusyError('the map has changed')
  }
}

/** An older mover that continued its own resharding after this one would leave the row counts outdated. */
function nextAttempt(state: ReshardingState): ReshardingState {
  const tables = [...new Set([...state.needs.tables, ...moverAbilities])]
  return { ...state, needs: { ...state.needs, tables }, attempts: state.attempts + 1 }
}

const goalOf = ({ goal, databases }: ReshardingState): string[] =>
  goal.map((at) => databases[at] ?? '')

export function toEnd(outcome: End, state: ReshardingState | null): End {
  if (outcome.status === 'committed') return committed
  if (state?.stuck === undefined) return outcome
  return { status: 'mixed', reason: `${outcome.reason}; the rollback failed: ${state.stuck}` }
}
