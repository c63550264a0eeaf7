/**
 * etcd's JSON gateway over HTTP/1.1, which also passes ordinary proxies.
 */
import { Agent as HttpAgent, type IncomingMessage, request } from 'node:http'
import { Agent as HttpsAgent, request as secureRequest } from 'node:https'
import type { TLSSocket } from 'node:tls'
import { watchServerCertificate } from '../../../core/runtime/nodejs/tls/certificates.ts'
import { parseReply, readLines, readText } from './json-replies.ts'
import { type Attempt, type EtcdRequest, requireReplySize, type Transport } from './transport.ts'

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
