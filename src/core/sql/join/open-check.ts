/**
 * For clients that do not know whether their transaction is open: asks the database, so that a statement never commits
 * by itself.
 */

import { hasErrorCode, messagesOf } from '../../errors/client-error.ts'
import type { PartAnswer, PartStatement, SqlDialect } from '../../ports/transaction.ts'
import { returnsRows } from '../../runtime/text/sql-text.ts'
import type { Run } from './runner.ts'

export interface OpenCheck {
  readonly dialect: SqlDialect
  readonly run: Run
  /** The error for a connection without a transaction. */
  notOpen(): Error
  /** The client runs statements in the order of the calls, so two can be queued at once. Default `false`. */
  readonly keepsOrder?: boolean
}

/** A `run` that checks with its first statement. */
export function withOpenCheck(check: OpenCheck): Run {
  let isChecked = false
  return async (statement) => {
    if (isChecked) return check.run(statement)
    isChecked = true
    if (check.dialect === 'postgres' && isOneWrite(statement.text)) {
      return guardedWrite(check, statement)
    }
    if (!(await isOpen(check))) throw check.notOpen()
    return check.run(statement)
  }
}

/** Fails outside a transaction and in one that has failed. It takes no snapshot, and works for every role. */
export const postgresProbe = 'LOCK TABLE pg_catalog.pg_type IN ACCESS SHARE MODE'

/** Two checks can overlap in one transaction, and on MySQL a savepoint replaces another of its name. */
let savepoints = 0

async function isOpen({ dialect, run }: OpenCheck): Promise<boolean> {
  const execute = (text: string): Promise<PartAnswer> => run({ text, values: [] })
  if (dialect === 'sqlite') {
    try {
      await execute('BEGIN')
    } catch (error) {
      if (messagesOf(error).includes('within a transaction')) return true
      throw error
    }
    // Not ROLLBACK: the connection may be shared, and another caller's statement may have come in between.
    await execute('COMMIT')
    return false
  }
  try {
    if (dialect === 'postgres') await execute(postgresProbe)
    else {
      const savepoint = `SAVEPOINT holdfast_open_${++savepoints % 10_000}`
      for (const verb of ['', 'RELEASE ']) await execute(verb + savepoint)
    }
    return true
  } catch (error) {
    const notOpenPattern =
      /only be used in transaction blocks|holdfast_open_\d+ does not exist|The transaction has ended/
    if (hasErrorCode(error, /^(25P01|1305)$/) || notOpenPattern.test(messagesOf(error)))
      return false
    throw error
  }
}

/** Jobs are added by a function. */
const functionCall = /^\s*select\s.*\bholdfast_\w+\(/is

const isOneWrite = (text: string): boolean =>
  (/^\s*(?:insert|update|delete)\b/i.test(text) || functionCall.test(text)) && !/;|--/.test(text)

const mark = { text: 'SET LOCAL holdfast.joined = 1', values: [] }
/** Fails unless the mark is set, and the mark ends with its transaction. */
const guard =
  "coalesce(nullif(current_setting('holdfast.joined', true), ''), 'no transaction')::int AS holdfastguard"
const guardFailed = 'integer: "no transaction"'

/**
 * After a separate check, a ROLLBACK could still get ahead of the write, as it does when another part of a `Promise.all`
 * fails. So the write checks for itself.
 */
async function guardedWrite(check: OpenCheck, statement: PartStatement): Promise<PartAnswer> {
  const hasRows = returnsRows(statement.text, 'postgres')
  const text = functionCall.test(statement.text)
    ? `SELECT called.*, ${guard} FROM (${statement.text}) AS called`
    : `${statement.text}${hasRows ? ',' : ' RETURNING'} ${guard}`
  const marking = check.run(mark)
  if (check.keepsOrder !== true) await marking
  const [, { rows }] = await Promise.all([marking, check.run({ ...statement, text })]).catch(
    async (error: unknown) => {
      // Without another statement, which postgres.js 3 may never send on a connection that it has taken back.
      if (messagesOf(error).includes(guardFailed)) throw check.notOpen()
      throw (await isOpen(check).catch(() => true)) ? error : check.notOpen()
    },
  )
  // The guard is evaluated for each written row.
  if (rows.length === 0 && !(await isOpen(check))) throw check.notOpen()
  const resultRows = hasRows ? rows.map(({ holdfastguard: _, ...row }) => row) : []
  return { rows: resultRows, changed: rows.length }
}
