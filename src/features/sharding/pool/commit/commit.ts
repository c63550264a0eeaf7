/**
 * Commits a transaction of the pool: plainly if it wrote to one database, and otherwise in two phases (see `branches.ts`).
 */
import { errorMessage } from '../../../../core/errors/describe-error.ts'
import { OutcomeUnknownError, UnavailableError } from '../../../../core/errors/errors.ts'
import type { BranchOutcome, SessionBranch } from '../../../../core/ports/database-store.ts'
import type { Proposal } from '../../broadcast/proposal.ts'
import { preparedScope } from '../../database/fenced-transaction.ts'
import type { ShardSet } from '../../map/shard-map.ts'
import { endBroadcast } from '../access/broadcast.ts'
import { unknownCommitError } from '../errors.ts'
import type { LocalTransaction } from '../local-transaction.ts'
import type { PoolTransaction } from '../transaction.ts'
import { requireValueLocks } from '../value-locks.ts'
import { commitRecord, decide, preparing, requireBranches, settleAll } from './branches.ts'
import { adoptOnPostgres } from './first-branch.ts'

/** Releases all its connections, also if it fails. */
export async function commit(transaction: PoolTransaction): Promise<void> {
  const { progress, lockHolder, failure } = transaction
  let broadcast: Proposal | undefined
  try {
    if (failure) throw failure
    // A lock that was lost with its connection has not protected the writes.
    if (lockHolder && !progress.writers.has(lockHolder)) await lockHolder.run('SELECT 1')
    if (transaction.lockSessions.size > 0) await requireValueLocks(transaction)
    broadcast = await endBroadcast(transaction)
    const [writer = transaction.first, another] = progress.writers
    if (progress.migration) await progress.migration.commit(() => commitInTwoPhases(transaction))
    else if (another) await commitInTwoPhases(transaction)
    else if (writer) await commitOne(writer)
  } catch (error) {
    await Promise.all([broadcast?.withdraw(), transaction.rollback()])
    throw error
  } finally {
    for (const { shard } of progress.writers) shard.replicas?.noteWrite()
  }
  transaction.session.settings = progress.sessionSettings
  // The rest have only read, so their failure changes nothing. They end last, because they may hold advisory locks.
  const readers = [...transaction.locals.values()].filter((local) => !local.isReleased)
  await Promise.all(readers.map((local) => commitOne(local).catch(() => local.destroy())))
  if (transaction.lockSessions.size > 0) await transaction.releaseValueLocks()
  await broadcast?.complete()
}

async function commitOne(local: LocalTransaction): Promise<void> {
  await local.commit().catch((error: Error) => {
    throw error === local.failure ? unknownCommitError(local.shard.name, error.cause) : error
  })
  await local.release()
}

async function prepare(local: LocalTransaction): Promise<void> {
  const { shard } = local
  const branch = local.branch as SessionBranch
  await local.use(async (tx) => {
    const texts = [
      'INSERT INTO holdfast_shard_copied (scope, bucket, shard_key) VALUES (?, 0, ?)',
      'DELETE FROM holdfast_shard_copied WHERE scope = ? AND shard_key = ?',
    ]
    if (shard.dialect.name === 'mysql' && local.lockedBuckets.size > 0)
      for (const text of texts)
        await shard.dialect.run(tx, shard.sql(text, preparedScope(shard), branch.id.key))
    await branch.prepare()
  })
}

async function finish(
  set: ShardSet,
  local: LocalTransaction,
  outcome: BranchOutcome,
): Promise<void> {
  const branch = local.branch as SessionBranch
  try {
    await local.use(() => branch.finish(outcome))
    await local.release()
  } catch {
    local.destroy()
    const ended = await requireBranches(set, local.shard).finish(branch.id, outcome)
    if (ended !== outcome)
      throw new OutcomeUnknownError(`branch ${branch.id.key} was ${ended} by hand`)
  }
}

/** Returns the branch with Holdfast's own rows, if any. */
async function lastBranchOf(transaction: PoolTransaction): Promise<LocalTransaction | undefined> {
  const { context, progress, locals, id } = transaction
  const home = locals.get(context.home)
  if (!home || !progress.hasOwnWrites || !progress.writers.has(home)) return undefined
  if (context.engine === 'postgres')
    home.branch ??= await adoptOnPostgres(context.set, home, id as string)
  return home.branch && home
}

async function commitInTwoPhases(transaction: PoolTransaction): Promise<void> {
  const { set } = transaction.context
  const [decider, id] = [transaction.first as LocalTransaction, transaction.id as string]
  const last = await lastBranchOf(transaction)
  const others = [...transaction.progress.writers].filter((one) => one !== decider && one !== last)
  const branches = last ? [...others, last] : others
  const record = commitRecord(last ? branches.map(({ shard }) => shard) : [])
  const finishAll = (locals: readonly LocalTransaction[], outcome: BranchOutcome) =>
    settleAll(locals.map((local) => finish(set, local, outcome)))
  const report = (error: unknown): undefined =>
    void set.node.observer.event('branchRecoveryFailed', { name: set.name, error })

  async function rollBack(cause: unknown): Promise<never> {
    if (decider !== last) await decider.rollback()
    await finishAll(branches, 'rolled-back').catch(report)
    throw cause
  }
  /** Decides on another connection. */
  async function resolve(error: Error, proposal?: string): Promise<void> {
    const ask = () => decide(set, decider.shard, id, proposal).catch(report)
    // On MariaDB this is the first connection that a proposal can use, so its loss must not leave the branches prepared.
    const decision = (await ask()) ?? (proposal ? await ask() : undefined)
    if (decision?.outcome === 'committed') return
    if (decision) return rollBack(proposal ? tooSlowError() : error)
    for (const local of branches) local.destroy()
    throw unknownCommitError(decider.shard.name, error.cause ?? error)
  }

  await requireBranches(set, decider.shard).check()
  preparing.add(id)
  try {
    await settleAll(branches.map(prepare)).catch(rollBack)
    const write = () => recordDecision(decider, id, record, set.node.runtime.clock.wallMs())
    // The pool may be full, so it tries its own connection first. On MariaDB a prepared branch still occupies that.
    if (decider === last) await write().catch((error: Error) => resolve(error, record))
    else await decider.asOwner(write).catch(rollBack)
  } finally {
    preparing.delete(id)
  }
  if (decider !== last)
    await decider.commit().catch((error: Error) => decider.rollback().then(() => resolve(error)))
  try {
    await settleAll([
      finishAll(others, 'committed'),
      ...(decider === last ? [] : [decider.release()]),
    ])
    if (last) await finish(set, last, 'committed')
  } catch (cause) {
    last?.destroy() // it stays prepared
    throw new OutcomeUnknownError(
      `the transaction has committed, but not every database shows it yet (${errorMessage(cause)}); do not repeat it: recovery completes the commit`,
      { cause, details: { committedIn: decider.shard.name } },
    )
  }
}

const tooSlowError = (): Error =>
  new UnavailableError('the commit took so long that a recovery has rolled it back')

async function recordDecision(
  decider: LocalTransaction,
  id: string,
  record: string,
  wallMs: number,
): Promise<void> {
  const { sql, dialect } = decider.shard
  const into = 'holdfast_branch (id, note, at_ms) VALUES (?, ?, ?)'
  const insert = sql(dialect.insertMissing(into), id, record, Math.round(wallMs))
  const { changed } = await decider.use((tx) => dialect.run(tx, insert))
  if (changed === 0) throw tooSlowError()
}
