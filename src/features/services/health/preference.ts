/**
 * The option `prefer`, which keeps calls in a zone or on tagged endpoints while one of those is healthy.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import type { Observer } from '../../../core/observability/observer.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import type { EndpointFilter } from '../balancing/picker.ts'
import type { Endpoint } from '../endpoint.ts'

/** What `prefer` knows about a call. */
export interface RoutedCall {
  /** The routing key. In the gateway it is the client address. */
  readonly key: string | undefined
  /** Only for an RPC. */
  readonly procedure?: string
  /** Only for an HTTP request. */
  readonly method?: string
  /** Only for an HTTP request. It includes the query. */
  readonly path?: string
  /** Returns a header of the call. The case of `name` does not matter. */
  header(name: string): string | undefined
}

/**
 * Narrows the choice to the endpoints for which it returns `true`, while one of them is healthy. It runs for each endpoint
 * on each attempt, and must be synchronous. A throw is reported, and counts as `false`.
 */
export type Prefer = (endpoint: Endpoint, call: RoutedCall) => boolean

/** Gives the filter for the picks of one call. */
export type Preference = (call: RoutedCall) => EndpointFilter

export function preference(
  observer: Pick<Observer, 'event'>,
  service: string,
  prefer: Prefer | undefined,
): Preference | undefined {
  if (prefer === undefined) return undefined
  return (call) => {
    let isReported = false
    function report(error: unknown): void {
      if (!isReported) observer.event('preferFailed', { service, ...errorFields(error) })
      isReported = true
    }
    return (endpoint) => {
      try {
        const result = prefer(endpoint, call)
        if (!catchRejection(result, report)) return Boolean(result)
        report('it returned a promise, but must be synchronous')
      } catch (error) {
        report(error)
      }
      return false
    }
  }
}

export function headerReader(headers: Readonly<Record<string, string>> = {}): RoutedCall['header'] {
  return (name) =>
    Object.entries(headers).find(([given]) => given.toLowerCase() === name.toLowerCase())?.[1]
}
