/**
 * Wraps the connection that the user's work gets in a transaction, so that the work can neither end the transaction nor
 * outlive it. For example, the rest of a `Promise.all` continues after an error. Its late statements would autocommit, or run
 * in the connection's next transaction.
 */

import { isMysqlRollback } from '../../../core/errors/client-error.ts'
import { endedByWorkError } from '../../../core/errors/ended-transaction.ts'
import { ClosedError } from '../../../core/errors/errors.ts'
import type { SqlDialect } from '../../../core/ports/transaction.ts'
import { type CommitWatch, watchCommits } from '../../../core/runtime/lifecycle/commit-watch.ts'
import { statementChecks } from '../../../core/runtime/text/statement-checks.ts'
import {
  rolledBackByWork,
  runsHiddenStatements,
  type TransactionControl,
  transactionControl,
} from './transaction-control.ts'

/** What the work's statements on MySQL have shown. */
interface Observations {
  ended: boolean
  /** An error with which the server rolls back. */
  rollback: boolean
  /** A procedure or dynamic SQL, which can commit. */
  hiddenStatements: boolean
}

/** SERVER_STATUS_IN_TRANS of the MySQL protocol. */
const inTransaction = 1

export interface Revocable<Tx> {
  readonly tx: Tx
  /** Call it when the transaction has begun. */
  watch(): void
  /** Call it before the commit or rollback. */
  unwatch(): void
  readonly seen: Readonly<Observations>
  /** Whether a reply of the server has shown that the work ended the transaction. */
  hasEnded(): boolean
  revoke(): void
  /** @throws {InvalidArgumentError | OutcomeUnknownError} the work has asked for a rollback, or has ended the transaction. */
  requireCommittable(): void
}

/** Methods of mysql2. */
const controlMethods: ReadonlyMap<PropertyKey, string> = new Map([
  ['beginTransaction', 'BEGIN'],
  ['commit', 'COMMIT'],
  ['rollback', 'ROLLBACK'],
])

export function revocable<Tx extends object>(connection: Tx, dialect: SqlDialect): Revocable<Tx> {
  const control = transactionControl(dialect)
  const seen: Observations = { ended: false, rollback: false, hiddenStatements: false }
  let commits: CommitWatch | undefined
  let isRevoked = false
  const hasEnded = (): boolean => seen.ended || commits?.hasEnded() === true

  function query([statement, ...rest]: unknown[], member: unknown): unknown {
    let safe: unknown
    try {
      if (hasEnded()) throw endedByWorkError()
      statementChecks.get(tx)?.(sqlOf(statement))
      safe = rewriteStatement(control, statement)
    } catch (error) {
      return Promise.reject(error)
    }
    // Savepoints cannot be prepared on every server, so `execute` becomes `query`.
    const method = safe === statement ? member : Reflect.get(connection, 'query')
    const reply = Reflect.apply(method as () => unknown, connection, [safe, ...rest])
    return dialect === 'mysql' ? observeReply(seen, safe, reply) : reply
  }

  const tx: Tx = new Proxy(connection, {
    get(target, key) {
      const member: unknown = Reflect.get(target, key)
      if (typeof member !== 'function' || key === 'constructor') return member
      return (...values: unknown[]): unknown => {
        // A helper that releases its client must not give an open transaction back to the pool.
        if (key === 'release') return undefined
        if (isRevoked) throw new ClosedError('the transaction has ended')
        if (key === 'query' || key === 'execute') return query(values, member)
        if (key === 'prepare') statementChecks.get(tx)?.(sqlOf(values[0]))
        const text = controlMethods.get(key)
        return text === undefined ? Reflect.apply(member, target, values) : query([text], member)
      }
    },
  })
  return {
    tx,
    seen,
    hasEnded,
    watch() {
      if (dialect === 'postgres') commits = watchCommits(connection)
    },
    unwatch: () => commits?.stop(),
    revoke() {
      isRevoked = true
    },
    requireCommittable() {
      if (hasEnded()) throw endedByWorkError()
      if (control.isRolledBack) throw rolledBackByWork()
    },
  }
}

const sqlOf = (statement: unknown): string =>
  String(Object(statement).sql ?? Object(statement).text ?? statement)

async function observeReply(
  seen: Observations,
  statement: unknown,
  reply: unknown,
): Promise<unknown> {
  const mayCommit = runsHiddenStatements(sqlOf(statement))
  seen.hiddenStatements ||= mayCommit
  try {
    const result = await reply
    // The status comes after the result sets of a procedure.
    const last: unknown = mayCommit ? [Object(result)[0]].flat().at(-1) : undefined
    if (last?.constructor?.name === 'ResultSetHeader')
      seen.ended ||= (Object(last).serverStatus & inTransaction) === 0
    return result
  } catch (error) {
    seen.rollback ||= isMysqlRollback(error)
    throw error
  }
}

/** @param statement a text, `{ text }` of pg or `{ sql }` of mysql2. */
function rewriteStatement(control: TransactionControl, statement: unknown): unknown {
  if (typeof statement === 'string') return control.rewrite(statement)
  const { text, sql = text } = Object(statement)
  if (typeof sql !== 'string') return statement
  const safe = control.rewrite(sql)
  if (safe === sql) return statement
  return { ...(statement as object), name: undefined, text: safe, sql: safe }
}
