/**
 * Errors of Redis and its clients, told as "did it happen?": a refusal, a mistake in how it is set up, or no answer.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import {
  ConfigurationError,
  HoldfastError,
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../errors.ts'

// Said by the server before it has done anything. `READONLY`: a replica, after a failover.
const refusals =
  /^(LOADING|READONLY|MASTERDOWN|CLUSTERDOWN|TRYAGAIN|OOM|MISCONF|NOREPLICAS|BUSY|NOSCRIPT)\b/
const neverSent = /enableOfflineQueue|The client is offline|The client is closed/

/** What somebody has to change. */
const settings: readonly (readonly [what: RegExp, remedy: string])[] = [
  [
    /^(WRONGPASS|NOAUTH)\b|invalid password|AUTH .*called without any password/,
    'check `username` and `password` of the client or URL that redis() gets',
  ],
  [/^NOPERM\b/, 'give this user (`ACL SETUSER`) all commands, keys and channels'],
  [
    /^(MOVED|ASK|CROSSSLOT)\b/,
    'the server is part of a Redis Cluster; give redis() a cluster client, which serves leases, or name a single server or a Sentinel group',
  ],
  [/^ERR unknown command/, 'the server is too old, or has commands renamed; upgrade it'],
  [/^ERR DB index is out of range/, 'check `db` of the client, or `databases` of the server'],
]

/** Up to version 6, the reason a script was refused for stands behind where it was refused. */
const reasonOf = (message: string): string =>
  message.replace(/^ERR Error running script .*?: -?(?=[A-Z]{3,} )/, '')

export const isMissingScript = (error: unknown): boolean =>
  error instanceof HoldfastError && errorMessage(error.cause).startsWith('NOSCRIPT')

/** A server of a cluster has done nothing, because the key is elsewhere or on its way. */
export const isRedirect = (error: unknown): boolean =>
  error instanceof HoldfastError && /^(MOVED|ASK|TRYAGAIN)\b/.test(errorMessage(error.cause))

/** ioredis attaches the failed command to its error, and that of a login has the password. */
function hideLogin(cause: unknown): void {
  const { command } = Object(cause) as { command?: { name?: unknown; args?: unknown } }
  if (command?.name === 'auth' || command?.name === 'hello') command.args = []
}

export function redisError(cause: unknown): HoldfastError {
  hideLogin(cause)
  const message = reasonOf(errorMessage(cause))
  const [, remedy] = settings.find(([what]) => what.test(message)) ?? []
  if (remedy) return new ConfigurationError(`Redis refused: ${message}; ${remedy}`, { cause })
  if (refusals.test(message) || neverSent.test(message)) {
    return new UnavailableError(`Redis refused: ${message}`, { cause })
  }
  if (message.startsWith('WRONGTYPE')) {
    return new InvalidArgumentError('this name is used in two ways', { cause })
  }
  return new OutcomeUnknownError(`Redis did not answer: ${message}`, { cause })
}
