/**
 * The endpoint pool of a client, with health checks that call a procedure.
 */
import { requireInteger, requireOneOf, requireOptions } from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Balancer } from '../balancing/balancer.ts'
import type { Picker } from '../balancing/picker.ts'
import type { Subset } from '../discovery/subset.ts'
import type { Endpoint, EndpointSource } from '../endpoint.ts'
import type { ActiveChecks } from '../health/active-checks.ts'
import { endpointPool } from '../health/endpoint-pool.ts'
import { rpcClient } from '../rpc/client.ts'
import { type Procedures, registeredName, type Service } from '../rpc/service.ts'
import type { PoolOptions } from './client-endpoints.ts'

export interface HealthOptions extends PoolOptions {
  /**
   * Active health checks: calls `procedure` on every endpoint, without an input, every `everyMs` (10 to 3_600_000). An
   * endpoint that throws, returns `false` or times out twice in a row gets no calls until it has passed twice, and a new one
   * until it has passed once.
   * @defaultValue none
   */
  readonly health?: { readonly procedure: string; readonly everyMs: number }
}

/** @throws {InvalidArgumentError} */
export function requireHealth(service: Service<Procedures>, options: HealthOptions): void {
  const { health } = options
  const subject = `of the client of "${service.name}"`
  if (health === undefined) return
  requireOptions(`health ${subject}`, health)
  requireOneOf(`health.procedure ${subject}`, health.procedure, Object.keys(service.procedures))
  requireInteger(`health.everyMs ${subject}`, health.everyMs, 10, 3_600_000)
}

interface PickerContext {
  readonly balancer: Balancer
  readonly source: EndpointSource
  readonly subset: Subset
  /** Aborts when the client has stopped. */
  readonly signal: AbortSignal
}

export function clientPicker(
  node: HoldfastNode,
  service: Service<Procedures>,
  options: HealthOptions & PickerContext,
): Picker {
  const { runtime, observer, port } = node
  const { balancer, slowStartMs, panicShare, signal } = options
  const checks = procedureChecks(node, service, options)
  const health = {
    runtime,
    observer,
    port: options.source.foreignNamespace === undefined ? port : undefined,
    service: registeredName(service),
    checks,
    subset: options.subset,
    slowStartMs,
    panicShare,
  }
  const picker = endpointPool(balancer, health)
  signal.addEventListener('abort', picker.close)
  return picker
}

/** Checks have connections of their own, and count in no balancer and no metric of the client. */
function procedureChecks(
  node: HoldfastNode,
  service: Service<Procedures>,
  { health, source, signal: stopped }: HealthOptions & PickerContext,
): ActiveChecks | undefined {
  if (health === undefined) return undefined
  const { everyMs, procedure } = health
  let listed = new Map<string | undefined, Endpoint>()
  const balancer: Picker = {
    name: 'by-id',
    update(endpoints) {
      listed = new Map(endpoints.map((endpoint) => [endpoint.id, endpoint]))
    },
    pick(_, id) {
      const endpoint = listed.get(id)
      return endpoint && { endpoint, finish() {} }
    },
  }
  const timeoutMs = Math.max(everyMs, 1_000)
  const rpc = rpcClient(node.runtime, service, {
    source,
    balancer,
    timeoutMs,
    tls: node.endpoint.tls,
  })
  stopped.addEventListener('abort', () => rpc.close())
  return {
    everyMs,
    probe: async ({ id }, signal) => rpc[procedure]?.(undefined, { key: id, signal }),
  }
}
