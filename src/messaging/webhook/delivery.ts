/**
 * One delivery attempt of a webhook: resolve, check the address, sign, ask. Only the status of the answer counts.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import { outcomeOf } from '../../errors.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { reachableAddresses } from './public-address.ts'
import type { Attempted } from './schedule.ts'
import { signedHeaders } from './signature.ts'

/** For name servers, and for each connection with its answer. Standard Webhooks recommends 15 to 30 seconds. */
const resolveMs = 5_000
const answerMs = 15_000
/** Of the addresses that a name has, so many are tried in one attempt. */
const addressesMax = 3

export interface DeliveryOptions {
  readonly secrets: readonly string[]
  readonly allow: readonly string[]
}

export interface Delivery {
  readonly id: string
  readonly to: string
  readonly body: string
  /** The receiver is a stranger, so it gets no `tracestate`. */
  readonly traceparent: string | undefined
  readonly signal: AbortSignal
}

/** Never rejects. */
export async function deliver(
  { network, clock }: Pick<Runtime, 'network' | 'clock'>,
  { secrets, allow }: DeliveryOptions,
  { id, to, body, traceparent, signal }: Delivery,
): Promise<Attempted> {
  let failure: unknown
  try {
    const limits = { timeoutMs: resolveMs, signal }
    const addresses = await reachableAddresses(network, new URL(to), allow, limits)
    for (const address of addresses.slice(0, addressesMax)) {
      const headers = {
        'content-type': 'application/json',
        'user-agent': 'holdfast',
        ...(traceparent === undefined ? {} : { traceparent }),
        ...signedHeaders(secrets, id, clock.wallMs(), body),
      }
      const request = { method: 'POST', url: to, address, headers, body } as const
      try {
        return await network.request({ ...request, timeoutMs: answerMs, signal })
      } catch (error) {
        failure = error
        // It may have been heard: then not a second time at once.
        if (outcomeOf(error) !== 'not-applied' || signal.aborted) break
      }
    }
  } catch (error) {
    failure = error
  }
  return { error: errorMessage(failure).slice(0, 500).toWellFormed() }
}
