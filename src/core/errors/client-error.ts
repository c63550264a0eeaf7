/**
 * The database's own error codes, inside the error that an ORM has wrapped around them.
 */
import { describeError } from './describe-error.ts'

/**
 * The fields that hold a wrapped error in, respectively, Drizzle and Prisma's adapters, TypeORM, Sequelize, Objection, and
 * Prisma (the last two).
 */
const wrapperFields = [
  'cause',
  'driverError',
  'original',
  'nativeError',
  'meta',
  'driverAdapterError',
]
const codeFields = ['code', 'errno', 'originalCode']
const depthMax = 4

/** The codes of the error and of all that it wraps, as text: `40001`, `1213`, `SQLITE_BUSY`, `P2034`. Never throws. */
function errorCodes(error: unknown, depth = 0): readonly string[] {
  if (typeof error !== 'object' || error === null || depth > depthMax) return []
  try {
    const codes = codeFields
      .map((field) => Reflect.get(error, field))
      .filter((code) => typeof code === 'string' || typeof code === 'number')
    const inner = wrapperFields.flatMap((field) => errorCodes(Reflect.get(error, field), depth + 1))
    return [...codes.map(String), ...inner]
  } catch {
    return [] // no client throws a value that cannot be read
  }
}

export const hasErrorCode = (error: unknown, pattern: RegExp): boolean =>
  errorCodes(error).some((code) => pattern.test(code))

/** Drizzle puts the client's error into `cause`. The other ORMs repeat its message. */
export function messagesOf(error: unknown): string {
  const { message, cause } = describeError(error)
  return `${message} ${cause?.message}`
}

/** After these errors InnoDB may have rolled back the whole transaction: a deadlock, a changed row, a lock timeout, too many locks. */
export const isMysqlRollback = (error: unknown): boolean =>
  hasErrorCode(error, /^(1213|1020|1205|1206|P2034)$/)

/** For the error of a savepoint statement or a probe: whether the database or the ORM says that the transaction has ended. */
export const isTransactionGone = (error: unknown): boolean =>
  hasErrorCode(error, /^(1305|25P01|3B001|outcome-unknown|invalid-argument)$/) ||
  /no such savepoint|Transaction query already complete/.test(messagesOf(error))
