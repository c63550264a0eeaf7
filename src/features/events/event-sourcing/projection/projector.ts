/**
 * The projector: the work of the process that holds the lease of its version. It follows the events into the live copy if that
 * has its version. Otherwise it rebuilds, unless a higher version is still running: the highest running version wins.
 *
 * A copy is one set of the projection's tables. Users read the `live` one, and a rebuild fills the `next` one. Each pass of the
 * loop is either a step of `Takeover`, or a round of events followed by the retries of parked keys and a step of the rebuild
 * that an erasure may require.
 */

import { ConfigurationError } from '../../../../core/errors/errors.ts'
import type { LeaseStore } from '../../../../core/ports/lease-store.ts'
import { exponentialMs } from '../../../../core/runtime/backoff.ts'
import { notifier } from '../../../../core/runtime/notifier.ts'
import { sleep } from '../../../../core/runtime/sleep.ts'
import {
  applyPage,
  catchUpKey,
  isTooNew,
  type Projector,
  readSettled,
  remaining,
  streamId,
} from './applier.ts'
import { type Checkpoint, type Checkpoints, origin } from './checkpoint-table.ts'
import type { GuardedWork } from './crash-guard.ts'
import { Rebuild, reportRetired } from './rebuild.ts'
import { isBusy } from './transactions.ts'

/** Change notifications can be lost, and some databases have none. */
const pollBackoff = { baseMs: 50, capMs: 1_000 }
/** An idle projector must notice a swap, too. */
const refreshEveryMs = 5_000
/** Bridges the handover of a lease between two processes of a higher version. */
const absenceMinMs = 2_000
const parkedBackoff = { baseMs: 1_000, capMs: 300_000 }

export const workLease = (name: string, version: number): string => `projection/${name}/${version}`

/** One process of each running version holds it. Unlike the lease for the work, it is not released after a failure. */
export const presenceLease = ({ model }: Projector, version: number): string =>
  `projection-version/${model.storedName()}/${version}`

export async function isRunning(
  projector: Projector,
  leases: Tenure['leases'],
  version: number,
): Promise<boolean> {
  return (await leases.read(presenceLease(projector, version))).length > 0
}

/** What the projector gets for one term of its lease. */
export interface Tenure {
  readonly leases: Pick<LeaseStore, 'read'>
  readonly guarded: GuardedWork
  isHeld(): boolean
  onProgress(): void
}

export async function runProjector(projector: Projector, tenure: Tenure): Promise<void> {
  const { node, sources, model, ttlMs, stopped, health } = projector
  const { timers, clock } = node.runtime
  const { guarded } = tenure
  const wakes = notifier(timers)
  const takeover = new Takeover(projector, tenure)
  const parkedRetries = new ParkedRetries(projector)
  const erasureRebuilds = new ErasureRebuilds(projector, guarded)
  const unlistens: (() => void)[] = []
  /** The checkpoint to go on from. It is unset while the live copy is of another version, or must be read again. */
  let live: Checkpoint | undefined
  let refreshedMs = 0

  async function reportProgress(): Promise<void> {
    await guarded.survived()
    health.recovered()
    tenure.onProgress()
  }

  try {
    for (const source of sources) unlistens.push(await source.listen(wakes.notify))
    for (let emptyPolls = 0; tenure.isHeld();) {
      wakes.clear()
      if (live === undefined || clock.monotonicMs() - refreshedMs >= refreshEveryMs) {
        const found = await readSettled(projector, ttlMs)
        refreshedMs = clock.monotonicMs()
        live = model.isOwn(found.live) ? found.live : undefined
        if (live === undefined) {
          const pauseMs = await takeover.step(found)
          await reportProgress()
          await sleep(timers, pauseMs, { signal: stopped, background: pauseMs > 0 })
          continue
        }
      }
      const round = await applyRound(projector, live, guarded)
      live = round.live
      emptyPolls = round.hadCommands ? 1 : emptyPolls + 1
      if (live?.hasGaps) await parkedRetries.retryDue(live)
      if (live && projector.hasTables) {
        const isRebuilding = await erasureRebuilds.step(live, round.hasErased)
        // The step may have swapped the copies.
        if (isRebuilding) live = undefined
      }
      await reportProgress()
      if (live !== undefined && round.isCaughtUp) {
        const timeoutMs = exponentialMs(pollBackoff, emptyPolls)
        await wakes.wait({ timeoutMs, signal: stopped, background: true })
      } else await sleep(timers, 0) // SQLite answers at once, and would hold up the event loop
    }
  } finally {
    for (const unlisten of unlistens) unlisten()
  }
}

interface Round {
  /** `undefined` if another process has moved the checkpoint. */
  live: Checkpoint | undefined
  hadCommands: boolean
  hasErased: boolean
  isCaughtUp: boolean
}

/** Applies one page of each aggregate to the live copy. */
async function applyRound(
  projector: Projector,
  from: Checkpoint,
  guarded: GuardedWork,
): Promise<Round> {
  const round: Round = { live: from, hadCommands: false, hasErased: false, isCaughtUp: true }
  for (const source of projector.sources) {
    if (round.live === undefined) break
    const cursor = round.live.cursors.get(source.name) ?? origin
    const { commands, isLast } = await projector.health.watch(source.read(cursor))
    round.live = await applyPage(projector, round.live, source, commands, guarded)
    round.hadCommands ||= commands.length > 0
    round.hasErased ||= commands.some(({ isErasure }) => isErasure)
    const isApplied =
      round.live !== undefined && remaining(round.live, source, commands).length === 0
    round.isCaughtUp &&= isLast && isApplied
  }
  return round
}

/** Works towards a live copy of this process's version. */
class Takeover {
  readonly #projector: Projector
  readonly #tenure: Tenure
  #rebuild: Rebuild | undefined
  /** Since when no process of a higher version has been seen. */
  #absentSinceMs: number | undefined
  #hasWarned = false

  constructor(projector: Projector, tenure: Tenure) {
    this.#projector = projector
    this.#tenure = tenure
  }

  /** @returns the pause before the next step. */
  async step(found: Checkpoints): Promise<number> {
    const projector = this.#projector
    const { name, version, model } = projector
    if (found.live.version === version) {
      const followed = [...found.live.cursors.keys()].join(', ') || 'another aggregate'
      throw new ConfigurationError(
        `the read model of the projection "${name}" follows ${followed}; expected a higher version after a change of from, or a call of rebuild()`,
      )
    }
    if (await this.#mustYield(found)) return pollBackoff.capMs
    if (!projector.hasTables) {
      // There is nothing to rebuild, so this version continues at the same checkpoint.
      reportRetired(projector, await model.adopt(found.live))
      this.#reset()
      return 0
    }
    this.#rebuild ??= new Rebuild(projector)
    const rebuild = this.#rebuild
    try {
      const result = await rebuild.step(this.#tenure.guarded)
      if (result !== 'behind') this.#reset()
      return result === 'replaced' ? pollBackoff.capMs : 0
    } catch (error) {
      // A blocked rebuild keeps the lease, because each other process would begin it anew.
      const isBlocked = model.signature.isBlocked() && !isTooNew(error)
      if (isBusy(error) || isBlocked) return rebuild.delayMs(error)
      throw error
    }
  }

  #reset(): void {
    this.#rebuild = undefined
    this.#absentSinceMs = undefined
    this.#hasWarned = false
  }

  /** Whether a copy belongs to a higher version that is running, or was until a moment ago. */
  async #mustYield({ live, next }: Checkpoints): Promise<boolean> {
    const { node, name, version, health } = this.#projector
    const { clock } = node.runtime
    const higher = [live.version, next?.version ?? 0].filter((other) => other > version)
    if (higher.length === 0) return false
    if (!this.#hasWarned) {
      const fields = { projection: name, version, stored: live.version }
      node.observer.event('projectionVersionDiffered', fields)
      this.#hasWarned = true
    }
    const checks = higher.map((other) => isRunning(this.#projector, this.#tenure.leases, other))
    const isPresent = (await health.watch(Promise.all(checks))).includes(true)
    if (isPresent) {
      this.#absentSinceMs = undefined
      return true
    }
    this.#absentSinceMs ??= clock.monotonicMs()
    return clock.monotonicMs() - this.#absentSinceMs < absenceMinMs
  }
}

/** Rebuilds while the live copy can have rows of an erased key. A failure delays only that rebuild. */
class ErasureRebuilds {
  readonly #projector: Projector
  readonly #guarded: GuardedWork
  #rebuild: Rebuild | undefined
  #dueMs = Number.NEGATIVE_INFINITY

  constructor(projector: Projector, guarded: GuardedWork) {
    this.#projector = projector
    this.#guarded = guarded
  }

  /** @returns whether it has taken a step of a rebuild. */
  async step(live: Checkpoint, hasErased: boolean): Promise<boolean> {
    const { node, stopped } = this.#projector
    const { clock } = node.runtime
    if (hasErased && this.#rebuild === undefined) this.#dueMs = Number.NEGATIVE_INFINITY
    if (clock.monotonicMs() < this.#dueMs) return false
    if (!(await this.#isOwed(live))) {
      this.#rebuild = undefined
      this.#dueMs = clock.monotonicMs() + refreshEveryMs
      return false
    }
    this.#rebuild ??= new Rebuild(this.#projector)
    const rebuild = this.#rebuild
    try {
      const result = await rebuild.step(this.#guarded)
      if (result !== 'behind') this.#rebuild = undefined
      return true
    } catch (error) {
      if (stopped.aborted || isTooNew(error)) throw error
      this.#dueMs = clock.monotonicMs() + rebuild.delayMs(error)
      return false
    }
  }

  /**
   * Whether this process should rebuild: a key was erased since the live copy was begun, and no other version is
   * rebuilding.
   */
  async #isOwed(live: Checkpoint): Promise<boolean> {
    const { model } = this.#projector
    if ((await model.unerasedGeneration()) < live.generation) return false
    // The rebuild of another version replaces the rows too, and must not be discarded.
    const { next } = await model.checkpoints()
    return next === undefined || model.isOwn(next)
  }
}

/** Retries the automatically parked keys, each with its own backoff. */
class ParkedRetries {
  readonly #projector: Projector
  /** By `streamId`. */
  #backoffs = new Map<string, { readonly attempts: number; readonly dueMs: number }>()
  #checkedMs = Number.NEGATIVE_INFINITY

  constructor(projector: Projector) {
    this.#projector = projector
  }

  async retryDue({ generation }: Checkpoint): Promise<void> {
    const { node, model } = this.#projector
    const { clock } = node.runtime
    const backoffAfter = (attempts: number) => ({
      attempts,
      dueMs: clock.monotonicMs() + exponentialMs(parkedBackoff, attempts),
    })
    const startMs = clock.monotonicMs()
    if (startMs - this.#checkedMs < parkedBackoff.baseMs) return
    // A new map forgets the keys that are no longer parked.
    const earlier = this.#backoffs
    this.#backoffs = new Map()
    for (const row of await model.parked()) {
      if (row.generation !== generation || !row.isAutomatic) continue
      const backoff = earlier.get(streamId(row)) ?? backoffAfter(1)
      this.#backoffs.set(streamId(row), backoff)
      // Many failing keys must leave time for the others.
      const hasTime = clock.monotonicMs() - startMs < parkedBackoff.baseMs
      if (backoff.dueMs > startMs || !hasTime) continue
      // A failure of an event has been reported, and the projector meets any other itself.
      await catchUpKey(this.#projector, row).catch((error: unknown) => {
        if (isTooNew(error)) throw error
      })
      this.#backoffs.set(streamId(row), backoffAfter(backoff.attempts + 1))
    }
    this.#checkedMs = clock.monotonicMs()
  }
}
