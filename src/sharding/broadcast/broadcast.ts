/**
 * `broadcast(work)`: the work runs at the source. Before it commits, every other database tries the changes and rolls them
 * back, so a change that one of them rejects is applied nowhere. After the commit they get the changes for good.
 */

import { errorMessage } from '../../errors/describe-error.ts'
import {
  InvalidArgumentError,
  isRefusal,
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../errors.ts'
import type { Part } from '../../ports/node.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import { repeatUntilStopped } from '../../runtime/lifecycle/retry-loop.ts'
import { notAShardError } from '../database/ownership.ts'
import { andThen, runSteps, type Shard, type Steps, shardError } from '../database/shard.ts'
import { guardError } from '../guard/errors.ts'
import { runGuardedBroadcast } from '../guard/transaction.ts'
import { getShard, type ShardSet } from '../map/shard-map.ts'
import { abortable } from '../reads/abortable.ts'
import { query } from '../resharding/schema/engine.ts'
import { mayHaveCascaded, requireEqualCascades, requireSafeCascades } from './cascades.ts'
import { type TableChange, watchChanges } from './changes.ts'
import { checkDrift } from './drift.ts'
import { watchDeferred } from './foreign-keys.ts'
import {
  applySnapshot,
  catchUp,
  findSource,
  hopsMax,
  missingMigrationError,
  readCopies,
  replicate,
  type Snapshot,
  unstableSourceError,
} from './replication.ts'
import { withSettings } from './rows.ts'
import { readState, writeState } from './state.ts'

type Work<Result> = (tx: unknown) => Result | Promise<Result>

/** A broadcast whose transaction is open at the source. */
export interface OpenBroadcast {
  /** Call it before the commit. */
  verify(): unknown
  /** Whether its statements so far may have changed sharded rows. */
  mayHaveCascaded(): boolean | Promise<boolean>
}

/** The result of the work at the source, before its commit. */
interface Proposal extends Snapshot {
  readonly changes: readonly TableChange[]
  readonly previous: Snapshot
}

export interface BroadcastPart extends Part {
  run<Result>(work: Work<Result>, signal: AbortSignal | undefined): Promise<Result>
}

/** How often a started process checks for an incomplete copy. */
const pollMs = 2_000

/** Rolls back a transaction in a database that has handed its role over. */
class NotTheSource extends Error {}

/** Rolls back a synchronous transaction whose dry run reports its error asynchronously. */
class DryRunFailed extends Error {
  readonly failure: Promise<unknown>
  constructor(failure: Promise<unknown>) {
    super('a dry run has failed')
    this.failure = failure
  }
}

export function createBroadcastPart(set: ShardSet, open: () => Promise<unknown>): BroadcastPart {
  const { node, name } = set
  const task = `broadcast tables of the shards "${name}"`
  let loop: Promise<void> | undefined
  const { running, signal } = createLifecycle(`the ${task}`, { close: () => loop })
  const retries = {
    outage: trackOutage(node, { task: `copy of the ${task}`, signal }),
    backoff: { baseMs: 100, capMs: pollMs },
    signal,
    stream: 'broadcast',
    background: true,
  }
  return {
    ...running,
    async start() {
      await open()
      loop ??= repeatUntilStopped(node.runtime, retries, () =>
        catchUp(set, signal).then(() => pollMs),
      )
    },
    async run(work, signal) {
      await abortable(set, signal, open)
      const { source, result } = await commitAtSource(set, work, signal)
      if (isRefusal(result)) return result
      await copyCommitted(set, source, signal)
      return result
    },
  }
}

export async function copyCommitted(
  set: ShardSet,
  source: Shard,
  signal?: AbortSignal,
): Promise<void> {
  source.replicas?.noteWrite()
  await replicate(set, source, signal).catch((cause: unknown) => {
    throw new OutcomeUnknownError(
      `the broadcast has committed in "${source.name}", but not every database has it yet (${errorMessage(cause)}); do not repeat it: a started process completes the copy`,
      { cause, details: { committedIn: source.name } },
    )
  })
}

async function commitAtSource<Result>(
  set: ShardSet,
  work: Work<Result>,
  signal: AbortSignal | undefined,
): Promise<{ source: Shard; result: Result }> {
  for (let hop = 0; hop < hopsMax; hop++) {
    const source = (await findSource(set, signal))?.shard
    if (source === undefined) throw notAShardError([...set.shards.values()][0] as Shard)
    let hasBegun = false
    const begin: Work<Result> = (tx) => {
      hasBegun = true
      return work(tx)
    }
    try {
      const options = { isolation: 'read committed', ...(signal && { signal }) } as const
      const result = await source.database.transaction(
        (tx) =>
          runAtSource(set, source, tx, () => runGuardedBroadcast(set, source, tx, begin), signal),
        options,
      )
      return { source, result }
    } catch (error) {
      if (error instanceof DryRunFailed) throw await error.failure
      if (hasBegun) throw guardError(error)
      if (!(error instanceof NotTheSource)) throw shardError(source.name, error)
    }
  }
  throw unstableSourceError(set)
}

/** Returns `undefined` if this database is no longer the source. */
export function beginAtSource(
  set: ShardSet,
  source: Shard,
  tx: unknown,
  signal?: AbortSignal,
): OpenBroadcast | undefined | Promise<OpenBroadcast | undefined> {
  const { dialect, database } = source

  /** Returns the steps that read the result of the work. They check it only if it is final. */
  function* begin(): Steps<((isFinal: boolean) => Steps<Proposal>) | undefined> {
    const stored = yield* readState(source, true)
    if (stored?.source !== source.name) return undefined
    const state = { ...stored, version: stored.version + 1 }
    const hasOldSnapshot =
      dialect.name === 'mysql' && (yield* readState(source))?.version !== stored.version
    const reader = { ...source, hasOldSnapshot }
    yield writeState(source, state)
    const before = yield* readInUserTx(source, readCopies(set, reader, state))
    const listChanges = yield* watchChanges(set, source, before)
    return function* (isFinal) {
      try {
        const copies = yield* readInUserTx(
          source,
          readCopies(set, reader, state, { rowsMax: isFinal ? set.rowsMax : undefined }),
        )
        const changes = yield* listChanges(copies)
        if (isFinal) yield* readInUserTx(source, requireSafeCascades(set, source, changes))
        return {
          state,
          copies,
          changes,
          previous: { state: stored, copies: before },
          inspect: checkDrift(set, source, before),
        }
      } catch (error) {
        if (Object(error).code !== '25P02') throw shardError(source.name, error)
        throw new InvalidArgumentError(
          'the work caught an error that aborted its transaction; expected it to throw',
          { cause: error },
        )
      }
    }
  }

  function dryRunOnOthers(proposal: Proposal): unknown {
    const others = proposal.state.members.filter((name) => name !== source.name)
    const targets = others.map((name) => getShard(set, name))
    if (dialect.name === 'sqlite' && !database.allowsAsyncWork) {
      return targets.map((target) => {
        writeSync(
          target,
          withSettings(target, applySnapshot(target, proposal.previous)),
          isRepairable,
        )
        return writeSync(target, dryRun(set, target, proposal))
      })
    }
    return Promise.all(
      targets.map(async (target) => {
        await applyPrevious(target, proposal.previous, signal)
        await target.write(dryRun(set, target, proposal), signal)
      }),
    )
  }

  return andThen(
    runSteps(dialect, tx, begin()),
    (end): OpenBroadcast | undefined =>
      end && {
        verify: () => andThen(runSteps(dialect, tx, end(true)), dryRunOnOthers),
        mayHaveCascaded: () =>
          andThen(runSteps(dialect, tx, end(false)), ({ changes }) =>
            runSteps(dialect, tx, mayHaveCascaded(set, source, changes)),
          ),
      },
  )
}

/** The work may have repaired what a database rejects of the previous version. Otherwise the dry run reports it. */
const isRepairable = (error: unknown): boolean => outcomeOf(error) === 'invalid'

/** A database that gets two versions at once can miss a cascade. The previous copy may have been interrupted, or be under way. */
async function applyPrevious(
  target: Shard,
  previous: Snapshot,
  signal: AbortSignal | undefined,
): Promise<void> {
  await target
    .write(withSettings(target, applySnapshot(target, previous)), signal)
    .catch((error: unknown) => {
      if (!isRepairable(error)) throw error
    })
}

function runAtSource<Result>(
  set: ShardSet,
  source: Shard,
  tx: unknown,
  work: Work<Result>,
  signal: AbortSignal | undefined,
): Result | Promise<Result> {
  return andThen(beginAtSource(set, source, tx, signal), (open) => {
    if (open === undefined) throw new NotTheSource()
    return andThen(work(tx), (result) =>
      isRefusal(result) ? result : andThen(open.verify(), () => result),
    )
  })
}

/** Reads inside the user's transaction, whose settings must not change. */
function* readInUserTx<Result>(source: Shard, steps: Steps<Result>): Steps<Result> {
  if (source.dialect.name === 'sqlite') return yield* steps
  if (source.dialect.name === 'mysql') {
    yield* query("SET @holdfast_user_zone = @@time_zone, time_zone = '+00:00'")
    try {
      return yield* steps
    } finally {
      yield* query('SET time_zone = @holdfast_user_zone')
    }
  }
  yield* query('SAVEPOINT broadcast_read')
  const result = yield* withSettings(source, steps)
  yield* query('ROLLBACK TO SAVEPOINT broadcast_read')
  yield* query('RELEASE SAVEPOINT broadcast_read')
  return result
}

function dryRun(set: ShardSet, target: Shard, proposal: Proposal): Steps<void> {
  function* steps(): Steps<void> {
    yield* query('SAVEPOINT broadcast_dry_run')
    yield* requireEqualCascades(set, target, proposal.changes)
    const checkDeferred = yield* watchDeferred(
      target,
      proposal.changes.map(({ after }) => after.table),
    )
    if (!(yield* applySnapshot(target, proposal)))
      throw missingMigrationError(proposal.state.source)
    yield* requireSafeCascades(set, target, proposal.changes)
    yield* checkDeferred()
    yield* query('ROLLBACK TO SAVEPOINT broadcast_dry_run')
  }
  return withSettings(target, steps())
}

/** The SQLite driver runs a whole transaction before it returns its promise. */
function writeSync(
  target: Shard,
  steps: Steps<unknown>,
  isTolerated?: (error: unknown) => boolean,
): void {
  let hasPassed = false
  const ended = target.database.transaction((tx) => {
    try {
      runSteps(target.dialect, tx, steps)
      hasPassed = true
    } catch (error) {
      hasPassed = isTolerated?.(shardError(target.name, error)) ?? false
      throw error
    }
  })
  const failure = ended.then(
    () => new UnavailableError(`shard "${target.name}" was busy`),
    (error: unknown) => shardError(target.name, error),
  )
  if (!hasPassed) throw new DryRunFailed(failure)
}
