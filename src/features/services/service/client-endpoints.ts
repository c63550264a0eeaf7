/**
 * What `client` and `upstream` share: their options for load balancing, and how they follow their endpoints.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireFunction,
  requireInteger,
  requireList,
  requireNumber,
  shownValue,
} from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { isReachable } from '../../../core/primitives/registration/advertised-address.ts'
import { subscribers } from '../../../core/runtime/notifier.ts'
import type { Balancer } from '../balancing/balancer.ts'
import { withWeightOverrides } from '../balancing/weight-overrides.ts'
import {
  type DiscoveryOptions,
  discovery,
  type Endpoints,
  requireFrom,
} from '../discovery/discovery.ts'
import { type Subset, subset } from '../discovery/subset.ts'
import { type EndpointSource, endpointAt, fixedEndpoints } from '../endpoint.ts'
import type { Prefer } from '../health/preference.ts'

export interface PoolOptions {
  /**
   * In place of `endpoints`: takes them from `dns(name)`, or from a function that lists them.
   * @defaultValue the registry
   */
  readonly from?: NonNullable<DiscoveryOptions['from']>
  /**
   * Narrows the choice to a zone or tag while such an endpoint is healthy.
   * @defaultValue none
   */
  readonly prefer?: Prefer
  /**
   * The time in which a new or recovered endpoint ramps up from a tenth of its share. 0 to 3_600_000.
   * @defaultValue 0
   */
  readonly slowStartMs?: number
  /**
   * The panic threshold: while less than this share of the endpoints is healthy, all get calls. 0 (only if none is) to 1.
   * @defaultValue 0.3
   */
  readonly panicShare?: number
}

/** The deadline of a call, as for a route of the gateway. */
export const timeoutMsDefault = 30_000

interface BalancingOptions extends PoolOptions {
  readonly timeoutMs: number
  readonly attemptsMax?: number
  readonly balancer?: Balancer
  readonly endpoints?: Endpoints | readonly string[]
  readonly endpointsMax?: number
}

/** @throws {InvalidArgumentError} */
export function requireBalancing(subject: string, options: BalancingOptions): void {
  const { timeoutMs, attemptsMax = 3, balancer, endpoints, endpointsMax = 1 } = options ?? {}
  requireInteger(`timeoutMs ${subject}`, timeoutMs, 1, 3_600_000)
  requireInteger(`attemptsMax ${subject}`, attemptsMax, 1, 20)
  requireInteger(`endpointsMax ${subject}`, endpointsMax, 1, 10_000)
  const { slowStartMs = 0, panicShare = 0, prefer } = options
  requireInteger(`slowStartMs ${subject}`, slowStartMs, 0, 3_600_000)
  requireNumber(`panicShare ${subject}`, panicShare, 0, 1)
  if (prefer !== undefined) requireFunction(`prefer ${subject}`, prefer)
  if (balancer !== undefined && typeof balancer?.picker !== 'function') {
    const shown = shownValue(balancer)
    throw new InvalidArgumentError(`balancer ${subject} is ${shown}; expected powerOfTwo()`)
  }
  requireFrom(subject, options.from)
  if (options.from !== undefined && endpoints !== undefined)
    throw new InvalidArgumentError(`from and endpoints ${subject} are both set; expected one`)
  if (Array.isArray(endpoints)) requireAddresses(subject, endpoints)
  else if (endpoints !== undefined && typeof (endpoints as Endpoints)?.watch !== 'function') {
    const shown = shownValue(endpoints)
    throw new InvalidArgumentError(
      `endpoints ${subject} are ${shown}; expected discovery(…) or a list of host:port. A function belongs in from`,
    )
  }
}

/** @throws {InvalidArgumentError} */
function requireAddresses(subject: string, addresses: readonly unknown[]): void {
  requireList(`endpoints ${subject}`, addresses, 1_000)
  const wrong = addresses.find((address) => typeof address !== 'string' || !isReachable(address))
  if (wrong === undefined) return
  const shown = shownValue(wrong)
  throw new InvalidArgumentError(`one of the endpoints ${subject} is ${shown}; expected host:port`)
}

/** @returns `undefined` if the options name no source. */
export function configuredEndpoints(
  node: HoldfastNode,
  name: string,
  { from, endpoints }: BalancingOptions,
): BalancingOptions['endpoints'] {
  return from === undefined ? endpoints : discovery(node, name, { from })
}

export function isKeyed(balancer: Balancer | undefined): boolean {
  return balancer?.balancer === 'consistent-hash' || balancer?.balancer === 'ip-hash'
}

/** Over subsets, each caller would send one key to another process. */
export function subsetSize(
  kind: 'client of' | 'upstream',
  service: string,
  { balancer, endpointsMax }: BalancingOptions,
): number | undefined {
  if (endpointsMax === undefined || !isKeyed(balancer)) return endpointsMax
  throw new InvalidArgumentError(
    `endpointsMax of the ${kind} "${service}" is set, but its balancer needs all endpoints to send equal keys to one process; remove endpointsMax`,
  )
}

/** The subset depends on the process name. */
export function withSubset(
  node: HoldfastNode,
  source: EndpointSource,
  size: number | undefined,
): Subset {
  if (size === undefined) return source
  const { process } = node.runtime.identity
  return { ...source, ...subset(source, { size, clientId: process.slice(0, 200) }) }
}

export interface LazyEndpoints extends EndpointSource {
  isFollowed(): boolean
  /**
   * Starts following the list.
   * @throws if the registry cannot be opened.
   */
  follow(): Promise<void>
}

/** The list has the weights of dynamic rules. */
export function lazyEndpoints(
  node: HoldfastNode,
  name: string,
  configured: BalancingOptions['endpoints'],
  stopped: AbortSignal,
): LazyEndpoints {
  const source = listedEndpoints(node, name, configured, stopped)
  const { service = name } = (configured ?? {}) as { readonly service?: string }
  return { ...source, ...withWeightOverrides(node, service, source, stopped) }
}

function listedEndpoints(
  node: HoldfastNode,
  name: string,
  configured: BalancingOptions['endpoints'],
  stopped: AbortSignal,
): LazyEndpoints {
  if (Array.isArray(configured)) {
    const fixed = fixedEndpoints((configured as readonly string[]).map(endpointAt))
    return { ...fixed, isFollowed: () => true, follow: async () => {} }
  }
  const { runtime, observer } = node
  const endpoints = (configured as Endpoints | undefined) ?? discovery(node, name)
  const { origin, foreignNamespace } = endpoints as Partial<EndpointSource>
  const changes = subscribers()
  let following = false

  /** Runs until the client stops. After a failure, the next call restarts it. */
  async function watchEndpoints(): Promise<void> {
    try {
      for await (const _ of endpoints.watch({ signal: stopped })) changes.notify()
    } catch (error) {
      observer.event('endpointsLost', { service: name, ...errorFields(error) })
    } finally {
      following = false
    }
  }

  return {
    // `current()` would start the watch, and a client that is only defined must open nothing.
    endpoints: () => (following ? endpoints.current() : []),
    subscribe: changes.add,
    origin,
    foreignNamespace,
    recheck: () => (endpoints as Partial<EndpointSource>).recheck?.(),
    isFollowed: () => following,
    async follow() {
      // Without a registry no call can succeed, and this error says why.
      if (configured === undefined) await node.port('registry')
      if (following) return
      following = true
      changes.notify()
      runtime.tasks.spawn(`endpoints of ${name}`, watchEndpoints)
    },
  }
}
