/**
 * Sends the requests of a remote branch through a user's `fetch`, such as that of an upstream.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  InvalidArgumentError,
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { readPrefix } from '../../../core/runtime/http/bounded-body.ts'
import { onAbort } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import type { HttpClientResponse, HttpRequest } from '../../../core/runtime/network.ts'

export type Fetch = (url: string, init: RequestInit) => Promise<Response>

/** A new error, so that neither a refusal nor the `retryAfterMs` of an open circuit passes for the callee's. */
const failures = {
  'not-applied': UnavailableError,
  invalid: InvalidArgumentError,
  unknown: OutcomeUnknownError,
} as const

/** `fetch` rejects a URL with credentials, so they become a header, as in `node:http`. */
function withoutCredentials({ url, headers }: HttpRequest): Pick<HttpRequest, 'url' | 'headers'> {
  const parsed = new URL(url)
  if (parsed.username === '' && parsed.password === '') return { url, headers }
  const bytes = `${parsed.username}:${parsed.password}`.replace(/%([\da-f]{2})/gi, (_, hex) =>
    String.fromCharCode(Number.parseInt(hex, 16)),
  )
  parsed.username = ''
  parsed.password = ''
  return { url: parsed.href, headers: { authorization: `Basic ${btoa(bytes)}`, ...headers } }
}

/** As `Network.request`. */
export async function sendByFetch(
  send: Fetch,
  timers: Timers,
  request: HttpRequest,
): Promise<HttpClientResponse> {
  const { url, headers } = withoutCredentials(request)
  const { method, body, timeoutMs, signal, answerBytesMax = 0 } = request
  const ended = new AbortController()
  const timer = timers.schedule(timeoutMs, () =>
    ended.abort(new Error(`no response within ${timeoutMs} ms`)),
  )
  const unsubscribe = signal && onAbort(signal, () => ended.abort(signal.reason))
  let hasResponse = false

  async function exchange(): Promise<HttpClientResponse> {
    signal?.throwIfAborted()
    const response = await send(url, {
      method,
      headers,
      body: body || null,
      redirect: 'manual',
      signal: ended.signal,
    })
    hasResponse = true
    // One byte more tells the caller that the body is too large.
    const whole = await readPrefix(response.body ?? [], answerBytesMax + 1)
    // `fetch` has decoded the body.
    const { 'content-encoding': _, ...received } = Object.fromEntries(response.headers)
    return { status: response.status, headers: received, body: whole }
  }

  try {
    return await untilAborted(exchange(), ended.signal)
  } catch (error) {
    const outcome = hasResponse || ended.signal.aborted ? 'unknown' : outcomeOf(error)
    const cause: unknown = ended.signal.aborted ? ended.signal.reason : error
    throw new failures[outcome](
      `the request to ${request.address} failed: ${errorMessage(cause)}`,
      { cause },
    )
  } finally {
    timer.cancel()
    unsubscribe?.()
  }
}
