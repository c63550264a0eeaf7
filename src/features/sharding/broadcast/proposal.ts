/**
 * Writes a broadcast to the other databases before its source commits, in transactions that stay open. So a change that one of them
 * rejects is applied nowhere, and no write gets between the check and the copy.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { OutcomeUnknownError, outcomeOf } from '../../../core/errors/errors.ts'
import { andThen, runSteps, type Shard, type Steps } from '../database/shard.ts'
import { getShard } from '../map/shard-map.ts'
import { hasHiddenCascade, withCascades } from './moving.ts'
import { requireKeptKeys } from './placement.ts'
import { type Change, changesOf } from './recording/events.ts'
import { readReferences, watchDeferred } from './references.ts'
import {
  type CopyWork,
  eventWork,
  type LoggedVersion,
  type OpenCopy,
  type Outcome,
  openCopy,
} from './replay/copy.ts'
import { forgetSource, readLoggedVersion, refreshRecorder, replicate } from './replication.ts'
import { type Comparison, compareTables, rewritesOfActions } from './rewrites.ts'
import { withSettings } from './rows.ts'
import { applySnapshot, missingMigrationError, type Snapshot } from './snapshot.ts'
import {
  afterWork,
  endAtSource,
  hasCascaded,
  type OpenBroadcast,
  type Recorded,
  readRecorded,
  readTables,
} from './source.ts'

export interface Proposal {
  /** Call it once the source has committed. @throws {OutcomeUnknownError} */
  complete(): Promise<void>
  /** Never rejects. */
  withdraw(): Promise<void>
}

interface Options {
  readonly signal?: AbortSignal | undefined
  /** A migration goes on to copy the tables itself, as a snapshot, so this only tries that. */
  readonly isForMigration?: boolean
}

type Awaitable<Value> = Value | Promise<Value>
/** A generator that yields what it waits for, so that it can stay synchronous on SQLite. */
type Task<Result> = Generator<unknown, Result, unknown>

function* wait<Value>(value: Awaitable<Value>): Task<Value> {
  return (yield value) as Value
}

function runTask<Result>(task: Task<Result>, step = task.next()): Awaitable<Result> {
  if (step.done) return step.value
  if (!(step.value instanceof Promise)) return runTask(task, task.next(step.value))
  return step.value.then(
    (value) => runTask(task, task.next(value)),
    (error: unknown) => runTask(task, task.throw(error)),
  )
}

/** Waits for all, so that none is left open after a failure. */
function settle<Value>(values: readonly Awaitable<Value>[]): Awaitable<Value[]> {
  if (!values.some((value) => value instanceof Promise)) return values as Value[]
  return Promise.allSettled(values).then(() => Promise.all(values))
}

/** The `written` of a state must fit into a TEXT column of MySQL. */
const writtenMax = 4_000

function* readOwnSnapshot(
  { router: { set }, source, previous, state, before, statements }: OpenBroadcast,
  recorded: Recorded | undefined,
): Steps<Omit<Snapshot, 'written'> & Comparison> {
  const copies = yield* readTables(set, source, previous, set.rowsMax)
  const comparison = compareTables(source.dialect.name, statements, before ?? copies, copies)
  const { changes } = comparison
  if (changes.length > 0)
    yield* requireKeptKeys(set, source, yield* readReferences(source, state.tables), changes)
  if (recorded === undefined) return { ...comparison, state, copies, before }
  const rewrites = rewritesOfActions(copies, recorded.actions)
  return {
    ...comparison,
    state,
    copies,
    rewrites,
    changes: recorded.actions.flatMap(changesOf),
    before: recorded.actions.length === 0 ? copies : undefined,
  }
}

function snapshotWork(
  { router: { set } }: OpenBroadcast,
  target: Shard,
  snapshot: Snapshot,
  changes: readonly Change[],
): CopyWork {
  const { tables } = snapshot.state
  function* steps(): Steps<Outcome> {
    const checkDeferred = yield* watchDeferred(target, tables)
    if (!(yield* applySnapshot(set, target, snapshot))) return 'current'
    if (changes.length > 0)
      yield* requireKeptKeys(set, target, yield* readReferences(target, tables), changes)
    yield* checkDeferred()
    return 'applied'
  }
  return { actions: [], steps: withSettings(target, steps()) }
}

function* writeCopies(
  open: OpenBroadcast,
  tx: unknown,
  held: OpenCopy[],
  { signal, isForMigration }: Options,
): Task<void> {
  const { router, source, previous, recorder, statements } = open
  const { set } = router
  const atSource = <Result>(steps: Steps<Result>): Task<Result> =>
    wait(runSteps(source.dialect, tx, afterWork(source, steps)))
  /** Returns the copies that did not take it. */
  function* offer(
    targets: readonly Shard[],
    workOf: (target: Shard) => CopyWork,
  ): Task<OpenCopy[]> {
    const options = { isHeld: true, isNested: true, signal }
    const opening = targets.map((target) =>
      andThen(openCopy(set, target, workOf(target), options), (copy) => {
        if (copy.outcome === 'applied') held.push(copy)
        if (copy.outcome === 'current') throw missingMigrationError(source.name)
        return copy
      }),
    )
    return (yield* wait(settle(opening))).filter(({ outcome }) => outcome !== 'applied')
  }
  function* repair({ target, outcome }: OpenCopy): Task<void> {
    if (outcome === 'stale' && source.dialect.name !== 'sqlite')
      yield refreshRecorder(set, target, previous.tables, signal)
    const missed = outcome === 'behind' && (yield* atSource(readLoggedVersion(source, previous)))
    try {
      if (missed)
        yield openCopy(set, target, eventWork(set, target, missed), { isNested: true, signal })
    } catch (error) {
      // The work may have repaired what this copy rejects. Otherwise the snapshot reports it.
      if (outcomeOf(error) !== 'invalid') throw error
    }
  }

  const recorded = yield* atSource(readRecorded(open, { isFinal: !isForMigration }))
  // A broadcast without a statement is a request to compare the copies.
  const isLogged = recorded && !isForMigration && statements.length + recorded.events.length > 0
  const log = isLogged
    ? { count: recorded.events.length, shapes: recorder.shapesDigest }
    : undefined
  let pending = previous.members
    .filter((name) => name !== source.name)
    .map((name) => getShard(set, name))
  let { state } = open
  if (isLogged) {
    const { actions } = recorded
    state = withCascades({ ...state, log }, previous, hasCascaded(open, actions))
    const version: LoggedVersion = {
      state,
      actions,
      router,
      followsLog: previous.log !== undefined,
    }
    const workOf = (target: Shard): CopyWork => eventWork(set, target, version)
    const refused = yield* offer(pending, workOf)
    const repairable = refused.filter(({ outcome }) => outcome !== 'differs')
    for (const copy of repairable) yield* repair(copy)
    const again = yield* offer(
      repairable.map(({ target }) => target),
      workOf,
    )
    pending = [...refused.filter((copy) => !repairable.includes(copy)), ...again].map(
      ({ target }) => target,
    )
  }
  const needsSnapshot = pending.length > 0 || open.before !== undefined
  const own = needsSnapshot ? yield* atSource(readOwnSnapshot(open, recorded)) : undefined
  if (own) {
    if (open.before)
      state = withCascades(
        state,
        previous,
        hasHiddenCascade(recorder.references, own.changes, own.rewrites),
      )
    const snapshot: Snapshot = { ...own, state, written: isForMigration ? 'any' : own.written }
    yield* offer(pending, (target) => snapshotWork(open, target, snapshot, own.changes))
  }
  const written = own?.written.slice(0, writtenMax)
  yield* atSource(endAtSource({ ...open, state }, { log, written }, recorded?.events[0]?.id))
}

/** Call it after the work, on the connection of the source. It stays synchronous if that is. */
export function propose(
  open: OpenBroadcast,
  tx: unknown,
  options: Options = {},
): Awaitable<Proposal> {
  const held: OpenCopy[] = []
  const end = (isCommitted: boolean) => Promise.all(held.map((copy) => copy.end(isCommitted)))
  function* task(): Task<Proposal> {
    try {
      yield* writeCopies(open, tx, held, options)
    } catch (error) {
      forgetSource(open.router.set)
      if (open.source.dialect.name !== 'sqlite') yield end(false)
      throw error
    }
    return {
      async complete() {
        open.source.replicas?.noteWrite()
        if ((await end(true)).includes(false)) await completeCopies(open, options.signal)
      },
      withdraw: () => end(false).then(() => {}),
    }
  }
  return runTask(task())
}

/** Copies a broadcast that has committed to the databases that lack it. @throws {OutcomeUnknownError} */
export async function completeCopies(
  { router, source }: OpenBroadcast,
  signal?: AbortSignal,
): Promise<void> {
  await replicate(router.set, source, signal).catch((cause: unknown) => {
    throw new OutcomeUnknownError(
      `the broadcast has committed in "${source.name}", but not every database has it yet (${errorMessage(cause)}); do not repeat it: a started process completes the copy`,
      { cause, details: { committedIn: source.name } },
    )
  })
}
