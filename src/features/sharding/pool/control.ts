/** Transaction control and DDL. */

import { applyDdl } from '../migrate/pool.ts'
import type { SqlResult } from '../sql/pool/types.ts'
import type { TransactionControl } from '../sql/syntax/tree.ts'
import { requireWritable } from './access/access.ts'
import { commit } from './commit/commit.ts'
import { databaseError } from './errors.ts'
import type { Characteristics } from './local-transaction.ts'
import { PoolTransaction, type SessionState } from './transaction.ts'

const withModes = (
  base: Characteristics | undefined,
  { isolation, readOnly }: Characteristics,
) => ({
  isolation: isolation ?? base?.isolation,
  readOnly: readOnly ?? base?.readOnly,
})

export async function executeControl(
  session: SessionState,
  control: TransactionControl,
): Promise<SqlResult> {
  const { context, transaction } = session
  const { action } = control
  const isMysql = context.engine === 'mysql'
  if (action === 'commit' || action === 'rollback') {
    const command = action === 'commit' && !session.abortedBy ? 'COMMIT' : 'ROLLBACK'
    const lost = action === 'commit' && transaction?.failure
    await endTransaction(session, command)
    if (lost) throw lost
    return context.client.empty(command)
  }
  if (action === 'begin') {
    const modes = withModes(session.nextModes, control)
    if (isMysql) await endTransaction(session, 'COMMIT')
    session.transaction ??= new PoolTransaction(session, modes)
  } else if (action === 'set') setModes(session, control)
  else await executeSavepoint(session, action, control.savepoint ?? '')
  return context.client.empty(action.replace(' to', '').toUpperCase())
}

function setModes(session: SessionState, modes: Characteristics): void {
  const { context, transaction } = session
  const tooLateError = (when: string): Error =>
    databaseError(context, 'active', `SET TRANSACTION must be called before ${when}`)
  if (context.engine === 'mysql') {
    if (transaction) throw tooLateError('the transaction starts')
    session.nextModes = withModes(session.nextModes, modes)
    return
  }
  if (transaction === undefined) return
  // Postgres allows READ ONLY at any time.
  const isOnlyReadOnly = modes.readOnly && !modes.isolation
  if (transaction.first && !isOnlyReadOnly) throw tooLateError('any query')
  transaction.characteristics = withModes(transaction.characteristics, modes)
}

async function executeSavepoint(
  session: SessionState,
  action: 'savepoint' | 'release' | 'rollback to',
  written: string,
): Promise<void> {
  const { context, transaction } = session
  const isMysql = context.engine === 'mysql'
  if (transaction === undefined) {
    if (isMysql && action === 'savepoint') return
    const problem = isMysql ? `${written} does not exist` : 'can only be used in transaction blocks'
    throw databaseError(context, 'noTransaction', `SAVEPOINT ${problem}`)
  }
  const name = isMysql ? written.toLowerCase() : written
  if (action === 'savepoint') await transaction.savepoint(name)
  else await transaction.endSavepoint(name, action)
  session.abortedBy = undefined
}

export async function endTransaction(
  session: SessionState,
  command: 'COMMIT' | 'ROLLBACK',
): Promise<void> {
  const { transaction } = session
  session.transaction = undefined
  session.isAfterDdl = false
  session.abortedBy = undefined
  session.nextModes = undefined
  if (transaction === undefined) return
  // On MySQL a rollback does not undo SET.
  if (session.context.engine === 'mysql') session.settings = transaction.progress.sessionSettings
  if (command === 'COMMIT') await commit(transaction)
  else await transaction.rollback()
}

export async function executeDdl(
  session: SessionState,
  text: string,
  keyword: string,
): Promise<SqlResult> {
  const { context, transaction } = session
  if (transaction) requireWritable(transaction)
  if (transaction && context.engine === 'mysql') {
    await endTransaction(session, 'COMMIT')
    session.isAfterDdl = true
  }
  await applyDdl(session, text)
  return context.client.empty(keyword.toUpperCase())
}
