/**
 * The client of a service: an object with a method for each procedure. It finds the service through the registry, spreads
 * its calls, and tries again what may be tried again.
 */

import { ClosedError } from '../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireInteger,
  requireNode,
  requireOptions,
  requireText,
} from '../../../core/options/arguments.ts'
import { withDefault } from '../../../core/options/defaults.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import { checkCallOptions } from '../../../core/options/signal-option.ts'
import type { HoldfastNode, Part, Waiting } from '../../../core/ports/node.ts'
import { nextPauseMs } from '../../../core/resilience/backoff.ts'
import { retryBudget } from '../../../core/resilience/retry-budget.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { recordMismatch } from '../../../core/values/schema.ts'
import { type Balancer, powerOfTwo } from '../balancing/balancer.ts'
import type { Endpoints } from '../discovery/discovery.ts'
import { preference } from '../health/preference.ts'
import { rpcClient } from '../rpc/client.ts'
import { type Interceptor, interceptCall, requireInterceptors } from '../rpc/interceptors.ts'
import { type CallOrder, callOrder, callQueues } from '../rpc/ordering/call-queues.ts'
import { type Headers, requireHeaders } from '../rpc/request.ts'
import {
  type OutputOf,
  type Procedures,
  registeredName,
  requireService,
  type SentOf,
  type Service,
} from '../rpc/service.ts'
import {
  configuredEndpoints,
  lazyEndpoints,
  requireBalancing,
  subsetSize,
  timeoutMsDefault,
  withSubset,
} from './client-endpoints.ts'
import { clientPicker, type HealthOptions, requireHealth } from './client-picker.ts'
import { hashedIfKeyed, hasOrdered } from './ordered-calls.ts'

const names = optionNames<ClientOptions>(
  {
    timeoutMs: true,
    attemptsMax: true,
    balancer: true,
    prefer: true,
    from: true,
    endpoints: true,
    endpointsMax: true,
    interceptors: true,
    health: true,
    slowStartMs: true,
    panicShare: true,
  },
  {
    retries: 'attemptsMax',
    attempts: 'attemptsMax',
    deadline: 'timeoutMs',
    address: 'endpoints',
    url: 'endpoints',
  },
)
const healthNames = optionNames<NonNullable<ClientOptions['health']>>(
  { procedure: true, everyMs: true },
  { interval: 'everyMs' },
)
const callNames = optionNames<CallOptions>(
  { timeoutMs: true, id: true, key: true, headers: true, urgent: true, signal: true },
  { deadline: 'timeoutMs', metadata: 'headers', idempotencyKey: 'id', priority: 'urgent' },
)

export interface CallOptions extends Waiting {
  /**
   * The deadline of this call, for all attempts together. 1 to 3_600_000.
   * @defaultValue the client's `timeoutMs`
   */
  readonly timeoutMs?: number
  /**
   * Identifies the request, in 1 to 80 characters. Every attempt passes it to the handler as `call.id`. For a once-only
   * effect, the handler must use it as an idempotency key.
   * @defaultValue a generated id
   */
  readonly id?: string
  /**
   * The routing key, 1 to 200 characters. `consistentHash()` sends equal keys to one endpoint, and a rollout sends them
   * to one release. An `ordered` procedure requires it.
   */
  readonly key?: string
  /** String metadata, at most 8 KiB as JSON. The handler gets it as `call.headers`. */
  readonly headers?: Headers
  /**
   * Puts the call ahead of ordinary calls in the server's queue, and displaces one if the queue is full.
   * @defaultValue false
   */
  readonly urgent?: boolean
}

export type Client<P extends Procedures> = {
  readonly [Name in keyof P]: Method<SentOf<P[Name]>, OutputOf<P[Name]>>
}

/** A procedure without an input is called without one: `stock.ping()`. */
type Method<Input, Output> = undefined extends Input
  ? (input?: Input, options?: CallOptions) => Promise<Output>
  : (input: Input, options?: CallOptions) => Promise<Output>

export interface ClientOptions extends HealthOptions {
  /**
   * The deadline of each call, for all attempts together. 1 to 3_600_000.
   * @defaultValue 30_000
   */
  readonly timeoutMs: number
  /**
   * The number of attempts, including the first. After an unknown outcome, only `idempotent` procedures are retried. 1
   * to 20.
   * @defaultValue 3
   */
  readonly attemptsMax?: number
  /**
   * The load balancer.
   * @defaultValue `powerOfTwo()`; `consistentHash()` for calls with a `key` if the service has an ordered procedure
   */
  readonly balancer?: Balancer
  /**
   * A `discovery(…)`, or 1 to 1_000 fixed `host:port` addresses.
   * @defaultValue the processes that `serve` has registered
   */
  readonly endpoints?: Endpoints | readonly string[]
  /**
   * Subsetting: limits the processes of each release that this client connects to, not counting failing ones. It is refused with
   * `consistentHash()`, which needs all of them. 1 to 10_000.
   * @defaultValue all
   */
  readonly endpointsMax?: number
  /**
   * Up to 100 middleware functions, the first outermost. They run once around all attempts, and `timeoutMs` starts at
   * the innermost `next`.
   * @defaultValue none
   */
  readonly interceptors?: readonly Interceptor<CallOptions>[]
}

/** How long a call waits for an endpoint before it fails as `unavailable`. */
const waitForReadyMs = 1_000
const backoff = { baseMs: 20, capMs: 1_000, jitter: 'full' } as const

/**
 * Defines an RPC client with one method for each procedure. It discovers the service, balances calls, and connects on
 * first use.
 *
 * A call ends by its deadline. It is retried if it was not applied, and after an unknown outcome only if the procedure
 * is `idempotent`.
 *
 * @example
 * const inventory = service('inventory', { procedures: { count: procedure<string, number>() } })
 * const stock = client(node, inventory, { timeoutMs: 2_000 })
 * console.log(await stock.count('soap'))
 */
export function client<P extends Procedures>(
  node: HoldfastNode,
  service: Service<P>,
  given?: Partial<ClientOptions>,
): Client<P> {
  const options = withDefault(given, 'timeoutMs', timeoutMsDefault)
  requireNode(node)
  requireService(service)
  requireOptions(`options of the client of "${service.name}"`, options)
  const subject = `of the client of "${service.name}"`
  requireBalancing(subject, options)
  requireHealth(service, options)
  requireInterceptors(subject, options.interceptors)
  checkOptionNames(node, `the client of "${service.name}"`, options, names)
  checkOptionNames(node, `health ${subject}`, options.health, healthNames)
  return node.part('client', registeredName(service), { service, ...options }, () =>
    clientPart(node, service, options),
  ).methods
}

/**
 * Runs first, so that an invalid call does not open the registry.
 * @throws {InvalidArgumentError}
 */
function requireCall(options: CallOptions | undefined): void {
  requireOptions('options of the call', options)
  if (options === undefined) return
  const { id, key, timeoutMs, headers, urgent } = options
  if (headers !== undefined) requireHeaders(headers)
  if (urgent !== undefined) requireBoolean('urgent', urgent)
  if (key !== undefined) requireText('key', key, 200)
  if (id !== undefined) requireText('id', id, 80)
  if (timeoutMs !== undefined) requireInteger('timeoutMs', timeoutMs, 1, 3_600_000)
}

function clientPart<P extends Procedures>(
  node: HoldfastNode,
  service: Service<P>,
  options: ClientOptions,
): Part & { readonly methods: Client<P>; readonly source: ReturnType<typeof lazyEndpoints> } {
  const { runtime, observer } = node
  const name = registeredName(service)
  const { balancer = hasOrdered(service) ? hashedIfKeyed : powerOfTwo(), timeoutMs } = options
  const endpointsMax = subsetSize('client of', name, { ...options, balancer })
  const queues = callQueues(node, name)
  const owner = `the client of "${name}"`
  const calls = trackCalls(node, owner)
  // A stream may be endless, so the node's other parts do not wait for it.
  const { callGate, timers } = runtime
  const streams = trackCalls({ runtime: { timers }, observer }, owner)
  const lifecycle = createLifecycle(owner, {
    async drain(drainMs) {
      const endMs = runtime.clock.monotonicMs() + drainMs
      await calls.drain(drainMs)
      await streams.drain(Math.max(0, Math.round(endMs - runtime.clock.monotonicMs())))
      rpc.close()
      queues.close()
    },
  })
  const source = lazyEndpoints(
    node,
    name,
    configuredEndpoints(node, name, options),
    lifecycle.signal,
  )
  const subset = withSubset(node, source, endpointsMax)

  const rpc = rpcClient(runtime, service, {
    source: subset,
    preference: preference(observer, name, options.prefer),
    balancer: clientPicker(node, service, {
      ...options,
      balancer,
      source,
      subset,
      signal: lifecycle.signal,
    }),
    timeoutMs,
    waitForReadyMs,
    openSource: () => (source.isFollowed() ? undefined : source.follow()),
    tls: node.endpoint.tls,
    observer,
    openStreams: streams,
    retry: {
      attemptsMax: options.attemptsMax ?? 3,
      backoff: (attempt) => nextPauseMs(backoff, runtime.random, attempt, 0),
      budget: retryBudget(runtime, { ratio: 0.2, minPerSecond: 10 }),
    },
  })

  const methods = Object.keys(service.procedures).map((procedure) => {
    const subject = `a call of ${service.name}/${procedure}`
    const isOrdered = service.procedures[procedure]?.ordered === true
    function send(input: unknown, callOptions?: CallOptions, order?: CallOrder): Promise<unknown> {
      requireCall(callOptions)
      const placed =
        order === undefined
          ? callOptions
          : { ...callOptions, queuePlace: order.placeOf(callOptions?.key) }
      return rpc[procedure as keyof P](input as never, placed)
    }
    function intercept(
      input: unknown,
      callOptions?: CallOptions,
      order?: CallOrder,
    ): Promise<unknown> {
      if (options.interceptors === undefined) return send(input, callOptions, order)
      requireCall(callOptions)
      // Before the interceptors, which may take longer for one call than for the next.
      if (callOptions?.key !== undefined) order?.placeOf(callOptions.key)
      const call = { ...callOptions, service: service.name, procedure, input }
      return interceptCall(options.interceptors, call, (last) => send(last.input, last, order))
    }
    async function method(input: unknown, callOptions?: CallOptions): Promise<unknown> {
      if (lifecycle.stopping.aborted) throw new ClosedError(`${owner} was stopped`)
      checkCallOptions(node, subject, callOptions, callNames)
      // `calls.run` would cost each call another promise.
      const end = calls.begin()
      const order = isOrdered ? callOrder(queues, subject) : undefined
      const work = (): Promise<unknown> => intercept(input, callOptions, order)
      try {
        return await (callGate === undefined ? work() : callGate.within(work))
      } catch (error) {
        recordMismatch(error, input)
        throw error
      } finally {
        order?.end()
        end()
      }
    }
    // `remoteBranch` takes the name as its address.
    Object.defineProperty(method, 'name', { value: `${service.name}/${procedure}` })
    return [procedure, method] as const
  })

  return {
    // Each method was made for the procedure of its name, which the compiler cannot follow.
    methods: Object.fromEntries(methods) as unknown as Client<P>,
    source,
    ...lifecycle.running,
  }
}
