/**
 * Calls of the procedures that take a batch as JSON.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { MysqlStatements, MysqlValue } from '../client.ts'
import { errnoOf } from '../server/errors.ts'
import type { Rows } from '../server/mysql2.ts'

/** The call has waited a second for a row, and was rolled back. */
export const isLockTimeout = (error: unknown): boolean => errnoOf(error) === 1205

/** MariaDB's errors for JSON that it cannot read, such as half of a surrogate pair. They have no SQLSTATE of their own. */
const invalidJsonCodes: readonly unknown[] = [4035, 4036, 4037, 4038, 4039, 4040]

/** The server refuses half of a surrogate pair in JSON, but in a parameter the client would replace it silently. */
export const areWellFormed = (values: readonly MysqlValue[]): boolean =>
  values.every((value) => typeof value !== 'string' || value.isWellFormed())

/** @returns the rows of all the procedure's result sets. */
export async function callProcedure(
  statements: MysqlStatements,
  name: string,
  values: readonly MysqlValue[],
): Promise<Rows> {
  try {
    return (await statements.call(name, values)).flat() as Rows
  } catch (error) {
    if (!invalidJsonCodes.includes(errnoOf(error))) throw error
    throw new InvalidArgumentError(errorMessage(error), { cause: (error as Error).cause })
  }
}
