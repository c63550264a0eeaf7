/**
 * An HTTP client for single requests, through `node:http` and `node:https`, that connects to the address it is given.
 */

import type { ClientRequest } from 'node:http'
import http from 'node:http'
import https from 'node:https'
import { isIP, type LookupFunction, type Socket } from 'node:net'
import { errorMessage } from '../../../errors/describe-error.ts'
import { CancelledError, OutcomeUnknownError, UnavailableError } from '../../../errors/errors.ts'
import type { HttpClientResponse, HttpRequest, Network } from '../../network.ts'
import { allowedIdleMs, defaultIdleMs, idleMsLeft } from './idle-time.ts'

/** The most bytes to discard of an unwanted body. If the server sends more, the connection is closed. */
const drainedBytesMax = 65_536

const pooling = { keepAlive: true, timeout: defaultIdleMs }

/** Node's agent only shortens its timeout for a server's `Keep-Alive`. Its listener runs first, and has pooled the socket. */
function keepAsAllowed(response: http.IncomingMessage): void {
  const allowedMs = allowedIdleMs(response)
  if (allowedMs <= defaultIdleMs) return
  const { socket } = response
  const respondedMs = performance.now()
  socket.once('free', () => socket.setTimeout(idleMsLeft(allowedMs, respondedMs)))
}

/** @param onSocket gets each socket, so that it can be closed with the runtime. */
export function httpClient(onSocket: (socket: Socket) => void): Network['request'] {
  const plain = new http.Agent(pooling)
  const secure = new https.Agent(pooling)
  return (request) =>
    httpRequest(request, request.url.startsWith('https:') ? secure : plain, onSocket)
}

function httpRequest(
  request: HttpRequest,
  pool: http.Agent,
  onSocket: (socket: Socket) => void,
): Promise<HttpClientResponse> {
  const { signal, timeoutMs, url, answerBytesMax } = request
  return new Promise((resolve, reject) => {
    // Errors name only the origin, because the path of a webhook is often its secret.
    const target = new URL(url)
    const { origin } = target
    if (signal?.aborted) {
      return reject(
        new CancelledError(`the request to ${origin} was not sent`, { cause: signal.reason }),
      )
    }
    const outgoing = startRequest(request, target, pool)
    let hasEnded = false
    const isConnected = watchConnect(outgoing, url, onSocket)
    const fail = (cause: unknown): void => {
      const message = `${origin}: ${errorMessage(cause)}`
      reject(
        isConnected()
          ? new OutcomeUnknownError(`no answer from ${message}`, { cause })
          : new UnavailableError(`no connection to ${message}`, { cause }),
      )
      outgoing.destroy()
    }
    const abort = (): void => fail(signal?.reason)
    const timer = setTimeout(() => fail(new Error(`waited ${timeoutMs} ms`)), timeoutMs)
    signal?.addEventListener('abort', abort, { once: true })
    outgoing.on('error', fail)
    outgoing.once('close', () => {
      clearTimeout(timer)
      signal?.removeEventListener('abort', abort)
      // A body that ends with the connection is delivered after this event.
      if (!hasEnded) setImmediate(() => fail(new Error('the connection was closed')))
    })
    outgoing.once('response', (response) => {
      keepAsAllowed(response)
      const status = response.statusCode ?? 0
      // Node joins the values of every other header.
      const cookies = response.headers['set-cookie']
      const headers = (
        cookies ? { ...response.headers, 'set-cookie': String(cookies) } : response.headers
      ) as HttpClientResponse['headers']
      const parts: Uint8Array[] = []
      const resolveWithBody = (): void => resolve({ status, headers, body: Buffer.concat(parts) })
      let bytes = 0
      response.on('data', (part: Uint8Array) => {
        if (answerBytesMax !== undefined) parts.push(part)
        bytes += part.length
        if (bytes <= (answerBytesMax ?? drainedBytesMax)) return
        resolveWithBody()
        outgoing.destroy()
      })
      response.on('error', () => {}) // the request closes, too
      if (answerBytesMax === undefined) resolve({ status, headers })
      response.once('end', () => {
        hasEnded = true
        resolveWithBody()
      })
    })
    outgoing.end(request.body)
  })
}

function startRequest(
  { address, method, headers, body = '', keepAlive }: HttpRequest,
  url: URL,
  pool: http.Agent,
): ClientRequest {
  const isPinned = address !== url.hostname
  const family = isPinned ? isIP(address) : 0
  // This `lookup` returns the given address, so Node does not resolve the host again.
  const lookup: LookupFunction = (_name, options, callback) =>
    options.all ? callback(null, [{ address, family }]) : callback(null, address, family)
  const { request } = url.protocol === 'https:' ? https : http
  // Node copies the options several times, which costs far more if they come from a URL.
  const { hostname, port, pathname, search, username, password } = url
  const options: http.RequestOptions = {
    host: hostname.startsWith('[') ? hostname.slice(1, -1) : hostname,
    port,
    path: pathname + search,
    method,
    // A pooled connection might lead to another address.
    agent: keepAlive && !isPinned ? pool : false,
    headers: Object.assign({}, headers, { 'content-length': String(Buffer.byteLength(body)) }),
  }
  if (isPinned) options.lookup = lookup
  return username || password ? request(url, options) : request(options)
}

/**
 * @returns a function that tells whether anything can have been sent. With TLS, that is only after the certificate was
 * verified.
 */
function watchConnect(
  outgoing: ClientRequest,
  url: string,
  onSocket: (socket: Socket) => void,
): () => boolean {
  let isConnected = false
  outgoing.once('socket', (socket) => {
    isConnected = outgoing.reusedSocket
    if (isConnected) return
    onSocket(socket)
    socket.once(url.startsWith('https:') ? 'secureConnect' : 'connect', () => {
      isConnected = true
    })
  })
  return () => isConnected
}
