/**
 * The projector: follows the events into the live copy of a read model, or rebuilds another copy from the first event.
 */
import { errorFields } from '../../errors/describe-error.ts'
import { CancelledError, isHoldfastError, OutcomeUnknownError, outcomeOf } from '../../errors.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { exponentialMs } from '../../runtime/backoff.ts'
import type { Outage } from '../../runtime/lifecycle/outage.ts'
import { notifier } from '../../runtime/notifier.ts'
import { sleep } from '../../runtime/sleep.ts'
import type { Copy } from './checkpoint-table.ts'
import type { GuardedWork } from './crash-guard.ts'
import type { EventStore, PositionedCommand } from './event-store.ts'
import type { ReadModel } from './read-model.ts'

export interface Projector {
  readonly node: HoldfastNode
  readonly name: string
  readonly version: number
  readonly ttlMs: number
  readonly store: Pick<EventStore<unknown>, 'read' | 'listen' | 'positionOf'>
  readonly model: ReadModel
  readonly over: AbortSignal
  readonly health: Outage
  /** Called when the live copy has reached this position. */
  moved(position: number): void
}

/** Change notifications can be lost, and some databases have none. */
const looks = { baseMs: 50, capMs: 1_000 }
const retries = { baseMs: 100, capMs: 5_000 }
/** A rebuild gives up after so many failures in a row. */
const failuresMax = 8

export async function follow(
  projector: Projector,
  isHeld: () => boolean,
  progressed: () => void,
  guarded: GuardedWork,
): Promise<void> {
  const { node, name, version, store, over, health } = projector
  const { timers } = node.runtime
  const wakes = notifier(timers)
  const unlisten = await store.listen(wakes.notify)
  let live: Copy | undefined
  let hasWarned = false
  try {
    for (let emptyLooks = 0; isHeld(); ) {
      wakes.clear()
      live ??= await afterPause(projector)
      if (live.version !== version) {
        await guarded.survived()
        health.recovered()
        const fields = { projection: name, version, stored: live.version }
        if (!hasWarned) node.observer.event('projectionVersionDiffered', fields)
        hasWarned = true
        live = undefined
        await sleep(timers, looks.capMs, { signal: over, background: true })
        continue
      }
      const { commands, isLast } = await health.watch(store.read(live))
      if (guarded.isCareful) live = await applyOneByOne(projector, live, commands, guarded)
      else if (commands.length > 0) live = await applyUpToFailure(projector, live, commands)
      await guarded.survived()
      health.recovered()
      progressed()
      emptyLooks = commands.length > 0 ? 1 : emptyLooks + 1
      if (isLast && live !== undefined) {
        await wakes.wait({
          timeoutMs: exponentialMs(looks, emptyLooks),
          signal: over,
          background: true,
        })
      } else await sleep(timers, 0) // SQLite answers at once, and would hold up the event loop
    }
  } finally {
    unlisten()
  }
}

/** Waits for the swap that a rebuild has announced, but no longer than `ttlMs`: its process may have died. */
async function afterPause({ node, model, ttlMs, over, health }: Projector): Promise<Copy> {
  const { clock, timers } = node.runtime
  const endMs = clock.monotonicMs() + ttlMs
  for (;;) {
    const { live } = await health.watch(model.copies())
    if (!live.isPaused || clock.monotonicMs() >= endMs) return live
    await sleep(timers, looks.baseMs, { signal: over, background: true })
  }
}

/** Used after crashes, so that all commands before the one that kills the process are applied, and that one is identified. */
async function applyOneByOne(
  projector: Projector,
  from: Copy,
  commands: readonly PositionedCommand[],
  guarded: GuardedWork,
): Promise<Copy | undefined> {
  let live: Copy | undefined = from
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
  live: Copy,
  commands: readonly PositionedCommand[],
): Promise<Copy | undefined> {
  const { observer, runtime } = projector.node
  const labels = { projection: projector.name }
  const [first] = commands as readonly [PositionedCommand]
  observer.measure('projectionLagMs', Math.max(0, runtime.clock.wallMs() - first.atMs), labels)
  try {
    const moved = await projector.model.apply(live, commands)
    if (moved === undefined) return undefined
    observer.count('projectionCommands', labels, commands.length)
    projector.moved(moved.position)
    return moved
  } catch (error) {
    const isBusy = isHoldfastError(error) && error.code === 'busy'
    if (isBusy || projector.over.aborted || outcomeOf(error) === 'unknown') throw error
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

export async function rebuild(projector: Projector, signal: AbortSignal): Promise<void> {
  const { node, name, model } = projector
  let generation: number | undefined
  let doubt: unknown

  async function step(): Promise<'swapped' | 'replaced' | 'behind'> {
    generation ??= await model.beginRebuild()
    const { live, next } = await model.copies()
    doubt = undefined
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
    const moved = await model.apply(next, page.commands, page.isLast ? covered : undefined)
    return moved?.role === 'live' ? 'swapped' : 'behind'
  }

  try {
    for (let failures = 0; ; ) {
      await sleep(node.runtime.timers, failures && exponentialMs(retries, failures), { signal })
      const end = await step().catch((error: unknown) => {
        if (outcomeOf(error) === 'unknown') doubt = error
        failures += 1
        if (outcomeOf(error) === 'invalid' || failures === failuresMax) throw error
      })
      if (end === 'swapped') break
      if (end === 'replaced') throw new CancelledError(`another rebuild of "${name}" took over`)
      if (end === 'behind') failures = 0
    }
  } catch (error) {
    if (doubt === undefined) throw error
    throw new OutcomeUnknownError(`the tables of "${name}" may have been swapped`, { cause: doubt })
  }
  node.observer.event('projectionRebuilt', { projection: name, version: projector.version })
}
