/**
 * The projector: follows the events into the live copy of a read model, or rebuilds another copy from the first event.
 */

import { errorFields } from '../../../errors/describe-error.ts'
import { CancelledError, isHoldfastError, OutcomeUnknownError, outcomeOf } from '../../../errors.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import { exponentialMs } from '../../../runtime/backoff.ts'
import { limitCall } from '../../../runtime/lifecycle/calls/call-limit.ts'
import type { RunningCalls } from '../../../runtime/lifecycle/calls/running-calls.ts'
import type { Outage } from '../../../runtime/lifecycle/outage.ts'
import { anySignal } from '../../../runtime/lifecycle/shared-signal.ts'
import { notifier } from '../../../runtime/notifier.ts'
import { sleep } from '../../../runtime/sleep.ts'
import type { EventStore, PositionedCommand } from '../event-store.ts'
import type { Checkpoint } from './checkpoint-table.ts'
import type { GuardedWork } from './crash-guard.ts'
import type { ReadModel } from './read-model.ts'

export interface Projector {
  readonly node: HoldfastNode
  readonly name: string
  readonly version: number
  readonly ttlMs: number
  readonly store: Pick<EventStore<unknown>, 'read' | 'listen' | 'positionOf'>
  readonly model: ReadModel
  readonly stopped: AbortSignal
  readonly health: Outage
  /** Called when the live copy has reached this position. */
  onAdvanced(position: number): void
}

/** Change notifications can be lost, and some databases have none. */
const pollBackoff = { baseMs: 50, capMs: 1_000 }
const retries = { baseMs: 100, capMs: 5_000 }
/** A rebuild gives up after this many consecutive failures. */
const failuresMax = 8

export async function runProjector(
  projector: Projector,
  isHeld: () => boolean,
  onProgress: () => void,
  guarded: GuardedWork,
): Promise<void> {
  const { node, name, version, store, stopped, health } = projector
  const { timers } = node.runtime
  const wakes = notifier(timers)
  const unlisten = await store.listen(wakes.notify)
  let live: Checkpoint | undefined
  let hasWarned = false
  try {
    for (let emptyPolls = 0; isHeld(); ) {
      wakes.clear()
      live ??= await waitWhilePaused(projector)
      if (live.version !== version) {
        await guarded.survived()
        health.recovered()
        const fields = { projection: name, version, stored: live.version }
        if (!hasWarned) node.observer.event('projectionVersionDiffered', fields)
        hasWarned = true
        live = undefined
        await sleep(timers, pollBackoff.capMs, { signal: stopped, background: true })
        continue
      }
      const { commands, isLast } = await health.watch(store.read(live))
      if (guarded.isCareful) live = await applyOneByOne(projector, live, commands, guarded)
      else if (commands.length > 0) live = await applyUpToFailure(projector, live, commands)
      await guarded.survived()
      health.recovered()
      onProgress()
      emptyPolls = commands.length > 0 ? 1 : emptyPolls + 1
      if (isLast && live !== undefined) {
        await wakes.wait({
          timeoutMs: exponentialMs(pollBackoff, emptyPolls),
          signal: stopped,
          background: true,
        })
      } else await sleep(timers, 0) // SQLite answers at once, and would hold up the event loop
    }
  } finally {
    unlisten()
  }
}

/** Waits for the swap that a rebuild has announced, but no longer than `ttlMs`: its process may have died. */
async function waitWhilePaused({
  node,
  model,
  ttlMs,
  stopped,
  health,
}: Projector): Promise<Checkpoint> {
  const { clock, timers } = node.runtime
  const endMs = clock.monotonicMs() + ttlMs
  for (;;) {
    const { live } = await health.watch(model.checkpoints())
    if (!live.isPaused || clock.monotonicMs() >= endMs) return live
    await sleep(timers, pollBackoff.baseMs, { signal: stopped, background: true })
  }
}

/** Used after crashes, so that all commands before the one that kills the process are applied, and that one is identified. */
async function applyOneByOne(
  projector: Projector,
  from: Checkpoint,
  commands: readonly PositionedCommand[],
  guarded: GuardedWork,
): Promise<Checkpoint | undefined> {
  let live: Checkpoint | undefined = from
  for (const command of commands) {
    await guarded.name(`command ${command.id} of ${command.key}`)
    live = await applyUpToFailure(projector, live, [command])
    if (live === undefined) break
  }
  return live
}

/** Halves a batch that fails, so that all commands before a poison event are applied and the event is named. */
async function applyUpToFailure(
  projector: Projector,
  live: Checkpoint,
  commands: readonly PositionedCommand[],
): Promise<Checkpoint | undefined> {
  const { observer, runtime } = projector.node
  const labels = { projection: projector.name }
  const [first] = commands as readonly [PositionedCommand]
  observer.measure('projectionLagMs', Math.max(0, runtime.clock.wallMs() - first.atMs), labels)
  try {
    const moved = await projector.model.apply(live, commands)
    if (moved === undefined) return undefined
    observer.count('projectionCommands', labels, commands.length)
    projector.onAdvanced(moved.position)
    return moved
  } catch (error) {
    const isBusy = isHoldfastError(error) && error.code === 'busy'
    if (isBusy || projector.stopped.aborted || outcomeOf(error) === 'unknown') throw error
    if (commands.length === 1) {
      const { key, id } = first
      observer.event('projectionBlocked', { ...labels, key, id, ...errorFields(error) })
      throw error
    }
    const half = commands.length >> 1
    const moved = await applyUpToFailure(projector, live, commands.slice(0, half))
    return moved && applyUpToFailure(projector, moved, commands.slice(half))
  }
}

export async function rebuild(
  projector: Projector,
  calls: RunningCalls,
  caller: AbortSignal | undefined,
): Promise<void> {
  const { node, name, model, stopped } = projector
  const signal = caller ? anySignal([stopped, caller]) : stopped
  const limit = {
    subject: `rebuild() of "${name}"`,
    signal: caller,
    outcome: 'not-applied',
  } as const
  let maySwap = false
  let generation: number | undefined
  let unknownOutcome: unknown

  async function step(): Promise<'swapped' | 'replaced' | 'behind'> {
    maySwap = false
    generation ??= await model.beginRebuild()
    const { live, next } = await model.checkpoints()
    unknownOutcome = undefined
    if (live.generation >= generation && live.version === projector.version) return 'swapped'
    if (next?.generation !== generation) return 'replaced'
    const page = await projector.store.read(next).catch((error: unknown) => {
      if (!isHoldfastError(error) || error.code !== 'corrupt-data') throw error
    })
    if (page === undefined) {
      // The events were restored since this copy was begun.
      generation = await model.beginRebuild(generation)
      return 'behind'
    }
    // The last page covers everything that the live copy had before the read, except what a restore has removed.
    const covered = Math.max(live.position, (page.commands.at(-1) ?? next).position)
    caller?.throwIfAborted()
    maySwap = page.isLast
    const moved = await model.apply(next, page.commands, page.isLast ? covered : undefined)
    return moved?.role === 'live' ? 'swapped' : 'behind'
  }

  try {
    for (let failures = 0; ; ) {
      await sleep(node.runtime.timers, failures && exponentialMs(retries, failures), { signal })
      const result = await limitCall(node.runtime, limit, () => calls.run(step)).catch(
        (error: unknown) => {
          if (outcomeOf(error) === 'unknown' || (maySwap && caller?.aborted)) unknownOutcome = error
          failures += 1
          if (outcomeOf(error) === 'invalid' || failures === failuresMax) throw error
        },
      )
      if (result === 'swapped') break
      if (result === 'replaced') throw new CancelledError(`another rebuild of "${name}" took over`)
      if (result === 'behind') failures = 0
    }
  } catch (error) {
    if (unknownOutcome === undefined) throw error
    throw new OutcomeUnknownError(`the tables of "${name}" may have been swapped`, {
      cause: unknownOutcome,
    })
  }
  node.observer.event('projectionRebuilt', { projection: name, version: projector.version })
}
