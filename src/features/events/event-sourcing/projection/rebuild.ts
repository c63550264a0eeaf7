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

export interface Rebuild {
  /** Applies a page of each aggregate, and swaps if that was the last. */
  step(guarded?: GuardedWork): Promise<'swapped' | 'replaced' | 'behind'>
  /** Whether the latest step has come as far as the swap. */
  maySwap(): boolean
  /** Reports a failed step. @returns the pause before the next. */
  delayMs(error: unknown): number
}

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

export function createRebuild(projector: Projector, caller?: AbortSignal): Rebuild {
  const { node, name, version, sources, model, stopped } = projector
  const { observer, runtime } = node
  const delays: Outage = trackOutage(node, {
    task: `rebuild of projection "${name}"`,
    fields: { projection: name },
    failedEvent: 'projectionRebuildDelayed',
    signal: stopped,
  })
  let start: RebuildStart | undefined
  let maySwap = false
  let failures = 0
  let reportedMs = Number.NEGATIVE_INFINITY

  async function begin(discarded?: number): Promise<RebuildStart> {
    const { live } = await readSettled(projector)
    const heads = new Map<string, Cursor>()
    for (const source of sources)
      if (!live.cursors.has(source.name)) heads.set(source.name, await source.head())
    return model.beginRebuild({ heads, signature: model.signature.text(), discarded })
  }

  /** Records the failure of an event in the signature. */
  function applying<Result>(generation: number, work: Promise<Result>): Promise<Result> {
    return work.catch(async (error: unknown) => {
      // If this fails too, the cause is an outage, and the caller reports the first error.
      if (mayBePoison(projector, error) && !isTooNew(error))
        await model.signature.block(generation).catch(() => {})
      throw error
    })
  }

  async function step(guarded?: GuardedWork): ReturnType<Rebuild['step']> {
    start ??= await begin()
    const { generation, dormant } = start
    let { live, next } = await readSettled(projector)
    maySwap = false
    if (live.generation >= generation && model.isOwn(live)) return 'swapped'
    if (next?.generation !== generation) return 'replaced'
    await model.signature.renew(next)
    if (runtime.clock.monotonicMs() - reportedMs >= reportEveryMs) {
      reportedMs = runtime.clock.monotonicMs()
      const fields = { projection: name, version, ...rebuildProgress(live, next, dormant) }
      observer.event('projectionRebuildProgressed', fields)
    }
    let isComplete = true
    for (const source of sources) {
      const end = endOfHistory(live, dormant, source.name)
      const page = await source.read(next.cursors.get(source.name) ?? origin).catch((error) => {
        if (!isHoldfastError(error) || error.code !== 'corrupt-data') throw error
      })
      if (page === undefined) {
        // The events were restored since this copy was begun.
        start = await begin(generation)
        return 'behind'
      }
      const commands: readonly PositionedCommand[] = page.commands.filter(
        ({ position }) => position <= end,
      )
      // The store ends earlier than the live copy only after a restore.
      isComplete &&= page.isLast || (page.commands.at(-1)?.position ?? end) >= end
      caller?.throwIfAborted()
      next = await applying(generation, applyPage(projector, next, source, commands, guarded))
      if (next === undefined) return 'behind'
      isComplete &&= remaining(next, source, commands).length === 0
    }
    if (!isComplete) return 'behind'
    for (const row of findResumed(await model.parked()))
      await applying(generation, catchUpKey(projector, row))
    caller?.throwIfAborted()
    maySwap = true
    const swapped = await model.swap(live, next).catch(async (error: unknown) => {
      // If this fails too, the pause expires.
      if (live.phase === 'paused') await model.unpause(live).catch(() => {})
      throw error
    })
    if (swapped === undefined) return 'behind'
    const { dropped, retired } = swapped
    reportRetired(projector, retired)
    if (dropped.length > 0)
      observer.event('projectionObjectsDropped', { projection: name, objects: dropped.join(', ') })
    return 'swapped'
  }

  return {
    async step(guarded) {
      const result = await step(guarded)
      if (result === 'behind' && maySwap) return result
      failures = 0
      delays.recovered()
      if (result !== 'swapped') return result
      model.signature.reset()
      observer.event('projectionRebuilt', { projection: name, version })
      return result
    },
    maySwap: () => maySwap,
    delayMs(error) {
      failures += 1
      const retryMs = exponentialMs(
        model.signature.isBlocked() && !isBusy(error) ? blockedRetries : retries,
        failures,
      )
      delays.failed(error, { retryMs })
      return retryMs
    },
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
  const rebuild = createRebuild(projector, caller)
  let unknownOutcome: unknown
  try {
    for (let failures = 0, delayMs = 0; ; ) {
      await sleep(node.runtime.timers, delayMs, { signal })
      delayMs = 0
      const result = await limitCall(node.runtime, limit, () => calls.run(rebuild.step)).catch(
        (error: unknown) => {
          const isOpen = outcomeOf(error) === 'unknown' || caller?.aborted
          if (!rebuild.maySwap()) unknownOutcome = undefined
          else if (isOpen) unknownOutcome = error
          if (!isBusy(error)) failures += 1
          if (outcomeOf(error) === 'invalid' || failures === failuresMax || signal.aborted)
            throw error
          delayMs = rebuild.delayMs(error)
        },
      )
      if (result === undefined) continue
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
  await limitCall(node.runtime, limit, () =>
    calls.run(() => applyBacklog(projector, signal)),
  ).catch((error: unknown) => signal.aborted || rebuild.delayMs(error))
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
