/**
 * Commits a transaction of the pool: plainly if it wrote to one database, and otherwise in two phases (see `branches.ts`).
 */
import { errorMessage } from '../../../../errors/describe-error.ts'
import { OutcomeUnknownError, UnavailableError } from '../../../../errors.ts'
import type { BranchOutcome, SessionBranch } from '../../../../ports/database-store.ts'
import { copyCommitted } from '../../broadcast/broadcast.ts'
import { preparedScope } from '../../fenced-transaction.ts'
import { unknownCommitError } from '../errors.ts'
import type { LocalTransaction } from '../local-transaction.ts'
import type { PoolTransaction } from '../transaction.ts'
import { decide, preparing, requireBranches, settleAll } from './branches.ts'

/** Releases all its connections, also if it fails. */
export async function commit(transaction: PoolTransaction): Promise<void> {
  const { progress, context, lockHolder, failure } = transaction
  const [writer = transaction.first, another] = progress.writers
  try {
    if (failure) throw failure
    // A lock that was lost with its connection has not protected the writes.
    if (lockHolder && !progress.writers.has(lockHolder)) await lockHolder.run('SELECT 1')
    await progress.broadcast?.verify()
    if (progress.migration) await progress.migration.commit(() => commitInTwoPhases(transaction))
    else if (another) await commitInTwoPhases(transaction)
    else if (writer) await commitOne(writer)
  } catch (error) {
    await transaction.rollback()
    throw error
  } finally {
    for (const { shard } of progress.writers) shard.replicas?.noteWrite()
  }
  transaction.session.settings = progress.sessionSettings
  // The rest have only read, so their failure changes nothing. They end last, because they may hold advisory locks.
  const readers = [...transaction.locals.values()].filter((local) => !local.isReleased)
  await Promise.all(readers.map((local) => commitOne(local).catch(() => local.destroy())))
  if (progress.broadcast) await copyCommitted(context.set, progress.broadcast.local.shard)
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

async function commitInTwoPhases(transaction: PoolTransaction): Promise<void> {
  const { set } = transaction.context
  const [decider, id] = [transaction.first as LocalTransaction, transaction.id as string]
  const branches = [...transaction.progress.writers].filter((local) => local !== decider)

  async function finish(local: LocalTransaction, outcome: BranchOutcome): Promise<void> {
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
  const finishAll = (outcome: BranchOutcome) =>
    settleAll(branches.map((local) => finish(local, outcome)))
  async function rollBack(cause: unknown): Promise<never> {
    await decider.rollback()
    await finishAll('rolled-back').catch((error: unknown) =>
      set.node.observer.event('branchRecoveryFailed', { name: set.name, error }),
    )
    throw cause
  }

  await requireBranches(set, decider.shard).check()
  preparing.add(id)
  await settleAll(branches.map(prepare))
    .then(() => recordDecision(decider, id, set.node.runtime.clock.wallMs()))
    .finally(() => preparing.delete(id))
    .catch(rollBack)
  await decider.commit().catch(async (error: Error) => {
    await decider.rollback()
    const outcome = await decide(set, decider.shard, id).catch(() => undefined)
    if (outcome === 'committed') return
    if (outcome === 'rolled-back') return rollBack(error)
    for (const local of branches) local.destroy()
    throw unknownCommitError(decider.shard.name, error.cause ?? error)
  })
  await settleAll([decider.release(), finishAll('committed')]).catch((cause: unknown) => {
    throw new OutcomeUnknownError(
      `the transaction has committed, but not every database shows it yet (${errorMessage(cause)}); do not repeat it: recovery completes the commit`,
      { cause, details: { committedIn: decider.shard.name } },
    )
  })
}

async function recordDecision(
  decider: LocalTransaction,
  id: string,
  wallMs: number,
): Promise<void> {
  const { sql, dialect } = decider.shard
  const into = "holdfast_branch (id, note, at_ms) VALUES (?, 'committed', ?)"
  const insert = sql(dialect.insertMissing(into), id, Math.round(wallMs))
  const { changed } = await decider.asOwner(() => decider.use((tx) => dialect.run(tx, insert)))
  if (changed === 0)
    throw new UnavailableError('the commit took so long that a recovery has rolled it back')
}
