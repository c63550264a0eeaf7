/**
 * Classifies the errors of Redis and its clients by outcome: refused, misconfigured, or unknown.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  HoldfastError,
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'

/**
 * The server returns these before it has done anything, or in a script before the first write. `READONLY`, `REDIRECT` and
 * `UNBLOCKED` come from a demoted primary. An error that this file does not list has an unknown outcome.
 */
const refusals =
  /^(LOADING|READONLY|REDIRECT|UNBLOCKED|MASTERDOWN|CLUSTERDOWN|TRYAGAIN|OOM|MISCONF|NOREPLICAS|BUSY|NOSCRIPT|ERR max number of clients)\b/
const neverSent = /enableOfflineQueue|The client is offline|The client is closed/

/** Errors that an operator must fix, each with its remedy. */
const configurationErrors: readonly (readonly [what: RegExp, remedy: string])[] = [
  [
    /^(WRONGPASS|NOAUTH)\b|invalid password|AUTH .*called without any password/,
    'check `username` and `password` of the client or URL that redis() gets',
  ],
  [
    /^NOPERM\b/,
    'give this user the right with `ACL SETUSER`; `holdfast doctor URL` lists what it lacks',
  ],
  [/^DENIED\b/, 'set a password on the server, or turn `protected-mode` off'],
  [
    /^(MOVED|ASK|CROSSSLOT)\b/,
    'the server is part of a Redis Cluster; use a cluster client, or restart the process if the server has just joined one',
  ],
  [/^ERR unknown command/, 'the server is too old, or has commands renamed; upgrade it'],
  [/^ERR DB index is out of range/, 'check `db` of the client, or `databases` of the server'],
]

/** Up to Redis 6, the location in the script precedes the reason for a refusal. */
const extractReason = (message: string): string =>
  message.replace(/^ERR Error running script .*?: -?(?=[A-Z]{3,} )/, '')

const matchesReason =
  (reason: RegExp): ((error: unknown) => boolean) =>
  (error) =>
    error instanceof HoldfastError && reason.test(extractReason(errorMessage(error.cause)))

type ErrorTest = (error: unknown) => boolean

export const isMissingScript: ErrorTest = matchesReason(/^NOSCRIPT\b/)
export const isOutOfMemory: ErrorTest = matchesReason(/^OOM\b/)
export const isCrossSlot: ErrorTest = matchesReason(/^(ERR )?CROSSSLOT\b/)
export const isDenied: ErrorTest = matchesReason(/^NOPERM\b/)
export const isDemoted: ErrorTest = matchesReason(
  /^(READONLY|REDIRECT|MASTERDOWN)\b|^UNBLOCKED force/,
)
/** A cluster server did nothing, because another server owns the slot. */
export const isMoved: ErrorTest = matchesReason(/^MOVED\b/)
/** A cluster server did nothing, because the slot is being migrated. */
export const isMigrating: ErrorTest = matchesReason(/^(ASK|TRYAGAIN)\b/)
/** The server works, but not this command: it is denied, renamed, or not offered by a managed service. */
export const isCommandDisabled: ErrorTest = matchesReason(
  /^(NOPERM|ERR)\b(?! max number of clients| AUTH| invalid password| DB index)/,
)

/** ioredis attaches the failed command to its error, and a login command contains the password. */
function redactLogin(cause: unknown): void {
  const { command } = Object(cause) as { command?: { name?: unknown; args?: unknown } }
  if (command?.name === 'auth' || command?.name === 'hello') command.args = []
}

export function valueTooLongError(cause: unknown): HoldfastError {
  const remedy =
    'store less, or raise `proto-max-bulk-len` and `client-query-buffer-limit` of the server'
  return new InvalidArgumentError(`Redis refused a value as too long; ${remedy}`, { cause })
}

export function toRedisError(cause: unknown): HoldfastError {
  redactLogin(cause)
  const message = extractReason(errorMessage(cause))
  const [, remedy] = configurationErrors.find(([what]) => what.test(message)) ?? []
  if (remedy) return new ConfigurationError(`Redis refused: ${message}; ${remedy}`, { cause })
  if (refusals.test(message) || neverSent.test(message)) {
    return new UnavailableError(`Redis refused: ${message}`, { cause })
  }
  if (message.startsWith('ERR Protocol error: invalid bulk length')) return valueTooLongError(cause)
  if (message.startsWith('WRONGTYPE')) {
    return new InvalidArgumentError('this name is used in two ways', { cause })
  }
  const what = /^[A-Z]{3,} /.test(message) ? 'failed' : 'did not answer'
  return new OutcomeUnknownError(`Redis ${what}: ${message}`, { cause })
}
