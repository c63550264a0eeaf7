/**
 * An endpoint pool with sticky sessions.
 *
 * A sticky cookie is a hash of the endpoint's id, so all gateways agree on it without a secret. The registry's ids are
 * random: a client can name only an endpoint that it was given, and learns no address.
 */
import { sha256Hex } from '../../../core/runtime/sha256.ts'
import type { Balancer } from '../balancing/balancer.ts'
import type { Choice } from '../balancing/picker.ts'
import type { Endpoint } from '../endpoint.ts'
import {
  type EndpointPool,
  type EndpointPoolOptions,
  endpointPool,
} from '../health/endpoint-pool.ts'
import { cookieValue } from '../http/cookies.ts'

export interface StickyPool
  extends Pick<EndpointPool, 'update' | 'pick' | 'states' | 'stateOf' | 'reasonOf' | 'close'> {
  /** The endpoint that this `Cookie` header names, if it is listed, healthy and runs this user's release. */
  stickyEndpoint(cookies: string | undefined, user: string): Choice | undefined
  /** Resolves when it is known which release gets which users, and which endpoints are healthy. */
  ready(): Promise<void>
  /** The value of `Set-Cookie`. */
  cookieFor(endpoint: Endpoint, isSecure: boolean): string
}

const digestOf = (text: string): string => sha256Hex(text).slice(0, 32)

/** @param recheck is called when a request needs another endpoint or finds none, so the list may be stale. */
export function stickyPool(
  balancer: Balancer,
  options: EndpointPoolOptions,
  recheck?: () => void,
): StickyPool {
  const picker = endpointPool(balancer, options)
  const name = `holdfast-${digestOf(options.service).slice(0, 8)}`
  let byDigest: Map<string, Endpoint> | undefined
  return {
    pick(tried, key, lacking, prefers) {
      const choice = picker.pick(tried, key, lacking, prefers)
      if (choice === undefined || tried?.size) recheck?.()
      return choice
    },
    close: picker.close,
    update(endpoints) {
      picker.update(endpoints)
      byDigest = undefined
    },
    async ready() {
      while (picker.reading !== undefined) await picker.reading
    },
    stickyEndpoint(cookies, user) {
      byDigest ??= new Map(picker.listed().map((endpoint) => [digestOf(endpoint.id), endpoint]))
      const endpoint = byDigest.get(cookieValue(cookies, name) ?? '')
      return endpoint && picker.pickAgain(endpoint, user)
    },
    cookieFor: ({ id }, isSecure) =>
      `${name}=${digestOf(id)}; Path=/; HttpOnly; SameSite=Lax${isSecure ? '; Secure' : ''}`,
    states: picker.states,
    stateOf: picker.stateOf,
    reasonOf: picker.reasonOf,
  }
}
