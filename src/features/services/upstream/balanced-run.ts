/**
 * The `run` of an upstream: the user's own client makes each attempt, and its result or error is read for what it says about
 * the endpoint.
 */
import { isApplicationError } from '../../../core/errors/application-errors.ts'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { type HoldfastError, isHoldfastError, isRefusal } from '../../../core/errors/errors.ts'
import { escapedError, innerOutcomeOf, throwIfRefusal } from '../../../core/errors/inner-outcome.ts'
import { traceHeaders } from '../../../core/observability/tracing/propagation.ts'
import { isResponse } from '../../../core/resilience/responses.ts'
import { headerReader } from '../health/preference.ts'
import {
  pushbackMsOf,
  type ResponseResult,
  resultOfGrpcStatus,
  resultOfHttpStatus,
  resultOfResponse,
} from '../http/response-result.ts'
import { aborted } from '../rpc/client/channel.ts'
import { carryDeadline } from '../rpc/signal-deadline.ts'
import { type AttemptEnd, balancedCall, type CallContext, type CallScope } from './balanced-call.ts'
import type { UpstreamAttempt, UpstreamRunOptions } from './upstream-options.ts'

type Meaning = ResponseResult & Pick<AttemptEnd<never>, 'kind' | 'pushbackMs'>

/** The fields of errors from Node, undici, axios, got, ky, grpc-js and Connect. */
interface ClientError {
  readonly address?: string
  readonly code?: string | number
  readonly message?: string
  readonly request?: { readonly _redirectCount?: number }
  readonly syscall?: string
  readonly port?: number
  readonly hostname?: string
  readonly metadata?: unknown
  readonly response?: { readonly status?: number; readonly statusCode?: number }
  readonly cause?: ClientError
  readonly errors?: readonly ClientError[]
}

const answered: Meaning = { kind: 'answered', result: 'succeeded', isError: false }
const broken: Meaning = { kind: 'broken', result: 'failed', isError: true }
const undelivered: Meaning = { ...broken, kind: 'undelivered' }
/** A healthy HTTP/2 server refuses streams whenever it renews a connection (RFC 9113, section 8.7). */
const refusedStream: Meaning = { ...undelivered }
/**
 * grpc-js and Connect can report a server that dies as `CANCELLED`, and servers on gRPC's C core answer so while they stop. Only
 * the text differs from a cancellation by the caller.
 */
const resetAsCancelled =
  /^1 CANCELLED: (?:Call cancelled|CANCELLED)$|^\[canceled\] (?:http\/2 stream closed|CANCELLED$)/

export function balancedRun<Result>(
  context: CallContext,
  scope: CallScope,
  work: (attempt: UpstreamAttempt) => Result | PromiseLike<Result>,
  options: UpstreamRunOptions,
  signal: AbortSignal | undefined,
): Promise<Result> {
  const { key, idempotent } = options
  const headers = { ...options.headers, ...traceHeaders(scope.span) }
  const remainingMs = (): number =>
    Math.max(0, Math.ceil(scope.deadlineMs - context.runtime.clock.monotonicMs()))
  return balancedCall<Result>(context, scope, {
    key,
    signal,
    prefers: context.preference?.({ key, header: headerReader(headers) }),
    repeats: idempotent ? 'concurrently' : 'never',
    abortError: (isSent) => aborted(!isSent, signal?.reason),
    begin(choice, attempt, ended) {
      const { endpoint } = choice
      const { address } = endpoint
      const controller = new AbortController()
      carryDeadline(controller.signal, remainingMs)
      let mayBeRedirected = false
      const unwatch = context.runtime.network.watchRedirects?.(address, () => {
        mayBeRedirected = true
      })
      Promise.resolve({
        address,
        endpoint,
        attempt,
        headers,
        remainingMs,
        signal: controller.signal,
      })
        .then(async (given): Promise<AttemptEnd<Result>> => {
          given.signal.throwIfAborted()
          return endOfValue(throwIfRefusal(await work(given)))
        })
        .finally(unwatch)
        .then(ended, (thrown: unknown) => {
          const error = isApplicationError(thrown) ? thrown : escapedError(thrown)
          const shown = meaningOf(error, address)
          // The request that could not connect may have been the second one.
          const meaning = mayBeRedirected && shown.kind === 'undelivered' ? broken : shown
          if (meaning === refusedStream) choice.finish('cancelled', 0)
          const cause = (meaning.result === 'succeeded' && meaning.cause) || errorMessage(error)
          ended({ ...meaning, error, cause })
        })
      return {
        isSent: true,
        isWaitingForCaller: false,
        cancel(reason) {
          unwatch?.()
          controller.abort(reason)
        },
      }
    },
  })
}

function endOfValue<Result>(value: Result): AttemptEnd<Result> {
  return { ...answered, ...(isResponse(value) && resultOfResponse(value)), value }
}

/** Whether the error is an answer of the application, such as 404. */
export function isAnswer(error: unknown): boolean {
  return meaningOf(error, '').result === 'succeeded'
}

/**
 * An error that shows no answer is a failure of the endpoint. No gRPC status proves that a call was not sent, whatever its
 * text, because a server can relay the error of its own client. Never throws.
 */
function meaningOf(thrown: unknown, address: string): Meaning {
  try {
    if (isHoldfastError(thrown)) return meaningOfOwn(thrown)
    const error = thrown as ClientError
    const status = error.response?.status ?? error.response?.statusCode
    // axios also attaches the response to the error of a body that was cut off.
    if (typeof status === 'number' && status >= 300)
      return { ...answered, ...resultOfHttpStatus(status) }
    // axios was following a redirect, so its first request has arrived.
    if (error.request?._redirectCount) return broken
    const { code, message } = error.cause ?? error
    if (code === 'ERR_HTTP2_STREAM_ERROR' && message?.endsWith('NGHTTP2_REFUSED_STREAM'))
      return refusedStream
    if (isConnectFailure(error, address)) return undelivered
    if (typeof error.code !== 'number' || error.metadata === undefined) return broken
    // Connect reports a reset connection as `aborted`, with Node's error as the cause.
    if (typeof error.cause?.code === 'string') return broken
    if (resetAsCancelled.test(error.message ?? '')) return broken
    return {
      ...answered,
      ...resultOfGrpcStatus(error.code),
      pushbackMs: pushbackMsOf(error.metadata),
    }
  } catch {
    return broken
  }
}

function meaningOfOwn(error: HoldfastError): Meaning {
  const { outcome, code } = error
  if (isRefusal(error) || innerOutcomeOf(error) === 'invalid') return answered
  if (outcome === 'unknown') return broken
  return code === 'unavailable' ? undelivered : answered
}

/** Only a failure to connect to this endpoint counts. One to another server, such as a database, proves nothing. */
function isConnectFailure(error: ClientError | undefined, address: string, depth = 0): boolean {
  if (!error || depth > 4) return false
  if (error.syscall === 'connect') return isAt(address, error.address, error.port)
  if (error.syscall === 'getaddrinfo') return address.toLowerCase().startsWith(`${error.hostname}:`)
  const causes = error.errors?.length ? error.errors : [error.cause]
  return causes.every((cause) => isConnectFailure(cause, address, depth + 1))
}

/** Errors name the resolved address, so of an endpoint with a host name only the port can be compared. */
function isAt(address: string, host: string | undefined, port: number | undefined): boolean {
  if (!/^(?:\[|[\d.]+:)/.test(address)) return address.endsWith(`:${port}`)
  return address.replace(/[[\]]/g, '') === `${host}:${port}`
}
