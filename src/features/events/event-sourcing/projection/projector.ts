/**
 * The projector: the work of the process that holds the lease of its version. It follows the events into the live copy if that
 * has its version. Otherwise it rebuilds, unless a higher version is still running: the highest running version wins.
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
import { createRebuild, type Rebuild, reportRetired } from './rebuild.ts'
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
  const takeOver = createTakeover(projector, tenure)
  const retryParked = createParkedRetries(projector)
  const rebuildErased = createErasureRebuilds(projector, guarded)
  const unlistens: (() => void)[] = []
  let live: Checkpoint | undefined
  let refreshedMs = 0
  try {
    for (const source of sources) unlistens.push(await source.listen(wakes.notify))
    for (let emptyPolls = 0; tenure.isHeld(); ) {
      wakes.clear()
      if (live === undefined || clock.monotonicMs() - refreshedMs >= refreshEveryMs) {
        const found = await readSettled(projector, ttlMs)
        refreshedMs = clock.monotonicMs()
        live = model.isOwn(found.live) ? found.live : undefined
        if (live === undefined) {
          const pauseMs = await takeOver(found)
          await guarded.survived()
          health.recovered()
          tenure.onProgress()
          await sleep(timers, pauseMs, { signal: stopped, background: pauseMs > 0 })
          continue
        }
      }
      let isIdle = true
      let hasErased = false
      emptyPolls += 1
      for (const source of sources) {
        const page = await health.watch(source.read(live.cursors.get(source.name) ?? origin))
        live = await applyPage(projector, live, source, page.commands, guarded)
        if (page.commands.length > 0) emptyPolls = 1
        hasErased ||= page.commands.some(({ isErasure }) => isErasure)
        isIdle &&=
          page.isLast && live !== undefined && remaining(live, source, page.commands).length === 0
        if (live === undefined) break
      }
      if (live?.hasGaps) await retryParked(live)
      if (live && projector.hasTables && (await rebuildErased(live, hasErased))) {
        live = undefined
        isIdle = false
      }
      await guarded.survived()
      health.recovered()
      tenure.onProgress()
      if (isIdle) {
        const timeoutMs = exponentialMs(pollBackoff, emptyPolls)
        await wakes.wait({ timeoutMs, signal: stopped, background: true })
      } else await sleep(timers, 0) // SQLite answers at once, and would hold up the event loop
    }
  } finally {
    for (const unlisten of unlistens) unlisten()
  }
}

/** Returns a function that takes one step towards a live copy of this version, and returns the pause before the next. */
function createTakeover(
  projector: Projector,
  { leases, guarded }: Tenure,
): (found: Checkpoints) => Promise<number> {
  const { node, name, version, model, health } = projector
  const { clock } = node.runtime
  let rebuild: Rebuild | undefined
  let absentSinceMs: number | undefined
  let hasWarned = false

  async function mustYield({ live, next }: Checkpoints): Promise<boolean> {
    const higher = [live.version, next?.version ?? 0].filter((other) => other > version)
    if (higher.length > 0 && !hasWarned) {
      const fields = { projection: name, version, stored: live.version }
      node.observer.event('projectionVersionDiffered', fields)
      hasWarned = true
    }
    if (higher.length === 0) return false
    const checks = higher.map((other) => isRunning(projector, leases, other))
    const isPresent = (await health.watch(Promise.all(checks))).includes(true)
    absentSinceMs = isPresent ? undefined : (absentSinceMs ?? clock.monotonicMs())
    return absentSinceMs === undefined || clock.monotonicMs() - absentSinceMs < absenceMinMs
  }

  return async (found) => {
    if (found.live.version === version) {
      throw new ConfigurationError(
        `the read model of the projection "${name}" follows ${[...found.live.cursors.keys()].join(', ') || 'another aggregate'}; expected a higher version after a change of from, or a call of rebuild()`,
      )
    }
    if (await mustYield(found)) return pollBackoff.capMs
    let result: string | undefined
    if (projector.hasTables) {
      rebuild ??= createRebuild(projector)
      try {
        result = await rebuild.step(guarded)
      } catch (error) {
        // A blocked rebuild keeps the lease, because each other process would begin it anew.
        if (isBusy(error) || (model.signature.isBlocked() && !isTooNew(error)))
          return rebuild.delayMs(error)
        throw error
      }
    } else reportRetired(projector, await model.adopt(found.live))
    if (result === 'behind') return 0
    rebuild = undefined
    absentSinceMs = undefined
    hasWarned = false
    return result === 'replaced' ? pollBackoff.capMs : 0
  }
}

/**
 * Returns a function that takes one step of a rebuild if the live copy can have rows of an erased key, and says whether it did.
 * A failure delays only that rebuild.
 */
function createErasureRebuilds(
  projector: Projector,
  guarded: GuardedWork,
): (live: Checkpoint, hasErased: boolean) => Promise<boolean> {
  const { node, model, stopped } = projector
  const { clock } = node.runtime
  let rebuild: Rebuild | undefined
  let dueMs = Number.NEGATIVE_INFINITY

  async function isOwed(live: Checkpoint): Promise<boolean> {
    if ((await model.unerasedGeneration()) < live.generation) return false
    // The rebuild of another version replaces the rows too, and must not be discarded.
    const { next } = await model.checkpoints()
    return next === undefined || model.isOwn(next)
  }

  return async (live, hasErased) => {
    if (hasErased && rebuild === undefined) dueMs = Number.NEGATIVE_INFINITY
    if (clock.monotonicMs() < dueMs) return false
    if (!(await isOwed(live))) {
      rebuild = undefined
      dueMs = clock.monotonicMs() + refreshEveryMs
      return false
    }
    const running = rebuild ?? createRebuild(projector)
    rebuild = running
    try {
      if ((await running.step(guarded)) !== 'behind') rebuild = undefined
      return true
    } catch (error) {
      if (stopped.aborted || isTooNew(error)) throw error
      dueMs = clock.monotonicMs() + running.delayMs(error)
      return false
    }
  }
}

/** Returns a function that retries the automatically parked keys whose backoff is over. */
function createParkedRetries(projector: Projector): (live: Checkpoint) => Promise<void> {
  const { clock } = projector.node.runtime
  let backoffs = new Map<string, { readonly attempts: number; readonly dueMs: number }>()
  let checkedMs = Number.NEGATIVE_INFINITY
  const after = (attempts: number) => ({
    attempts,
    dueMs: clock.monotonicMs() + exponentialMs(parkedBackoff, attempts),
  })
  return async ({ generation }) => {
    if (clock.monotonicMs() - checkedMs < parkedBackoff.baseMs) return
    const startMs = clock.monotonicMs()
    const earlier = backoffs
    backoffs = new Map()
    for (const row of await projector.model.parked()) {
      if (row.generation !== generation || !row.isAutomatic) continue
      const backoff = earlier.get(streamId(row)) ?? after(1)
      backoffs.set(streamId(row), backoff)
      // Many failing keys must leave time for the others.
      const hasTime = clock.monotonicMs() - startMs < parkedBackoff.baseMs
      if (backoff.dueMs > startMs || !hasTime) continue
      // A failure of an event has been reported, and the projector meets any other itself.
      await catchUpKey(projector, row).catch((error: unknown) => {
        if (isTooNew(error)) throw error
      })
      backoffs.set(streamId(row), after(backoff.attempts + 1))
    }
    checkedMs = clock.monotonicMs()
  }
}
