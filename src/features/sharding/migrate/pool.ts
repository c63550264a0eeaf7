/**
 * Migrations through the pool. At its first DDL for shards, a transaction on Postgres takes the locks of all databases and
 * becomes one change of the journal, so the runner's ROLLBACK undoes it everywhere. The runner is an ORM's migration tool.
 *
 * `applyDdl` sends a statement one of three ways:
 *
 * - DDL for unsharded tables alone goes to the default database, without locks or journal.
 * - DDL that can run in a transaction joins that transaction's draft. Later queries and writes join it too, and the runner's
 *   COMMIT calls `commitDraft`.
 * - Other DDL, which on MySQL is all, is a migration of its own, on other connections.
 */

import { StoreBusyError } from '../../../core/errors/errors.ts'
import { postgresProbe } from '../../../core/sql/join/open-check.ts'
import { clearGuardSql } from '../guard/settings.ts'
import { findMap, migratingNodes } from '../map/shard-map.ts'
import { inTransaction, requireWritable, sendUnsharded } from '../pool/access/access.ts'
import type { PoolContext } from '../pool/context.ts'
import { databaseError, unknownCommitError } from '../pool/errors.ts'
import type { LocalTransaction } from '../pool/local-transaction.ts'
import { factsOf } from '../pool/statement-facts.ts'
import type { PoolTransaction, SessionState } from '../pool/transaction.ts'
import { catalogOf } from '../query/query-catalog.ts'
import type { SqlRequest, SqlResult } from '../sql/pool/types.ts'
import { loadLexer } from '../sql/syntax/parser.ts'
import type { TokenizedStatement } from '../sql/syntax/tokens.ts'
import type { ParsedStatement, Query, Write } from '../sql/syntax/tree.ts'
import { descendants } from '../sql/syntax/walk.ts'
import { rememberFindings, reportNewFindings } from './checks/findings.ts'
import {
  connectedShard,
  lockAll,
  requireDefaultQuoting,
  sortedShards,
  withSpareConnections,
} from './connections.ts'
import { repairCopies, waitForBroadcasts } from './copies/broadcast.ts'
import { executeData } from './data.ts'
import { checkDefaultOnly } from './ddl/default-only.ts'
import { type Draft, openDraft, openHistory, prepareCommit } from './draft.ts'
import { settleHistory } from './history/end.ts'
import { isBuilding, isShared, wordsIn } from './history/state.ts'
import { isDataVerb, sendToHistory } from './history/statements.ts'
import { migrate, refreshGuard } from './migrate.ts'
import {
  commitInOrder,
  ensureJournal,
  forgetPending,
  peekJournal,
  readJournal,
  recover,
} from './recovery.ts'
import { journalSettings } from './settings.ts'
import { applyInTransaction, expand, isTransactional } from './statements.ts'

const connected = (local: LocalTransaction) =>
  connectedShard(local.shard, (work) => local.use(work))
const invalidateCatalog = ({ open }: PoolContext) =>
  open.current && catalogOf(open.current).invalidate()

/** Joins every database to the transaction, and takes their migration locks in the order of their names. */
async function beginDraft(transaction: PoolTransaction): Promise<Draft> {
  const { context, progress, session } = transaction
  const { set } = context
  requireWritable(transaction)
  await progress.broadcast?.verify()
  // As in `exclusively`. The databases that the transaction has used already keep their level.
  if (context.engine === 'mysql' && !transaction.characteristics.isolation)
    transaction.characteristics = { ...transaction.characteristics, isolation: 'read committed' }
  const usedBefore = new Set(transaction.locals.values())
  const hasOwnLevel = transaction.characteristics.isolation?.toLowerCase() !== 'read committed'
  // These take the same locks on other connections, so they must come before this transaction has any.
  await ensureJournal(set)
  await recover(set, await peekJournal(set), session.signal)
  await settleHistory(set, session.signal)
  for (const shard of sortedShards(set)) {
    const local = await transaction.localOf(shard)
    const lock = (tx: unknown) =>
      lockAll(set, [connectedShard(shard, async (work) => work(tx))], true)
    local.beforeRelease(await local.use(lock))
    // A runner has written its own tables, and the migration may change any key.
    if (local.hasGuard) await local.defer(clearGuardSql(shard.dialect))
  }
  const shards = [...transaction.locals.values()].map((local) => ({
    ...connected(local),
    hasOldSnapshot: hasOwnLevel || usedBefore.has(local),
  }))
  const state = await readJournal(set, shards)
  if (state.missing)
    throw new StoreBusyError('another migration has just been interrupted; try again')
  const draft = await openDraft(set, state, context.forMigrations)
  draft.settings = journalSettings(progress.settings)
  if (progress.broadcast) await repairCopies(draft)
  delete progress.broadcast
  return draft
}

async function commitLocal(local: LocalTransaction): Promise<void> {
  await local.commit().catch((error: Error) => {
    throw error === local.failure ? unknownCommitError(local.shard.name, error.cause) : error
  })
  await local.release()
}

/** The journal lacks the writes before the draft, so their database decides. Several such databases need two phases. */
async function commitDraft(
  transaction: PoolTransaction,
  draft: Draft,
  inTwoPhases: () => Promise<void>,
): Promise<void> {
  const { context, progress, locals } = transaction
  const [writer, secondWriter] = progress.writers
  const home = draft.members.find(({ name }) => name === writer?.shard.name) ?? draft.home
  const change = await prepareCommit({ ...draft, home })
  context.journalCheck = undefined
  const isHome = ({ shard }: LocalTransaction) => Number(shard.name === home.name)
  const ordered = [...locals.values()].sort((one, other) => isHome(other) - isHome(one))
  for (const local of ordered) progress.writers.add(local)
  const committing = secondWriter
    ? inTwoPhases()
    : commitInOrder(ordered.map((local) => () => commitLocal(local)))
  await committing.finally(() => invalidateCatalog(context))
  await forgetPending(sortedShards(withSpareConnections(context.set)), change)
  await refreshGuard(context.set)
  await reportNewFindings(context.set)
}

/**
 * Runs one statement in the transaction's draft, and begins the draft if there is none.
 *
 * A savepoint restores `progress.migration`, but the draft inside it is one mutable object. So `progress.migration` records
 * how many of the draft's steps are valid, and both the next statement and the commit drop the steps beyond that count.
 */
function inDraft<Result>(
  session: SessionState,
  work: (draft: Draft) => Promise<Result>,
): Promise<Result> {
  return inTransaction(session, async (transaction) => {
    const { progress, context } = transaction
    const {
      draft,
      stepCount,
      commandCount = 0,
    } = progress.migration ?? { draft: await beginDraft(transaction) }
    // A rollback to a savepoint has restored an earlier count.
    if (stepCount !== undefined && draft.steps.length > stepCount) {
      draft.steps.length = stepCount
      draft.router = undefined
    }
    draft.settings = journalSettings(progress.settings)
    for (const text of progress.commands.slice(commandCount))
      for (const { name } of draft.members) draft.steps.push({ text, only: name })
    try {
      return await work(draft)
    } catch (error) {
      // MySQL would keep the parts of the statement that succeeded.
      if (context.engine === 'mysql' && session.transaction && transaction.first)
        transaction.first.failure ??= databaseError(
          context,
          'aborted',
          'a failed statement has rolled the migration back',
        )
      throw error
    } finally {
      const { length } = draft.steps
      const commit = (inTwoPhases: () => Promise<void>) =>
        commitDraft(transaction, { ...draft, steps: draft.steps.slice(0, length) }, inTwoPhases)
      progress.migration = {
        draft,
        stepCount: length,
        commandCount: progress.commands.length,
        commit,
      }
    }
  })
}

export function executeInMigration(
  session: SessionState,
  statement: ParsedStatement<Query | Write>,
  request: SqlRequest,
): Promise<SqlResult> {
  return inDraft(session, (draft) => executeData(draft, statement, request))
}

/** A runner must not start the shards in the middle of its history, when the tables happen to exist. */
const isInHistory = async ({ set, open, forMigrations }: PoolContext): Promise<boolean> =>
  !open.current && (await isBuilding(set, forMigrations))

/** Locks and settings belong to the session. A call that only the pool refuses, such as `setval()`, does not. */
function isAboutSession(statement: ParsedStatement): boolean {
  try {
    const { effect, tables } = factsOf(statement)
    return effect !== undefined && tables.length === 0
  } catch {
    return false
  }
}

/** @returns `undefined` if the statement is not a query or write of the history. */
export async function executeInHistory(
  session: SessionState,
  statement: ParsedStatement,
  request: SqlRequest,
): Promise<SqlResult | undefined> {
  const { context, transaction } = session
  const { set } = context
  const { tree } = statement
  if (tree.kind === 'transaction' || tree.kind === 'setting' || statement.text === postgresProbe)
    return undefined
  const isOtherCommand = 'keyword' in tree && !isDataVerb(set, tree.keyword)
  if (isOtherCommand || isAboutSession(statement)) return undefined
  const draft = transaction?.progress.migration?.draft
  const isHistory = draft ? openHistory(draft) !== undefined : await isInHistory(context)
  if (!isHistory) return undefined
  const isOwn = !wordsIn(statement.text).some(
    (word) => isShared(set, word.toLowerCase()) || isShared(set, word),
  )
  // The runner's own tables need no lock.
  if (!draft && isOwn && set.defaultDatabase !== undefined) {
    const isWrite = tree.kind !== 'select' || descendants(tree).some((node) => 'returning' in node)
    return sendUnsharded(session, request, isWrite)
  }
  return inDraft(session, async (draft) => {
    if (openHistory(draft)) return sendToHistory(draft, { ...request, text: statement.text }, tree)
    throw new StoreBusyError('the shards have just been started; try again')
  })
}

/** A runner's own tables need no lock, and no other database. */
async function isUnsharded(session: SessionState, ddl: TokenizedStatement): Promise<boolean> {
  const { set, home, engine } = session.context
  const isConcurrent = engine === 'postgres' && !isTransactional(set, ddl)
  if (isConcurrent && session.transaction)
    throw databaseError(
      session.context,
      'active',
      'CONCURRENTLY cannot run inside a transaction block',
    )
  if (isConcurrent || session.transaction?.progress.migration || set.defaultDatabase === undefined)
    return false
  if (await isInHistory(session.context)) return false
  return inTransaction(session, async (transaction) => {
    const shard = connected(await transaction.localOf(home))
    await requireDefaultQuoting([shard])
    const expanded = await expand(set, shard, ddl)
    for (const statement of expanded[0]?.inner ?? [{ ddl, expanded }])
      await checkDefaultOnly(
        withSpareConnections(set),
        statement,
        async () => (await findMap(set))?.map,
      )
    return (
      expanded.every(({ on }) => on === 'default') &&
      !ddl.tokens.some(({ value }) => set.tableShards.has(value))
    )
  })
}

/** On MySQL, commit the session's transaction first. */
export async function applyDdl(session: SessionState, text: string): Promise<void> {
  const { context, signal, settings } = session
  const [ddl] = (await loadLexer(context.engine)).tokenize(text) as [TokenizedStatement]
  context.hasRunDdl = true
  migratingNodes.add(context.set.node)
  await completeCommit(context)
  await rememberFindings(context.set)
  try {
    if (await isUnsharded(session, ddl)) await sendUnsharded(session, { text, values: [] }, true)
    else if (isTransactional(context.set, ddl))
      await inDraft(session, async (draft) => {
        await waitForBroadcasts(draft)
        await applyInTransaction(draft, ddl)
      })
    else
      await migrate(context.set, text, { signal, settings, mayBeginHistory: context.forMigrations })
  } finally {
    if (!session.transaction?.progress.migration) invalidateCatalog(context)
  }
}

/** A runner whose history has committed sends no DDL again. So its first look at the schema completes an interrupted commit. */
export async function completeCommit(context: PoolContext): Promise<void> {
  const { set } = context
  context.journalCheck ??= peekJournal(set)
    .then((state) => (state?.unfinished?.isAtomic ? recover(set, state) : undefined))
    .catch((error: unknown) => {
      context.journalCheck = undefined
      set.node.observer.event('shardMigrationUnchecked', { name: set.name, error })
    })
  await context.journalCheck
}
