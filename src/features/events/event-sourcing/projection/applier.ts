/**
 * Applies commands to a copy, and deals with one that fails: it is identified, and then blocks the copy or parks its key.
 */

import { errorFields, errorText } from '../../../../core/errors/describe-error.ts'
import { isHoldfastError, outcomeOf, UnavailableError } from '../../../../core/errors/errors.ts'
import { shorten } from '../../../../core/errors/shorten.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { Outage } from '../../../../core/runtime/lifecycle/outage.ts'
import type { Subscribers } from '../../../../core/runtime/notifier.ts'
import { sleep } from '../../../../core/runtime/sleep.ts'
import type { PositionedCommand } from '../event-store.ts'
import type { Source } from './batches.ts'
import type { Checkpoint, Checkpoints } from './checkpoint-table.ts'
import type { GuardedWork } from './crash-guard.ts'
import { findParked, type ParkedRow, parkedMax, type StreamName } from './parked-keys.ts'
import type { ReadModel } from './read-model.ts'
import { isBusy } from './transactions.ts'

export interface Failure extends StreamName {
  readonly generation: number
  readonly position: number
  readonly revision: number
  readonly id: string
  readonly error: string
}

export interface Projector {
  readonly node: HoldfastNode
  readonly name: string
  readonly version: number
  readonly ttlMs: number
  readonly hasTables: boolean
  /** It has `erase`, or tables to rebuild. */
  readonly canErase: boolean
  readonly parksFailures: boolean
  readonly sources: readonly Source[]
  readonly model: ReadModel
  readonly stopped: AbortSignal
  readonly health: Outage
  /** Gets the live checkpoint whenever this process has moved it. */
  readonly progress: Subscribers<Checkpoint>
  /** The latest failure of each key in this process, by `streamId`. */
  readonly failures: Map<string, Failure>
}

export const streamId = ({ aggregate, key }: StreamName): string => `${aggregate}\0${key}`

/** A swap on MySQL takes about a second at most. Recovery is safe at any time. */
const swapMaxMs = 3_000
const pollMs = 50

/**
 * Waits for a swap in progress, and recovers one whose process may have died.
 * @param pauseMaxMs how long to wait for a swap that a rebuild has only announced.
 */
export async function readSettled(
  { node, model, stopped, health }: Projector,
  pauseMaxMs = 0,
): Promise<Checkpoints> {
  const { clock, timers } = node.runtime
  const startMs = clock.monotonicMs()
  for (let swappingMs = 0; ;) {
    const found = await health.watch(model.checkpoints())
    const { phase } = found.live
    const isPaused =
      phase === 'paused' && model.isOwn(found.live) && clock.monotonicMs() - startMs < pauseMaxMs
    if (phase !== 'swapping' && !isPaused) return found
    swappingMs = phase === 'swapping' ? swappingMs + pollMs : 0
    if (swappingMs >= swapMaxMs) await model.recover()
    else await sleep(timers, pollMs, { signal: stopped, background: isPaused })
  }
}

/**
 * After crashes it applies one command at a time, so that the one that kills the process is identified.
 * @returns the new checkpoint, or `undefined` if another process has moved it. It can be short of the last command.
 */
export async function applyPage(
  projector: Projector,
  from: Checkpoint,
  source: Source,
  commands: readonly PositionedCommand[],
  guarded?: GuardedWork,
): Promise<Checkpoint | undefined> {
  if (commands.length === 0) return from
  if (!guarded?.isCareful) return applyUpToFailure(projector, from, source, commands)
  let copy: Checkpoint | undefined = from
  for (const command of commands) {
    await guarded.name(`command ${command.id} of ${command.key}`)
    copy = await applyUpToFailure(projector, copy, source, [command])
    if (copy === undefined) break
  }
  return copy
}

/** The commands that a copy has yet to pass. */
export function remaining(
  { cursors }: Checkpoint,
  source: Source,
  commands: readonly PositionedCommand[],
): readonly PositionedCommand[] {
  const reached = cursors.get(source.name)?.position ?? 0
  return commands.filter(({ position }) => position > reached)
}

/** The event is sound, and a newer process can apply it. */
export const isTooNew = (error: unknown): boolean =>
  isHoldfastError(error) && error.code === 'format-too-new'

/** Whether the commands themselves may be the cause. */
export const mayBePoison = ({ stopped }: Projector, error: unknown): boolean =>
  !isBusy(error) && !stopped.aborted && outcomeOf(error) !== 'unknown'

/** Halves a batch that fails, so that all commands before a poison event are applied and the event is named. */
async function applyUpToFailure(
  projector: Projector,
  copy: Checkpoint,
  source: Source,
  commands: readonly PositionedCommand[],
): Promise<Checkpoint | undefined> {
  const { observer, runtime } = projector.node
  const labels = { projection: projector.name }
  const [first] = commands as readonly [PositionedCommand]
  if (copy.role === 'live')
    observer.measure('projectionLagMs', Math.max(0, runtime.clock.wallMs() - first.atMs), labels)
  try {
    const moved = await projector.model.apply(copy, source, commands)
    if (moved?.role !== 'live') return moved
    const passed = commands.length - remaining(moved, source, commands).length
    observer.count('projectionCommands', labels, passed)
    projector.progress.notify(moved)
    return moved
  } catch (error) {
    if (!mayBePoison(projector, error)) throw error
    if (commands.length === 1) return parkOrBlock(projector, copy, source, first, error)
    const half = commands.slice(0, commands.length >> 1)
    const moved = await applyUpToFailure(projector, copy, source, half)
    if (moved === undefined || remaining(moved, source, half).length > 0) return moved
    return applyUpToFailure(projector, moved, source, commands.slice(half.length))
  }
}

/** A rebuild passes only keys that are parked already. Otherwise a broken version would swap in empty tables. */
async function parkOrBlock(
  projector: Projector,
  copy: Checkpoint,
  source: Source,
  command: PositionedCommand,
  error: unknown,
): Promise<Checkpoint | undefined> {
  const { model, node } = projector
  const fields = recordFailure(projector, copy, source, command, error)
  let moved: Checkpoint | undefined
  try {
    if (isTooNew(error)) throw error
    const isAutomatic = projector.parksFailures && copy.role === 'live'
    if (!isAutomatic && !findParked(await model.parked(), 'live', fields)) throw error
    moved = await model.apply(copy, source, [command], true)
  } catch (reason) {
    node.observer.event('projectionBlocked', fields)
    throw reason
  }
  if (moved !== undefined) node.observer.event('projectionKeyParked', fields)
  return moved
}

/** @returns the fields of its event. */
function recordFailure(
  { name, failures }: Projector,
  { role, generation }: Pick<Checkpoint, 'role' | 'generation'>,
  source: Source,
  { key, id, position, revision }: PositionedCommand,
  error: unknown,
): StreamName & Readonly<Record<string, unknown>> {
  const stream = { aggregate: source.name, key }
  const text = shorten(errorText(error), 500)
  failures.delete(streamId(stream))
  failures.set(streamId(stream), { ...stream, generation, position, revision, id, error: text })
  // The entry was deleted first, so the map is in the order of the latest failures.
  const [oldest = ''] = failures.keys()
  if (failures.size > parkedMax) failures.delete(oldest)
  return { projection: name, ...stream, id, isRebuild: role === 'next', ...errorFields(error) }
}

/** Applies what a parked key has missed in the copy of `parked`, and unparks it there. A failure is reported and thrown. */
export async function catchUpKey(
  projector: Projector,
  parked: ParkedRow,
  signal: AbortSignal = projector.stopped,
): Promise<void> {
  const { node, name, model, sources } = projector
  const { role, aggregate, key, generation } = parked
  const source = sources.find((candidate) => candidate.name === aggregate)
  let limit = Number.POSITIVE_INFINITY
  for (let row: ParkedRow | undefined = parked; row && source;) {
    signal.throwIfAborted()
    if (row.generation !== generation) {
      throw new UnavailableError(`the projection "${name}" was rebuilt while ${key} was resumed`)
    }
    const page = row.oldest === 0 ? undefined : await source.readKey(key, row.oldest - 1)
    const commands = page?.commands.slice(0, limit) ?? []
    try {
      if (await model.fill(row, source, commands)) break
    } catch (error) {
      const [first] = commands
      if (!mayBePoison(projector, error) || first === undefined) throw error
      // The page is halved until the failing command is alone.
      limit = commands.length >> 1
      if (limit > 0) continue
      if (isTooNew(error)) throw error
      const fields = recordFailure(projector, row, source, first, error)
      node.observer.event(role === 'live' ? 'projectionKeyParked' : 'projectionBlocked', fields)
      throw error
    }
    await sleep(node.runtime.timers, 0)
    row = findParked(await model.parked(), role, parked)
  }
  projector.failures.delete(streamId(parked))
  if (role === 'live')
    node.observer.event('projectionKeyResumed', { projection: name, aggregate, key })
}
