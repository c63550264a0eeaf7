/**
 * What the calls of one upstream share: the endpoint pool with its health checks, and the retry budget.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { retryBudget } from '../../../core/resilience/retry-budget.ts'
import { powerOfTwo } from '../balancing/balancer.ts'
import type { Subset } from '../discovery/subset.ts'
import { healthChecks } from '../gateway/health-checks.ts'
import { endpointPool } from '../health/endpoint-pool.ts'
import { preference } from '../health/preference.ts'
import { serviceQueue } from '../retries/service-queue.ts'
import { slowEndpoints } from '../retries/slow-endpoints.ts'
import { isKeyed } from '../service/client-endpoints.ts'
import type { CallContext } from './balanced-call.ts'
import { type UpstreamOptions, upstreamTls } from './upstream-options.ts'

export async function openContext(
  { runtime, observer, port }: HoldfastNode,
  service: string,
  options: UpstreamOptions,
  limits: Pick<CallContext, 'attemptsMax'>,
  source: Subset,
  stopped: AbortSignal,
): Promise<CallContext> {
  const { balancer = powerOfTwo(), health, host, slowStartMs, panicShare } = options
  const probes =
    health &&
    (await runtime.network.httpUpstream?.({
      isHttp2: health.grpc !== undefined,
      tls: upstreamTls(options),
    }))
  stopped.throwIfAborted()
  const pool = endpointPool(balancer, {
    runtime,
    observer,
    port: source.foreignNamespace === undefined ? port : undefined,
    service,
    registeredAs: (options.endpoints as { readonly service?: string } | undefined)?.service,
    subset: source,
    slowStartMs,
    panicShare,
    checks: healthChecks(runtime, {}, health && { ...(host && { host }), ...health }, probes),
    ejectSlow: options.ejectSlow ?? !isKeyed(balancer),
    trialMs: options.timeoutMs,
  })
  pool.update(source.endpoints())
  const unsubscribe = source.subscribe(() => pool.update(source.endpoints()))
  const withdraw = observer.snapshot(`upstreams/${service}`, () => ({
    balancer: pool.name,
    endpoints: pool.states(),
  }))
  const queue = serviceQueue({ runtime, observer }, `upstream/${service}`)
  stopped.addEventListener('abort', () => {
    queue.close()
    unsubscribe()
    withdraw()
    pool.close()
    probes?.close()
  })
  while (pool.reading !== undefined) await pool.reading
  return {
    runtime,
    observer,
    service,
    pool,
    origin: source.origin,
    get attemptsMax() {
      return limits.attemptsMax
    },
    stopped,
    preference: preference(observer, service, options.prefer),
    // The burst is for a crashed endpoint, which fails all its calls at once.
    budget: retryBudget(runtime, { ratio: 0.2, minPerSecond: 10, burstMax: 100 }),
    slow: slowEndpoints(),
    queue,
    recheck: () => source.recheck?.(),
  }
}
