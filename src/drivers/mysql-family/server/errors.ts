/**
 * Converts the errors of mysql2 to Holdfast errors.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  type HoldfastError,
  InvalidArgumentError,
  isHoldfastError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { type MysqlClientError, mysqlOutcome } from '../../../core/errors/mysql-outcome.ts'

/** The product name for messages. It follows the driver's name, because a server that is down cannot be queried. */
export type Product = 'MariaDB' | 'MySQL'

/** @param sent whether the statement may have reached the server. */
export function toMysqlError(
  cause: unknown,
  sent: 'sent' | 'not sent',
  product: Product = 'MariaDB',
): HoldfastError {
  if (isHoldfastError(cause)) return cause
  const { code, sqlState } = Object(cause) as MysqlClientError
  const message = errorMessage(cause)
  const outcome = mysqlOutcome(cause)
  if (code === 'ECONNREFUSED' || outcome === 'not-applied') {
    return new UnavailableError(`${product} refused: ${message}`, { cause })
  }
  // `caching_sha2_password` without TLS. Retrying does not help, and the message of mysql2 names the options.
  if (code === 'PUBLIC_KEY_RETRIEVAL_NOT_ALLOWED')
    return new ConfigurationError(`${product}: ${message}`, { cause })
  if (outcome === 'invalid') return new InvalidArgumentError(`${product}: ${message}`, { cause })
  if (sent === 'not sent') {
    return new UnavailableError(`${product} could not be reached: ${message}`, { cause })
  }
  const description = sqlState ? 'failed' : 'did not answer'
  return new OutcomeUnknownError(`${product} ${description}: ${message}`, { cause })
}

/** The server's error number, from an error of mysql2 or from one of ours that wraps it. */
export const errnoOf = (error: unknown): number | undefined =>
  (Object(isHoldfastError(error) ? error.cause : error) as MysqlClientError).errno

/** A lock wait timed out, or was killed before the commit. */
export const isLockTimeout = (error: unknown): boolean =>
  isHoldfastError(error) &&
  error.outcome === 'not-applied' &&
  [1205, 1317].includes(errnoOf(error) ?? 0)

/** The table of row locks, `max_binlog_cache_size`, and the two ways in which Group Replication enforces its limit. */
const sizeErrors: readonly unknown[] = [1206, 1197, 3100, 3231]
export const isTooLarge = (error: unknown): boolean => sizeErrors.includes(errnoOf(error))
