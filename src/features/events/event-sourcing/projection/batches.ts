/**
 * The transactions that call the user's code: a batch of commands with the move of the checkpoint, and the commands that a
 * parked key has missed.
 *
 * Only the live copy sends jobs and messages, and only for commands that no live copy has applied. The next copy never
 * passes the live one, so all that it applies is a replay.
 *
 * The transactions are generators that yield whatever must be awaited, so that one text serves asynchronous clients and
 * SQLite's synchronous ones. `parked-keys.ts` explains the rows that record what a parked key has missed.
 */
import { errorText } from '../../../../core/errors/describe-error.ts'
import { isHoldfastError, UnavailableError } from '../../../../core/errors/errors.ts'
import { throwIfRefusal } from '../../../../core/errors/inner-outcome.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { runIsolated } from '../../../../core/runtime/lifecycle/async-context.ts'
import { runAsReplay } from '../../../../core/runtime/lifecycle/calls/replay.ts'
import type { EventMetadata, EventStore, PositionedCommand } from '../event-store.ts'
import { advance, type Checkpoint, type ModelDefinition, tableNames } from './checkpoint-table.ts'
import { canErase, cannotEraseError, noteErasure } from './erasures.ts'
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
import { findRetiredTables } from './tables/table-owners.ts'
import { guardOtherTables } from './tables/write-guard.ts'
import { isThenable, type Steps, type Transactions } from './transactions.ts'
import type { ProjectionOptions } from './types.ts'

export type Source = EventStore<unknown>
export type Callbacks<Tx> = Pick<ProjectionOptions<Tx, unknown, unknown, string>, 'apply' | 'erase'>

export interface Batches {
  /**
   * Applies the first command, and as many of the others as there is time for.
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

/** A batch ends after the command that passes this time. */
const batchMaxMs = 2_000

export function createBatches<Tx>(
  node: HoldfastNode,
  name: string,
  model: ModelDefinition & Callbacks<Tx>,
  { transact, joined }: Transactions<Tx>,
): Batches {
  const { clock } = node.runtime

  /**
   * Calls the user's `apply` and `erase` for the commands, until the batch has taken `batchMaxMs`.
   * @param isReplayed whether a live copy has applied this revision before, so that its jobs and messages are
   * suppressed.
   * @returns the commands that it has applied.
   */
  function* applyInTime(
    { tx, extend }: { readonly tx: Tx; extend(): void },
    copy: Pick<Checkpoint, 'role' | 'generation'>,
    aggregate: string,
    batch: readonly Decoded[],
    isReplayed: (revision: number) => boolean,
  ): Steps<readonly Decoded[]> {
    const names = tableNames(model, copy)
    const guard = guardOtherTables(model, tx as object, Object.values(names))
    const check = copy.role === 'next' ? yield* joined(tx, guard) : undefined
    const endMs = clock.monotonicMs() + batchMaxMs
    const isLate = (): boolean => clock.monotonicMs() >= endMs
    let count = 0
    for (const { command, content } of batch) {
      const { key, revision, id, atMs, isErasure } = command
      const { events, metadata } = content()
      const isRebuild = isReplayed(revision)
      const context = { aggregate, revision, at: new Date(atMs), id, metadata, isRebuild }
      const call = (work: () => unknown): unknown =>
        isRebuild ? runAsReplay(tx as object, () => callUser(work)) : callUser(work)
      if (isErasure) {
        if (!canErase(model)) throw cannotEraseError(name)
        yield call(() => model.erase?.(tx, key, names, context))
      }
      for (const event of events) {
        yield call(() => model.apply(tx, event, key, names, context))
        // A command cannot be split, however many events it has.
        if (isLate()) extend()
      }
      count += 1
      if (isLate()) break
    }
    if (check !== undefined) yield* joined(tx, check)
    return batch.slice(0, count)
  }

  /** @returns a function that reports, after the commit, where rows of the erased keys remain. */
  function* checkErasures(
    tx: Tx,
    role: Checkpoint['role'],
    aggregate: string,
    applied: readonly Decoded[],
  ): Steps<() => void> {
    const erased = role === 'live' ? applied.filter(({ command }) => command.isErasure) : []
    if (erased.length === 0) return () => {}
    yield* joined(tx, noteErasure(model))
    const tables = (yield* joined(tx, findRetiredTables(model))).join(', ')
    if (tables === '') return () => {}
    return () => {
      for (const { command } of erased) {
        const fields = { projection: name, aggregate, key: command.key, tables }
        node.observer.event('projectionErasureIncomplete', fields)
      }
    }
  }

  return {
    async apply(copy, source, commands, hasFailed = false) {
      const batch = await Promise.all(commands.map((command) => decode(source, command)))
      let report = (): void => {}
      const reached = await transact(function* (tx, extend): Steps<Checkpoint | undefined> {
        // This locks the checkpoint. It moves back below if the time runs out.
        let moved = yield* joined(tx, advance(model, copy, source.name, commands.at(-1) ?? copy))
        if (moved === undefined) return undefined
        const before = yield* joined(tx, readParked(model))
        const holding = { copy, aggregate: source.name, hasFailed, nowMs: clock.wallMs() }
        let { due, rows } = holdBack(model, holding, before, batch)
        const isReplayed = () => copy.role === 'next'
        const applied = yield* applyInTime({ tx, extend }, copy, source.name, due, isReplayed)
        const last = applied.at(-1)
        if (last !== undefined && applied.length < due.length) {
          // The time ran out, so the checkpoint and the parked rows must cover only the commands up to `last`.
          rows = holdBack(model, holding, before, batch.slice(0, batch.indexOf(last) + 1)).rows
          moved = yield* joined(tx, advance(model, moved, source.name, last.command))
          if (moved === undefined)
            throw new UnavailableError(`the checkpoint of "${name}" changed inside its transaction`)
        }
        report = yield* checkErasures(tx, copy.role, source.name, applied)
        return { ...moved, hasGaps: yield* joined(tx, writeParked(model, copy, before, rows)) }
      })
      if (reached !== undefined) report()
      return reached
    },
    async fill(seen, source, commands) {
      const batch = await Promise.all(commands.map((command) => decode(source, command)))
      let report = (): void => {}
      const isUnparked = await transact(function* (tx, extend): Steps<boolean> {
        yield* joined(tx, lockSettled(model, seen.role))
        const rows = yield* joined(tx, readParked(model))
        const row = findParked(rows, seen.role, seen)
        if (row?.generation !== seen.generation || row.oldest !== seen.oldest) return false
        const { role, unsent, newest } = row
        const due = batch.filter(({ command }) => command.revision <= newest)
        const isReplayed = (revision: number) => role === 'next' || !unsent || revision < unsent
        const applied = yield* applyInTime({ tx, extend }, row, source.name, due, isReplayed)
        report = yield* checkErasures(tx, role, source.name, applied)
        // The store lacks the commands only after a restore.
        const oldest = (applied.at(-1)?.command.revision ?? newest) + 1
        const rest = { ...row, oldest, unsent: unsent && Math.max(unsent, oldest) }
        const after = replaceRow(rows, row, oldest > newest ? undefined : rest)
        yield* joined(tx, writeParked(model, row, rows, after))
        return oldest > newest
      })
      report()
      return isUnparked
    },
  }
}

interface Holding {
  readonly copy: Checkpoint
  readonly aggregate: string
  readonly hasFailed: boolean
  readonly nowMs: number
}

/**
 * Separates the commands that are due from those of parked keys, which are only noted in the key's row.
 * @returns the commands to apply, and the parked rows as they are once the checkpoint has passed the whole batch.
 */
function holdBack(
  model: ModelDefinition,
  { copy, aggregate, hasFailed, nowMs }: Holding,
  before: readonly ParkedRow[],
  batch: readonly Decoded[],
): { due: readonly Decoded[]; rows: readonly ParkedRow[] } {
  let rows = before
  const due: Decoded[] = []
  for (const decoded of batch) {
    const { key, revision, isErasure } = decoded.command
    const stream = { aggregate, key }
    const own = findParked(rows, copy.role, stream)
    // An erasure makes the skipped commands obsolete, so it is applied and unparks the key.
    const isParked = own !== undefined && !isErasure
    // The next copy must also skip what the live one has not yet sent.
    const isUnsent =
      copy.role === 'next' && lacksRevision(findParked(rows, 'live', stream), revision)
    if (hasFailed || isParked || isUnsent) {
      if (own === undefined && copy.role === 'live') requireRoom(model, rows)
      const row = own ?? newParkedRow(copy, stream, true, nowMs)
      rows = replaceRow(rows, own, withSkipped(row, revision))
    } else {
      if (own !== undefined) rows = replaceRow(rows, own, undefined)
      due.push(decoded)
    }
  }
  return { due, rows }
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
