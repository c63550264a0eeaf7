/**
 * The answering side. A request is admitted, checked against its schema, and given to its procedure with
 * the caller's remaining time; what nobody waits for any more is not begun, and what was begun is told.
 */
import {
  ClosedError,
  DeadlineExceededError,
  type HoldfastError,
  InvalidArgumentError,
  isRefusal,
  type Refusal,
  refuse,
  UnavailableError,
} from '../../errors.ts'
import { type Observer, silentObserver } from '../../observability/observer.ts'
import { requireInteger } from '../../ports/arguments.ts'
import type { ByteStream } from '../../runtime/network.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import type { MutualTls } from '../../runtime/tls/credentials.ts'
import { type Codec, jsonCodec } from './codec.ts'
import { type Keepalive, nameOf } from './connection.ts'
import { deadlines } from './deadlines.ts'
import { readPayload } from './payload.ts'
import type { Request } from './request.ts'
import { OverloadedError, RpcProtocolError, UnimplementedError } from './rpc-error.ts'
import { type Drain, drainSessions } from './server/drain.ts'
import { type CallHistory, fingerprintOf } from './server/response-cache.ts'
import { type ServedGroup, servedGroup } from './server/served-group.ts'
import {
  type Authorize,
  abortCall,
  callView,
  type RpcCall,
  type Served,
  type ServerCall,
} from './server/server-call.ts'
import { type ServerSession, serverSession } from './server/server-session.ts'
import type { InputOf, OutputOf, Procedures, Service } from './service.ts'

export type Handlers<P extends Procedures> = {
  readonly [Name in keyof P]: (
    input: InputOf<P[Name]>,
    call: RpcCall,
  ) => OutputOf<P[Name]> | Refusal | Promise<OutputOf<P[Name]> | Refusal>
}

export interface RpcServer {
  /** `host:port`, the real port. */
  readonly address: string
  /** @throws {InvalidArgumentError} this service and version is served already, or a handler is absent. */
  serve<P extends Procedures>(
    service: Service<P>,
    handlers: Handlers<P>,
    options?: { readonly concurrencyMax?: number; readonly authorize?: Authorize | undefined },
  ): ServedService
  /**
   * Takes no new connections and no new calls (refused with `not-applied`), finishes what was accepted,
   * and closes. Take the endpoint out of discovery first, and nobody is refused.
   */
  drain(options: { readonly timeoutMs: number }): Promise<DrainResult>
  /** Ends everything now. Callers under way learn `unknown`. */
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
  readonly tls?: MutualTls | undefined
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
  /** Answers that wait for one slow reader. Default 16 MiB. */
  readonly sendBytesMax?: number
}

/** @throws {ConfigurationError} the address is taken. @throws {InvalidArgumentError} a limit. */
export async function rpcServer(runtime: Runtime, options: RpcServerOptions): Promise<RpcServer> {
  const { clock } = runtime
  const { observer = silentObserver, codec = jsonCodec, idempotency } = options
  const limits = checkedLimits(options.limits)
  const keepalive = { intervalMs: 15_000, timeoutMs: 10_000, ...options.keepalive }
  const nowMs = (): number => clock.monotonicMs()
  const context = { observer, codec, nowMs }
  const served = new Map<string, Served>()
  const sessions = new Set<ServerSession>()
  let currentDrain: Drain | undefined
  let draining = false

  const expiring = deadlines<ServerCall>(runtime, (call) => {
    const begun = !withdraw(call)
    const outcome = begun ? 'unknown' : 'not-applied'
    const error = new DeadlineExceededError(outcome, 'the time allowed ran out on the server')
    call.session.fail(call, error, !begun)
    if (begun) abortCall(call, error)
    else observer.count('rpcCallsDropped', { reason: 'deadline' })
  })

  /** @returns whether it was still waiting for its turn. */
  function withdraw(call: ServerCall): boolean {
    const group = call.served?.group
    if (!group?.queue.withdraw(call)) return false
    group.ended(call)
    return true
  }

  function arrived(call: ServerCall): void {
    const { request, session } = call
    const target = served.get(`${request.route}@${request.version}`)
    if (target === undefined || target.group.closing) {
      session.fail(call, notServed(request, target !== undefined), true)
      return
    }
    if (!target.allows(session.caller)) {
      session.fail(call, refuse(`"${session.caller}" is not allowed to call ${target.route}`), true)
      return
    }
    const { group } = target
    call.served = target
    expiring.add(call)
    group.accepted(call)
    const taken = group.queue.offer(call)
    // Waiting, it must not keep alive the large buffer that it came in.
    if (taken === 'queued') call.payload = call.payload.slice()
    if (taken !== 'refused') return
    expiring.remove(call)
    group.ended(call)
    const retryAfterMs = group.queue.retryAfterMs()
    const error = new OverloadedError('the server is overloaded', { details: { retryAfterMs } })
    session.fail(call, error, true)
    observer.count('rpcCallsRefused')
  }

  function abandoned(call: ServerCall, reason: HoldfastError): void {
    expiring.remove(call)
    if (withdraw(call)) observer.count('rpcCallsDropped', { reason: 'caller gone' })
    abortCall(call, reason)
  }

  function start(call: ServerCall): void {
    const target = call.served
    if (target === undefined) return
    void execute(call, target).then(() => {
      expiring.remove(call)
      target.group.queue.ended(nowMs() - call.startedMs)
      target.group.ended(call)
    })
  }

  /** Never rejects. */
  async function execute(call: ServerCall, target: Served): Promise<void> {
    const { request, session } = call
    let begun = false
    try {
      const subject = `input of ${target.route}`
      const read = readPayload(codec, target.procedure.input, call.payload, subject)
      const input = read instanceof Promise ? await read : read
      if (call.over) return
      begun = true
      const payload = await (request.keyed && idempotency !== undefined
        ? idempotency.once(
            // One caller must not get the answer that was kept for another.
            JSON.stringify([request.route, request.version, session.caller, request.callId]),
            fingerprintOf(request.route, call.payload),
            async () => (await answerOf(context, call, target, input)).slice(),
          )
        : answerOf(context, call, target, input))
      session.succeed(call, payload)
      observer.count('rpcCallsServed', target.labels)
    } catch (error) {
      session.fail(call, error, !begun)
      if (isRefusal(error)) observer.count('rpcCallsServed', target.labels)
      else reportFailure(observer, call, target, error)
    }
  }

  function accept(stream: ByteStream): void {
    if (draining || sessions.size >= limits.connectionsMax) {
      stream.destroy()
      return
    }
    const session = serverSession(
      runtime,
      stream,
      { ...limits, codec: codec.name, name: nameOf(runtime), handshakeMs: 5_000, keepalive },
      {
        request: arrived,
        abandoned,
        drained: () => currentDrain?.answered(session),
        closed(error) {
          sessions.delete(session)
          if (error instanceof RpcProtocolError) {
            observer.event('rpcProtocolViolated', { remote: stream.remote, why: error.message })
          }
          currentDrain?.answered(session)
        },
      },
    )
    sessions.add(session)
  }

  const listener = await runtime.network.listen(options.address, accept, {
    tls: options.tls,
    refused: (remote, { message }) =>
      observer.event('tlsHandshakeFailed', { remote, error: message }),
  })
  const withdrawSnapshot = observer.snapshot('rpc', () => ({
    role: 'server',
    address: listener.address,
    draining,
    connections: sessions.size,
    running: sumOf(served, (group) => group.queue.running),
    queued: sumOf(served, (group) => group.queue.queued),
    procedures: [...served.keys()],
  }))

  async function close(): Promise<void> {
    draining = true
    await listener.close()
    for (const session of [...sessions]) session.close(new ClosedError('the server was closed'))
    expiring.close()
    withdrawSnapshot()
  }

  return {
    address: listener.address,
    serve(service, handlers, { concurrencyMax = limits.concurrencyMax, authorize } = {}) {
      requireInteger('concurrencyMax', concurrencyMax, 1, 100_000)
      const group = servedGroup(runtime.timers, { ...limits, concurrencyMax, start })
      for (const [name, procedure] of Object.entries(service.procedures)) {
        const route = `${service.name}/${name}`
        const key = `${route}@${service.version}`
        const handle: unknown = handlers[name]
        if (typeof handle !== 'function') {
          throw new InvalidArgumentError(`procedure ${route} has no handler`)
        }
        const known = served.get(key)
        if (known !== undefined && !known.group.closing) {
          throw new InvalidArgumentError(`${key} is served already`)
        }
        const labels = { service: service.name, procedure: name }
        const allows: Served['allows'] = (caller) => authorize?.(name, caller) ?? true
        served.set(key, {
          procedure,
          route,
          labels,
          group,
          allows,
          handle: handle as Served['handle'],
        })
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

interface AnswerContext {
  readonly observer: Observer
  readonly codec: Codec
  nowMs(): number
}

/** @throws what the handler throws, or the refusal that it returns. */
async function answerOf(
  { observer, codec, nowMs }: AnswerContext,
  call: ServerCall,
  target: Served,
  input: unknown,
): Promise<Uint8Array> {
  const { callId: id, attempt, headers } = call.request
  const options = {
    kind: 'server',
    parent: headers.traceparent,
    attributes: { ...target.labels, id, attempt },
  } as const
  const value = await observer.span(target.route, options, async () => {
    try {
      return await target.handle(input, callView(call, nowMs))
    } catch (error) {
      // A refusal is an answer, thrown or not: the span did not fail.
      if (isRefusal(error)) return error
      throw error
    }
  })
  if (isRefusal(value)) throw value
  return codec.encode(value)
}

function reportFailure(
  observer: Observer,
  { request, over }: ServerCall,
  { labels }: Served,
  error: unknown,
): void {
  observer.count('rpcCallsFailed', labels)
  observer.event('callFailed', {
    ...labels,
    id: request.callId,
    attempt: request.attempt,
    error: String(error).slice(0, 500),
    callerWaits: !over,
  })
}

function sumOf(
  served: ReadonlyMap<string, Served>,
  number: (group: ServedGroup) => number,
): number {
  const groups = new Set([...served.values()].map(({ group }) => group))
  return [...groups].reduce((sum, group) => sum + number(group), 0)
}

/** What is served no more is served elsewhere, so the caller may try again. */
function notServed({ route, version }: Request, wasServed: boolean): HoldfastError {
  const message = `no ${route} in version ${version} is served here`
  return wasServed ? new UnavailableError(message) : new UnimplementedError(message)
}

function checkedLimits(limits: ServerLimits = {}): Required<ServerLimits> {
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
