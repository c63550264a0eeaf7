/**
 * One delivery attempt of a webhook: resolves the host, checks the address, signs the request and sends it. The response body
 * is ignored.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { outcomeOf } from '../../../core/errors/errors.ts'
import { shorten } from '../../../core/errors/shorten.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { type CredentialSources, type Credentials, lookUpCredentials } from './credentials.ts'
import { reachableAddresses } from './public-address.ts'
import type { AttemptResult } from './schedule.ts'
import { signedHeaders } from './signature.ts'

/** The response timeout applies to each address. Standard Webhooks recommends 15 to 30 seconds. */
const dnsTimeoutMs = 5_000
const responseTimeoutMs = 15_000
/** The maximum number of a host's addresses that one attempt tries. */
const addressesMax = 3

export interface DeliveryOptions extends CredentialSources {
  readonly allow: readonly string[]
}

export interface Delivery {
  readonly id: string
  readonly to: string
  readonly body: string
  /** The receiver is a third party, so it gets no `tracestate`. */
  readonly traceparent: string | undefined
  readonly signal: AbortSignal
}

/** Never rejects. */
export async function deliver(
  { network, clock, timers }: Pick<Runtime, 'network' | 'clock' | 'timers'>,
  options: DeliveryOptions,
  { id, to, body, traceparent, signal }: Delivery,
): Promise<AttemptResult> {
  let credentials: Credentials
  try {
    credentials = await lookUpCredentials(timers, options, { to, id }, signal)
  } catch (error) {
    return { error: `the lookup of secrets or headers failed: ${describe(error)}`, isUnsent: true }
  }
  let failure: unknown
  try {
    const limits = { timeoutMs: dnsTimeoutMs, signal }
    const addresses = await reachableAddresses(network, new URL(to), options.allow, limits)
    for (const address of addresses.slice(0, addressesMax)) {
      const headers = {
        'content-type': 'application/json',
        'user-agent': 'holdfast',
        ...(traceparent === undefined ? {} : { traceparent }),
        ...credentials.headers,
        ...signedHeaders(credentials.secrets, id, clock.wallMs(), body),
      }
      const request = { method: 'POST', url: to, address, headers, body } as const
      try {
        return await network.request({ ...request, timeoutMs: responseTimeoutMs, signal })
      } catch (error) {
        failure = error
        // If the request may have arrived, do not repeat it on the next address.
        if (outcomeOf(error) !== 'not-applied' || signal.aborted) break
      }
    }
  } catch (error) {
    failure = error
  }
  return { error: describe(failure) }
}

const describe = (error: unknown): string => shorten(errorMessage(error), 500)
