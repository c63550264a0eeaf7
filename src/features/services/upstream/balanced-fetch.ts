/**
 * The `fetch` of an upstream: one balanced call for the request, and one for each redirect that stays in the service.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { OutcomeUnknownError } from '../../../core/errors/errors.ts'
import { afterPossibleEffect } from '../../../core/errors/inner-outcome.ts'
import { traceHeaders } from '../../../core/observability/tracing/propagation.ts'
import type { Repeats } from '../../../core/resilience/executor.ts'
import type { Clock } from '../../../core/runtime/clock.ts'
import type { BodyListener, HttpClient } from '../../../core/runtime/http/client.ts'
import type { Choice } from '../balancing/picker.ts'
import { headerReader } from '../health/preference.ts'
import {
  isStreamType,
  pushbackMsOf,
  type ResponseResult,
  resultOfAbandonedBody,
  resultOfResponse,
} from '../http/response-result.ts'
import { isRpc, RpcResponse } from '../http/rpc-response.ts'
import { balancedCall, type CallContext, type CallPlan, type CallScope } from './balanced-call.ts'
import { type FetchRequest, isStream } from './fetch-request.ts'

const redirectStatuses: ReadonlySet<number> = new Set([301, 302, 303, 307, 308])
const redirectsMax = 20
/** A response waits this long at most for a short body, so that it can be retried if that breaks. */
const holdMsMax = 1_000

interface FetchOptions {
  readonly key: string | undefined
  readonly idempotent: boolean | undefined
  /** Ends the wait for the response. That of the request also ends the body. */
  readonly signal: AbortSignal | undefined
}

type IsStalled = (silentMs: number, isTimeout: boolean) => boolean

export async function balancedFetch(
  context: CallContext,
  scope: CallScope,
  http: HttpClient,
  first: FetchRequest,
  options: FetchOptions,
): Promise<Response> {
  const trace = traceHeaders(scope.span)
  let request = trace === undefined ? first : { ...first, headers: { ...first.headers, ...trace } }
  const answered: Choice[] = []
  try {
    for (let redirects = 0; ; redirects++) {
      const plan = planOf(context, scope, http, request, options, answered)
      const response = await balancedCall(context, scope, plan)
      if (!redirectStatuses.has(response.status) || request.redirect === 'manual') return response
      const next = request.redirect === 'error' ? request : redirected(context, request, response)
      if (next === undefined) return response
      response.body?.cancel().catch(() => {}) // the connection is gone
      const failure = (reason: string) =>
        new OutcomeUnknownError(`"${context.service}" answered with a redirect, but ${reason}`)
      if (request.redirect === 'error') throw failure('the option redirect is "error"')
      if (isStream(next.body)) throw failure('a streamed body cannot be sent again')
      if (redirects === redirectsMax) {
        // Each response looked like a success, but a rollout must count a redirect loop as errors.
        for (const { release } of answered) release?.blame()
        throw failure(`${redirectsMax} have been followed already`)
      }
      request = next
    }
  } catch (error) {
    throw request.isRedirected ? afterPossibleEffect(error) : error
  }
}

/** @returns `undefined` if the redirect leaves the service. */
function redirected(
  { pool }: CallContext,
  request: FetchRequest,
  { status, headers, url }: Response,
): FetchRequest | undefined {
  // A header's bytes arrive as Latin-1. They are escaped one by one, so that a location in UTF-8 is not encoded twice.
  const location = headers
    .get('location')
    ?.replace(/[\x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16).toUpperCase()}`)
  if (location === undefined || !URL.canParse(location, url)) return undefined
  const from = new URL(url)
  const to = new URL(location, url)
  const named = `${to.hostname}:${to.port || (to.protocol === 'https:' ? 443 : 80)}`
  const namedAddress = pool.listed().find(({ address }) => address.toLowerCase() === named)?.address
  const isInService = namedAddress !== undefined || [from.host, request.namedHost].includes(to.host)
  if (to.protocol !== from.protocol || !isInService) return undefined
  const next = { ...request, target: to.pathname + to.search, isRedirected: true, namedAddress }
  // As in the Fetch standard.
  const becomesGet =
    status === 303 ? request.method !== 'HEAD' : status < 303 && request.method === 'POST'
  if (!becomesGet) return next
  const kept = Object.entries(request.headers).filter(
    ([name]) => !/^(?:content|transfer)-/.test(name),
  )
  return { ...next, method: 'GET', body: undefined, headers: Object.fromEntries(kept) }
}

export function repeatsOf(
  { method, body }: FetchRequest,
  idempotent: boolean | undefined,
): Repeats {
  if (isStream(body) || idempotent === false) return 'never'
  if (idempotent || method === 'GET' || method === 'HEAD' || method === 'OPTIONS')
    return 'concurrently'
  // A first attempt that lands late would undo what the caller has written since.
  return method === 'PUT' || method === 'DELETE' ? 'in-turn' : 'never'
}

/**
 * Tells the balanced call how to send one attempt of the request, and how to read its end.
 * @param answered gets each choice whose endpoint has answered without a failure.
 */
function planOf(
  { runtime: { clock }, preference, service, attemptsMax }: CallContext,
  { deadlineMs }: CallScope,
  http: HttpClient,
  request: FetchRequest,
  { key, idempotent, signal }: FetchOptions,
  answered: Choice[],
): CallPlan<Response> {
  const { method, target: path, headers, namedAddress } = request
  const repeats = repeatsOf(request, idempotent)
  const hasRpcStatus = isRpc({ header: (name) => headers[name] })
  // Holding a response back is worth it only if a broken body could be retried.
  const mayHold = repeats !== 'never' && attemptsMax > 1 && !hasRpcStatus
  return {
    key,
    signal,
    prefers: namedAddress
      ? ({ address }) => address === namedAddress
      : preference?.({ key, method, path, header: headerReader(headers) }),
    repeats,
    abortError: () => signal?.reason,
    begin(choice, _, ended) {
      const { address } = choice.endpoint
      const beganMs = clock.monotonicMs()
      const shareMs = (deadlineMs - beganMs) / attemptsMax
      const isStalled = stallRule(clock, beganMs, shareMs)
      const sending = http.send(address, request, {
        holdMs: () =>
          mayHold ? Math.min(holdMsMax, (beganMs + shareMs - clock.monotonicMs()) / 2) : 0,
        responded(value) {
          const meaning = resultOfResponse(value)
          if (meaning.result === 'failed') {
            const kind =
              value.status === 421 && !isStream(request.body) ? 'misdirected' : 'answered'
            return void ended({ ...meaning, kind, value, pushbackMs: pushbackMsOf(value.headers) })
          }
          answered.push(choice)
          ended({ ...meaning, kind: 'streaming', value })
          return bodyListener(
            choice,
            meaning,
            clock.monotonicMs() - beganMs,
            hasRpcStatus,
            isStreamType(value.headers.get('content-type')) ? undefined : isStalled,
          )
        },
        failed(error, isCallersFault) {
          const cause = `${isCallersFault ? 'the request body cannot be read: ' : ''}${errorMessage(error)}`
          if (isCallersFault) choice.finish('cancelled', 0)
          const end = {
            result: isCallersFault ? 'cancelled' : 'failed',
            isError: true,
            cause,
          } as const
          if (!sending.isSent) return ended({ ...end, kind: 'undelivered', error })
          const message = `${method} to "${service}" at ${address} got no response: ${cause}`
          ended({
            ...end,
            kind: 'broken',
            error: new OutcomeUnknownError(message, { cause: error, details: { address } }),
          })
        },
      })
      return sending
    },
  }
}

/** A function of its own, because a closure beside the response would keep that from being collected. */
function stallRule(clock: Clock, beganMs: number, shareMs: number): IsStalled {
  // The caller's own timeout may be shorter than the share of an attempt.
  return (silentMs, isTimeout) =>
    silentMs >= shareMs || (isTimeout && silentMs >= (clock.monotonicMs() - beganMs) / 2)
}

/**
 * The call is in flight until its body ends, which is also where gRPC-Web and Connect streams have their status.
 * @param isStalled absent if the body may be endless.
 */
function bodyListener(
  choice: Choice,
  meaning: ResponseResult,
  tookMs: number,
  hasRpcStatus: boolean,
  isStalled: IsStalled | undefined,
): BodyListener {
  let rpc: RpcResponse | undefined
  const inspect: BodyListener['inspect'] = (...head) => {
    rpc = new RpcResponse(...head)
    return rpc
  }
  choice.responded?.()
  choice.release?.count?.(tookMs)
  return {
    inspect: hasRpcStatus ? inspect : undefined,
    abandoned(...silence) {
      if (isStalled === undefined) return
      choice.release?.abandoned?.()
      const { result, cause } = resultOfAbandonedBody(isStalled(...silence))
      choice.finish(result, tookMs, meaning.isError, cause)
    },
    ended(failure) {
      const { result, isError, cause } = rpc?.result ?? meaning
      choice.finish(failure ? 'failed' : result, tookMs, isError, failure?.message ?? cause)
    },
  }
}
