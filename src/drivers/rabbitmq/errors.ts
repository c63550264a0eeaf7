/**
 * Translation of amqplib's errors: what the server understood and refused is `invalid`, and the rest is an outage.
 */
import { describeError, errorMessage } from '../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  type HoldfastError,
  isHoldfastError,
  UnavailableError,
} from '../../core/errors/errors.ts'

// No access, a locked queue, a failed precondition, a method that is not allowed or not implemented.
const refusals = new Set<unknown>([403, 405, 406, 530, 540])

const remedies: readonly (readonly [RegExp, string])[] = [
  [/^Handshake terminated by server: 403/, 'check the user and the password that rabbitmq() gets'],
  [/ACCESS_REFUSED - .*access to/, "check the user's configure, write and read permissions"],
  [
    /acknowledgement on channel .* timed out/,
    "raise the server's consumer_timeout, or the queue's policy consumer-timeout, above the longest handler",
  ],
]

export function amqpError(cause: unknown): HoldfastError {
  if (isHoldfastError(cause)) return cause as HoldfastError
  if (isRefusedVirtualHost(cause)) return refusedVirtualHost('the virtual host', cause)
  const message = errorMessage(cause)
  // A refused login has its code in the text only.
  if (!refusals.has(replyCodeOf(cause)) && !message.includes('403 (ACCESS-REFUSED)'))
    return new UnavailableError(`RabbitMQ cannot be used: ${message}`, { cause })
  const remedy = remedies.find(([pattern]) => pattern.test(message))?.[1]
  return new ConfigurationError(`RabbitMQ refuses: ${message}${remedy ? `; ${remedy}` : ''}`, {
    cause,
  })
}

/** amqplib drops the server's reason for this one. */
export const isRefusedVirtualHost = (error: unknown): boolean =>
  errorMessage(error).startsWith('Expected ConnectionOpenOk; got <ConnectionClose')

export const refusedVirtualHost = (which: string, cause: unknown): HoldfastError =>
  new ConfigurationError(
    `RabbitMQ refuses ${which}: it does not exist, the user has no permissions in it, or a connection limit is reached; the server's log says which`,
    { cause },
  )

/** @param what `the queue "orders"` */
export const missingError = (what: string, cause?: unknown): HoldfastError =>
  new ConfigurationError(
    `RabbitMQ does not have ${what}; Holdfast does not create what the option "existing" names`,
    cause === undefined ? {} : { cause },
  )

/** The AMQP reply code, also behind a translated error. `NaN` if there is none. */
export const replyCodeOf = (error: unknown): number =>
  Number(describeError(isHoldfastError(error) ? error.cause : error).code)

export const isMissing = (error: unknown): boolean => replyCodeOf(error) === 404
export const isForbidden = (error: unknown): boolean => replyCodeOf(error) === 403
