/**
 * Statements in an interactive transaction of Prisma.
 */

import { hasErrorCode } from '../../../errors/client-error.ts'
import { errorMessage } from '../../../errors/describe-error.ts'
import { CapabilityMissingError, DeadlineExceededError } from '../../../errors/errors.ts'
import type { SqlDialect } from '../../../ports/transaction.ts'
import { processWide } from '../../../runtime/modules/process-wide.ts'
import { numberPlaceholders, returnsRows } from '../../../runtime/text/sql-text.ts'
import {
  type AsyncRunner,
  endedTransactionError,
  hasMethods,
  noTransactionError,
  parseDialect,
  type Run,
  rowsOf,
  type Savepoint,
} from '../runner.ts'
import { sqlSavepoint } from '../savepoint.ts'

export interface PrismaClient {
  $queryRawUnsafe(text: string, ...values: unknown[]): PromiseLike<unknown>
  $executeRawUnsafe(text: string, ...values: unknown[]): PromiseLike<number>
  /** In a transaction only from Prisma 7.5, where it makes a savepoint. */
  $transaction?<Result>(
    work: (tx: PrismaClient) => Promise<Result>,
    options?: object,
  ): Promise<Result>
  readonly _activeProvider?: string
}

export function isPrisma(tx: unknown): tx is PrismaClient {
  return hasMethods(tx, '$queryRawUnsafe', '$executeRawUnsafe')
}

export const prismaDialect = (client: PrismaClient): SqlDialect =>
  parseDialect('Prisma', client._activeProvider)

export function prismaRunner(tx: PrismaClient): AsyncRunner {
  if (hasMethods(tx as unknown, '$connect')) {
    throw noTransactionError(
      'a PrismaClient',
      'pass the tx of prisma.$transaction(async (tx) => …)',
    )
  }
  const dialect = prismaDialect(tx)
  const run: Run = async ({ text, values }) => {
    const sql = dialect === 'postgres' ? numberPlaceholders(text, '$') : text
    try {
      if (!returnsRows(text, dialect))
        return { rows: [], changed: await tx.$executeRawUnsafe(sql, ...values) }
      const rows = rowsOf(await tx.$queryRawUnsafe(sql, ...values))
      return { rows, changed: rows.length }
    } catch (error) {
      throw hasErrorCode(error, /^P2028$/) ? closedError(error) : error
    }
  }
  const savepoint = (name: string): Promise<Savepoint> =>
    sqlSavepoint(run, name).catch((error: unknown) => {
      if (!isNotPreparable(error)) throw error
      return nestedTransaction(tx, error)
    })
  return { dialect, sync: false, isOneTransaction: true, run, savepoint }
}

/** Prisma prepares every raw statement, and MySQL cannot prepare `SAVEPOINT`. */
export const isNotPreparable = (error: unknown): boolean => hasErrorCode(error, /^1295$/)

function closedError(cause: unknown): Error {
  if (/committed transaction|was rolled back/.test(errorMessage(cause))) {
    return endedTransactionError('Prisma', cause)
  }
  return new DeadlineExceededError(
    'not-applied',
    'the transaction of Prisma has timed out or ended; Prisma rolls back after 5 s unless you pass $transaction(work, { timeout })',
    { cause },
  )
}

/** By transaction: the client of its innermost nested transaction, the only one on which Prisma starts another. */
const innermost = processWide('join.prismaNested', () => new WeakMap<object, PrismaClient>())

function nestedTransaction(tx: PrismaClient, cause: unknown): Promise<Savepoint> {
  const outer = innermost.get(tx) ?? tx
  return new Promise((resolve, reject) => {
    if (outer.$transaction === undefined) {
      throw new CapabilityMissingError(
        'a participant needs a savepoint, which Prisma cannot make on MySQL before version 7.5; upgrade Prisma',
        { cause },
      )
    }
    const undo = new Error('rolled back to the savepoint')
    const ended: Promise<unknown> = outer
      .$transaction((nested) => {
        innermost.set(tx, nested)
        return new Promise<void>((commit, rollBack) => {
          const end = (finish: () => void): Promise<unknown> => {
            finish()
            return ended
          }
          resolve({
            release: () => end(commit),
            rollBack: () => end(() => rollBack(undo)),
            abandon: () => end(() => rollBack(undo)).catch(() => {}), // the caller has the first error
          })
        })
      })
      .finally(() => innermost.set(tx, outer))
      .catch((error: unknown) => {
        if (error !== undo) throw error
      })
    ended.catch(reject)
  })
}
