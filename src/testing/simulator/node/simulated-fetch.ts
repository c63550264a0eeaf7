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

interface Stop {
  readonly signal: AbortSignal
}

/** The parts of a request that a redirect can change. */
interface Ask {
  readonly url: URL
  readonly method: string
  readonly headers: Headers
  readonly body: Uint8Array | undefined
}

/** @throws {TypeError} `fetch failed`, with the underlying error as its cause, as in Node. */
export async function ownFetch(
  input: string | URL | Request,
  init?: RequestInit,
): Promise<Response> {
  const request = new Request(input, init)
  // A `Request` forwards its caller's abort only until it is garbage collected. Therefore this holds either the caller's
  // signal or the whole request.
  const stop: Stop = init?.signal ? { signal: init.signal } : request
  stop.signal.throwIfAborted()
  const sent = request.body === null ? undefined : new Uint8Array(await request.arrayBuffer())
  const { url, method, headers, redirect } = request
  let ask: Ask = { url: new URL(url), method, headers, body: sent }
  for (let redirects = 0; ; redirects++) {
    const answer = await once(ask, stop)
    const place = answer.headers.location
    const redirected = place !== undefined && [301, 302, 303, 307, 308].includes(statusOf(answer))
    if (!redirected || redirect === 'manual') return responseOf(answer, ask.url, redirects, stop)
    answer.resume()
    if (redirect === 'error') throw failed(new Error('unexpected redirect'))
    if (redirects === redirectsMax) throw failed(new Error('redirect count exceeded'))
    ask = next(ask, statusOf(answer), new URL(place, ask.url))
  }
}

function next({ method, headers, body }: Ask, status: number, url: URL): Ask {
  const becomesGet =
    (status === 303 && method !== 'HEAD') ||
    ((status === 301 || status === 302) && method === 'POST')
  if (!becomesGet) return { url, method, headers, body }
  const kept = new Headers(headers)
  for (const name of ['content-type', 'content-length', 'content-language']) kept.delete(name)
  return { url, method: 'GET', headers: kept, body: undefined }
}

function once(ask: Ask, stop: Stop): Promise<http.IncomingMessage> {
  const { url, method, body } = ask
  if (url.protocol !== 'http:') {
    throw failed(new Error(`a simulated world has no ${url.protocol} for fetch, only http:`))
  }
  const headers = new Headers(ask.headers)
  if (!headers.has('accept')) headers.set('accept', '*/*')
  if (!headers.has('user-agent')) headers.set('user-agent', 'node')
  if (body !== undefined || ['POST', 'PUT', 'PATCH'].includes(method)) {
    headers.set('content-length', String(body?.length ?? 0))
  }
  return new Promise((resolve, reject) => {
    const asked = http.request(url, { method, headers: Object.fromEntries(headers) })
    const aborted = (): void => {
      reject(stop.signal.reason)
      asked.destroy()
    }
    stop.signal.addEventListener('abort', aborted, { once: true })
    asked.on('response', (answer) => {
      stop.signal.removeEventListener('abort', aborted)
      resolve(answer)
    })
    asked.on('error', (error) => {
      stop.signal.removeEventListener('abort', aborted)
      reject(failed(error))
    })
    asked.end(body)
  })
}

function responseOf(
  answer: http.IncomingMessage,
  url: URL,
  redirects: number,
  stop: Stop,
): Response {
  const headers = new Headers()
  const { rawHeaders } = answer
  for (let at = 0; at + 1 < rawHeaders.length; at += 2) {
    headers.append(rawHeaders[at] ?? '', rawHeaders[at + 1] ?? '')
  }
  const coding = headers.get('content-encoding') ?? 'identity'
  if (coding !== 'identity') {
    answer.destroy()
    throw failed(new Error(`a simulated world decodes no answers in ${coding}`))
  }
  const status = statusOf(answer)
  const empty = emptyStatuses.has(status)
  if (empty) answer.resume()
  const response = new Response(empty ? null : streamOf(answer, stop), {
    status,
    statusText: answer.statusMessage ?? '',
    headers,
  })
  Object.defineProperty(response, 'url', { value: url.href })
  Object.defineProperty(response, 'redirected', { value: redirects > 0 })
  return response
}

function streamOf(answer: http.IncomingMessage, stop: Stop): ReadableStream<Uint8Array> {
  return new ReadableStream({
    start(controller) {
      let over = false
      const end = (how: () => void): void => {
        if (over) return
        over = true
        stop.signal.removeEventListener('abort', aborted)
        how()
      }
      const aborted = (): void => {
        end(() => controller.error(stop.signal.reason))
        answer.destroy()
      }
      stop.signal.addEventListener('abort', aborted, { once: true })
      answer.on('data', (chunk: Buffer) => {
        if (over) return
        controller.enqueue(new Uint8Array(chunk))
        if ((controller.desiredSize ?? 0) <= 0) answer.pause()
      })
      answer.on('end', () => end(() => controller.close()))
      const broken = (cause?: unknown): void =>
        end(() => controller.error(new TypeError('terminated', { cause })))
      answer.on('error', broken)
      answer.on('close', () => broken())
    },
    pull: () => void answer.resume(),
    cancel: () => void answer.destroy(),
  })
}

function statusOf(answer: http.IncomingMessage): number {
  return answer.statusCode ?? 0
}

function failed(cause: unknown): TypeError {
  return new TypeError('fetch failed', { cause })
}
