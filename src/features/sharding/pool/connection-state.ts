/**
 * Statements that change or read the state of their connection: settings, advisory locks, and the last value of a sequence.
 */
import { ClosedError } from '../../../core/errors/errors.ts'
import {
  changeOfCall,
  changesOfSet,
  evaluateSettings,
  noSettings,
  type SettingChange,
  type Settings,
} from '../sql/pool/settings.ts'
import type { SqlRequest, SqlResult } from '../sql/pool/types.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import type { ParsedStatement, Setting } from '../sql/syntax/tree.ts'
import { inTransaction, lastValueError, requireDefault } from './access/access.ts'
import { anyLocal } from './access/reads.ts'
import { connect } from './context.ts'

import type { StatementFacts } from './statement-facts.ts'
import { lendPinned, type SessionState } from './transaction.ts'

export async function executeSet(
  session: SessionState,
  statement: ParsedStatement<Setting>,
  request: SqlRequest,
): Promise<SqlResult> {
  const { transaction, context } = session
  const special = context.engine === 'postgres' && statement.tree.names[0]
  if (special === 'all') return resetAll(session, 'RESET')
  if (special !== 'constraints')
    return changeSettings(session, changesOfSet(context.engine, statement), request)
  if (transaction) {
    for (const local of transaction.locals.values()) await local.send(request)
    // The line break ends a comment.
    transaction.progress.commands = [...transaction.progress.commands, `${request.text}\n`]
  }
  return context.client.empty('SET')
}

export function resetAll(session: SessionState, command: 'RESET' | 'DISCARD'): SqlResult {
  if (session.transaction)
    throw unsupportedSql(
      `${command} ALL cannot run in a transaction of the pool`,
      'Reset each setting by its name',
    )
  const kept = [...session.settings].filter(([name]) =>
    ['role', 'session_authorization'].includes(name),
  )
  session.settings = command === 'RESET' ? new Map(kept) : noSettings
  if (command === 'DISCARD') unpin(session, false)
  return session.context.client.empty(command)
}

const merged = (settings: Settings, values: Iterable<[string, string]>): Settings =>
  new Map([...settings, ...values])

function changeSettings(
  session: SessionState,
  changes: readonly SettingChange[],
  request: SqlRequest,
): Promise<SqlResult> {
  const names = changes.map(({ name }) => name)
  const enablesAutocommit =
    String(names) === 'autocommit' && /=\s*(1|on|true)\s*$/i.test(request.text)
  if (enablesAutocommit) return Promise.resolve(session.context.client.empty('SET'))
  const control = names.find((name) =>
    /^(autocommit|completion_type|transaction_(isolation|read_only))$/.test(name),
  )
  if (control)
    throw unsupportedSql(
      `The pool controls the setting ${control} itself`,
      'Use START TRANSACTION and SET TRANSACTION',
    )
  if (names.includes('sql_select_limit'))
    throw unsupportedSql(
      'sql_select_limit would cut the partial results of the shards',
      'Use LIMIT',
    )
  if (/\b(last_insert_id|found_rows|row_count|get_lock)\s*\(/i.test(request.text))
    throw unsupportedSql(
      'The value of this SET depends on its connection',
      'Read it with SELECT, and pass it as a parameter',
    )
  return inTransaction(session, async (transaction) => {
    const { progress, locals, context } = transaction
    const isNew = locals.size === 0
    const local = await anyLocal(transaction)
    const { result, values } = await local.use((tx) =>
      evaluateSettings(context.engine, tx, request, { names, isInTransaction: true }),
    )
    if (isNew) await transaction.discard(local)
    for (const open of locals.values()) await open.apply(values)
    const lasting = [...values].filter(([name]) =>
      changes.some((one) => one.name === name && !one.isLocal),
    )
    progress.settings = merged(progress.settings, values)
    progress.sessionSettings = merged(progress.sessionSettings, lasting)
    return result
  })
}

/** Runs a query without tables that has an effect. */
export async function executeBound(
  session: SessionState,
  facts: StatementFacts,
  request: SqlRequest,
): Promise<SqlResult> {
  const { effect, calls } = facts
  if (effect === 'setting') {
    const changes = calls.map((call) => changeOfCall(call, request.values))
    return changeSettings(session, changes, request)
  }
  if (effect === 'last value')
    return session.transaction?.lastWriter?.send(request) ?? Promise.reject(lastValueError(facts))
  const home = requireDefault(session.context, `${calls[0]?.name}()`)
  if (effect === 'session lock') return executeSessionLock(session, facts, request)
  return inTransaction(session, async (transaction) => {
    const local = await transaction.localOf(home)
    if (effect === 'next value') transaction.lastWriter = local
    if (effect === 'transaction lock') transaction.lockHolder = local
    await transaction.limitLockWaits()
    return local.send(request)
  })
}

/** The session keeps the real connection for as long as that may hold a lock. */
async function executeSessionLock(
  session: SessionState,
  { calls, isOnlyOutput }: StatementFacts,
  request: SqlRequest,
): Promise<SqlResult> {
  const { set, home, client, engine } = session.context
  const { transaction } = session
  if (session.pinned === undefined) {
    const local = await transaction?.localOf(home)
    const connection = local?.connection ?? (await connect(set, home, false))
    session.pinned = { connection, locks: 0, isLost: false }
    if (local) local.connection = lendPinned(session.pinned)
  }
  const { pinned } = session
  if (session.signal.aborted) {
    unpin(session, false)
    throw new ClosedError('the connection is closed')
  }
  return inTransaction(session, async (current) => {
    const local = await current.localOf(home)
    const before = pinned.locks
    // After an error in one of several calls, nobody knows which locks it holds.
    if (calls.length > 1) pinned.locks = Number.POSITIVE_INFINITY
    const result = await local.send(request)
    if (engine === 'postgres') {
      const text = "SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()"
      pinned.locks = (await local.run(text)).length
    } else if (calls.length === 1) {
      const [cell] = Object.values(Object(client.rowsOf(result)[0]))
      // MySQL lists no locks. An unknown result counts as if the lock is held.
      const count = isOnlyOutput ? Number(cell) : Number.NaN
      const name = calls[0]?.name ?? ''
      if (name === 'get_lock' && count !== 0) pinned.locks = before + 1
      if (name === 'release_lock' && count === 1) pinned.locks = before - 1
      if (name === 'release_all_locks') pinned.locks = 0
    }
    return result
  })
}

/** @param isClean `false` closes the connection, which releases its locks. */
export function unpin(session: SessionState, isClean: boolean): void {
  const { pinned } = session
  session.pinned = undefined
  if (pinned === undefined || pinned.isLost) return
  pinned.isLost = true
  pinned.connection.release(isClean)
}
