/**
 * Writes a broadcast to the other databases before its source commits, in transactions that stay open. So a change that one of them
 * rejects is applied nowhere, and no write gets between the check and the copy.
 *
 * The source is the database in which the user's work has run, and the others hold copies. The order is:
 *
 *   1. `propose` reads the row events that the work has logged, and offers them to each copy (`replay/copy.ts`).
 *   2. A copy that is `behind` or `stale` is repaired, and gets the offer once more.
 *   3. A copy that still refuses, or whose rows differ, gets a snapshot of the whole tables. Without events, all copies do.
 *   4. The new version is written in the source, and the caller commits there. That commit decides the broadcast.
 *   5. `complete` commits the copies. Any that fails is written again from the source. `withdraw` rolls them back.
 *
 * On SQLite, steps 1 to 3 are only a trial that is rolled back, and `complete` writes the copies.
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
import type { Changes } from './state.ts'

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

/** The most row digests that a state keeps in `written`, because it must fit into a TEXT column of MySQL. */
const writtenMax = 4_000

/**
 * Reads the tables of the source after the work, and describes how they have changed, for the safety checks of `snapshot.ts`.
 * The description comes from the events if there are any, and else from the SQL and the tables before the work.
 */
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
    // A recorded broadcast has not read the previous rows. They are known only if it has changed nothing.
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
    const isApplied = yield* applySnapshot(set, target, snapshot)
    if (!isApplied) return 'current'
    if (changes.length > 0)
      yield* requireKeptKeys(set, target, yield* readReferences(target, tables), changes)
    yield* checkDeferred()
    return 'applied'
  }
  return { actions: [], steps: withSettings(target, steps()) }
}

/** The transactions of one broadcast in the other databases. */
class Copies {
  readonly #open: OpenBroadcast
  readonly #tx: unknown
  readonly #options: Options
  /** Those that have taken the change, and wait for the source. */
  readonly #held: OpenCopy[] = []

  /** @param tx the connection of the source. */
  constructor(open: OpenBroadcast, tx: unknown, options: Options) {
    this.#open = open
    this.#tx = tx
    this.#options = options
  }

  /** Gives each copy the events, or else a snapshot. Then stores the new version in the source. */
  *write(): Task<void> {
    const open = this.#open
    const { router, source, previous, recorder, statements } = open
    const { isForMigration } = this.#options
    const recorded = yield* this.#atSource(readRecorded(open, { isFinal: !isForMigration }))
    let pending = previous.members
      .filter((name) => name !== source.name)
      .map((name) => getShard(router.set, name))
    let { state } = open
    let log: Changes['log']
    let written: Changes['written']

    // A broadcast without a statement is a request to compare the copies.
    if (recorded && !isForMigration && statements.length + recorded.events.length > 0) {
      const { actions, events } = recorded
      log = { count: events.length, shapes: recorder.shapesDigest }
      state = withCascades({ ...state, log }, previous, hasCascaded(open, actions))
      const followsLog = previous.log !== undefined
      pending = yield* this.#offerEvents(pending, { state, actions, router, followsLog })
    }

    // `before` is set if the work was not recorded. The comparison is then needed even without copies, for the new state.
    if (pending.length > 0 || open.before !== undefined) {
      const own = yield* this.#atSource(readOwnSnapshot(open, recorded))
      if (open.before) {
        const cascades = hasHiddenCascade(recorder.references, own.changes, own.rewrites)
        state = withCascades(state, previous, cascades)
      }
      const snapshot: Snapshot = { ...own, state, written: isForMigration ? 'any' : own.written }
      yield* this.#offer(pending, (target) => snapshotWork(open, target, snapshot, own.changes))
      written = own.written.slice(0, writtenMax)
    }
    yield* this.#atSource(
      endAtSource({ ...open, state }, { log, written }, recorded?.events[0]?.id),
    )
  }

  /** Resolves with whether each copy has committed. */
  end(isCommitted: boolean): Promise<boolean[]> {
    return Promise.all(this.#held.map((copy) => copy.end(isCommitted)))
  }

  /** Returns the databases that need a snapshot instead. */
  *#offerEvents(targets: readonly Shard[], version: LoggedVersion): Task<Shard[]> {
    const workOf = (target: Shard): CopyWork => eventWork(this.#open.router.set, target, version)
    const refused = yield* this.#offer(targets, workOf)
    const differing = refused.filter(({ outcome }) => outcome === 'differs')
    const repairable = refused.filter(({ outcome }) => outcome !== 'differs')
    for (const copy of repairable) yield* this.#repair(copy)
    const repaired = repairable.map(({ target }) => target)
    const refusedAgain = yield* this.#offer(repaired, workOf)
    return [...differing, ...refusedAgain].map(({ target }) => target)
  }

  /** Returns the copies that did not take it. */
  *#offer(targets: readonly Shard[], workOf: (target: Shard) => CopyWork): Task<OpenCopy[]> {
    const { router, source } = this.#open
    const options = { isHeld: true, isNested: true, signal: this.#options.signal }
    const opening = targets.map((target) =>
      andThen(openCopy(router.set, target, workOf(target), options), (copy) => {
        if (copy.outcome === 'applied') this.#held.push(copy)
        // A copy has a version that the source has not committed. An interrupted migration leaves that behind.
        if (copy.outcome === 'current') throw missingMigrationError(source.name)
        return copy
      }),
    )
    const copies = yield* wait(settle(opening))
    return copies.filter(({ outcome }) => outcome !== 'applied')
  }

  /** For a `stale` copy, reads its catalog again. For one that is `behind`, commits the previous version there from the log. */
  *#repair({ target, outcome }: OpenCopy): Task<void> {
    const { router, source, previous } = this.#open
    const { set } = router
    const { signal } = this.#options
    if (outcome === 'stale' && source.dialect.name !== 'sqlite')
      yield refreshRecorder(set, target, previous.tables, signal)
    if (outcome !== 'behind') return
    const missed = yield* this.#atSource(readLoggedVersion(source, previous))
    if (!missed) return
    try {
      yield openCopy(set, target, eventWork(set, target, missed), { isNested: true, signal })
    } catch (error) {
      // The work may have repaired what this copy rejects. Otherwise the snapshot reports it.
      if (outcomeOf(error) !== 'invalid') throw error
    }
  }

  #atSource<Result>(steps: Steps<Result>): Task<Result> {
    const { source } = this.#open
    return wait(runSteps(source.dialect, this.#tx, afterWork(source, steps)))
  }
}

/** Call it after the work, on the connection of the source. It stays synchronous if that is. */
export function propose(
  open: OpenBroadcast,
  tx: unknown,
  options: Options = {},
): Awaitable<Proposal> {
  const copies = new Copies(open, tx, options)
  function* task(): Task<Proposal> {
    try {
      yield* copies.write()
    } catch (error) {
      forgetSource(open.router.set)
      if (open.source.dialect.name !== 'sqlite') yield copies.end(false)
      throw error
    }
    return {
      async complete() {
        open.source.replicas?.noteWrite()
        const committed = await copies.end(true)
        if (committed.includes(false)) await completeCopies(open, options.signal)
      },
      withdraw: () => copies.end(false).then(() => {}),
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
