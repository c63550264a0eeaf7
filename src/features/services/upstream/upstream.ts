/**
 * An upstream: client-side load balancing for a service that speaks HTTP, gRPC or any other protocol.
 */
import { CapabilityMissingError, ClosedError, outcomeOf } from '../../../core/errors/errors.ts'
import type { Fields } from '../../../core/observability/observer.ts'
import { requireFunction, requireNode, requireOptions } from '../../../core/options/arguments.ts'
import { checkCallOptions } from '../../../core/options/signal-option.ts'
import type { HoldfastNode, Part, Running } from '../../../core/ports/node.ts'
import { upstreamName } from '../../../core/runtime/http/client.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { withoutContext } from '../../../core/runtime/lifecycle/continuation.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { abortedWaitError } from '../../../core/runtime/lifecycle/until-aborted.ts'
import { settledWithin, sleep } from '../../../core/runtime/sleep.ts'
import { findDiscovery } from '../discovery/discovery.ts'
import { openWithin } from '../discovery/opening-limit.ts'
import { requireSegment } from '../discovery/service-entry.ts'
import { resultOfHttpStatus } from '../http/response-result.ts'
import { requireHeaders } from '../rpc/request.ts'
import { remainingMsOf } from '../rpc/signal-deadline.ts'
import {
  configuredEndpoints,
  lazyEndpoints,
  subsetSize,
  withSubset,
} from '../service/client-endpoints.ts'
import type { CallContext, CallScope } from './balanced-call.ts'
import { balancedFetch, repeatsOf } from './balanced-fetch.ts'
import { balancedRun, isAnswer } from './balanced-run.ts'
import { overridableLimits } from './call-limits.ts'
import { withPolicy } from './call-policy.ts'
import { fetchRequest, withBufferedBody } from './fetch-request.ts'
import { openContext } from './upstream-context.ts'
import {
  requireCall,
  resolveUpstream,
  runNames,
  type UpstreamAttempt,
  type UpstreamCallOptions,
  type UpstreamOptions,
  type UpstreamRunOptions,
  upstreamTls,
} from './upstream-options.ts'

export interface Upstream extends Running {
  /**
   * Works as the global `fetch`, also when passed to a library, but the balancer chooses the host. Of an absolute URL only the
   * path and query are used, and a redirect to another host is returned instead of followed.
   *
   * It resolves for every status. GET, HEAD, OPTIONS, PUT and DELETE count as idempotent.
   */
  readonly fetch: (
    input: string | URL | Request,
    init?: RequestInit & UpstreamCallOptions,
  ) => Promise<Response>
  /**
   * Calls an endpoint with your own client. `work` must make one call to `address` and have no other effect, because it runs
   * again if it could not connect.
   *
   * Errors of axios, grpc-js and Connect are judged by their status, and rethrown unchanged. If no endpoint could be reached,
   * it throws `unavailable`. An error of grpc-js never proves that nothing was sent: throw `UnavailableError` to say so.
   */
  readonly run: <Result>(
    work: (attempt: UpstreamAttempt) => Result | PromiseLike<Result>,
    options?: UpstreamRunOptions,
  ) => Promise<Result>
}

/**
 * Defines a load-balancing client for an existing HTTP or gRPC service. It ejects failing and slow endpoints, and retries on
 * another one within a budget. A call is repeated only if it was not delivered, or is idempotent.
 *
 * @param name The name of the service in metrics and the console. Without `endpoints`, also in discovery and rollouts.
 * @example
 * const users = upstream(node, 'users', { endpoints: discovery(node, 'users'), timeoutMs: 2_000 })
 * const response = await users.fetch('/users/7')
 * console.log(await response.json())
 */
export function upstream(
  node: HoldfastNode,
  name: string,
  given?: Partial<UpstreamOptions>,
): Upstream {
  requireNode(node)
  requireSegment('name of the upstream', name)
  const options = resolveUpstream(node, name, given)
  return node.part('upstream', name, options, () => upstreamPart(node, name, options))
}

interface Call<Result> {
  readonly span: string
  readonly attributes: Fields
  readonly timeoutMs: number | undefined
  readonly signal: AbortSignal | undefined
  send(context: CallContext, scope: CallScope): Promise<Result>
  isError?(result: Result): boolean
}

function upstreamPart(
  node: HoldfastNode,
  service: string,
  options: UpstreamOptions,
): Upstream & Part {
  const { observer } = node
  const { clock, timers, network, random } = node.runtime
  const { idleMs = 300_000, expectContinue = false, attemptsMax = 3, host, policy } = options
  const continueMs = Math.min(250, options.timeoutMs / attemptsMax / 2)
  const tls = upstreamTls(options)
  const subject = `the upstream "${service}"`
  const calls = trackCalls(node, subject)
  const lifecycle = createLifecycle(subject, {
    async drain(drainMs, reason) {
      const bodies = calls.idle().then(() => http.current?.drain(reason))
      await Promise.all([calls.drain(drainMs), settledWithin(timers, drainMs, bodies)])
    },
    close: async (reason) => (await http.settled())?.close(reason),
  })
  const endpoints = configuredEndpoints(node, service, options) ?? findDiscovery(node, service)
  const source = lazyEndpoints(node, service, endpoints, lifecycle.signal)
  const subset = withSubset(node, source, subsetSize('upstream', service, options))
  const limits = overridableLimits(node, service, options, lifecycle.signal)
  const shared = openOnce(() =>
    openContext(node, service, options, limits, subset, lifecycle.signal),
  )
  const http = openOnce(async () => {
    if (network.httpClient !== undefined)
      return network.httpClient({ tls, idleMs, expectContinue, continueMs })
    throw new CapabilityMissingError(
      `fetch() of ${subject} needs a runtime with an HTTP client; use run()`,
    )
  })
  const open = (): Promise<CallContext> =>
    withoutContext(timers, () => source.follow().then(shared))

  async function call<Result>({
    span,
    attributes,
    signal,
    timeoutMs = limits.timeoutMs,
    send,
    isError,
  }: Call<Result>): Promise<Result> {
    lifecycle.stopping.throwIfAborted()
    if (signal?.aborted) throw abortedWaitError(signal)
    const beganMs = clock.monotonicMs()
    let outcome = 'ok'
    try {
      const { opened: context, leftMs } =
        source.isFollowed() && shared.current
          ? { opened: shared.current, leftMs: timeoutMs }
          : await openWithin(node.runtime, { subject, signal, timeoutMs }, open)
      const deadlineMs =
        clock.monotonicMs() + Math.min(leftMs, (signal && remainingMsOf(signal)) ?? leftMs)
      const result = await observer.span(span, { kind: 'client', attributes }, (span) =>
        send(context, { span, deadlineMs }),
      )
      if (isError?.(result)) outcome = 'unknown'
      return result
    } catch (error) {
      outcome = outcomeOf(error)
      throw error
    } finally {
      observer.count('upstreamCalls', { service, outcome })
      observer.measure('upstreamCallMs', clock.monotonicMs() - beganMs, { service, outcome })
    }
  }

  const part: Upstream & Part = {
    ...lifecycle.running,
    async quiesce() {
      await calls.idle()
      // Response bodies outlast their calls, and the drain closes those that nobody has begun to read.
      await sleep(timers, 10_000, { signal: lifecycle.stopping, background: true }).catch(() => {})
      if (lifecycle.stopping.aborted) return
      await http.current?.drain(new ClosedError(`${subject} was replaced`))
    },
    async start() {
      if (lifecycle.stopping.aborted) return
      if (network.httpClient !== undefined) await http()
      await open()
    },
    fetch: (input, given) =>
      calls.run(() => {
        const init = given ?? {}
        requireOptions('options of fetch()', init.signal === null ? {} : init)
        requireCall(init)
        const request = fetchRequest(
          { service, isSecure: tls !== undefined, host, random },
          input,
          init,
        )
        const { method, target, signal } = request
        return call({
          span: `${method} ${service}`,
          attributes: {
            'peer.service': service,
            'http.request.method': method,
            'url.path': target.split('?', 1)[0]?.slice(0, 256),
          },
          timeoutMs: init.timeoutMs,
          signal,
          async send(context, scope) {
            const whole = request.hasFiniteStream ? await withBufferedBody(request) : request
            const client = http.current ?? (await http())
            const { key, idempotent } = init
            const response = await withPolicy(policy, context, scope, {
              signal,
              repeats: repeatsOf(whole, idempotent),
              send: (signal) =>
                balancedFetch(context, scope, client, whole, { key, idempotent, signal }),
            })
            scope.span.set('http.response.status_code', response.status)
            if (response.status >= 500) scope.span.set('error.type', String(response.status))
            return response
          },
          isError: ({ status }) => resultOfHttpStatus(status).isError,
        }).catch((error: unknown) => {
          throw signal?.aborted && outcomeOf(error) !== 'unknown' ? signal.reason : error
        })
      }),
    run: (work, runOptions = {}) =>
      calls.run(() => {
        requireFunction('work of run()', work)
        requireOptions('options of run()', runOptions)
        requireCall(runOptions)
        checkCallOptions(node, `run() of ${subject}`, runOptions, runNames)
        const { timeoutMs, signal, headers } = runOptions
        if (headers !== undefined) requireHeaders(headers)
        return call({
          span: `call ${service}`,
          attributes: { 'peer.service': service },
          timeoutMs,
          signal,
          send: (context, scope) =>
            withPolicy(policy, context, scope, {
              signal,
              repeats: runOptions.idempotent ? 'concurrently' : 'never',
              send: (signal) => balancedRun(context, scope, work, runOptions, signal),
              isAnswer,
            }),
        })
      }),
  }
  Object.defineProperty(part.fetch, upstreamName, { value: service })
  return part
}
