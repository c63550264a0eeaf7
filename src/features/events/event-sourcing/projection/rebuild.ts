/**
 * A rebuild replays into the next copy exactly what the live copy has applied, and then swaps the two. Later events are live
 * events of the new tables, so their jobs and messages are sent once, whether or not an old process is still running.
 */
import {
  CancelledError,
  isHoldfastError,
  OutcomeUnknownError,
  outcomeOf,
} from '../../../../core/errors/errors.ts'
import { exponentialMs } from '../../../../core/runtime/backoff.ts'
import { limitCall } from '../../../../core/runtime/lifecycle/calls/call-limit.ts'
import type { RunningCalls } from '../../../../core/runtime/lifecycle/calls/running-calls.ts'
import { type Outage, trackOutage } from '../../../../core/runtime/lifecycle/outage.ts'
import { anySignal } from '../../../../core/runtime/lifecycle/shared-signal.ts'
import { sleep } from '../../../../core/runtime/sleep.ts'
import type { Cursor, PositionedCommand } from '../event-store.ts'
import {
  applyPage,
  catchUpKey,
  isTooNew,
  mayBePoison,
  type Projector,
  readSettled,
  remaining,
} from './applier.ts'
import { type Checkpoint, type Cursors, origin } from './checkpoint-table.ts'
import type { GuardedWork } from './crash-guard.ts'
import { findResumed } from './parked-keys.ts'
import type { RebuildStart } from './tables/copies.ts'
import { isBusy } from './transactions.ts'

/** `swapped`: the rebuild is complete. `replaced`: another has taken its place. `behind`: more steps are needed. */
type StepResult = 'swapped' | 'replaced' | 'behind'

const retries = { baseMs: 100, capMs: 5_000 }
const blockedRetries = { baseMs: 100, capMs: 30_000 }
/** `rebuild()` gives up after this many consecutive failures, not counting waits for locks. */
const failuresMax = 8
const reportEveryMs = 30_000

/** By positions, of which the live copy may gain more. */
export function rebuildProgress(
  live: Checkpoint,
  next: Checkpoint,
  dormant: Cursors,
): { readonly done: number; readonly total: number; readonly percent: number } {
  let total = 0
  for (const [aggregate, { position }] of next.cursors)
    total += Math.max(position, endOfHistory(live, dormant, aggregate))
  const done = next.position
  return { done, total, percent: total === 0 ? 100 : Math.floor((100 * done) / total) }
}

const endOfHistory = (live: Checkpoint, dormant: Cursors, aggregate: string): number =>
  (live.cursors.get(aggregate) ?? dormant.get(aggregate) ?? origin).position

export function reportRetired({ node, name }: Projector, tables: readonly string[]): void {
  if (tables.length === 0) return
  node.observer.event('projectionTablesRetired', { projection: name, tables: tables.join(', ') })
}

export class Rebuild {
  readonly #projector: Projector
  /** The signal of a caller of `rebuild()`. */
  readonly #caller: AbortSignal | undefined
  readonly #delays: Outage
  /** Set by the first step, which creates the next copy or resumes an existing one. */
  #start: RebuildStart | undefined
  #maySwap = false
  #failures = 0
  #reportedMs = Number.NEGATIVE_INFINITY

  constructor(projector: Projector, caller?: AbortSignal) {
    const { node, name, stopped } = projector
    this.#projector = projector
    this.#caller = caller
    this.#delays = trackOutage(node, {
      task: `rebuild of projection "${name}"`,
      fields: { projection: name },
      failedEvent: 'projectionRebuildDelayed',
      signal: stopped,
    })
  }

  /** Whether the latest step has come as far as the swap. */
  get maySwap(): boolean {
    return this.#maySwap
  }

  /** Applies a page of each aggregate, and swaps if that was the last. */
  async step(guarded?: GuardedWork): Promise<StepResult> {
    const { node, name, version, model } = this.#projector
    const result = await this.#advance(guarded)
    // A swap that found a copy moved is no progress.
    if (result === 'behind' && this.#maySwap) return result
    this.#failures = 0
    this.#delays.recovered()
    if (result !== 'swapped') return result
    model.signature.reset()
    node.observer.event('projectionRebuilt', { projection: name, version })
    return result
  }

  /** Reports a failed step. @returns the pause before the next. */
  delayMs(error: unknown): number {
    this.#failures += 1
    const isBlocked = this.#projector.model.signature.isBlocked() && !isBusy(error)
    const retryMs = exponentialMs(isBlocked ? blockedRetries : retries, this.#failures)
    this.#delays.failed(error, { retryMs })
    return retryMs
  }

  async #advance(guarded: GuardedWork | undefined): Promise<StepResult> {
    const projector = this.#projector
    const { sources, model } = projector
    this.#start ??= await this.#begin()
    const { generation, dormant } = this.#start
    let { live, next } = await readSettled(projector)
    this.#maySwap = false
    if (live.generation >= generation && model.isOwn(live)) return 'swapped'
    if (next?.generation !== generation) return 'replaced'
    await model.signature.renew(next)
    this.#reportProgress(live, next, dormant)
    /** Whether this step brings the next copy level with the live one, for every aggregate. */
    let isComplete = true
    for (const source of sources) {
      const end = endOfHistory(live, dormant, source.name)
      const page = await source.read(next.cursors.get(source.name) ?? origin).catch((error) => {
        if (!isHoldfastError(error) || error.code !== 'corrupt-data') throw error
      })
      if (page === undefined) {
        // The events were restored since this copy was begun.
        this.#start = await this.#begin(generation)
        return 'behind'
      }
      const commands: readonly PositionedCommand[] = page.commands.filter(
        ({ position }) => position <= end,
      )
      // The store ends earlier than the live copy only after a restore.
      isComplete &&= page.isLast || (page.commands.at(-1)?.position ?? end) >= end
      this.#caller?.throwIfAborted()
      next = await this.#applying(generation, applyPage(projector, next, source, commands, guarded))
      if (next === undefined) return 'behind'
      isComplete &&= remaining(next, source, commands).length === 0
    }
    if (!isComplete) return 'behind'
    for (const row of findResumed(await model.parked()))
      await this.#applying(generation, catchUpKey(projector, row))
    this.#caller?.throwIfAborted()
    return this.#swap(live, next)
  }

  /** @param discarded a generation that must not be resumed. */
  async #begin(discarded?: number): Promise<RebuildStart> {
    const { sources, model } = this.#projector
    const { live } = await readSettled(this.#projector)
    const heads = new Map<string, Cursor>()
    for (const source of sources)
      if (!live.cursors.has(source.name)) heads.set(source.name, await source.head())
    return model.beginRebuild({ heads, signature: model.signature.text(), discarded })
  }

  /** If an event fails, this marks the rebuild as blocked, so that it is retried less often. */
  #applying<Result>(generation: number, work: Promise<Result>): Promise<Result> {
    return work.catch(async (error: unknown) => {
      // If this fails too, the cause is an outage, and the caller reports the first error.
      if (mayBePoison(this.#projector, error) && !isTooNew(error))
        await this.#projector.model.signature.block(generation).catch(() => {})
      throw error
    })
  }

  async #swap(live: Checkpoint, next: Checkpoint): Promise<StepResult> {
    const { node, name, model } = this.#projector
    this.#maySwap = true
    const swapped = await model.swap(live, next).catch(async (error: unknown) => {
      // If this fails too, the pause expires.
      if (live.phase === 'paused') await model.unpause(live).catch(() => {})
      throw error
    })
    if (swapped === undefined) return 'behind'
    reportRetired(this.#projector, swapped.retired)
    if (swapped.dropped.length > 0) {
      const objects = swapped.dropped.join(', ')
      node.observer.event('projectionObjectsDropped', { projection: name, objects })
    }
    return 'swapped'
  }

  #reportProgress(live: Checkpoint, next: Checkpoint, dormant: Cursors): void {
    const { node, name, version } = this.#projector
    const nowMs = node.runtime.clock.monotonicMs()
    if (nowMs - this.#reportedMs < reportEveryMs) return
    this.#reportedMs = nowMs
    const fields = { projection: name, version, ...rebuildProgress(live, next, dormant) }
    node.observer.event('projectionRebuildProgressed', fields)
  }
}

/** The method `rebuild`. It needs no lease, and so works on a node that has not started. */
export async function rebuildNow(
  projector: Projector,
  calls: RunningCalls,
  caller: AbortSignal | undefined,
): Promise<void> {
  const { node, name, stopped } = projector
  const signal = caller ? anySignal([stopped, caller]) : stopped
  const subject = `rebuild() of "${name}"`
  const limit = { subject, signal: caller, outcome: 'not-applied' } as const
  const rebuild = new Rebuild(projector, caller)
  /** The error of a swap that may have happened, until a later step shows that it did not. */
  let unknownOutcome: unknown
  try {
    for (let failures = 0, delayMs = 0; ;) {
      await sleep(node.runtime.timers, delayMs, { signal })
      delayMs = 0
      let result: StepResult
      try {
        result = await limitCall(node.runtime, limit, () => calls.run(() => rebuild.step()))
      } catch (error) {
        const isUnknown = outcomeOf(error) === 'unknown' || caller?.aborted
        if (!rebuild.maySwap) unknownOutcome = undefined
        else if (isUnknown) unknownOutcome = error
        if (!isBusy(error)) failures += 1
        const isFinal = outcomeOf(error) === 'invalid' || failures === failuresMax
        if (isFinal || signal.aborted) throw error
        delayMs = rebuild.delayMs(error)
        continue
      }
      if (result === 'swapped') break
      unknownOutcome = undefined
      if (result === 'replaced')
        throw new CancelledError(
          `another rebuild of "${name}" took over, or this one was dropped after it stood still`,
        )
      failures = 0
    }
  } catch (error) {
    if (unknownOutcome === undefined) throw error
    throw new OutcomeUnknownError(`the tables of "${name}" may have been swapped`, {
      cause: unknownOutcome,
    })
  }
  // The rebuild has succeeded, whatever happens to the events that the old tables lacked.
  try {
    await limitCall(node.runtime, limit, () => calls.run(() => applyBacklog(projector, signal)))
  } catch (error) {
    if (!signal.aborted) rebuild.delayMs(error) // reports it
  }
}

/** Brings the live copy up to the commands that are stored now. */
async function applyBacklog(projector: Projector, signal: AbortSignal): Promise<void> {
  for (const source of projector.sources) {
    const head = await source.head()
    while (!signal.aborted) {
      const { live } = await readSettled(projector)
      const cursor = live.cursors.get(source.name) ?? origin
      if (!projector.model.isOwn(live) || cursor.position >= head.position) break
      await applyPage(projector, live, source, (await source.read(cursor)).commands)
      await sleep(projector.node.runtime.timers, 0)
    }
  }
}
