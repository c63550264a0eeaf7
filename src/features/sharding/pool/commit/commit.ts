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
    if (shard.dialect.name === 'mysql' && local.lockedBuckets.size > 0) {
      // The mover waits for the lock on this row: see `preparedScope`.
      const texts = [
        'INSERT INTO holdfast_shard_copied (scope, bucket, shard_key) VALUES (?, 0, ?)',
        'DELETE FROM holdfast_shard_copied WHERE scope = ? AND shard_key = ?',
      ]
      for (const text of texts)
        await shard.dialect.run(tx, shard.sql(text, preparedScope(shard), branch.id.key))
    }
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
  const last = await lastBranchOf(transaction)
  await new TwoPhaseCommit(transaction, last).run()
}

class TwoPhaseCommit {
  readonly #set: ShardSet
  readonly #id: string
  /** The first part, whose database stores the decision. It is prepared only if it is also the last. */
  readonly #decider: LocalTransaction
  /** The part with Holdfast's own rows, which must not be visible before the others. */
  readonly #last: LocalTransaction | undefined
  /** The remaining writers. */
  readonly #others: readonly LocalTransaction[]
  /** All that are prepared, in the order of their commits. */
  readonly #branches: readonly LocalTransaction[]

  constructor(transaction: PoolTransaction, last: LocalTransaction | undefined) {
    const decider = transaction.first as LocalTransaction
    const writers = [...transaction.progress.writers]
    this.#set = transaction.context.set
    this.#id = transaction.id as string
    this.#decider = decider
    this.#last = last
    this.#others = writers.filter((one) => one !== decider && one !== last)
    this.#branches = last ? [...this.#others, last] : this.#others
  }

  async run(): Promise<void> {
    const decider = this.#decider
    await requireBranches(this.#set, decider.shard).check()
    preparing.add(this.#id)
    try {
      await settleAll(this.#branches.map(prepare)).catch((error) => this.#rollBack(error))
      await this.#writeDecision()
    } finally {
      preparing.delete(this.#id)
    }
    if (decider !== this.#last) await this.#commitDecider()
    await this.#commitBranches()
  }

  async #writeDecision(): Promise<void> {
    const decider = this.#decider
    const record = commitRecord(this.#last ? this.#branches.map(({ shard }) => shard) : [])
    const { clock } = this.#set.node.runtime
    const write = () => recordDecision(decider, this.#id, record, clock.wallMs())
    if (decider === this.#last) {
      // The pool may be full, so it tries its own connection first. On MariaDB a prepared branch still occupies that.
      await write().catch((error: Error) => this.#resolve(error, record))
      return
    }
    await decider.asOwner(write).catch((error) => this.#rollBack(error))
  }

  /** This commits the decision. */
  async #commitDecider(): Promise<void> {
    try {
      await this.#decider.commit()
    } catch (error) {
      await this.#decider.rollback()
      await this.#resolve(error as Error)
    }
  }

  async #commitBranches(): Promise<void> {
    const decider = this.#decider
    const last = this.#last
    try {
      const endings = [this.#finishAll(this.#others, 'committed')]
      if (decider !== last) endings.push(decider.release())
      await settleAll(endings)
      if (last) await finish(this.#set, last, 'committed')
    } catch (cause) {
      last?.destroy() // it stays prepared
      throw new OutcomeUnknownError(
        `the transaction has committed, but not every database shows it yet (${errorMessage(cause)}); do not repeat it: recovery completes the commit`,
        { cause, details: { committedIn: decider.shard.name } },
      )
    }
  }

  /**
   * Decides on another connection, and returns only if the stored decision is to commit.
   * @param proposal is stored if there is no decision yet. Without one, a rollback is.
   */
  async #resolve(error: Error, proposal?: string): Promise<void> {
    const decider = this.#decider
    const ask = () =>
      decide(this.#set, decider.shard, this.#id, proposal).catch((cause) => this.#report(cause))
    let decision = await ask()
    // On MariaDB this is the first connection that a proposal can use, so its loss must not leave the branches prepared.
    if (decision === undefined && proposal) decision = await ask()
    if (decision?.outcome === 'committed') return
    if (decision) return this.#rollBack(proposal ? tooSlowError() : error)
    for (const local of this.#branches) local.destroy()
    throw unknownCommitError(decider.shard.name, error.cause ?? error)
  }

  async #rollBack(cause: unknown): Promise<never> {
    if (this.#decider !== this.#last) await this.#decider.rollback()
    await this.#finishAll(this.#branches, 'rolled-back').catch((error) => this.#report(error))
    throw cause
  }

  #finishAll(locals: readonly LocalTransaction[], outcome: BranchOutcome): Promise<void> {
    return settleAll(locals.map((local) => finish(this.#set, local, outcome)))
  }

  #report(error: unknown): undefined {
    this.#set.node.observer.event('branchRecoveryFailed', { name: this.#set.name, error })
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
