/**
 * One connection of `shards().pool()`. It dispatches each statement by its kind, and leaves the transaction after an error as one
 * database would.
 */

import {
  ClosedError,
  ConfigurationError,
  outcomeOf,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { postgresProbe } from '../../../core/sql/join/open-check.ts'
import type { Router } from '../map/router.ts'
import { introspect, readsOnlyCatalog } from '../migrate/introspection.ts'
import { completeCommit, executeInHistory, executeInMigration } from '../migrate/pool.ts'
import { executeStatement } from '../routing/execute.ts'
import { isInTransaction } from '../sql/pool/clients.ts'
import { noSettings } from '../sql/pool/settings.ts'
import type { PoolSession, SqlRequest, SqlResult } from '../sql/pool/types.ts'
import { missingValueError, unsupportedSql } from '../sql/refusal.ts'
import type { Command, ParsedStatement, Query, Setting, Write } from '../sql/syntax/tree.ts'
import {
  lastValueError,
  requireDefault,
  StatementAccess,
  sendTableless,
  sendUnsharded,
} from './access/access.ts'
import { executeCaughtInsert, findCaughtInsert } from './caught-insert.ts'
import { executeBound, executeSet, resetAll, unpin } from './connection-state.ts'
import type { PoolContext } from './context.ts'
import { endTransaction, executeControl, executeDdl } from './control.ts'
import { databaseError, toLogicalError } from './errors.ts'
import { explainInSession, planInSession } from './explain.ts'
import { executeMerge } from './merge-statement.ts'
import { factsOf, findOwnTable } from './statement-facts.ts'
import { PoolTransaction, type SessionState, unshardedTables } from './transaction.ts'

export function createSession(context: PoolContext): PoolSession {
  const closing = new AbortController()
  const session: SessionState = { context, signal: closing.signal, settings: noSettings }
  let isBusy = false
  return {
    get status() {
      if (session.abortedBy) return 'failed'
      return session.transaction ? 'transaction' : 'idle'
    },
    async execute(request) {
      isBusy = true
      try {
        return await (context.isExplaining ? planInSession : executeText)(session, request)
      } catch (error) {
        await afterError(session, error)
        throw toLogicalError(context, error, request.text)
      } finally {
        isBusy = false
        if (session.pinned?.locks === 0 && !session.transaction) unpin(session, true)
      }
    },
    async close() {
      if (closing.signal.aborted) return
      closing.abort(new ClosedError('the connection is closed'))
      session.interrupt?.()
      if (isBusy) session.transaction?.destroy()
      else await session.transaction?.rollback()
      unpin(session, false)
    },
  }
}

const mysqlDeadlock = 1213
/** A changed record, a lock wait timeout and a full lock table. The server's settings decide whether they end the transaction. */
const mysqlMayRollBack = [1020, 1205, 1206]

async function afterError(session: SessionState, error: unknown): Promise<void> {
  const { transaction, context } = session
  if (transaction === undefined) return
  if (context.engine === 'postgres') session.abortedBy ??= { error }
  const { errno } = Object(error)
  let hasEnded = errno === mysqlDeadlock
  if (mysqlMayRollBack.includes(errno)) {
    for (const local of transaction.locals.values()) {
      const answer = await local.send({ text: 'DO 0', values: [] }).catch(() => [])
      if (!isInTransaction(answer)) hasEnded = true
    }
  }
  if (hasEnded) await endTransaction(session, 'ROLLBACK')
  else if (transaction.failure) await transaction.rollback()
}

function requireUsable(session: SessionState): void {
  const failure = session.transaction?.failure
  if (failure) throw failure
  if (session.pinned?.isLost) {
    unpin(session, false)
    throw new UnavailableError("the connection that held this session's advisory locks was lost")
  }
  if (session.abortedBy) {
    const message =
      'current transaction is aborted, commands ignored until end of transaction block'
    throw databaseError(session.context, 'aborted', message)
  }
}

async function executeText(session: SessionState, request: SqlRequest): Promise<SqlResult> {
  const { set, parser, client } = session.context
  const own = findOwnTable(set, request.text)
  if (own) return executeOwn(session, own, request)
  const text = session.transaction && findCaughtInsert(request.text)
  if (text) return executeCaughtInsert((part) => executeText(session, part), { ...request, text })
  const statements = (parser.current ?? (await parser()))(request.text)
  const [first, second] = statements
  if (first === undefined) return client.empty('')
  return second ? executeSeveral(session, statements, request) : executeOne(session, first, request)
}

const plannedStatementsMax = 100

/** Postgres runs the statements of one text in one transaction, unless they control it themselves. */
async function executeSeveral(
  session: SessionState,
  statements: readonly ParsedStatement[],
  request: SqlRequest,
): Promise<SqlResult> {
  const { context } = session
  const isPostgres = context.engine === 'postgres'
  if (!isPostgres && request.isSingle)
    throw unsupportedSql(
      'The text has several statements',
      'Send each by itself, or use query() with the option multipleStatements',
    )
  if (isPostgres && (request.isSingle || request.values.length > 0))
    throw databaseError(
      context,
      'syntax',
      'cannot insert multiple commands into a prepared statement',
    )
  const isLong = statements.length > plannedStatementsMax
  let usedValues = 0
  const results: SqlResult[] = []
  let isImplicit = false
  try {
    for (const statement of statements) {
      const { tree, text, parameters } = statement
      if (tree.kind === 'transaction' && tree.action !== 'set') isImplicit = false
      else if (isPostgres && !session.transaction) {
        session.transaction = new PoolTransaction(session)
        isImplicit = true
      }
      const values = request.values.slice(usedValues, usedValues + parameters.length)
      usedValues += parameters.length
      // A plan lives as long as its statement object, and is far larger.
      const planned = isLong ? { ...statement } : statement
      results.push(await executeOne(session, planned, { ...request, text, values }))
    }
  } catch (error) {
    if (!isImplicit) throw error
    session.abortedBy = { error }
    await endTransaction(session, 'ROLLBACK')
    throw error
  }
  if (isImplicit) await endTransaction(session, 'COMMIT')
  return context.client.multiple(results)
}

function executeOne(
  session: SessionState,
  statement: ParsedStatement,
  request: SqlRequest,
): Promise<SqlResult> | SqlResult {
  const { tree } = statement
  const { forMigrations, open } = session.context
  if (tree.kind !== 'transaction' || !/^(commit|rollback)/.test(tree.action)) requireUsable(session)
  if (!forMigrations || open.current || readsOnlyCatalog(statement, session.context))
    return executeByKind(session, statement, request)
  return executeInHistory(session, statement, request).then(
    (result) => result ?? executeByKind(session, statement, request),
  )
}

function executeByKind(
  session: SessionState,
  statement: ParsedStatement,
  request: SqlRequest,
): Promise<SqlResult> | SqlResult {
  const { tree, text } = statement
  switch (tree.kind) {
    case 'transaction':
      return executeControl(session, tree)
    case 'setting':
      return executeSet(session, statement as ParsedStatement<Setting>, { ...request, text })
    case 'ddl':
      if (request.values.length === 0) return executeDdl(session, text, tree.keyword)
      throw unsupportedSql('DDL on shards cannot have parameters', 'Write the values as literals')
    case 'show':
    case 'other':
      return executeCommand(session, tree, { ...request, text })
    default:
      session.nextModes = undefined
      if (readsOnlyCatalog(statement, session.context)) return readCatalog(session, request)
      return executeQuery(session, statement as ParsedStatement<Query | Write>, request)
  }
}

function executeCommand(
  session: SessionState,
  { kind, keyword, explain }: Command,
  request: SqlRequest,
): Promise<SqlResult> | SqlResult {
  const { context, transaction } = session
  const { text } = request
  if (explain) return explainInSession(session, explain, request)
  // On MySQL, EXPLAIN with a table is another name for DESCRIBE.
  if (context.engine === 'mysql' && /^explain\s+(?!(for|format|analyze|into)\b)/i.test(text))
    return executeText(session, { ...request, text: text.replace(/^explain/i, 'DESCRIBE') })
  // With these two, Holdfast's features check that a transaction is open.
  if (text === 'DO 0' || (text === postgresProbe && transaction))
    return context.client.empty('LOCK')
  if (text === postgresProbe)
    throw databaseError(
      context,
      'noTransaction',
      'LOCK TABLE can only be used in transaction blocks',
    )
  if (keyword === 'merge' && context.engine === 'postgres' && !transaction?.progress.migration)
    return executeMerge(session, request)
  if (/^discard\s+all$/i.test(text)) return resetAll(session, 'DISCARD')
  // Warnings belong to a connection, which the pool may no longer have.
  if (kind === 'show' && !/^show\s+(count|warnings|errors)\b/i.test(text)) {
    const send = context.engine === 'postgres' ? sendTableless : readCatalog
    return send(session, request)
  }
  throw unsupportedSql(
    `The pool cannot tell in which database this ${keyword.toUpperCase()} statement belongs`,
    'Run it in shard(key).transaction() or each(), or on the pool of one database',
  )
}

async function readCatalog(session: SessionState, request: SqlRequest): Promise<SqlResult> {
  const { context, transaction } = session
  await completeCommit(context)
  return introspect(context, request, async (physical) => {
    const [statement] = (await context.parser())(physical.text) as [ParsedStatement]
    if (statement.tree.kind === 'show' || transaction?.progress.migration)
      return sendUnsharded(session, physical, false)
    return executeQuery(session, statement as ParsedStatement<Query>, physical)
  })
}

async function executeQuery(
  session: SessionState,
  statement: ParsedStatement<Query | Write>,
  request: SqlRequest,
): Promise<SqlResult> {
  const { open, set } = session.context
  const facts = factsOf(statement)
  const { tables, effect, valueCount } = facts
  if (request.values.length < valueCount) throw missingValueError(request.values.length)
  if (effect && tables.length === 0) return executeBound(session, facts, request)
  if (effect && !session.transaction?.lastWriter) throw lastValueError(facts)

  const usesShards = tables.some(
    (name) => set.logicalTables.has(name) || set.broadcast.includes(name),
  )
  const isMigrating = session.context.forMigrations || session.isAfterDdl
  if (session.transaction?.progress.migration || (isMigrating && usesShards))
    return executeInMigration(session, statement, request)
  const router = open.current ?? (await openUnlessEarly(session.context, usesShards))
  if (router) {
    const access = new StatementAccess(session, router, facts)
    return access.run(() => executeStatement(access, statement, request))
  }
  if (usesShards) return executeInMigration(session, statement, request)
  return sendUnsharded(session, request, facts.isWrite)
}

/** Returns `undefined` for a migration runner, which uses its own tables before it has created the sharded ones. */
async function openUnlessEarly(
  context: PoolContext,
  usesShards: boolean,
): Promise<Router | undefined> {
  try {
    return await context.open()
  } catch (error) {
    const mayLackTables = error instanceof ConfigurationError || outcomeOf(error) === 'invalid'
    if (!mayLackTables || (usesShards && !context.hasRunDdl)) throw error
    return undefined
  }
}

/**
 * Holdfast's tables are in the default database, like all that are not sharded. Without two-phase commits that would exclude
 * them from a key's transaction, so markers then stay with the key, as in `shard(key).transaction()`. Outbox rows cannot, because a
 * relay reads only one database.
 */
async function executeOwn(
  session: SessionState,
  { name, followsKey, isWrite }: NonNullable<ReturnType<typeof findOwnTable>>,
  request: SqlRequest,
): Promise<SqlResult> {
  const { context, transaction } = session
  requireUsable(session)
  const { boundTo, keys } = transaction?.progress ?? {}
  const needsOnlyDefault = boundTo === unshardedTables || (!followsKey && !boundTo)
  if (!transaction || context.isAtomic || needsOnlyDefault) {
    requireDefault(context, `Holdfast's ${name}`)
    if (transaction && isWrite) transaction.progress.hasOwnWrites = true
    return sendUnsharded(session, request, isWrite)
  }
  const [fenced] = keys?.values() ?? []
  if (followsKey && fenced) return fenced.local.send(request)
  const atomic = "use pool({ acrossShards: 'atomic' }), with the node's database as defaultDatabase"
  if (followsKey) {
    throw unsupportedSql(
      `A row of ${name} belongs in the database of the transaction's shard key, and it has none yet`,
      `First write a row of the key, or lock one with SELECT … FOR UPDATE; or ${atomic}`,
    )
  }
  throw unsupportedSql(
    `Holdfast's ${name} is in one database, and ${boundTo} can be in another`,
    `To commit both, ${atomic}`,
  )
}
