/**
 * The RPC server. It admits a request, validates it, and passes it to its handler with the caller's remaining time. An
 * abandoned call is not started or, if it is running, has its signal aborted.
 *
 * A call passes `onRequest`, which finds its procedure and authorizes it. An ordered call then waits for its key (`lockKey`). The
 * group of its service queues it, and calls `start` when it has a slot. `execute` runs the handler and responds. At any point the
 * call can end by its deadline (`expired`) or because its caller has left (`abandoned`). If it can still be withdrawn from the
 * queue then, its outcome is `not-applied`.
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import {
  ClosedError,
  DeadlineExceededError,
  type HoldfastError,
  InvalidArgumentError,
  type Refusal,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { type Observer, silentObserver } from '../../../core/observability/observer.ts'
import { requireInteger } from '../../../core/options/arguments.ts'
import { createDeadlines } from '../../../core/runtime/lifecycle/deadlines.ts'
import { getTimeSlice } from '../../../core/runtime/lifecycle/time-slice.ts'
import type { ByteStream } from '../../../core/runtime/network.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { NetworkTls } from '../../../core/runtime/tls/credentials.ts'
import { type Codec, jsonCodec } from './codec.ts'
import { type Keepalive, selfName } from './connection.ts'
import { type KeyLeases, keyLock } from './ordering/key-lock.ts'
import { orderedSuffix, type Request } from './request.ts'
import { OverloadedError, RpcProtocolError, UnimplementedError } from './rpc-error.ts'
import { callAuthorizer, endWithCertificate } from './server/authorization.ts'
import { withBurstPause } from './server/burst-pause.ts'
import { type Drain, drainSessions } from './server/drain.ts'
import { execute } from './server/execution.ts'
import type { CallHistory } from './server/response-cache.ts'
import { keepPayload, servedGroup } from './server/served-group.ts'
import { findMismatch, type ServingOptions, servedProcedures } from './server/served-procedures.ts'
import type { ServedGroup, ServerSession } from './server/server-call.ts'
import {
  abortCall,
  abortSignal,
  type RpcCall,
  type ServedProcedure,
  type ServerCall,
} from './server/server-call.ts'
import { serverSession } from './server/server-session.ts'
import type { InputOf, Procedures, ReturnedOf, Service } from './service.ts'

export type Handlers<P extends Procedures> = {
  readonly [Name in keyof P]: (
    input: InputOf<P[Name]>,
    call: RpcCall,
  ) => ReturnedOf<P[Name]> | Refusal | Promise<ReturnedOf<P[Name]> | Refusal>
}

export interface RpcServer {
  /** `host:port`, the real port. */
  readonly address: string
  /** @throws {InvalidArgumentError} this service and version is served already, or a handler is absent. */
  serve<P extends Procedures>(
    service: Service<P>,
    handlers: Handlers<P>,
    options?: ServingOptions,
  ): ServedService
  /**
   * Takes no new connections and no new calls (refused with `not-applied`), finishes what was accepted,
   * and closes. Take the endpoint out of discovery first, and no call is refused.
   */
  drain(options: { readonly timeoutMs: number }): Promise<DrainResult>
  /** Closes at once. Calls in flight have the outcome `unknown`. */
  close(): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}

export interface ServedService {
  /** Calls that wait or are under way. */
  readonly active: number
  /**
   * Refuses new calls as `unavailable`, finishes what was accepted, and aborts the rest after `timeoutMs`. The server
   * and its other services go on.
   */
  stop(options: { readonly timeoutMs: number }): Promise<DrainResult>
}

export interface DrainResult {
  /** Calls that had not ended in the time allowed; their signals were aborted. */
  readonly abandoned: number
}

export interface RpcServerOptions {
  /** `host:port`; port 0 takes a free one. */
  readonly address: string
  readonly tls?: NetworkTls | undefined
  /** Announced to clients, which compare it with the entry in the registry. */
  readonly namespace?: string
  readonly observer?: Observer
  readonly codec?: Codec
  readonly limits?: ServerLimits
  readonly keepalive?: Partial<Keepalive>
  /** Executes calls that carry an idempotency key once: `recentCalls(runtime)`. Default: none. */
  readonly idempotency?: CallHistory
}

export interface ServerLimits {
  /** Procedures of one service at work at the same time. 1 to 100_000, default 256. */
  readonly concurrencyMax?: number
  /** Calls that wait for their turn; then refused as overloaded. 0 to 100_000, default 1_024. */
  readonly queueMax?: number
  /** One request. 1_024 to 256 MiB, default 4 MiB. A connection may hold four large ones in part. */
  readonly messageBytesMax?: number
  /** Beyond it, new connections are closed at once. Default 10_000. */
  readonly connectionsMax?: number
  /** The bytes of responses that may wait for one slow reader. Default 16 MiB. */
  readonly sendBytesMax?: number
}

const handshakeMs = 5_000
/** Nothing tells when one of the open streams will end. */
const streamRetryAfterMs = 20

/** @throws {ConfigurationError} the address is taken. @throws {InvalidArgumentError} a limit. */
export async function rpcServer(runtime: Runtime, options: RpcServerOptions): Promise<RpcServer> {
  const { clock } = runtime
  const { observer = silentObserver, codec = jsonCodec, idempotency, namespace } = options
  const limits = resolveLimits(options.limits)
  const keepalive = { intervalMs: 15_000, timeoutMs: 10_000, ...options.keepalive }
  const nowMs = (): number => clock.monotonicMs()
  const context = { observer, idempotency, nowMs, liftDeadline, slice: getTimeSlice(runtime) }
  /**
   * By `route@version`. The procedures of a stopped service stay, so that its calls get `unavailable` and may go
   * elsewhere.
   */
  const served = new Map<string, ServedProcedure>()
  const sessions = new Set<ServerSession>()
  const authorize = callAuthorizer(nowMs, (call) => onRequest(call, true))
  let currentDrain: Drain | undefined
  let draining = false

  const expiring = createDeadlines(clock, runtime.timers, { areFixed: true })

  function expired(this: ServerCall): void {
    expiring.remove(this)
    const begun = !withdraw(this)
    this.served?.group.abandoned(this)
    const outcome = begun ? 'unknown' : 'not-applied'
    const error = new DeadlineExceededError(outcome, 'the deadline passed on the server')
    this.session.fail(this, error, !begun)
    if (begun) abortCall(this, error)
    else observer.count('rpcCallsDropped', { reason: 'deadline' })
  }

  function liftDeadline(call: ServerCall): void {
    expiring.remove(call)
    call.atMs = Number.POSITIVE_INFINITY
  }

  function onRequest(call: ServerCall, isAuthorized = false): void {
    const { request, session } = call
    const target = served.get(servedKey(request))
    if (target === undefined || target.group.closing) {
      session.fail(call, notServedError(request, target !== undefined), true)
      return
    }
    // An authorizer that needs time returns `false`, and calls this function again later.
    if (!isAuthorized && !authorize(call, target)) return
    const mismatch = findMismatch(target, request.flags)
    if (mismatch !== undefined) {
      session.fail(call, mismatch, true)
      return
    }
    const { group } = target
    if (!group.hasCapacityFor(call)) {
      refuse(call, group, overloadedError(streamRetryAfterMs))
      return
    }
    call.served = target
    expiring.add(call)
    group.accepted(call)
    if (target.leases === undefined) group.admit(call)
    else lockKey(runtime, call, target.leases, group, refuse)
  }

  function refuse(call: ServerCall, group: ServedGroup, error: HoldfastError): void {
    expiring.remove(call)
    group.ended(call)
    call.session.fail(call, error, true)
    observer.count('rpcCallsRefused')
  }

  function abandoned(call: ServerCall, reason: HoldfastError): void {
    expiring.remove(call)
    if (withdraw(call)) observer.count('rpcCallsDropped', { reason: 'caller gone' })
    else call.served?.group.abandoned(call)
    abortCall(call, reason)
  }

  function start(call: ServerCall): void {
    if (call.resume === undefined) run(call)
    else call.resume(() => run(call))
  }

  function run(call: ServerCall): void {
    const target = call.served
    if (target === undefined) return
    void execute(context, call, target).then(() => {
      expiring.remove(call)
      target.group.ended(call)
    })
  }

  function accept(stream: ByteStream): void {
    if (draining || sessions.size >= limits.connectionsMax) {
      stream.destroy()
      return
    }
    const session = serverSession(
      runtime,
      stream,
      { ...limits, codec: codec.name, name: selfName(runtime), namespace, handshakeMs, keepalive },
      {
        request: withBurstPause(stream, context, onRequest),
        expired,
        abandoned,
        drained: () => currentDrain?.onResponded(session),
        closed(error) {
          sessions.delete(session)
          expiry.cancel()
          if (error instanceof RpcProtocolError) {
            observer.event('rpcProtocolViolated', {
              remote: stream.remote,
              why: error.message,
              ...errorFields(error),
            })
          }
          currentDrain?.onResponded(session)
        },
      },
    )
    const expiry = endWithCertificate(runtime, session, stream.peerValidUntilMs)
    sessions.add(session)
  }

  const listener = await runtime.network.listen(options.address, accept, {
    tls: options.tls,
    refused: (remote, error) =>
      observer.event('tlsHandshakeFailed', { remote, ...errorFields(error) }),
  })
  const withdrawSnapshot = observer.snapshot('rpc', () => ({
    role: 'server',
    address: listener.address,
    draining,
    connections: sessions.size,
    running: sumOf(served, (group) => group.queue.running),
    queued: sumOf(served, (group) => group.queue.waiting),
    procedures: [...served.keys()],
  }))

  async function close(): Promise<void> {
    draining = true
    await listener.close()
    for (const session of [...sessions]) session.close(new ClosedError('the server was closed'))
    expiring.close()
    for (const { group } of served.values()) group.queue.close()
    withdrawSnapshot()
  }

  return {
    address: listener.address,
    serve(service, handlers, serving = {}) {
      const { concurrencyMax = limits.concurrencyMax, streamsMax = 1_024 } = serving
      requireInteger('concurrencyMax', concurrencyMax, 1, 100_000)
      const group: ServedGroup = servedGroup(
        { runtime, observer },
        {
          service: service.name,
          procedures: Object.keys(service.procedures).length,
          queueMax: limits.queueMax,
          concurrencyMax,
          streamsMax,
          leases: serving.leases,
          start,
          shed: (call, retryAfterMs) => refuse(call, group, overloadedError(retryAfterMs)),
        },
      )
      const { messageBytesMax } = limits
      const shared = { group, codec, messageBytesMax }
      for (const target of servedProcedures(service, handlers, serving, shared)) {
        const key = `${target.route}@${service.version}`
        if (served.get(key)?.group.closing === false && !serving.replaces) {
          throw new InvalidArgumentError(`${key} is served already`)
        }
        served.set(key, target)
      }
      return {
        get active() {
          return group.active
        },
        async stop({ timeoutMs }) {
          requireInteger('timeoutMs', timeoutMs, 0, 86_400_000)
          return { abandoned: await group.stop(timeoutMs) }
        },
      }
    },
    async drain({ timeoutMs }) {
      requireInteger('timeoutMs', timeoutMs, 0, 3_600_000)
      draining = true
      const stopListening = listener.close()
      currentDrain ??= drainSessions(runtime, sessions, timeoutMs)
      for (const session of [...sessions]) session.drain()
      await currentDrain.over
      const left = [...sessions].reduce((sum, session) => sum + session.active, 0)
      await stopListening
      await close()
      return { abandoned: left }
    },
    close,
    [Symbol.asyncDispose]: close,
  }
}

/** @returns whether it was still waiting for its turn. */
function withdraw(call: ServerCall): boolean {
  return call.served?.group.withdraw(call) ?? false
}

function servedKey({ route, version, key }: Request): string {
  return `${key === undefined ? route : route.slice(0, -orderedSuffix.length)}@${version}`
}

/** It comes before admission, so that the calls of a busy key take no concurrency from other keys. */
function lockKey(
  { timers }: Runtime,
  call: ServerCall,
  leases: KeyLeases,
  group: ServedGroup,
  failed: (call: ServerCall, group: ServedGroup, error: HoldfastError) => void,
): void {
  keepPayload(call)
  const request = { key: call.request.key ?? '', deadlineMs: call.atMs, bytes: call.payload.length }
  call.lock = keyLock(timers, leases, request, {
    acquired: () => call.session.requestConfirmation(call),
    ready: () => group.admit(call),
    failed: (error) => failed(call, group, error),
    lost: (reason) => abortSignal(call, reason),
  })
}

function overloadedError(retryAfterMs: number): OverloadedError {
  return new OverloadedError('the server is overloaded', { details: { retryAfterMs } })
}

function sumOf(
  served: ReadonlyMap<string, ServedProcedure>,
  number: (group: ServedGroup) => number,
): number {
  const groups = new Set([...served.values()].map(({ group }) => group))
  return [...groups].reduce((sum, group) => sum + number(group), 0)
}

/** A service that has stopped here may run elsewhere, so the caller may retry. */
function notServedError({ route, version }: Request, wasServed: boolean): HoldfastError {
  const message = `no ${route} in version ${version} is served here`
  return wasServed ? new UnavailableError(message) : new UnimplementedError(message)
}

function resolveLimits(limits: ServerLimits = {}): Required<ServerLimits> {
  const checked = {
    concurrencyMax: 256,
    queueMax: 1_024,
    messageBytesMax: 4_194_304,
    connectionsMax: 10_000,
    sendBytesMax: 16_777_216,
    ...limits,
  }
  requireInteger('concurrencyMax', checked.concurrencyMax, 1, 100_000)
  requireInteger('queueMax', checked.queueMax, 0, 100_000)
  requireInteger('messageBytesMax', checked.messageBytesMax, 1_024, 268_435_456)
  requireInteger('connectionsMax', checked.connectionsMax, 1, 1_000_000)
  requireInteger('sendBytesMax', checked.sendBytesMax, 1_024, 2 ** 40)
  return checked
}
