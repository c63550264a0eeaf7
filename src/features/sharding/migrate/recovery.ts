/**
 * Finds the databases that lack a change of the journal, and applies it there. `journal.ts` describes the records.
 *
 * A change is recorded as pending in one database before it takes effect anywhere. From then on it is only completed, never
 * undone, so any process that finds it can continue it:
 *
 * - An atomic change is one transaction in each database. The database with the pending record commits first, and that
 *   commit decides. The others repeat the recorded steps if their commit was lost.
 * - Any other change is DDL that commits by itself. Before each step, a database records a fingerprint of its schema. After a
 *   crash, another fingerprint means that the step has taken effect.
 *
 * All of this runs under the migration locks of all databases, except `peekJournal` and `warnIfUnfinished`, which only read.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  isHoldfastError,
  OutcomeUnknownError,
  outcomeOf,
  StoreBusyError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { ensureShardTables } from '../database/ownership.ts'
import type { Shard } from '../database/shard.ts'
import type { ShardSet } from '../map/shard-map.ts'
import { isConnectionLost } from '../pool/errors.ts'
import {
  ask,
  type ConnectedShard,
  isUnlocked,
  lockAll,
  sortedShards,
  typedError,
  withConnections,
  withSpareConnections,
} from './connections.ts'
import { dropStagedTables } from './history/leftovers.ts'
import {
  type Change,
  deletePending,
  findRecord,
  type History,
  readRecord,
  recordApplied,
  type Step,
  stepsFor,
  writeRecord,
} from './journal.ts'
import { withShortWaitsFirst } from './lock-waits.ts'
import { dropInvalidIndex, existingTables, fingerprint } from './schema.ts'
import { withStepSettings } from './settings.ts'

export interface JournalState<Member extends Shard = ConnectedShard> {
  /** The number of the newest change that any database has. */
  readonly position: number
  /** Whether no database has a sharded or broadcast table. */
  readonly isEmpty: boolean
  readonly history: History | undefined
  /** The default database first, or that of the history. Without the empty ones whose tables the journal cannot create. */
  readonly members: readonly Member[]
  /** The change that was interrupted. */
  readonly unfinished: Change | undefined
  /** The oldest change that some database lacks. */
  readonly missing?: { readonly change: Change; readonly shards: readonly Member[] }
}

export async function readJournal<Member extends Shard>(
  set: ShardSet,
  shards: readonly Member[],
): Promise<JournalState<Member>> {
  const heads = await Promise.all(shards.map((shard) => readRecord(shard, 'head')))
  const hasTables = await Promise.all(
    shards.map(async (shard) => (await existingTables(set, shard)).length > 0),
  )
  const position = Math.max(...heads.map((head) => head?.position ?? 0))
  // An interrupted change is complete either in no database yet, or in only some.
  const pending =
    (await findRecord(shards, `pending ${position + 1}`)) ??
    (await findRecord(shards, `pending ${position}`))
  const isEmpty = !hasTables.includes(true)
  /** For a database without a journal. `undefined` if it is empty, and the journal cannot create its tables. */
  async function impliedPosition({ name }: Shard, hasOwnTables: boolean | undefined) {
    if (pending?.databases.includes(name)) return pending.position - 1
    // Tables that were created by other means are taken to be current.
    if (hasOwnTables) return position
    // A new database can repeat the whole log, if that began with empty databases.
    const first = await findRecord(shards, 'log 1')
    if (first?.isFromEmpty) return 0
    return isEmpty || name === set.defaultDatabase ? position : undefined
  }
  const positions = new Map<Member, number>()
  for (const [at, shard] of shards.entries()) {
    const own = heads[at]?.position ?? (await impliedPosition(shard, hasTables[at]))
    if (own !== undefined) positions.set(shard, own)
  }
  const history = (await findRecord(shards, `log ${position}`))?.history
  const home = history && !history.isEnded ? history.home : set.defaultDatabase
  const isDefault = ({ name }: Shard) => Number(name === home)
  const members = [...positions.keys()].sort((one, other) => isDefault(other) - isDefault(one))
  const isUnfinished = [...positions].some(
    ([{ name }, at]) => pending?.databases.includes(name) && at < pending.position,
  )
  const state = {
    position,
    isEmpty,
    history,
    members,
    unfinished: isUnfinished ? pending : undefined,
  }
  const oldest = Math.min(...positions.values())
  const behind = members.filter((shard) => positions.get(shard) === oldest)
  const change =
    pending?.position === oldest + 1 ? pending : await findRecord(shards, `log ${oldest + 1}`)
  if (change) return { ...state, missing: { change, shards: behind } }
  if (oldest === position) return state
  throw new ConfigurationError(
    `the database "${behind[0]?.name}" has missed migrations that no other database has recorded; replace it with an empty one`,
  )
}

export function reportProgress(
  { node, name }: ShardSet,
  shard: Shard,
  step: Step,
  done: number,
  total: number,
): void {
  node.observer.event('shardMigrationProgressed', {
    name,
    database: shard.name,
    table: step.table,
    done,
    total,
  })
}

/** Whether the server has answered with an error, so the statement is known to have had no effect. */
export const wasRejected = (error: unknown): boolean =>
  !isHoldfastError(error) && !isConnectionLost(error)

/** Ignores the refusal of an optional step outside the history's home. On Postgres, a savepoint keeps the transaction usable. */
export async function sendStep(
  shard: ConnectedShard,
  { text, values = [], isOptional }: Step,
  { history, isAtomic }: Pick<Change, 'history' | 'isAtomic'>,
): Promise<void> {
  const mayFail = isOptional && shard.name !== history?.home
  const needsSavepoint = mayFail && isAtomic && shard.dialect.name === 'postgres'
  if (needsSavepoint) await ask(shard, 'SAVEPOINT holdfast_optional')
  await shard.send({ text, values }).catch(async (error: unknown) => {
    if (!mayFail || outcomeOf(typedError(error)) !== 'invalid') throw error
    if (needsSavepoint) await ask(shard, 'ROLLBACK TO SAVEPOINT holdfast_optional')
  })
  if (needsSavepoint) await ask(shard, 'RELEASE SAVEPOINT holdfast_optional')
}

/** Continues where this database has stopped. */
export async function applyChange(
  set: ShardSet,
  shard: ConnectedShard,
  change: Change,
): Promise<void> {
  const steps = stepsFor(change.steps, shard)
  const { step: first = 0, before: recorded } = (await readRecord(shard, 'head')) ?? {}
  for (const [at, step] of [...steps.entries()].slice(first)) {
    const head = { position: change.position - 1, step: at }
    if (!change.isAtomic) {
      const before = await fingerprint(shard, step)
      // If the schema has changed since the step was recorded, it took effect before the interruption.
      const hasTakenEffect = at === first && recorded !== undefined && recorded !== before
      if (hasTakenEffect) continue
      await dropInvalidIndex(shard, step)
      await writeRecord(shard, 'head', { ...head, before })
    }
    const send = () => sendStep(shard, step, change)
    const run = change.isAtomic ? send : () => withShortWaitsFirst(set, shard, send)
    await withStepSettings(shard, step, run).catch(async (error: unknown) => {
      // Without the fingerprint, a manual repair of the schema is not mistaken for the effect of this step.
      if (!change.isAtomic && wasRejected(error)) await writeRecord(shard, 'head', head)
      throw error
    })
    reportProgress(set, shard, step, at + 1, steps.length)
  }
  await recordApplied(shard, change)
}

export function unfinishedError(cause: unknown): Error {
  return new OutcomeUnknownError(
    `a migration may be applied in only some tables or databases (${errorMessage(typedError(cause))}); remove the cause and run it again, which continues it`,
    { cause },
  )
}

/** The first commit decides, because it has the pending change. */
export async function commitInOrder(commits: readonly (() => Promise<unknown>)[]): Promise<void> {
  await commits[0]?.().catch((error: unknown) => {
    throw wasRejected(error) ? error : unfinishedError(error)
  })
  for (const result of await Promise.allSettled(commits.slice(1).map((commit) => commit())))
    if (result.status === 'rejected') throw unfinishedError(result.reason)
}

/** Runs the work under the locks of all databases. After a failure, close the connections. */
export async function exclusively<Result>(
  set: ShardSet,
  shards: readonly ConnectedShard[],
  isAtomic: boolean,
  work: (state: JournalState) => Promise<Result>,
): Promise<Result> {
  // With a snapshot from the read of the journal, a write would fail on every row that the application has changed since.
  const level = 'ISOLATION LEVEL READ COMMITTED'
  if (isAtomic) {
    for (const shard of shards) {
      const isMysql = shard.dialect.name === 'mysql'
      if (isMysql) await ask(shard, `SET TRANSACTION ${level}`)
      await ask(shard, isMysql ? 'BEGIN' : `BEGIN ${level}`)
    }
  }
  const unlock = await lockAll(set, shards, isAtomic)
  const state = await readJournal(set, shards)
  const result = await work(state)
  if (isAtomic) {
    const membersFirst = [...new Set([...state.members, ...shards])]
    await commitInOrder(membersFirst.map((shard) => () => ask(shard, 'COMMIT')))
  }
  await unlock()
  return result
}

/** Applies the missing changes in order. */
export async function catchUp(set: ShardSet, shards: readonly ConnectedShard[]): Promise<void> {
  // Only the journal tells whether the next change needs transactions, so a round with the wrong guess only reads.
  let isAtomic = true
  for (;;) {
    const change: Change | undefined = await exclusively(
      set,
      shards,
      isAtomic,
      async ({ missing }) => {
        if (missing?.change.isAtomic === isAtomic)
          for (const shard of missing.shards) await applyChange(set, shard, missing.change)
        return missing?.change
      },
    )
    if (change === undefined) return
    isAtomic = change.isAtomic
  }
}

/** Deletes the pending record, with the values in it, if all its databases have the change. It does no harm if this fails. */
export async function forgetPending(
  shards: readonly Shard[],
  change: Change | undefined,
): Promise<void> {
  if (change?.databases.every((name) => shards.some((shard) => shard.name === name)))
    await Promise.allSettled(shards.map((shard) => deletePending(shard, change.position)))
}

export async function ensureJournal(set: ShardSet): Promise<void> {
  for (const shard of withSpareConnections(set).shards.values())
    await ensureShardTables(set.node, shard)
}

/** Takes no lock. Returns `undefined` if no database has a journal. */
export async function peekJournal(set: ShardSet): Promise<JournalState<Shard> | undefined> {
  const shards = sortedShards(withSpareConnections(set))
  // A database without Holdfast's tables has no journal.
  const withoutTable = (error: unknown) =>
    outcomeOf(error) === 'invalid' ? undefined : Promise.reject(error)
  const heads = await Promise.all(
    shards.map((shard) => readRecord(shard, 'head').catch(withoutTable)),
  )
  if (heads.every((head) => head === undefined)) return undefined
  await ensureJournal(set)
  return readJournal(set, shards)
}

/** For the start, which leaves the rest to a process with the time and the privileges for DDL. It writes nothing. */
export async function warnIfUnfinished(set: ShardSet): Promise<void> {
  const { node, name } = set
  const shards = sortedShards(set)
  if (shards[0]?.dialect.name === 'sqlite') return
  const withoutTable = (error: unknown) =>
    outcomeOf(error) === 'invalid' ? [] : Promise.reject(error)
  try {
    const withJournal = await Promise.all(
      shards.map((shard) =>
        readRecord(shard, 'head').then((head) => [{ shard, head }], withoutTable),
      ),
    )
    if (!withJournal.flat().some(({ head }) => head)) return
    // A running migration holds its locks. It can begin or end during the read.
    const isIdle = async () => (await Promise.all(shards.map(isUnlocked))).every(Boolean)
    if (!(await isIdle())) return
    const { unfinished, missing } = await readJournal(
      set,
      withJournal.flat().map(({ shard }) => shard),
    )
    if (!unfinished || !(await isIdle())) return
    const database = missing?.shards.map((shard) => shard.name).join('", "')
    node.observer.event('shardMigrationInterrupted', { name, database })
  } catch (error) {
    node.observer.event('shardMigrationUnchecked', { name, error })
  }
}

/** Completes the missing changes that `peekJournal` has found, on connections of its own. */
export async function recover(
  set: ShardSet,
  state: JournalState<Shard> | undefined,
  signal?: AbortSignal,
): Promise<void> {
  if (!state?.missing) return
  await withConnections(set, signal, async (shards) => {
    await catchUp(set, shards).catch((error: unknown) => Promise.reject(earlierChangeError(error)))
    await forgetPending(shards, state.unfinished)
  })
}

export function earlierChangeError(cause: unknown): Error {
  const message = `an earlier migration must be completed first, but ${errorMessage(typedError(cause))}`
  if (outcomeOf(typedError(cause)) !== 'invalid') return new UnavailableError(message, { cause })
  return new ConfigurationError(
    `${message}; remove the cause, or pass discardUnfinished to migrate()`,
    { cause },
  )
}

/**
 * Gives the databases of a resharding one schema. A migration reads the shard map under its locks, so none can begin after a
 * resharding has claimed the map and then passed this.
 * @returns the position of the journal.
 */
export async function settleMigrations(all: ShardSet, names: readonly string[]): Promise<number> {
  const set = { ...all, shards: new Map([...all.shards].filter(([name]) => names.includes(name))) }
  for (const shard of set.shards.values()) {
    if (shard.dialect.name === 'sqlite') return 0
    if (!(await isUnlocked(shard))) throw new StoreBusyError('a migration is under way')
  }
  await dropStagedTables(set)
  const state = await peekJournal(set)
  await recover(set, state)
  return state?.position ?? 0
}
