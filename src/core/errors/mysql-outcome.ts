/**
 * The outcome of a statement that MySQL or MariaDB answered with an error, by the error lists in their manuals. Numbers
 * below 1900 mean the same on both servers. An error that is not listed is `unknown`, never `invalid`, because callers
 * give up on `invalid`: an outbox turns the message into a dead letter.
 */

/** The fields of an error of mysql2. */
export interface MysqlClientError {
  readonly errno?: number
  readonly sqlState?: string
  readonly code?: string
}

/** `read_only`, a read-only transaction, and `innodb_read_only`. */
const readOnly = [1290, 1792, 1836]

/** The server rolled the statement back, and a retry may succeed. */
const transientErrors = new Set([
  ...readOnly,
  ...[1020, 1205, 1206, 1213, 3058, 3101, 3572], // lock conflicts, and certification in group replication
  ...[1021, 1037, 1038, 1041, 1114, 1135, 1637], // disk, memory, threads or undo slots are exhausted
  ...[1040, 1129, 1203, 1226, 1461], // limits on connections, queries and prepared statements
  ...[1197, 3231], // the transaction is too large for the binary log, or for group replication
  ...[1047, 3032], // a Galera node that is not ready, and `offline_mode`
  ...[1412, 1615], // concurrent DDL
  ...[1402, 1613, 1614], // an XA branch was rolled back
])

/** Classes of SQLSTATE that blame the statement, its data, the schema or the account. */
const invalidStates = /^(0A|21|22|23|25|28|3D|42|44|45)...$|^XAE0[4-9]$/

/** Errors of the same kinds that have no specific SQLSTATE. */
const invalidNumbers = new Set([
  ...[1111, 1175, 1193, 1210, 1267, 1271, 1273], // the statement
  ...[1153, 1265, 1364, 1366, 3819], // its data
  ...[1005, 1419, 1665, 1709, 1785, 1786, 1787, 3750], // DDL, and rules of the binary log
  ...[1130, 1251, 1820, 1862, 3118, 3159], // the account
])

export function mysqlOutcome(cause: unknown): 'not-applied' | 'invalid' | 'unknown' {
  const { errno = 0, sqlState = '' } = Object(cause) as MysqlClientError
  if (transientErrors.has(errno) || sqlState === '40001') return 'not-applied'
  return invalidNumbers.has(errno) || invalidStates.test(sqlState) ? 'invalid' : 'unknown'
}

export const isMysqlReadOnly = (cause: unknown): boolean =>
  readOnly.includes((Object(cause) as MysqlClientError).errno ?? 0)
