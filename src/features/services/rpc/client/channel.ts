/**
 * The channel to one endpoint. It connects on first use, shares the connection among all calls, and replaces it when it
 * breaks, gets old or receives GOAWAY. Its states:
 *
 * - `idle`: the next call connects.
 * - `connecting`: calls wait for the socket and the handshake.
 * - `open`: calls go to the session. When that ends or begins to drain, the channel is `idle` again.
 * - `resting`: the backoff after a failure to connect, in which calls fail fast.
 * - `closed`: after `drain` or `close`.
 *
 * An unsettled call is either in `waiting` or has a session as its `owner`. Only a call that a session has sent can
 * have an unknown outcome.
 */
import { errorMessage } from '../../../../core/errors/describe-error.ts'
import {
  CancelledError,
  ClosedError,
  DeadlineExceededError,
  type HoldfastError,
  LimitExceededError,
  OutcomeUnknownError,
} from '../../../../core/errors/errors.ts'
import { backoffMs } from '../../../../core/runtime/backoff.ts'
import type { Timer } from '../../../../core/runtime/clock.ts'
import { createDeadlines } from '../../../../core/runtime/lifecycle/deadlines.ts'
import type { StreamOptions } from '../../../../core/runtime/network.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import type { Endpoint } from '../../endpoint.ts'
import { type RequestParts, requestFlag } from '../request.ts'
import { EndpointUnreachableError } from '../rpc-error.ts'
import type { StreamPlan } from '../streaming/client-streams.ts'
import { type ClientSessionOptions, clientSession } from './client-session.ts'
import type { ClientSession } from './pending-call.ts'
import { connectionLostError, type PendingCall, type RpcResponse } from './pending-call.ts'

export interface Channel {
  readonly endpoint: Endpoint
  readonly state: 'idle' | 'connecting' | 'open' | 'resting' | 'closed'
  /** Calls that wait or are under way. */
  readonly active: number
  /** One attempt. Settles by `deadlineMs` (monotonic), whatever happens. */
  request(
    parts: RequestParts,
    deadlineMs: number,
    signals: readonly AbortSignal[],
    streamPlan?: StreamPlan,
  ): Promise<RpcResponse>
  /** Takes no new calls, and closes the connection after the last call in flight. */
  drain(): void
  close(): void
}

export interface ChannelOptions extends ClientSessionOptions {
  readonly connectTimeoutMs: number
  readonly security: Pick<StreamOptions, 'tls' | 'serverName'>
  readonly reconnect: { readonly baseMs: number; readonly capMs: number }
  /** Between half of this age and all of it a connection is replaced by a new one. 0: never. */
  readonly connectionAgeMaxMs: number
  /** Called when a connection attempt has failed. */
  unreachable?(): void
}

export function createChannel(
  runtime: Runtime,
  endpoint: Endpoint,
  options: ChannelOptions,
): Channel {
  const { clock, random, network, timers, tasks } = runtime
  const waiting = new Set<PendingCall>()
  /** Sessions that take no new calls, and are finishing their last ones. */
  const retired = new Set<ClientSession>()
  const stop = new AbortController()
  /** The session for new calls. It exists from the start of its handshake, while `connecting` is still set. */
  let session: ClientSession | undefined
  let connecting = false
  /** Failures to connect since the last handshake. */
  let failures = 0
  let lastFailure: unknown
  let retryAtMs = 0
  let draining = false
  let active = 0

  // In the background: a call in flight has a socket, which keeps the process alive.
  const expiring = createDeadlines(clock, timers, { areFixed: true })

  /** A call's deadline has passed. All calls share this function, which saves a closure for each. */
  function reached(this: PendingCall): void {
    const wasWaiting = this.isUnconfirmed && this.outgoing?.state === 'left'
    const outcome = abandon(this) ? 'not-applied' : 'unknown'
    const message = `no answer from ${endpoint.address} before the deadline${wasWaiting ? '; the call was still waiting for its key' : ''}`
    this.reject(new DeadlineExceededError(outcome, message))
  }

  /** @returns whether the server can never start it. */
  function abandon(call: PendingCall): boolean {
    const wasWaiting = waiting.delete(call)
    if (wasWaiting) return true
    return call.owner?.abandon(call) ?? false
  }

  function connect(): void {
    connecting = true
    tasks.spawn(`connect to ${endpoint.address}`, async () => {
      try {
        const stream = await network.connect(endpoint.address, {
          ...options.security,
          timeoutMs: options.connectTimeoutMs,
          signal: stop.signal,
        })
        if (stop.signal.aborted) stream.destroy()
        else open(stream)
      } catch (error) {
        onConnectFailed(error)
      }
    })
  }

  function open(stream: Parameters<typeof clientSession>[1]): void {
    let ageTimer: Timer | undefined
    const current = clientSession(runtime, stream, options, {
      opened() {
        connecting = false
        failures = 0
        const calls = [...waiting]
        waiting.clear()
        for (const call of calls) assign(call, current)
        if (draining) current.drain()
        else ageTimer = replaceWhenOld(current)
      },
      leaving() {
        if (session !== current) return
        session = undefined
        retired.add(current)
      },
      closed(error) {
        ageTimer?.cancel()
        retired.delete(current)
        if (session !== current) return
        session = undefined
        if (connecting) onConnectFailed(error)
      },
    })
    session = current
  }

  /** Connections made together must not all end together, so half of the age is random. */
  function replaceWhenOld(current: ClientSession): Timer | undefined {
    if (options.connectionAgeMaxMs === 0) return undefined
    const ageMs = options.connectionAgeMaxMs * (0.5 + random.fraction('rpc-connection-age') / 2)
    return timers.schedule(ageMs, () => current.drain(), { background: true })
  }

  function onConnectFailed(cause: unknown): void {
    connecting = false
    failures += 1
    lastFailure = cause
    const backoff = { ...options.reconnect, jitter: 'equal' } as const
    const delayMs = backoffMs(backoff, random, 'rpc-reconnect', failures)
    retryAtMs = clock.monotonicMs() + delayMs
    const calls = [...waiting]
    waiting.clear()
    for (const call of calls) call.reject(unreachableError())
    options.unreachable?.()
  }

  function unreachableError(): EndpointUnreachableError {
    const retryAfterMs = Math.max(0, Math.ceil(retryAtMs - clock.monotonicMs()))
    const reason = lastFailure === undefined ? '' : `: ${errorMessage(lastFailure)}`
    return new EndpointUnreachableError(`${endpoint.address} cannot be reached${reason}`, {
      cause: lastFailure,
      details: { address: endpoint.address, retryAfterMs },
    })
  }

  function dispatch(call: PendingCall): void {
    if (session?.state === 'open') {
      assign(call, session)
    } else if (!connecting && clock.monotonicMs() < retryAtMs) {
      call.reject(unreachableError())
    } else if (waiting.size >= options.callsMax) {
      call.reject(new LimitExceededError(`${options.callsMax} calls wait for a connection`))
    } else {
      waiting.add(call)
      if (!connecting) connect()
    }
  }

  function state(): Channel['state'] {
    if (draining) return 'closed'
    if (session?.state === 'open') return 'open'
    if (connecting) return 'connecting'
    return clock.monotonicMs() < retryAtMs ? 'resting' : 'idle'
  }

  return {
    endpoint,
    get state() {
      return state()
    },
    get active() {
      return active
    },
    request(parts, deadlineMs, signals, streamPlan) {
      return new Promise((resolve, reject) => {
        const settle = (error?: HoldfastError): void => {
          active -= 1
          call.streams?.close(error)
          expiring.remove(call)
          for (const signal of signals) signal.removeEventListener('abort', abort)
        }
        const call: PendingCall = {
          request: parts,
          atMs: deadlineMs,
          reached,
          before: undefined,
          after: undefined,
          id: 0,
          outgoing: undefined,
          owner: undefined,
          isUnconfirmed: ((parts.flags ?? 0) & requestFlag.ordered) !== 0,
          streamPlan,
          streams: undefined,
          // A streamed response has begun. The deadline no longer applies, but the call stays active until the stream
          // ends.
          opened(items) {
            expiring.remove(call)
            resolve(items)
          },
          resolve(payload) {
            settle()
            resolve(payload)
          },
          reject(error) {
            settle(error)
            reject(error)
          },
        }
        const abort = (): void => {
          const reason: unknown = signals.find(({ aborted }) => aborted)?.reason
          call.reject(aborted(abandon(call), reason))
        }
        active += 1
        if (draining)
          return call.reject(new ClosedError(`channel to ${endpoint.address} is closed`))
        for (const signal of signals) signal.addEventListener('abort', abort, { once: true })
        expiring.add(call)
        dispatch(call)
      })
    },
    drain() {
      draining = true
      // A session that is still opening first serves the calls that wait for it.
      if (session?.state === 'open') session.drain()
    },
    close() {
      if (stop.signal.aborted) return
      draining = true
      stop.abort()
      const error = new ClosedError('the client was closed')
      for (const call of waiting) call.reject(connectionLostError(call, error))
      waiting.clear()
      for (const retiredSession of [...retired]) retiredSession.close(error)
      session?.close(error)
      expiring.close()
    },
  }
}

function assign(call: PendingCall, target: ClientSession): void {
  call.owner = target
  target.send(call)
}

export function aborted(wasNotSent: boolean, cause: unknown): HoldfastError {
  return wasNotSent
    ? new CancelledError('the caller aborted before the request was sent', { cause })
    : new OutcomeUnknownError('the caller aborted after the request was sent', { cause })
}
