/**
 * Transaction control and DDL. DDL cannot be part of a transaction over several databases, so it commits the open one, as it does
 * on MySQL. On Postgres the caller does not expect that, so a later ROLLBACK says what has stayed.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import { OutcomeUnknownError } from '../../../errors.ts'
import type { SqlResult } from '../../sql/pool/types.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import type { TransactionControl } from '../../sql/syntax/tree.ts'
import { migrate } from '../migrate/migrate.ts'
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
  const { context, transaction, migration } = session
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
    if (!migration) session.transaction ??= new PoolTransaction(session, modes)
  } else if (action === 'set') setModes(session, control)
  else if (!migration) await executeSavepoint(session, action, control.savepoint ?? '')
  else if (action === 'rollback to') throw notUndoneError(session.abortedBy?.error)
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

const notUndoneError = (cause: unknown): Error =>
  new OutcomeUnknownError(
    `${cause ? `${errorMessage(cause)}; ` : ''}the transaction was not rolled back, because DDL on shards commits at once, with the statements before and after it. Complete the migration, or undo it with another`,
    { cause },
  )

export async function endTransaction(
  session: SessionState,
  command: 'COMMIT' | 'ROLLBACK',
): Promise<void> {
  const { transaction, migration, abortedBy } = session
  Object.assign(session, {
    transaction: undefined,
    migration: undefined,
    abortedBy: undefined,
    nextModes: undefined,
  })
  // On MySQL a rollback does not undo SET.
  if (transaction && session.context.engine === 'mysql')
    session.settings = transaction.progress.sessionSettings
  if (transaction) await (command === 'COMMIT' ? commit(transaction) : transaction.rollback())
  if (migration === undefined) return
  session.settings = migration.sessionSettings
  await migration.lockHolder?.rollback()
  if (command === 'ROLLBACK' && migration.hasCommitted) throw notUndoneError(abortedBy?.error)
}

export async function executeDdl(
  session: SessionState,
  text: string,
  keyword: string,
): Promise<SqlResult> {
  const { context, transaction } = session
  if (transaction) requireWritable(transaction)
  if (transaction && context.engine === 'postgres') await beginMigration(session, transaction)
  else if (transaction) await endTransaction(session, 'COMMIT')
  await migrate(context.set, text, { settings: session.settings, signal: session.signal })
  if (session.migration) session.migration.hasCommitted = true
  return context.client.empty(keyword.toUpperCase())
}

/** Migration runners exclude each other with an advisory lock, which must last until their COMMIT. */
async function beginMigration(session: SessionState, transaction: PoolTransaction): Promise<void> {
  const { lockHolder, progress } = transaction
  const { writers, settings, sessionSettings } = progress
  if (lockHolder && (writers.size > 0 || session.pinned)) {
    throw unsupportedSql(
      'DDL on shards commits the writes before it, which would release the advisory lock of this transaction',
      'Put the DDL first, or use pg_advisory_lock()',
    )
  }
  if (lockHolder) transaction.locals.delete(lockHolder.shard)
  session.transaction = undefined
  session.migration = { lockHolder, sessionSettings, hasCommitted: writers.size > 0 }
  await commit(transaction)
  session.settings = settings
}
