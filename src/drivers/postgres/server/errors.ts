/**
 * Errors of Postgres and its clients, told as "did it happen?": a refusal, a mistake in how it is set up, a mistake of
 * ours, or no answer.
 */
import { describeError, errorMessage } from '../../../errors/describe-error.ts'
import {
  ConfigurationError,
  HoldfastError,
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../errors.ts'

// The server said no, so nothing happened: deadlock or serialization, no resources, a replica, shutting down.
const refusals =
  /^(40...|53...|55...|57014|57P03|25006|CONNECT_TIMEOUT|ECONNREFUSED|ENOTFOUND|EAI_AGAIN|EHOSTUNREACH)$/
const neverSent =
  /timeout exceeded when trying to connect|due to connection timeout|Cannot use a pool after calling end/
// Any other error of a statement: it was rolled back, and comes again unless something changes.
const mistakes = /^(0A|22|23|2F|42|44|P0|XX)...$/

/** What somebody has to change, by the beginning of the server's code. */
const settings: Readonly<Record<string, string>> = {
  '28': "check the user and the password of the pool, and the server's pg_hba.conf",
  '3D': 'check the name of the database, or create it',
  '42501':
    'grant what is missing; "npx holdfast migrate URL --grant ROLE" does so as the owner of the tables',
  '26': 'a pooler in transaction mode is in front of Postgres; connect to Postgres directly, or use its session mode',
}

export function postgresError(cause: unknown): HoldfastError {
  if (cause instanceof HoldfastError) return cause
  const { code = '' } = describeError(cause)
  const message = errorMessage(cause)
  if (refusals.test(code) || neverSent.test(message)) {
    return new UnavailableError(`Postgres refused: ${message}`, { cause })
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
  const remedy = settings[code] ?? (code.length === 5 ? settings[code.slice(0, 2)] : undefined)
  if (remedy) return new ConfigurationError(`Postgres refused: ${message}; ${remedy}`, { cause })
  if (mistakes.test(code)) return new InvalidArgumentError(`Postgres: ${message}`, { cause })
  return new OutcomeUnknownError(`Postgres did not answer: ${message}`, { cause })
}
