/**
 * The RPC client: an object with a method for each procedure. A call ends by its deadline, with a response or with an error
 * that says whether it may have been applied.
 */

import { ClosedError, DeadlineExceededError, outcomeOf } from '../../../core/errors/errors.ts'
import { type Observer, type Span, silentObserver } from '../../../core/observability/observer.ts'
import { rpcAttributes } from '../../../core/observability/tracing/conventions.ts'
import { traceHeaders } from '../../../core/observability/tracing/propagation.ts'
import { requireInteger, requireText } from '../../../core/options/arguments.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { NetworkTls } from '../../../core/runtime/tls/credentials.ts'
import type { Picker } from '../balancing/picker.ts'
import { openWithin } from '../discovery/opening-limit.ts'
import type { EndpointSource } from '../endpoint.ts'
import { headerReader, type Preference } from '../health/preference.ts'
import { createChannels } from './client/channels.ts'
import type { RpcResponse } from './client/pending-call.ts'
import { type CallPlan, retryLoop } from './client/retry-loop.ts'
import type { RetryPolicy } from './client/retry-policy.ts'
import { createStreamPlan, createTarget, readOutput, type Target } from './client/target.ts'
import { type Codec, jsonCodec } from './codec.ts'
import { withCompression } from './compression.ts'
import { type Keepalive, selfName } from './connection.ts'
import { noBytes } from './framing/wire-format.ts'
import type { QueuePlace } from './ordering/call-queues.ts'
import { encodeHeaders, type Headers, requestFlag, withKey } from './request.ts'
import type { InputOf, OutputOf, Procedures, Service } from './service.ts'
import { remainingMsOf } from './signal-deadline.ts'

export interface CallOptions {
  /** 1 to 3_600_000. Default: the client's. */
  readonly timeoutMs?: number
  /** Cancels the call. A handler's signal also passes on its deadline. */
  readonly signal?: AbortSignal
  /** Metadata, at most 8 KiB as JSON. */
  readonly headers?: Headers
  /**
   * 1 to 80 characters, the same for every attempt. Handlers get it as `call.id`. Default: a generated id. A server may return
   * a cached response for it, but only `idempotency` with this id guarantees that.
   */
  readonly id?: string
  /** For balancers that keep equal keys together. */
  readonly key?: string
  /** Puts the call ahead of ordinary calls in the server's queue. */
  readonly urgent?: boolean
  /** The position of an ordered call in the queue of its key. */
  readonly queuePlace?: QueuePlace
}

export type RpcClient<P extends Procedures> = {
  readonly [Name in keyof P]: (
    input: InputOf<P[Name]>,
    options?: CallOptions,
  ) => Promise<OutputOf<P[Name]>>
} & {
  /** Ends all calls in flight. Those already sent have the outcome `unknown`. */
  close(): void
  [Symbol.asyncDispose](): Promise<void>
}

export interface RpcClientOptions {
  readonly source: EndpointSource
  /** For this client alone: it is told of this client's endpoints and calls. */
  readonly balancer: Picker
  readonly preference?: Preference | undefined
  /** For all attempts of a call together. 1 to 3_600_000. No default: only the caller can know. */
  readonly timeoutMs: number
  /** Default: one attempt. */
  readonly retry?: RetryPolicy
  /** How long a call waits for an endpoint or a connection instead of failing fast. Default 0. */
  readonly waitForReadyMs?: number
  /** Gives a promise while `source` is not open. The call waits for it, as `openWithin` says. */
  readonly openSource?: () => Promise<void> | undefined
  /** The certificate of a server must have the name of the service. */
  readonly tls?: NetworkTls | undefined
  readonly observer?: Observer
  /** Counts the output streams that are open: they outlive their calls. */
  readonly openStreams?: { begin(): () => void }
  readonly codec?: Codec
  readonly limits?: ClientLimits
  readonly keepalive?: Partial<Keepalive>
  /** 1 to 600_000, default 2_000. */
  readonly connectTimeoutMs?: number
  /** The backoff after a failed connection. It doubles up to `capMs`, with equal jitter. */
  readonly reconnect?: { readonly baseMs: number; readonly capMs: number }
  /** Between half of this age and all of it a connection is replaced. 0 (default): never. */
  readonly connectionAgeMaxMs?: number
}

export interface ClientLimits {
  /** Calls under way to one endpoint. 1 to 1_000_000, default 10_000; then `LimitExceededError`. */
  readonly callsMax?: number
  /** The size of one response. 1_024 to 256 MiB, default 4 MiB. */
  readonly messageBytesMax?: number
  /** The bytes of unsent requests for one endpoint. Default 16 MiB; then `LimitExceededError`. */
  readonly sendBytesMax?: number
}

/** @throws {InvalidArgumentError} an option is outside its range. */
export function rpcClient<P extends Procedures>(
  runtime: Runtime,
  service: Service<P>,
  options: RpcClientOptions,
): RpcClient<P> {
  const { clock, random } = runtime
  const { observer = silentObserver, waitForReadyMs = 0 } = options
  const security = { tls: options.tls, serverName: service.name }
  const settings = resolveOptions(options)
  const plainCodec = service.codec ?? options.codec ?? jsonCodec
  const codec = withCompression(plainCodec, service.compression, settings.messageBytesMax)
  const pool = createChannels(runtime, {
    ...settings,
    security,
    name: selfName(runtime),
    observer,
  })
  const calls = retryLoop(runtime, pool, options.retry)
  const clientId = random.id('rpc-client').slice(0, 20)
  let callCount = 0
  let closed = false

  async function call(
    target: Target,
    input: unknown,
    callOptions: CallOptions = {},
  ): Promise<unknown> {
    const startedMs = clock.monotonicMs()
    if (closed) throw new ClosedError('the client was closed')
    const timeoutMs = timeLeftMs(callOptions)
    const deadlineMs = startedMs + timeoutMs
    if (callOptions.id !== undefined) requireText('id', callOptions.id, 80)
    callCount += 1
    const id = callOptions.id ?? `${clientId}${callCount.toString(36)}`
    const responder: CallPlan['responder'] = { release: undefined }
    const streams = createStreamPlan(
      target,
      codec,
      input,
      callOptions.signal,
      responder,
      options.openStreams,
    )
    const signals = signalsOf(callOptions)
    let outcome = 'ok'
    const sendInSpan = (span: Span): Promise<RpcResponse> =>
      send(callOptions, {
        service: service.name,
        procedure: target.name,
        idempotent: target.procedure.idempotent,
        key: callOptions.key,
        prefers: options.preference?.({
          key: callOptions.key,
          procedure: target.name,
          header: headerReader(callOptions.headers),
        }),
        deadlineMs,
        readyUntilMs: Math.min(deadlineMs, startedMs + waitForReadyMs),
        signals: streams === undefined ? signals : [...signals, streams.cancellation.signal],
        streams,
        responder,
        parts: {
          route: target.routeBytes,
          version: service.version,
          attempt: 1,
          callId: id,
          keyed: callOptions.id !== undefined,
          flags: target.flags | (callOptions.urgent ? requestFlag.urgent : 0),
          headers: encodeHeaders(
            span.traceparent === undefined
              ? callOptions.headers
              : { ...callOptions.headers, ...traceHeaders(span) },
          ),
          payload:
            streams?.input === undefined ? encodePayload(target, input, callOptions) : noBytes,
        },
      })
    try {
      const attributes = rpcAttributes(target.route, id)
      const response = await observer.span(target.route, { kind: 'client', attributes }, sendInSpan)
      if (!ArrayBuffer.isView(response)) return response
      const value = readOutput(target, codec, response)
      return value instanceof Promise ? await value : value
    } catch (error) {
      outcome = outcomeOf(error)
      responder.release?.blame()
      throw error
    } finally {
      const tookMs = clock.monotonicMs() - startedMs
      if (streams?.outputEnd === undefined) measure(target, outcome, tookMs)
      else
        void streams.outputEnd.then((error) =>
          measure(target, error ? outcomeOf(error) : 'ok', tookMs),
        )
    }
  }

  function measure(target: Target, outcome: string, tookMs: number): void {
    const labels = target.labels(outcome)
    observer.count('rpcCalls', labels)
    observer.measure('rpcCallMs', tookMs, labels)
  }

  function encodePayload(target: Target, input: unknown, { key = '' }: CallOptions): Uint8Array {
    const payload = codec.encode(input)
    return target.flags & requestFlag.ordered ? withKey(key, payload) : payload
  }

  function run({ queuePlace: place }: CallOptions, plan: CallPlan): Promise<RpcResponse> {
    if (place === undefined) return calls.run(plan)
    return place.untilFirst(plan.deadlineMs, plan.parts.payload.length, plan.signals).then(() => {
      if (closed) throw new ClosedError('the client was closed')
      const readyUntilMs = Math.min(plan.deadlineMs, clock.monotonicMs() + waitForReadyMs)
      return calls.run({ ...plan, readyUntilMs })
    })
  }

  /** The plan holds the encoded input, so the caller may change its value while the source opens. */
  function send(callOptions: CallOptions, plan: CallPlan): Promise<RpcResponse> {
    const opening = callOptions.signal?.aborted ? undefined : options.openSource?.()
    if (opening === undefined) return run(callOptions, plan)
    const subject = `a call of ${plan.service}/${plan.procedure}`
    const limit = {
      subject,
      signal: callOptions.signal,
      timeoutMs: callOptions.timeoutMs ?? options.timeoutMs,
    }
    return openWithin(runtime, limit, () => opening).then(({ leftMs }) => {
      if (closed) throw new ClosedError('the client was closed')
      const nowMs = clock.monotonicMs()
      const deadlineMs = nowMs + Math.min(leftMs, timeLeftMs(callOptions))
      const readyUntilMs = Math.min(deadlineMs, nowMs + waitForReadyMs)
      return run(callOptions, { ...plan, deadlineMs, readyUntilMs })
    })
  }

  function timeLeftMs({ timeoutMs = options.timeoutMs, signal }: CallOptions): number {
    requireInteger('timeoutMs', timeoutMs, 1, 3_600_000)
    const parentMs = signal && remainingMsOf(signal)
    if (parentMs === undefined || signal?.aborted) return timeoutMs
    const leftMs = Math.min(timeoutMs, parentMs)
    if (leftMs > 0) return leftMs
    throw new DeadlineExceededError('not-applied', 'the deadline of the parent call has passed')
  }

  const withdrawSnapshot = observer.snapshot(`rpc/${service.name}`, () => ({
    role: 'client',
    service: service.name,
    version: service.version,
    balancer: options.balancer.name,
    calls: callCount,
    endpoints: pool.describe(),
  }))

  function close(): void {
    closed = true
    pool.close()
    withdrawSnapshot()
  }

  const methods = Object.entries(service.procedures).map(([name, procedure]) => {
    const target = createTarget(service, name, procedure)
    return [
      name,
      (input: unknown, callOptions?: CallOptions) => call(target, input, callOptions),
    ] as const
  })
  // Each method was made for the procedure of its name, which the compiler cannot follow.
  return {
    ...Object.fromEntries(methods),
    close,
    [Symbol.asyncDispose]: async () => close(),
  } as unknown as RpcClient<P>
}

const noSignals: readonly AbortSignal[] = []

function signalsOf({ signal, queuePlace: place }: CallOptions): readonly AbortSignal[] {
  const signals = signal === undefined ? noSignals : [signal]
  return place === undefined ? signals : [...signals, place.signal]
}

function resolveOptions(options: RpcClientOptions) {
  const limits = {
    callsMax: 10_000,
    messageBytesMax: 4_194_304,
    sendBytesMax: 16_777_216,
    ...options.limits,
  }
  const all = {
    ...limits,
    source: options.source,
    balancer: options.balancer,
    codec: (options.codec ?? jsonCodec).name,
    handshakeMs: 5_000,
    keepalive: { intervalMs: 10_000, timeoutMs: 5_000, ...options.keepalive },
    connectTimeoutMs: options.connectTimeoutMs ?? 2_000,
    reconnect: options.reconnect ?? { baseMs: 50, capMs: 2_000 },
    connectionAgeMaxMs: options.connectionAgeMaxMs ?? 0,
  }
  requireInteger('timeoutMs', options.timeoutMs, 1, 3_600_000)
  requireInteger('waitForReadyMs', options.waitForReadyMs ?? 0, 0, 3_600_000)
  requireInteger('callsMax', all.callsMax, 1, 1_000_000)
  requireInteger('messageBytesMax', all.messageBytesMax, 1_024, 268_435_456)
  requireInteger('sendBytesMax', all.sendBytesMax, 1_024, 2 ** 40)
  requireInteger('connectTimeoutMs', all.connectTimeoutMs, 1, 600_000)
  requireInteger('keepalive.intervalMs', all.keepalive.intervalMs, 100, 3_600_000)
  requireInteger('keepalive.timeoutMs', all.keepalive.timeoutMs, 100, 3_600_000)
  requireInteger('reconnect.baseMs', all.reconnect.baseMs, 1, 3_600_000)
  requireInteger('reconnect.capMs', all.reconnect.capMs, all.reconnect.baseMs, 3_600_000)
  requireInteger('connectionAgeMaxMs', all.connectionAgeMaxMs, 0, 31_536_000_000)
  const { attemptsMax } = options.retry ?? { attemptsMax: 1 }
  requireInteger('retry.attemptsMax', attemptsMax, 1, 20)
  return all
}
