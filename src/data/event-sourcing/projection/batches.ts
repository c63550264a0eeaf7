/**
 * The transactions that call the user's code: a batch of commands with the move of the checkpoint, and the commands that a
 * parked key has missed.
 *
 * Only the live copy sends jobs and messages, and only for commands that no live copy has applied. The next copy never
 * passes the live one, so all that it applies is a replay.
 */
import { errorText } from '../../../errors/describe-error.ts'
import { throwIfRefusal } from '../../../errors/inner-outcome.ts'
import { isHoldfastError, UnavailableError } from '../../../errors.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import { runIsolated } from '../../../runtime/lifecycle/async-context.ts'
import { runAsReplay } from '../../../runtime/lifecycle/calls/replay.ts'
import type { EventMetadata, EventStore, PositionedCommand } from '../event-store.ts'
import { advance, type Checkpoint, type ModelDefinition, tableNames } from './checkpoint-table.ts'
import {
  findParked,
  lacksRevision,
  newParkedRow,
  type ParkedRow,
  readParked,
  replaceRow,
  requireRoom,
  writeParked,
} from './parked-keys.ts'
import { lockSettled } from './tables/copies.ts'
import { guardOtherTables } from './tables/write-guard.ts'
import { isThenable, type Steps, type Transactions } from './transactions.ts'
import type { ProjectionOptions } from './types.ts'

export type Source = EventStore<unknown>
export type Callbacks<Tx> = Pick<ProjectionOptions<Tx, unknown, unknown, string>, 'apply' | 'erase'>

export interface Batches {
  /**
   * @param hasFailed parks the key of the one command instead of applying it.
   * @returns the new checkpoint, or `undefined` if another process has moved it.
   */
  apply(
    copy: Checkpoint,
    source: Source,
    commands: readonly PositionedCommand[],
    hasFailed?: boolean,
  ): Promise<Checkpoint | undefined>
  /**
   * Applies the oldest commands that a parked key has missed, and unparks it if none remain. It does nothing if the row has
   * changed. @returns whether this call has unparked the key.
   */
  fill(row: ParkedRow, source: Source, commands: readonly PositionedCommand[]): Promise<boolean>
}

interface Decoded {
  readonly command: PositionedCommand
  /** It throws for a command that cannot be decoded, which matters only if its key is not parked. */
  content(): { readonly events: readonly unknown[]; readonly metadata: EventMetadata }
}

async function decode(source: Source, command: PositionedCommand): Promise<Decoded> {
  try {
    const content = { events: await source.decode(command), metadata: source.metadataOf(command) }
    return { command, content: () => content }
  } catch (error) {
    return {
      command,
      content() {
        throw error
      },
    }
  }
}

export function createBatches<Tx>(
  node: HoldfastNode,
  name: string,
  model: ModelDefinition & Callbacks<Tx>,
  { transact, joined }: Transactions<Tx>,
): Batches {
  function* applyAll(
    tx: Tx,
    copy: Pick<Checkpoint, 'role' | 'generation'>,
    aggregate: string,
    batch: readonly Decoded[],
    isReplayed: (revision: number) => boolean,
  ): Steps<void> {
    const names = tableNames(model, copy)
    const guard = guardOtherTables(model, tx as object, Object.values(names))
    const check = copy.role === 'next' ? yield* joined(tx, guard) : undefined
    for (const { command, content } of batch) {
      const { key, revision, id, atMs, isErasure } = command
      const { events, metadata } = content()
      const isRebuild = isReplayed(revision)
      const context = { aggregate, revision, at: new Date(atMs), id, metadata, isRebuild }
      const call = (work: () => unknown): unknown =>
        isRebuild ? runAsReplay(tx as object, () => callUser(work)) : callUser(work)
      if (isErasure) yield call(() => model.erase?.(tx, key, names, context))
      for (const event of events) yield call(() => model.apply(tx, event, key, names, context))
    }
    if (check !== undefined) yield* joined(tx, check)
  }

  function reportErasures(aggregate: string, applied: readonly Decoded[]): void {
    if (model.erase !== undefined) return
    for (const { command } of applied.filter(({ command }) => command.isErasure)) {
      const fields = { projection: name, aggregate, key: command.key }
      node.observer.event('projectionErasureIgnored', fields)
    }
  }

  return {
    async apply(copy, source, commands, hasFailed = false) {
      const batch = await Promise.all(commands.map((command) => decode(source, command)))
      let applied: readonly Decoded[] = []
      const reached = await transact(function* (tx): Steps<Checkpoint | undefined> {
        const moved = yield* joined(tx, advance(model, copy, source.name, commands.at(-1) ?? copy))
        if (moved === undefined) return undefined
        const before = yield* joined(tx, readParked(model))
        const nowMs = node.runtime.clock.wallMs()
        let rows = before
        applied = batch.filter(({ command }) => {
          const stream = { aggregate: source.name, key: command.key }
          const own = findParked(rows, copy.role, stream)
          // An erasure voids what is waiting. The next copy must also skip what the live one has not yet sent.
          const isHeld =
            hasFailed ||
            (own !== undefined && !command.isErasure) ||
            (copy.role === 'next' &&
              lacksRevision(findParked(rows, 'live', stream), command.revision))
          if (isHeld && own === undefined && copy.role === 'live') requireRoom(model, rows)
          const row = isHeld ? (own ?? newParkedRow(copy, stream, true, nowMs)) : undefined
          if (own ?? row) rows = replaceRow(rows, own, row && withSkipped(row, command.revision))
          return !isHeld
        })
        yield* applyAll(tx, copy, source.name, applied, () => copy.role === 'next')
        return { ...moved, hasGaps: yield* joined(tx, writeParked(model, copy, before, rows)) }
      })
      if (reached?.role === 'live') reportErasures(source.name, applied)
      return reached
    },
    async fill(seen, source, commands) {
      const batch = await Promise.all(commands.map((command) => decode(source, command)))
      let applied: readonly Decoded[] = []
      const isUnparked = await transact(function* (tx): Steps<boolean> {
        yield* joined(tx, lockSettled(model, seen.role))
        const rows = yield* joined(tx, readParked(model))
        const row = findParked(rows, seen.role, seen)
        if (row?.generation !== seen.generation || row.oldest !== seen.oldest) return false
        const { role, unsent, newest } = row
        applied = batch.filter(({ command }) => command.revision <= newest)
        const isReplayed = (revision: number) => role === 'next' || !unsent || revision < unsent
        yield* applyAll(tx, row, source.name, applied, isReplayed)
        // The store lacks the commands only after a restore.
        const oldest = (applied.at(-1)?.command.revision ?? newest) + 1
        const rest = { ...row, oldest, unsent: unsent && Math.max(unsent, oldest) }
        const after = replaceRow(rows, row, oldest > newest ? undefined : rest)
        yield* joined(tx, writeParked(model, row, rows, after))
        return oldest > newest
      })
      if (seen.role === 'live') reportErasures(source.name, applied)
      return isUnparked
    },
  }
}

const withSkipped = (row: ParkedRow, revision: number): ParkedRow => ({
  ...row,
  oldest: row.oldest || revision,
  newest: revision,
  unsent: row.unsent || revision,
})

/** Whatever the user's code throws, the transaction rolls back: the outcome of a call inside it says nothing about the commit. */
function callUser(work: () => unknown): unknown {
  function throwRolledBack(cause: unknown): never {
    if (!isHoldfastError(cause) || cause.outcome !== 'unknown') throw cause
    throw new UnavailableError(`the read model was not changed: ${errorText(cause)}`, { cause })
  }
  try {
    const result = runIsolated(work)
    return isThenable(result)
      ? Promise.resolve(result).then(throwIfRefusal, throwRolledBack)
      : throwIfRefusal(result)
  } catch (cause) {
    return throwRolledBack(cause)
  }
}
