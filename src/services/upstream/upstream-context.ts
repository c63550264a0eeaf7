/**
 * What the calls of one upstream share: the endpoint pool with its health checks, and the retry budget.
 */
import type { HoldfastNode } from '../../ports/node.ts'
import { retryBudget } from '../../resilience/retry-budget.ts'
import { powerOfTwo } from '../balancing/balancer.ts'
import type { Subset } from '../discovery/subset.ts'
import { healthChecks } from '../gateway/health-checks.ts'
import { tlsOf } from '../gateway/route-options.ts'
import { endpointPool } from '../health/endpoint-pool.ts'
import { preference } from '../health/preference.ts'
import { isKeyed } from '../service/client-endpoints.ts'
import type { CallContext } from './balanced-call.ts'
import type { UpstreamOptions } from './upstream-options.ts'

export async function openContext(
  { runtime, observer, port }: HoldfastNode,
  service: string,
  options: UpstreamOptions,
  source: Subset,
  stopped: AbortSignal,
): Promise<CallContext> {
  const { balancer = powerOfTwo(), attemptsMax = 3, health, slowStartMs, panicShare } = options
  const probes =
    health &&
    (await runtime.network.httpUpstream?.({
      isHttp2: health.grpc !== undefined,
      tls: tlsOf(options),
    }))
  stopped.throwIfAborted()
  const pool = endpointPool(balancer, {
    runtime,
    observer,
    port,
    service,
    registeredAs: (options.endpoints as { readonly service?: string } | undefined)?.service,
    subset: source,
    slowStartMs,
    panicShare,
    checks: healthChecks(runtime, {}, health, probes),
    ejectSlow: options.ejectSlow ?? !isKeyed(balancer),
    trialMs: options.timeoutMs,
  })
  pool.update(source.endpoints())
  const unsubscribe = source.subscribe(() => pool.update(source.endpoints()))
  const withdraw = observer.snapshot(`upstreams/${service}`, () => ({
    balancer: pool.name,
    endpoints: pool.states(),
  }))
  stopped.addEventListener('abort', () => {
    unsubscribe()
    withdraw()
    pool.close()
    probes?.close()
  })
  return {
    runtime,
    observer,
    service,
    pool,
    attemptsMax,
    stopped,
    preference: preference(observer, service, options.prefer),
    // The burst is for a crashed endpoint, which fails all its calls at once.
    budget: retryBudget(runtime, { ratio: 0.2, minPerSecond: 10, burstMax: 100 }),
    recheck: () => source.recheck?.(),
  }
}
