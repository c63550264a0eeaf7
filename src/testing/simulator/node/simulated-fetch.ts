/**
 * `fetch` for patched programs. Node's implementation bypasses `node:http` and cannot be intercepted, so this is a small
 * client on top of `node:http`. It uses the real `Request`, `Response` and `Headers` classes.
 *
 * It supports methods, headers, request bodies (a stream is buffered first), streamed responses, abort and redirects. It
 * rejects schemes other than `http:`, and compressed responses. There are no cookies, caches or credentials, and options such
 * as `keepalive`, `integrity` and `mode` are ignored.
 */
import http from 'node:http'

const redirectsMax = 20
const emptyStatuses: ReadonlySet<number> = new Set([101, 204, 205, 304])

interface SignalHolder {
  readonly signal: AbortSignal
}

/** The parts of a request that a redirect can change. */
interface FetchRequest {
  readonly url: URL
  readonly method: string
  readonly headers: Headers
  readonly body: Uint8Array | undefined
}

/** @throws {TypeError} `fetch failed`, with the underlying error as its cause, as in Node. */
export async function simulatedFetch(
  input: string | URL | Request,
  init?: RequestInit,
): Promise<Response> {
  const request = new Request(input, init)
  // A `Request` forwards its caller's abort only until it is garbage collected. Therefore this holds either the caller's
  // signal or the whole request.
  const stop: SignalHolder = init?.signal ? { signal: init.signal } : request
  stop.signal.throwIfAborted()
  const sent = request.body === null ? undefined : new Uint8Array(await request.arrayBuffer())
  const { url, method, headers, redirect } = request
  let current: FetchRequest = { url: new URL(url), method, headers, body: sent }
  for (let redirects = 0; ; redirects++) {
    const incoming = await sendRequest(current, stop)
    const location = incoming.headers.location
    const redirected =
      location !== undefined && [301, 302, 303, 307, 308].includes(statusOf(incoming))
    if (!redirected || redirect === 'manual')
      return toResponse(incoming, current.url, redirects, stop)
    incoming.resume()
    if (redirect === 'error') throw fetchError(new Error('unexpected redirect'))
    if (redirects === redirectsMax) throw fetchError(new Error('redirect count exceeded'))
    current = followRedirect(current, statusOf(incoming), new URL(location, current.url))
  }
}

function followRedirect(
  { method, headers, body }: FetchRequest,
  status: number,
  url: URL,
): FetchRequest {
  const becomesGet =
    (status === 303 && method !== 'HEAD') ||
    ((status === 301 || status === 302) && method === 'POST')
  if (!becomesGet) return { url, method, headers, body }
  const kept = new Headers(headers)
  for (const name of ['content-type', 'content-length', 'content-language']) kept.delete(name)
  return { url, method: 'GET', headers: kept, body: undefined }
}

function sendRequest(current: FetchRequest, stop: SignalHolder): Promise<http.IncomingMessage> {
  const { url, method, body } = current
  if (url.protocol !== 'http:') {
    throw fetchError(new Error(`a simulated world has no ${url.protocol} for fetch, only http:`))
  }
  const headers = new Headers(current.headers)
  if (!headers.has('accept')) headers.set('accept', '*/*')
  if (!headers.has('user-agent')) headers.set('user-agent', 'node')
  if (body !== undefined || ['POST', 'PUT', 'PATCH'].includes(method)) {
    headers.set('content-length', String(body?.length ?? 0))
  }
  return new Promise((resolve, reject) => {
    const outgoing = http.request(url, { method, headers: Object.fromEntries(headers) })
    const onAbort = (): void => {
      reject(stop.signal.reason)
      outgoing.destroy()
    }
    stop.signal.addEventListener('abort', onAbort, { once: true })
    outgoing.on('response', (incoming) => {
      stop.signal.removeEventListener('abort', onAbort)
      resolve(incoming)
    })
    outgoing.on('error', (error) => {
      stop.signal.removeEventListener('abort', onAbort)
      reject(fetchError(error))
    })
    outgoing.end(body)
  })
}

function toResponse(
  incoming: http.IncomingMessage,
  url: URL,
  redirects: number,
  stop: SignalHolder,
): Response {
  const headers = new Headers()
  const { rawHeaders } = incoming
  for (let at = 0; at + 1 < rawHeaders.length; at += 2) {
    headers.append(rawHeaders[at] ?? '', rawHeaders[at + 1] ?? '')
  }
  const coding = headers.get('content-encoding') ?? 'identity'
  if (coding !== 'identity') {
    incoming.destroy()
    throw fetchError(new Error(`a simulated world decodes no answers in ${coding}`))
  }
  const status = statusOf(incoming)
  const empty = emptyStatuses.has(status)
  if (empty) incoming.resume()
  const response = new Response(empty ? null : toWebStream(incoming, stop), {
    status,
    statusText: incoming.statusMessage ?? '',
    headers,
  })
  Object.defineProperty(response, 'url', { value: url.href })
  Object.defineProperty(response, 'redirected', { value: redirects > 0 })
  return response
}

function toWebStream(
  incoming: http.IncomingMessage,
  stop: SignalHolder,
): ReadableStream<Uint8Array> {
  return new ReadableStream({
    start(controller) {
      let isEnded = false
      const end = (finish: () => void): void => {
        if (isEnded) return
        isEnded = true
        stop.signal.removeEventListener('abort', onAbort)
        finish()
      }
      const onAbort = (): void => {
        end(() => controller.error(stop.signal.reason))
        incoming.destroy()
      }
      stop.signal.addEventListener('abort', onAbort, { once: true })
      incoming.on('data', (chunk: Buffer) => {
        if (isEnded) return
        controller.enqueue(new Uint8Array(chunk))
        if ((controller.desiredSize ?? 0) <= 0) incoming.pause()
      })
      incoming.on('end', () => end(() => controller.close()))
      const onError = (cause?: unknown): void =>
        end(() => controller.error(new TypeError('terminated', { cause })))
      incoming.on('error', onError)
      incoming.on('close', () => onError())
    },
    pull: () => void incoming.resume(),
    cancel: () => void incoming.destroy(),
  })
}

function statusOf(incoming: http.IncomingMessage): number {
  return incoming.statusCode ?? 0
}

function fetchError(cause: unknown): TypeError {
  return new TypeError('fetch failed', { cause })
}
