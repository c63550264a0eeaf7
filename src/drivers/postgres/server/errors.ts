/**
 * Errors of Postgres and its clients, classified by outcome. The classes are those of the Postgres manual, "PostgreSQL
 * Error Codes". A code that is not listed here is never `invalid`, because an outbox parks a message on that outcome.
 */
import { describeError, errorMessage } from '../../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  HoldfastError,
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'

/** Deadlock or serialization, no resources, a lock or state, cancelled, starting up, read-only, connection refused. */
const refusals =
  /^(40(?!003)...|53...|55...|57014|57P03|25006|0800[14]|CONNECT_TIMEOUT|ECONNREFUSED|ENOTFOUND|EAI_AGAIN|EHOSTUNREACH)$/
/** The messages of pg's pool when it has no connection to give. */
const neverSent =
  /timeout exceeded when trying to connect|due to connection timeout|Cannot use a pool after calling end/
/** PgBouncer sends these, as 08P01, only to a client without a server connection, so the statement was never forwarded. */
const neverForwarded = /^(server login has been failing|query_wait_timeout$)/
/** The statement or its data is at fault, so a retry fails too unless something changes. */
const invalidStatementCodes = /^(0A|21|22|23|2B|2F|42|44|54|P0)...$/
/** The connection ended, or the server says itself that it does not know. */
const unknownOutcomeCodes = /^(08...|40003|57P0.)$/

/** The remedies for errors that an operator must fix, by SQLSTATE or its class. */
const configurationErrors: Readonly<Record<string, string>> = {
  '28': "check the user and the password of the pool, and the server's pg_hba.conf",
  '3D': 'check the name of the database, or create it',
  '3F': 'check the option `schema` and the search_path of the role',
  '42501':
    'grant what is missing; "npx holdfast migrate URL --grant ROLE" does so as the owner of the tables (add --schema if the driver has one)',
}

/** The SQLSTATE behind an error of the driver. */
export const sqlStateOf = (error: unknown): string | undefined => describeError(error).cause?.code

/**
 * A row lock can take several waits. If `lock_timeout` fires just as one ends, Postgres can report a cancellation by the user, which
 * no handler of `lock_not_available` catches. The driver's own cancellations have another message.
 */
export const isCancelledRowWait = (error: unknown): boolean =>
  error instanceof UnavailableError &&
  error.message === 'Postgres refused: canceling statement due to user request' &&
  /^while .* tuple/.test(Object(error.cause).where)

/**
 * Classifies the failure of a statement that may have been sent. The first rule that matches decides, and an error that none
 * recognizes has an unknown outcome.
 */
export function toPostgresError(cause: unknown): HoldfastError {
  if (cause instanceof HoldfastError) return cause
  const { code = '' } = describeError(cause)
  const message = errorMessage(cause)
  const { severity } = Object(cause) as { readonly severity?: unknown }
  // A PANIC, as for a full WAL disk, can come after the commit record was written.
  if ((refusals.test(code) && severity !== 'PANIC') || neverSent.test(message)) {
    return new UnavailableError(`Postgres refused: ${message}`, { cause })
  }
  if (code === '08P01' && neverForwarded.test(message)) {
    return new UnavailableError(`the pooler has no connection to Postgres: ${message}`, { cause })
  }
  if (code.startsWith('ERR_INVALID_')) {
    return new ConfigurationError(`the pool of postgres() cannot connect: ${message}`, { cause })
  }
  if (
    /^SASL: |does not support SSL|self.signed cert|unable to verify the first cert/.test(message)
  ) {
    const remedy = 'check the password and the TLS settings (`sslmode`, `sslrootcert`)'
    return new ConfigurationError(`postgres() cannot log in: ${message}; ${remedy}`, { cause })
  }
  const remedy =
    configurationErrors[code] ??
    (code.length === 5 ? configurationErrors[code.slice(0, 2)] : undefined)
  if (remedy) return new ConfigurationError(`Postgres refused: ${message}; ${remedy}`, { cause })
  if (invalidStatementCodes.test(code))
    return new InvalidArgumentError(`Postgres: ${message}`, { cause })
  // ERROR aborts the transaction, unlike FATAL, which can also end a session after its commit.
  if (severity === 'ERROR' && !unknownOutcomeCodes.test(code)) {
    return new UnavailableError(`Postgres failed: ${message}`, { cause })
  }
  return new OutcomeUnknownError(`Postgres did not answer: ${message}`, { cause })
}

/** Classifies a failure to get a connection, when no statement has been sent. */
export function toConnectError(cause: unknown): HoldfastError {
  const error = toPostgresError(cause)
  const message = errorMessage(cause)
  if (error.outcome !== 'unknown' && !neverForwarded.test(message)) return error
  // PgBouncer reports these as protocol violations.
  if (/authentication failed|no such (user|database)|unsupported startup parameter/.test(message)) {
    const remedy = 'check the user, the password, the database and the `options` of the pool'
    return new ConfigurationError(`postgres() cannot log in: ${message}; ${remedy}`, { cause })
  }
  return new UnavailableError(`no connection to Postgres: ${message}`, { cause })
}

/** Turns a missing table into an outage, for a store whose tables existed when it opened. They are missing during a restore. */
export function mapMissingTable(error: unknown): unknown {
  // No such table, function or schema.
  const isMissing = /^(42P01|42883|3F000)$/.test(sqlStateOf(error) ?? '')
  if (!isMissing || !(error instanceof HoldfastError)) return error
  return new UnavailableError(
    `${errorMessage(error.cause)}; if the tables of Holdfast were dropped, restore them or run "npx holdfast migrate URL" (add --schema if the driver has one)`,
    { cause: error.cause },
  )
}
