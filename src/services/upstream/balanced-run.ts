/**
 * The `run` of an upstream: the user's own client makes each attempt, and its result or error is read for what it says about
 * the endpoint.
 */
import { isApplicationError } from '../../errors/application-errors.ts'
import { errorMessage } from '../../errors/describe-error.ts'
import { escapedError, innerOutcomeOf, throwIfRefusal } from '../../errors/inner-outcome.ts'
import { type HoldfastError, isHoldfastError, isRefusal } from '../../errors.ts'
import { traceHeaders } from '../../observability/tracing/propagation.ts'
import { isLoopback } from '../../runtime/tls/credentials.ts'
import { headerReader } from '../health/preference.ts'
import {
  grpcStatusNames,
  type ResponseResult,
  resultOfGrpcStatus,
  resultOfHttpStatus,
} from '../http/response-result.ts'
import { aborted } from '../rpc/client/channel.ts'
import { carryDeadline } from '../rpc/signal-deadline.ts'
import { type AttemptEnd, balancedCall, type CallContext, type CallScope } from './balanced-call.ts'
import type { UpstreamAttempt, UpstreamRunOptions } from './upstream-options.ts'

type Meaning = ResponseResult & Pick<AttemptEnd<never>, 'kind'>

/** The fields of errors from Node, undici, axios, got, ky, grpc-js and Connect. */
interface ClientError {
  readonly address?: string
  readonly code?: string | number
  readonly message?: string
  readonly request?: { readonly _redirectCount?: number }
  readonly syscall?: string
  readonly port?: number
  readonly hostname?: string
  readonly details?: string
  readonly metadata?: { getMap?(): object }
  readonly response?: { readonly status?: number; readonly statusCode?: number }
  readonly cause?: ClientError
  readonly errors?: readonly ClientError[]
}

const answered: Meaning = { kind: 'answered', result: 'succeeded', isError: false }
const broken: Meaning = { kind: 'broken', result: 'failed', isError: true }
const undelivered: Meaning = { ...broken, kind: 'undelivered' }
/** A healthy HTTP/2 server refuses streams whenever it renews a connection (RFC 9113, section 8.7). */
const refusedStream: Meaning = { ...undelivered }
const noChannel: Meaning = { ...undelivered }
/**
 * Addresses for which grpc-js had no channel. They are probed before the next call, because a probe after a call cannot tell a
 * server that was down from one that has closed since. The set belongs to the process, as grpc-js's connections do: a client that
 * finds a shared one failed reports "Last error: null".
 */
const suspected = new Set<string>()
const suspectedMax = 1_000
const connectFailure = /connect E[A-Z]+ (\S+):(\d+)/
const probeMs = 1_000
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
): Promise<Result> {
  const { key, signal, idempotent } = options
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
          if (suspected.has(address)) {
            const { error } = await probe(context, address, given.signal)
            if (error !== undefined) return { ...undelivered, error, cause: errorMessage(error) }
            suspected.delete(address)
          }
          given.signal.throwIfAborted()
          return endOfValue(throwIfRefusal(await work(given)))
        })
        .finally(unwatch)
        .then(ended, async (thrown: unknown) => {
          const error = isApplicationError(thrown) ? thrown : escapedError(thrown)
          let shown = meaningOf(error, address)
          if (shown === noChannel) {
            if (suspected.size >= suspectedMax) suspected.clear()
            suspected.add(address)
            if (!(await namesEndpoint(context, error as ClientError, address, controller.signal)))
              shown = broken
          }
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

/** A response of `fetch` or axios is judged by its status. Unlike data with such fields, its headers have methods. */
function endOfValue<Result>(value: Result): AttemptEnd<Result> {
  const { status, headers } = (value ?? {}) as Partial<Response>
  if (typeof status !== 'number' || typeof headers?.get !== 'function')
    return { ...answered, value }
  return { ...answered, ...resultOfHttpStatus(status), value }
}

/** An error that shows no answer is a failure of the endpoint. Never throws. */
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
    if (hasNoChannel(error, address)) return noChannel
    if (typeof error.code !== 'number' || error.metadata === undefined) return broken
    // Connect reports a reset connection as `aborted`, with Node's error as the cause.
    if (typeof error.cause?.code === 'string') return broken
    if (resetAsCancelled.test(error.message ?? '')) return broken
    return { ...answered, ...resultOfGrpcStatus(error.code) }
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

/** grpc-js has no code for a call that never left. A server can relay such a text, see `namesEndpoint`. */
function hasNoChannel({ code, details = '', metadata }: ClientError, address: string): boolean {
  if (grpcStatusNames[Number(code)] !== 'UNAVAILABLE' || metadata?.getMap === undefined)
    return false
  if (Object.keys(metadata.getMap()).length > 0) return false
  if (details === `Name resolution failed for target dns:${address}`) return true
  if (!details.startsWith('No connection established')) return false
  const [, host, port] = connectFailure.exec(details) ?? []
  return port === undefined || isAt(address, host, Number(port))
}

/**
 * After a server has sent its headers, an error that it relays from its own dependency looks like one of our channel. So the text
 * is believed only if it names this very endpoint, or an address that its host name leads to. Never rejects.
 */
async function namesEndpoint(
  context: CallContext,
  { details = '' }: ClientError,
  address: string,
  signal: AbortSignal,
): Promise<boolean> {
  if (details.endsWith(`dns:${address}`)) return true
  const [, host, port] = connectFailure.exec(details) ?? []
  if (port === undefined) return false
  const named = `${host}:${port}`
  if (named === withoutBrackets(address)) return true
  if (isLoopback(named) && isLoopback(address)) return true
  return (await probe(context, address, signal)).resolved.includes(named)
}

/** Opens a connection and closes it. Never rejects. @returns the addresses that it reached or tried, and its failure. */
async function probe(
  { runtime }: CallContext,
  address: string,
  signal: AbortSignal,
): Promise<{ readonly resolved: readonly string[]; readonly error?: unknown }> {
  try {
    const stream = await runtime.network.connect(address, { timeoutMs: probeMs, signal })
    stream.destroy()
    return { resolved: [withoutBrackets(stream.remote)] }
  } catch (error) {
    const { cause } = error as ClientError
    const tried = cause?.errors ?? (cause ? [cause] : [])
    return { resolved: tried.map((one) => `${one.address}:${one.port}`), error }
  }
}

function withoutBrackets(address: string): string {
  return address.replace(/[[\]]/g, '')
}

/** Errors name the resolved address, so of an endpoint with a host name only the port can be compared. */
function isAt(address: string, host: string | undefined, port: number | undefined): boolean {
  if (!/^(?:\[|[\d.]+:)/.test(address)) return address.endsWith(`:${port}`)
  return withoutBrackets(address) === `${host}:${port}`
}
