/**
 * Sends calls and opens streams to an etcd server, through its JSON gateway or else gRPC. It tracks whether a failed request
 * was sent.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import { validityCheck } from '../../../core/runtime/nodejs/tls/certificates.ts'
import { scheduleTimeout } from '../../../core/runtime/sleep.ts'
import { loadTls } from '../../../core/runtime/tls/credentials.ts'
import type { Credentials } from '../../shared/credentials.ts'
import type { EtcdFailure } from './errors.ts'
import { grpcTransport } from './grpc-transport.ts'
import { jsonTransport } from './json-transport.ts'
import type { Attempt, EtcdRequest, Reply, Transport } from './transport.ts'

export interface Gateway {
  /** @returns the message, or why there is none. Never throws. */
  request(request: EtcdRequest): Promise<Reply>
  /** Yields messages until `signal` aborts or an error arrives. `timeoutMs` applies to the first message. */
  stream(request: EtcdRequest, signal: AbortSignal): AsyncGenerator<Reply, void>
  close(): void
}

export function gateway(timers: Timers, credentials: Credentials): Gateway {
  const json = jsonTransport()
  const grpc = grpcTransport()
  const overGrpc = new Set<string>()
  const requireValid = validityCheck()
  const transportTo = ({ origin }: URL): Transport => (overGrpc.has(origin) ? grpc : json)
  let isClosed = false

  async function prepare(attempt: Attempt): Promise<void> {
    if (credentials.tls !== undefined) {
      attempt.tls = await untilAborted(loadTls(credentials.tls, 'server'), attempt.signal)
      requireValid(attempt.tls)
    }
    attempt.signal.throwIfAborted()
    if (isClosed) throw new Error('the client was closed')
  }

  function begin({ timeoutMs }: EtcdRequest, background: boolean) {
    const ended = new AbortController()
    const { signal } = ended
    const attempt: Attempt = { signal, tls: undefined, hasLeft: false, problem: undefined }
    const abort = (): void => ended.abort(new Error(`no answer within ${timeoutMs} ms`))
    return { attempt, ended, timer: scheduleTimeout(timers, timeoutMs, abort, { background }) }
  }

  async function call(transport: Transport, request: EtcdRequest): Promise<Reply> {
    const { attempt, ended, timer } = begin(request, false)
    try {
      await prepare(attempt)
      return await untilAborted(transport.call(request, attempt), attempt.signal)
    } catch (cause) {
      const failure = classifyTransportError(request, attempt, cause)
      ended.abort(cause)
      return failure
    } finally {
      timer.cancel()
    }
  }

  async function* listen(request: EtcdRequest, signal: AbortSignal): AsyncGenerator<Reply, void> {
    const { attempt, ended, timer } = begin(request, true)
    const end = (): void => ended.abort(new Error('the stream was ended'))
    signal.addEventListener('abort', end, { once: true })
    try {
      if (signal.aborted) return
      await prepare(attempt)
      for await (const reply of transportTo(request.server).stream(request, attempt)) {
        timer.cancel()
        yield reply
      }
    } catch (cause) {
      if (!signal.aborted) yield classifyTransportError(request, attempt, cause)
    } finally {
      timer.cancel()
      signal.removeEventListener('abort', end)
      end()
    }
  }

  /** Tries gRPC with a request that changes nothing. @returns the refusal, if gRPC does not work either. */
  async function switchToGrpc(
    request: EtcdRequest,
    refusal: EtcdFailure,
  ): Promise<EtcdFailure | undefined> {
    const { server } = request
    const reply = await call(grpc, { ...request, method: 'maintenance/status', body: {} })
    if ('json' in reply || !reply.isLost) return void overGrpc.add(server.origin)
    const message = `${refusal.error.message}; gRPC failed too (${reply.error.message})`
    const Failure = reply.isLost === 'silence' ? UnavailableError : ConfigurationError
    return { error: new Failure(message, { cause: reply.error }), elsewhere: true }
  }

  return {
    async request(request) {
      const reply = await call(transportTo(request.server), request)
      if ('json' in reply || !reply.needsGrpc) return reply
      return (await switchToGrpc(request, reply)) ?? call(grpc, request)
    },

    async *stream(request, signal) {
      for await (const reply of listen(request, signal)) {
        if ('json' in reply) {
          yield reply
          continue
        }
        const refusal = reply.needsGrpc ? await switchToGrpc(request, reply) : reply
        if (refusal === undefined) yield* listen(request, signal)
        else yield refusal
        return
      }
    },

    close() {
      isClosed = true
      json.close()
      grpc.close()
    },
  }
}

function classifyTransportError(
  { server }: EtcdRequest,
  attempt: Attempt,
  thrown: unknown,
): EtcdFailure {
  const { signal, hasLeft, problem } = attempt
  const cause: unknown = signal.aborted ? signal.reason : thrown
  if (cause instanceof ConfigurationError) return { error: cause } // the certificates
  const message = `etcd at ${server.host}`
  if (isHttp2Only(cause)) {
    return { error: new ConfigurationError(`${message} does not accept HTTP/1.1`), needsGrpc: true }
  }
  const mayWantTls = server.protocol === 'http:' && Object(cause).code === 'ECONNRESET'
  const advice = mayWantTls ? '; if that port has TLS, use https://' : ''
  const reason = `${problem?.() ?? errorMessage(cause)}${advice}`
  const error =
    hasLeft && !isCertificateAlert(cause)
      ? new OutcomeUnknownError(`${message} did not answer: ${reason}`, { cause })
      : new UnavailableError(`${message} could not be reached: ${reason}`, { cause })
  return { error, elsewhere: true, isLost: signal.aborted ? 'silence' : 'failure' }
}

/** With `listen-client-http-urls`, the client port serves only gRPC, and starts with an HTTP/2 SETTINGS frame. */
function isHttp2Only(cause: unknown): boolean {
  const { code, rawPacket } = Object(cause) as { code?: unknown; rawPacket?: Uint8Array }
  return code === 'HPE_INVALID_CONSTANT' && rawPacket?.[0] === 0 && rawPacket[3] === 4
}

/** In TLS 1.3 a server refuses our certificate after the request has left, but before it reads any of it. */
function isCertificateAlert(cause: unknown): boolean {
  const { code } = Object(cause) as { code?: unknown }
  return typeof code === 'string' && /^ERR_SSL_.*_ALERT_(.*CERTIFICATE|UNKNOWN_CA)/.test(code)
}
