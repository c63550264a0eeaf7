/**
 * The secrets and headers for a receiver. They are looked up for each attempt, so they are never stored.
 */
import { DeadlineExceededError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { requireSecrets } from './signature.ts'

/** The options that were passed to `send`. */
export interface WebhookTarget {
  readonly to: string
  readonly id: string
}

export type PerReceiver<Value> = Value | ((target: WebhookTarget) => Value | PromiseLike<Value>)

export interface Credentials {
  readonly secrets: readonly string[]
  readonly headers: Readonly<Record<string, string>>
}

export interface CredentialSources {
  readonly secrets: PerReceiver<Credentials['secrets']>
  readonly headers: PerReceiver<Credentials['headers'] | undefined>
}

const lookupTimeoutMs = 15_000
/** These would change the signature, the framing or the checked host. */
const reservedHeader =
  /^(webhook-(id|timestamp|signature)|host|content-length|transfer-encoding|connection|upgrade|expect)$/

/** Lowercases the names, and never shows a value. @throws {InvalidArgumentError} */
export function parseHeaders(
  subject: string,
  headers: Credentials['headers'] | undefined,
): Credentials['headers'] {
  if (headers === undefined) return {}
  if (typeof headers !== 'object' || headers === null || Symbol.iterator in headers)
    throw new InvalidArgumentError(`${subject} are not a plain object`)
  const entries = Object.entries(headers).map(([given, value]) => {
    const name = given.toLowerCase()
    if (!/^[\w!#$%&'*+.^`|~-]+$/.test(name))
      throw new InvalidArgumentError(`${subject} have a name that HTTP does not allow`)
    if (reservedHeader.test(name))
      throw new InvalidArgumentError(`${subject} have the reserved name "${name}"`)
    if (typeof value === 'string' && /^[\t -~]{0,8192}$/.test(value)) return [name, value]
    throw new InvalidArgumentError(
      `${subject} have an invalid "${name}"; expected at most 8192 printable ASCII characters`,
    )
  })
  return Object.fromEntries(entries)
}

/** @throws a function threw, took too long or returned an invalid value. */
export async function lookUpCredentials(
  timers: Timers,
  sources: CredentialSources,
  target: WebhookTarget,
  signal: AbortSignal,
): Promise<Credentials> {
  const lookUp = async <Value>(source: PerReceiver<Value>): Promise<Value> =>
    typeof source === 'function' ? (source as (target: WebhookTarget) => Value)(target) : source
  const lookups = Promise.all([lookUp(sources.secrets), lookUp(sources.headers)])
  if (typeof sources.secrets === 'function' || typeof sources.headers === 'function') {
    await settledWithin(timers, lookupTimeoutMs, untilAborted(lookups, signal))
    if ((await Promise.race([lookups, undefined])) === undefined)
      throw new DeadlineExceededError('not-applied', `no result within ${lookupTimeoutMs} ms`)
  }
  const [secrets, headers] = await lookups
  if (typeof sources.secrets === 'function') requireSecrets('secrets', secrets)
  return { secrets, headers: parseHeaders('headers', headers) }
}
