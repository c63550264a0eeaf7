/**
 * Serves a service from a node and registers it. To lose no call on shutdown, it first deregisters, then waits for callers to
 * notice, and then finishes the calls in flight.
 */

import { InvalidArgumentError, type Refusal } from '../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireInteger,
  requireNode,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Pausable, Running } from '../../../core/ports/node.ts'
import {
  advertisedAddress,
  requireAdvertised,
} from '../../../core/primitives/registration/advertised-address.ts'
import { nodeSession } from '../../../core/primitives/registration/node-session.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { settledWithin, sleep } from '../../../core/runtime/sleep.ts'
import { accessControl } from '../access/access-control.ts'
import type { Allow } from '../access/allow-list.ts'
import type { BearerTokens } from '../access/bearer-tokens.ts'
import { propagationMs } from '../discovery/registration.ts'
import { describeServer } from '../discovery/service-entry.ts'
import { measureOneWayCalls } from '../rollout/one-way-failures.ts'
import { type Interceptor, requireInterceptors } from '../rpc/interceptors.ts'
import type { ServingOptions } from '../rpc/server/served-procedures.ts'
import type { RpcCall } from '../rpc/server/server-call.ts'
import type { ServedService } from '../rpc/server.ts'
import {
  type InputOf,
  type Procedures,
  type ReturnedOf,
  registeredName,
  requireService,
  type Service,
} from '../rpc/service.ts'
import { reportLoads } from './load-report.ts'
import { hasOrdered, keyLeases } from './ordered-calls.ts'
import { type PausableRegistration, pausableRegistration } from './pausable-registration.ts'
import { serviceHost } from './service-host.ts'

const names = optionNames<ServeOptions>(
  {
    concurrency: true,
    ttlMs: true,
    weight: true,
    metadata: true,
    reportLoad: true,
    allow: true,
    tokens: true,
    interceptors: true,
    streamsMax: true,
    stallMaxMs: true,
  },
  { middleware: 'interceptors' },
)

/**
 * The context of a call, which a handler gets beside its input.
 *
 * Attempts share an `id` but may reach different processes. For a once-only effect, pass the `id` to `idempotency`.
 */
export type Call = RpcCall

export type Handlers<P extends Procedures> = {
  readonly [Name in keyof P]: (
    input: InputOf<P[Name]>,
    call: Call,
  ) => ReturnedOf<P[Name]> | Refusal | Promise<ReturnedOf<P[Name]> | Refusal>
}

export interface ServeOptions<P extends Procedures = Procedures> {
  /**
   * The most handlers that run at once in this process. Another 1_024 calls can wait. Those that cannot finish in time are
   * rejected. 1 to 100_000.
   * @defaultValue 256
   */
  readonly concurrency?: number
  /**
   * How long this process stays listed after its last heartbeat. A higher value survives longer pauses, and keeps
   * crashed processes listed longer. It is also the TTL of the key of an ordered call. 500 to 3_600_000.
   * @defaultValue 5_000
   */
  readonly ttlMs?: number
  /**
   * The relative capacity of this process, for load balancing. 0 (no calls) to 1_000.
   * @defaultValue 1
   */
  readonly weight?: number
  /**
   * Labels for the `prefer` of callers, such as a zone. At most 29 pairs and 3_500 characters in total.
   * @defaultValue `{}`
   */
  readonly metadata?: Readonly<Record<string, string>>
  /**
   * Publishes the load of this process for `leastLoad()`, with at most one registry write a second.
   * @defaultValue false
   */
  readonly reportLoad?: boolean
  /**
   * The permitted callers of each procedure: the first name in a certificate, `token:SUBJECT`, `token:*` or
   * `scope:SCOPE`. It needs `tls` or `tokens`.
   * @defaultValue with `tls` or `tokens`, every call is denied
   */
  readonly allow?: Allow<P>
  /**
   * Verifies the `authorization` header. A call that has one is authorized by its token alone.
   * @defaultValue none
   */
  readonly tokens?: BearerTokens
  /**
   * Up to 100 middleware functions, the first outermost. They run after authorization, queueing and input validation.
   * @defaultValue none
   */
  readonly interceptors?: readonly Interceptor<Call>[]
  /**
   * The limit of streaming calls in this process. Further ones are rejected. 1 to 100_000.
   * @defaultValue 1_024
   */
  readonly streamsMax?: number
  /**
   * How long an output stream with a full window waits for the caller to read before it fails. 2_000 to 86_400_000.
   * @defaultValue 60_000
   */
  readonly stallMaxMs?: number
}

/**
 * Serves and registers an RPC service from `node.start()`, or at once if the node is running. On shutdown it
 * deregisters, then finishes the calls in flight.
 *
 * A handler that returns `refuse('sold out')` makes the caller throw `refused`, which is not retried. A handler that
 * throws causes the event `callFailed`, and the caller's outcome is `unknown`.
 *
 * @example
 * const inventory = service('inventory', { procedures: { count: procedure<string, number>() } })
 * serve(node, inventory, { count: (sku) => (sku === 'soap' ? 7 : refuse('unknown product')) })
 * await node.start()
 */
export function serve<P extends Procedures>(
  node: HoldfastNode,
  service: Service<P>,
  handlers: Handlers<P>,
  options: ServeOptions<NoInfer<P>> = {},
): Running {
  requireNode(node)
  requireService(service)
  requireOptions(`options of "${service.name}"`, options)
  const { concurrency = 256, ttlMs = 5_000, weight = 1, reportLoad = false } = options
  requireInteger(`weight of "${service.name}"`, weight, 0, 1_000)
  requireInteger(`concurrency of "${service.name}"`, concurrency, 1, 100_000)
  requireInteger(`ttlMs of "${service.name}"`, ttlMs, 500, 3_600_000)
  requireBoolean(`reportLoad of "${service.name}"`, reportLoad)
  const { interceptors, streamsMax, stallMaxMs } = options
  const subject = `of "${service.name}"`
  const metadata = metadataOf(subject, options)
  requireInterceptors(subject, interceptors)
  if (streamsMax !== undefined) requireInteger(`streamsMax ${subject}`, streamsMax, 1, 100_000)
  if (stallMaxMs !== undefined)
    requireInteger(`stallMaxMs ${subject}`, stallMaxMs, 2_000, 86_400_000)
  for (const name of Object.keys(service.procedures)) {
    const handler: unknown = Object.hasOwn(handlers ?? {}, name) ? handlers[name] : undefined
    if (typeof handler === 'function') continue
    throw new InvalidArgumentError(
      `handler of "${service.name}/${name}" is ${shownValue(handler)}; expected a function`,
    )
  }
  checkOptionNames(node, `serve() ${subject}`, options, names)
  requireAdvertised(node.endpoint)
  const authorize = accessControl(node, {
    service: service.name,
    procedures: Object.keys(service.procedures),
    hasCertificates: node.endpoint.tls !== undefined,
    allow: options.allow,
    tokens: options.tokens,
  })
  const serving = { authorize, interceptors, streamsMax, stallMaxMs }
  const definition = { service, handlers, ...options }
  return node.part('service', registeredName(service), definition, () =>
    servicePart(
      node,
      service,
      handlers,
      { concurrency, ttlMs, weight, metadata, reportLoad },
      serving,
    ),
  )
}

/** The limits leave room in the registry's entry for the release and the load. */
function metadataOf(subject: string, { metadata = {} }: ServeOptions): Record<string, string> {
  requireOptions(`metadata ${subject}`, metadata)
  const pairs = Object.entries(metadata)
  for (const [name, value] of pairs) requireText(`metadata.${name} ${subject}`, value, 3_500)
  requireInteger(`number of metadata pairs ${subject}`, pairs.length, 0, 29)
  requireInteger(`length of metadata ${subject}`, pairs.flat().join('').length, 0, 3_500)
  return { ...metadata }
}

interface StartedService {
  readonly served: ServedService
  readonly registration: PausableRegistration
}

function servicePart<P extends Procedures>(
  node: HoldfastNode,
  service: Service<P>,
  handlers: Handlers<P>,
  {
    concurrency,
    ttlMs,
    weight,
    metadata,
    reportLoad,
  }: Required<Pick<ServeOptions, 'concurrency' | 'ttlMs' | 'weight' | 'metadata' | 'reportLoad'>>,
  serving: ServingOptions,
): Pausable {
  const { timers, clock } = node.runtime
  const host = serviceHost(node)
  const session = nodeSession(node, ttlMs)
  const lifecycle = createLifecycle(`the service "${service.name}"`, { drain })
  let starting: Promise<StartedService> | undefined
  let activeCalls = (): number => 0

  async function begin(): Promise<StartedService> {
    const server = await host.server()
    const measured = measureOneWayCalls(node, service, handlers, lifecycle.signal)
    const leases = hasOrdered(service) ? await keyLeases(node, service.name, ttlMs) : undefined
    const served = server.serve(service, measured, {
      concurrencyMax: concurrency,
      leases,
      replaces: node.singleton,
      ...serving,
    })
    activeCalls = () => served.active
    try {
      const address = advertisedAddress(node.endpoint.advertise, server.address)
      const entry = { service: registeredName(service), address, ttlMs, weight, metadata }
      const fullEntry = { ...entry, server: describeServer(node.namespace, service.procedures) }
      const registration = await pausableRegistration(node, session, fullEntry, {
        signal: lifecycle.stopping,
        keep: async (instance, signal) =>
          reportLoad
            ? reportLoads(timers, served, instance, { concurrency, labels: metadata, signal })
            : undefined,
      })
      return { served, registration }
    } catch (error) {
      await served.stop({ timeoutMs: 0 })
      throw error
    }
  }

  async function drain(drainMs: number): Promise<void> {
    const endMs = clock.monotonicMs() + drainMs
    const leftMs = (): number => Math.max(0, Math.round(endMs - clock.monotonicMs()))
    const started = await starting?.catch(() => undefined)
    if (started !== undefined) {
      // An unreachable registry must leave time for the calls in flight; the entry expires by itself.
      await settledWithin(timers, drainMs / 2, started.registration.leave())
      await sleep(timers, Math.min(propagationMs, leftMs()))
      const { abandoned } = await started.served.stop({ timeoutMs: leftMs() })
      if (abandoned > 0) {
        node.observer.event('callsAbandoned', { service: service.name, calls: abandoned })
      }
    }
  }

  return {
    role: 'source',
    ...lifecycle.running,
    async start() {
      if (lifecycle.stopping.aborted) return
      starting = begin()
      await starting
    },
    workInFlight: () => activeCalls(),
    async quiesce() {
      const started = await starting?.catch(() => undefined)
      // Its successor has taken over the procedures, so no call arrives.
      while (started?.served.active && !lifecycle.stopping.aborted)
        await sleep(timers, propagationMs)
    },
    pause: async (isPaused) => (await starting)?.registration.pause(isPaused),
  }
}
