/**
 * etcd's JSON gateway over HTTP/1.1, which also passes ordinary proxies.
 */
import { Agent as HttpAgent, type IncomingMessage, request } from 'node:http'
import { Agent as HttpsAgent, request as secureRequest } from 'node:https'
import type { TLSSocket } from 'node:tls'
import { watchServerCertificate } from '../../../core/runtime/nodejs/tls/certificates.ts'
import { classifyGrpcError, classifyHttpError } from './errors.ts'
import {
  type Attempt,
  type EtcdRequest,
  type Reply,
  replyBytesMax,
  requireReplySize,
  type Transport,
} from './transport.ts'

/** Connections for calls to one server; more calls wait for one of them. Streams have their own. */
const connectionsMax = 64

export function jsonTransport(): Transport {
  const pool = { keepAlive: true, maxSockets: connectionsMax, scheduling: 'lifo' } as const
  const plain = { calls: new HttpAgent(pool), streams: new HttpAgent() }
  const secure = { calls: new HttpsAgent(pool), streams: new HttpsAgent() }

  function send(
    { server, method, body, token }: EtcdRequest,
    attempt: Attempt,
    kind: 'calls' | 'streams',
  ): Promise<IncomingMessage> {
    const { signal, tls } = attempt
    const text = JSON.stringify(body)
    const isSecure = server.protocol === 'https:'
    const headers = {
      'content-type': 'application/json',
      'content-length': Buffer.byteLength(text),
      // A server that has lost its majority says so at once, and ends its streams.
      'grpc-metadata-hasleader': 'true',
      ...(token !== undefined && { authorization: token }),
    }
    const options = { method: 'POST', headers, ...tls }
    const url = new URL(`v3/${method}`, server)
    const sent = isSecure
      ? secureRequest(url, { ...options, agent: secure[kind] })
      : request(url, { ...options, agent: plain[kind] })
    sent.on('socket', (socket) => {
      socket.setKeepAlive(true, 10_000)
      if (isSecure && socket.connecting)
        attempt.problem = watchServerCertificate(socket as TLSSocket)
      if (!socket.connecting) attempt.hasLeft = true
      else socket.once(isSecure ? 'secureConnect' : 'connect', () => (attempt.hasLeft = true))
    })
    signal.addEventListener('abort', () => sent.destroy(signal.reason), { once: true })
    return new Promise((resolve, reject) => {
      sent.on('response', resolve).on('error', reject).end(text)
    })
  }

  return {
    async call(etcdRequest, attempt) {
      const response = await send(etcdRequest, attempt, 'calls')
      requireReplySize(Number(response.headers['content-length'] ?? 0))
      const text = await readText(response)
      // A renewal is a stream, of which only the first line matters.
      const [first = ''] = etcdRequest.method === 'lease/keepalive' ? text.split('\n', 1) : [text]
      return parseReply(response.statusCode ?? 0, first)
    },

    async *stream(etcdRequest, attempt) {
      const response = await send(etcdRequest, attempt, 'streams')
      const { statusCode = 0 } = response
      if (statusCode !== 200) yield parseReply(statusCode, await readText(response))
      else for await (const line of readLines(response)) yield parseReply(statusCode, line)
    },

    close() {
      for (const { calls, streams } of [plain, secure]) {
        calls.destroy()
        streams.destroy()
      }
    },
  }
}

// Reads the responses of etcd's JSON gateway, and of proxies in front of it.
//
//                  etcd 3.4 and 3.5                    etcd 3.6
//     call         { error: TEXT, code }               { message, code }
//     stream       { error: { message, grpc_code } }   { error: { message, code } }

type Json = Readonly<Record<string, unknown>>
type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>

const isObject = (value: unknown): value is Json =>
  typeof value === 'object' && value !== null && !Array.isArray(value)

function parseObject(text: string): Json | undefined {
  try {
    const json: unknown = JSON.parse(text)
    return isObject(json) ? json : undefined
  } catch {
    return undefined // the caller reports the text
  }
}

/** @param text the body of a call, or one line of a stream. @throws if a success is not a message of etcd. */
export function parseReply(status: number, text: string): Reply {
  const json = parseObject(text) ?? {}
  const failure = isObject(json.error) ? json.error : json
  const code = failure.grpc_code ?? failure.code
  const message = failure.message ?? failure.error
  // A proxy's JSON may have an HTTP status as its code.
  if (typeof code === 'number' && code <= 16 && typeof message === 'string') {
    return classifyGrpcError(code, message)
  }
  if (status !== 200) return classifyHttpError(status, text)
  const result = isObject(json.result) ? json.result : json
  if (isObject(result.header)) return { json: result }
  throw new TypeError('its reply is not a message of etcd')
}

/** @throws if there are more than `bytesMax` bytes. */
export async function readText(chunks: Chunks, bytesMax: number = replyBytesMax): Promise<string> {
  const parts: Uint8Array[] = []
  let length = 0
  for await (const chunk of chunks) {
    length += chunk.length
    requireReplySize(length, bytesMax)
    parts.push(chunk)
  }
  return Buffer.concat(parts).toString()
}

/** The last line needs no line feed. @throws if a line has more than `bytesMax` bytes. */
export async function* readLines(
  chunks: Chunks,
  bytesMax: number = replyBytesMax,
): AsyncGenerator<string, void> {
  let parts: Uint8Array[] = []
  let length = 0
  for await (const chunk of chunks) {
    for (let start = 0; start < chunk.length;) {
      const end = chunk.indexOf(10, start)
      const part = chunk.subarray(start, end < 0 ? chunk.length : end)
      parts.push(part)
      length += part.length
      requireReplySize(length, bytesMax)
      if (end < 0) break
      if (length > 0) yield Buffer.concat(parts).toString()
      parts = []
      length = 0
      start = end + 1
    }
  }
  if (length > 0) yield Buffer.concat(parts).toString()
}
