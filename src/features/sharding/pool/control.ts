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
  const isMysql = context.engine === 'mysql'
  const isTooLate = isMysql || (transaction?.first && (modes.isolation || !modes.readOnly))
  if (transaction && isTooLate) {
    const when = isMysql ? 'the transaction starts' : 'any query'
    throw databaseError(context, 'active', `SET TRANSACTION must be called before ${when}`)
  }
  if (transaction) transaction.characteristics = withModes(transaction.characteristics, modes)
  else if (isMysql) session.nextModes = withModes(session.nextModes, modes)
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
  await (action === 'savepoint'
    ? transaction.savepoint(name)
    : transaction.endSavepoint(name, action))
  session.abortedBy = undefined
}

export async function endTransaction(
  session: SessionState,
  command: 'COMMIT' | 'ROLLBACK',
): Promise<void> {
  const { transaction } = session
  Object.assign(session, {
    transaction: undefined,
    isAfterDdl: false,
    abortedBy: undefined,
    nextModes: undefined,
  })
  // On MySQL a rollback does not undo SET.
  if (transaction && session.context.engine === 'mysql')
    session.settings = transaction.progress.sessionSettings
  if (transaction) await (command === 'COMMIT' ? commit(transaction) : transaction.rollback())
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
