/**
 * The read model of a projection: applies a batch of events and moves the checkpoint in one transaction.
 */

import { describeError, errorText } from '../../../errors/describe-error.ts'
import { throwIfRefusal } from '../../../errors/inner-outcome.ts'
import {
  ConfigurationError,
  CorruptDataError,
  InvalidArgumentError,
  isHoldfastError,
  UnavailableError,
} from '../../../errors.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import type { Database, Transaction, TransactionPart } from '../../../ports/transaction.ts'
import { join } from '../../../primitives/join/join.ts'
import { runAlone } from '../../../primitives/join/run-alone.ts'
import { runIsolated } from '../../../runtime/lifecycle/async-context.ts'
import { openOnce } from '../../../runtime/lifecycle/open-once.ts'
import { ensureSchema } from '../../../runtime/migrations/sql-target.ts'
import type { EventStore, PositionedCommand } from '../event-store.ts'
import {
  advance,
  type Checkpoint,
  crashMarkName,
  createLive,
  createNext,
  findCheckpoint,
  lockLive,
  type ModelDefinition,
  pauseLive,
  projectionSchema,
  selectCheckpoints,
  swap,
  tableNames,
  writeCrashMark,
} from './checkpoint-table.ts'
import type { CrashMarks } from './crash-guard.ts'
import { inheritObjects, restoreIndexNames } from './tables/table-objects.ts'
import {
  findOtherOwners,
  requireOwnTables,
  resolveCheckpointPath,
  type TableOwner,
} from './tables/table-owners.ts'
import { guardOtherTables } from './tables/write-guard.ts'

export interface ReadModelOptions<Tx, Event> extends ModelDefinition {
  readonly store: EventStore<Event>
  readonly into: Database<Tx>
  readonly ttlMs: number
  /** The `path` that it had before a rename. */
  readonly formerPath: string | undefined
  /** Aborting rolls back the current transaction. */
  readonly aborted: AbortSignal
  apply(tx: Tx, event: Event, key: string, tables: Readonly<Record<string, string>>): unknown
}

export interface ReadModel {
  readonly crashMarks: CrashMarks
  checkpoints(): Promise<{ readonly live: Checkpoint; readonly next: Checkpoint | undefined }>
  /** @param discarded a generation that must not be continued. @returns the generation that is built. */
  beginRebuild(discarded?: number): Promise<number>
  /**
   * @param swapUpTo makes this copy the live one unless that has passed this position, so that readers never go back in time.
   * @returns the new checkpoint, or `undefined` if another process has moved it.
   */
  apply(
    checkpoint: Checkpoint,
    commands: readonly PositionedCommand[],
    swapUpTo?: number,
  ): Promise<Checkpoint | undefined>
}

/**
 * A coroutine that yields values or promises and receives their results, so the same code is synchronous on SQLite and
 * asynchronous on Postgres.
 */
type Steps<Result> = Generator<unknown, Result, unknown>

const transactionMaxMs = 60_000

export function createReadModel<Tx, Event>(
  node: HoldfastNode,
  definition: ReadModelOptions<Tx, Event>,
): ReadModel {
  const { store, into, aborted } = definition
  let model = definition
  const { timers } = node.runtime
  const joined = createJoiner(into.schema)
  const open = openOnce(async () => {
    const run = async ({ text }: { readonly text: string }) => ({ rows: await query(text) })
    const { dialect, migrate, schema } = into
    await ensureSchema(node, { dialect, migrate, schema, run }, projectionSchema)
    const path = await transact((tx) =>
      joined(tx, resolveCheckpointPath(definition.path, model.formerPath)),
    )
    if (path !== undefined) model = { ...definition, path }
    else
      await requireNoRename(node, model, await transact((tx) => joined(tx, findOtherOwners(model))))
    await transact((tx) => joined(tx, createLive(model)))
  })

  async function transact<Result>(work: (tx: Tx) => Steps<Result>): Promise<Result> {
    aborted.throwIfAborted()
    const ended = new AbortController()
    const end = (): void => ended.abort()
    const timer = timers.schedule(transactionMaxMs, end, { background: true })
    aborted.addEventListener('abort', end)
    function* bounded(tx: Tx): Steps<Result> {
      // A paused process would keep the lock on the checkpoint, and no other process could take over.
      const limit = `SET LOCAL idle_in_transaction_session_timeout = ${model.ttlMs}`
      if (into.dialect === 'postgres') yield* joined(tx, statement(limit))
      return yield* work(tx)
    }
    try {
      const options = { isolation: 'read committed', signal: ended.signal } as const
      return await into.transaction((tx) => runSteps(bounded(tx)), options)
    } catch (cause) {
      return throwTranslated(cause)
    } finally {
      timer.cancel()
      aborted.removeEventListener('abort', end)
    }
  }

  async function query(text: string, ...values: string[]) {
    if (into.dialect === 'postgres') return transact((tx) => joined(tx, statement(text, ...values)))
    // On SQLite a transaction would take the write lock.
    return runAlone(into, text, ...values).catch(throwTranslated)
  }

  return {
    crashMarks: {
      async read() {
        await open()
        const [row] = await query(selectCheckpoints, crashMarkName(model))
        return row && { crashes: Number(row.generation), suspect: String(row.id) }
      },
      write: (mark) => transact((tx) => joined(tx, writeCrashMark(model, mark))),
    },
    async checkpoints() {
      await open()
      const rows = await query(selectCheckpoints, model.path)
      const live = findCheckpoint(rows, 'live')
      if (live !== undefined) return { live, next: findCheckpoint(rows, 'next') }
      throw new CorruptDataError(
        `table holdfast_projection has lost the checkpoint of "${model.path}"`,
      )
    },
    async beginRebuild(discarded) {
      await open()
      return transact((tx) => joined(tx, beginRebuild(model, discarded)))
    },
    async apply(checkpoint, commands, swapUpTo) {
      const batch = await Promise.all(
        commands.map(async (command) => ({
          key: command.key,
          events: await store.decode(command),
        })),
      )
      const { position, id } = commands.at(-1) ?? checkpoint
      const moved = { ...checkpoint, position, id, isPaused: false }
      const names = tableNames(model, checkpoint)
      let dropped: readonly string[] = []
      const reached = await transact(function* (tx): Steps<Checkpoint | undefined> {
        const live =
          swapUpTo === undefined
            ? undefined
            : findCheckpoint(yield* joined(tx, lockLive(model)), 'live')
        if (!(yield* joined(tx, advance(model, checkpoint, moved)))) return undefined
        const guard = guardOtherTables(model, Object.values(names))
        const check = checkpoint.role === 'next' ? yield* joined(tx, guard) : undefined
        for (const { key, events } of batch) {
          for (const event of events) yield callApply(() => model.apply(tx, event, key, names))
        }
        if (check !== undefined) yield* joined(tx, check)
        if (live === undefined) return moved
        if (live.position > (swapUpTo ?? 0)) {
          yield* joined(tx, pauseLive(model))
          return moved
        }
        dropped = yield* joined(tx, endRebuild(model, live, moved))
        return { ...moved, role: 'live' }
      })
      if (dropped.length > 0) {
        const fields = { projection: nameOf(node, definition.path), objects: dropped.join(', ') }
        node.observer.event('projectionObjectsDropped', fields)
      }
      return reached
    },
  }
}

const nameOf = ({ namespace }: HoldfastNode, path: string): string =>
  path.slice(namespace.length + 1)

/** Runs before the first start. Projections of this process may share a table, as long as none of them is rebuilt. */
async function requireNoRename<Tx, Event>(
  node: HoldfastNode,
  { path, store }: ReadModelOptions<Tx, Event>,
  owners: readonly TableOwner[],
): Promise<void> {
  for (const owner of owners) {
    const name = nameOf(node, owner.path)
    const isCandidate = owner.path.startsWith(`${node.namespace}/`) && owner.position > 0
    if (!isCandidate || node.findPart('projection', name) !== undefined) continue
    if (!(await store.includes(owner))) continue
    throw new ConfigurationError(
      `the projection "${nameOf(node, path)}" would apply events again that "${name}" has applied to ${owner.shared.join(', ')}. ` +
        `If you renamed it, set renamedFrom: '${name}'; otherwise give it its own tables`,
    )
  }
}

function* beginRebuild(model: ModelDefinition, discarded?: number): TransactionPart<number> {
  const live = findCheckpoint(yield* lockLive(model), 'live')
  yield* requireOwnTables(model)
  const generation = yield* createNext(model, discarded)
  if (live !== undefined) yield* inheritObjects(model, live, generation)
  return generation
}

/** Checks and inherits again, since a rebuild can take days. @returns the objects that were dropped. */
function* endRebuild(
  model: ModelDefinition,
  live: Checkpoint,
  next: Checkpoint,
): TransactionPart<readonly string[]> {
  yield* requireOwnTables(model)
  const dropped = yield* inheritObjects(model, live, next.generation)
  yield* swap(model, next)
  yield* restoreIndexNames(model)
  return dropped
}

/** Whatever `apply` throws, the transaction rolls back: the outcome of a call inside it says nothing about the commit. */
function callApply(apply: () => unknown): unknown {
  function throwRolledBack(cause: unknown): never {
    if (!isHoldfastError(cause) || cause.outcome !== 'unknown') throw cause
    throw new UnavailableError(`the read model was not changed: ${errorText(cause)}`, { cause })
  }
  try {
    const result = runIsolated(apply)
    const isPending = typeof (result as PromiseLike<unknown> | undefined)?.then === 'function'
    return isPending
      ? Promise.resolve(result).then(throwIfRefusal, throwRolledBack)
      : throwIfRefusal(result)
  } catch (cause) {
    return throwRolledBack(cause)
  }
}

/** Errors of the client and of `apply` come before the commit. */
function throwTranslated(cause: unknown): never {
  if (isHoldfastError(cause)) throw cause
  // Postgres: a mistake in a statement, or a view that depends on a table.
  const isMistake = /^(42|2B)...$/.test(describeError(cause).code ?? '')
  const Failure = isMistake ? InvalidArgumentError : UnavailableError
  throw new Failure(`the read model was not changed: ${errorText(cause)}`, { cause })
}

function* statement(
  text: string,
  ...values: string[]
): TransactionPart<readonly Record<string, unknown>[]> {
  return (yield { text, values }).rows
}

const createJoiner = (schema: string | undefined) =>
  function* joined<Result>(tx: unknown, part: TransactionPart<Result>): Steps<Result> {
    return (yield join(tx as Transaction, () => part, schema)) as Result
  }

function runSteps<Result>(steps: Steps<Result>, input?: unknown): Result | Promise<Result> {
  for (let step = steps.next(input); ; step = steps.next(step.value)) {
    if (step.done) return step.value
    if (typeof (step.value as PromiseLike<unknown> | undefined)?.then !== 'function') continue
    return Promise.resolve(step.value).then((value) => runSteps(steps, value))
  }
}
