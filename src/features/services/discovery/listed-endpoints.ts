/**
 * Endpoints from a function of the user's, which asks a registry such as Consul or Eureka. An invalid entry is reported and left
 * out, so that one faulty instance does not freeze the list of all.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import { DeadlineExceededError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireObject, shownValue } from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { isReachable } from '../../../core/primitives/registration/advertised-address.ts'
import { scheduleTimeout } from '../../../core/runtime/sleep.ts'
import { type Endpoint, endpointAt } from '../endpoint.ts'
import type { FollowedEndpoints } from './followed-endpoints.ts'
import { lookupTimeoutMs, pollEndpoints } from './polled-endpoints.ts'
import { requireEndpoint } from './service-entry.ts'

const refreshMs = 5_000
const endpointsMax = 10_000

/** An instance of a service, as a `ListEndpoints` returns it. */
export interface ListedEndpoint {
  /** `host:port`, with an IPv6 address in brackets. */
  readonly address: string
  /**
   * Relative capacity. 0 (no new calls) to 1_000.
   * @defaultValue 1
   */
  readonly weight?: number | undefined
  /**
   * Labels for `prefer`, such as a zone. At most 32 pairs of strings, and 4_096 characters in total.
   * @defaultValue `{}`
   */
  readonly metadata?: Readonly<Record<string, string>> | undefined
}

type Listed = readonly (string | ListedEndpoint)[]

/**
 * Lists up to 10_000 instances of a service. It is called every five seconds, and at most once a second while calls find an
 * endpoint unreachable. If it throws or takes over five seconds, the last list stays in use, and `signal` aborts.
 */
export type ListEndpoints = (options: { readonly signal: AbortSignal }) => Listed | Promise<Listed>

export function followList(
  node: HoldfastNode,
  service: string,
  listEndpoints: ListEndpoints,
): FollowedEndpoints {
  const { observer } = node
  /** The messages about the last list. An entry that stays invalid is reported once. */
  let reported = new Set<string>()

  function accept(listed: unknown): readonly Endpoint[] {
    const { endpoints, errors } = parseList(listed)
    for (const error of errors) {
      if (reported.has(error.message)) continue
      observer.event('endpointInvalid', { service, ...errorFields(error) })
    }
    reported = new Set(errors.map(({ message }) => message))
    // If nothing is usable, the function is the likelier fault.
    if (endpoints.length === 0 && errors[0] !== undefined) throw errors[0]
    return endpoints
  }

  return pollEndpoints(node, service, {
    outage: {
      task: `the listing of "${service}"`,
      fields: { service },
      failedEvent: 'endpointListingFailed',
    },
    async lookUp(signal) {
      const listed = await callWithTimeout(node, listEndpoints, signal)
      return { endpoints: accept(listed), ttlMs: refreshMs }
    },
    onEmpty: () => observer.event('endpointListEmpty', { service }),
  })
}

/** It does not wait for a function that ignores its signal. */
async function callWithTimeout(
  { runtime }: HoldfastNode,
  listEndpoints: ListEndpoints,
  closing: AbortSignal,
): Promise<unknown> {
  const call = new AbortController()
  const aborted = new Promise<never>((_, reject) => {
    call.signal.addEventListener('abort', () => reject(call.signal.reason))
  })
  const onClose = (): void => call.abort(closing.reason)
  const onTimeout = (): void =>
    call.abort(new DeadlineExceededError('not-applied', `from took over ${lookupTimeoutMs} ms`))
  const timer = scheduleTimeout(runtime.timers, lookupTimeoutMs, onTimeout)
  closing.addEventListener('abort', onClose)
  try {
    return await Promise.race([aborted, listEndpoints({ signal: call.signal })])
  } finally {
    timer.cancel()
    closing.removeEventListener('abort', onClose)
  }
}

/** @throws {InvalidArgumentError} it is no list, or too long. */
function parseList(listed: unknown): { endpoints: Endpoint[]; errors: Error[] } {
  if (!Array.isArray(listed) || listed.length > endpointsMax) {
    const shown = Array.isArray(listed) ? `${listed.length} entries` : shownValue(listed)
    throw new InvalidArgumentError(
      `from returned ${shown}; expected a list of up to ${endpointsMax} endpoints`,
    )
  }
  const byAddress = new Map<string, Endpoint>()
  const errors: Error[] = []
  for (const entry of listed) {
    try {
      const endpoint = parseEntry(entry)
      byAddress.set(endpoint.address, endpoint)
    } catch (error) {
      errors.push(error as Error)
    }
  }
  return { endpoints: [...byAddress.values()], errors }
}

/** @throws {InvalidArgumentError} */
function parseEntry(entry: unknown): Endpoint {
  const given: Partial<ListedEndpoint> =
    typeof entry === 'string' ? { address: entry } : Object(entry)
  const { address, weight = 1, metadata = {} } = given
  if (typeof address !== 'string' || /[/@?#\s]/.test(address) || !isReachable(address)) {
    const shown = /[@?]/.test(String(address)) ? 'a URL' : shownValue(address)
    throw new InvalidArgumentError(`the address of an endpoint is ${shown}; expected host:port`)
  }
  try {
    requireObject('metadata', metadata)
    const endpoint = { ...endpointAt(address), weight, metadata: Object.freeze({ ...metadata }) }
    requireEndpoint(endpoint)
    requireTextValues(metadata)
    return Object.freeze(endpoint)
  } catch (cause) {
    const message = `the endpoint ${address} is invalid: ${(cause as Error).message}`
    throw new InvalidArgumentError(message, { cause })
  }
}

function requireTextValues(metadata: Readonly<Record<string, unknown>>): void {
  for (const [label, value] of Object.entries(metadata)) {
    if (typeof value === 'string') continue
    throw new InvalidArgumentError(`the label ${shownValue(label)} is no string`)
  }
}
