/**
 * etcd over gRPC, for servers whose JSON gateway is off or refuses the client's certificate. One HTTP/2 connection to each.
 */
import { once } from 'node:events'
import { type ClientHttp2Session, connect, constants, type IncomingHttpHeaders } from 'node:http2'
import type { TLSSocket } from 'node:tls'
import { watchServerCertificate } from '../../../core/runtime/nodejs/tls/certificates.ts'
import type { Tls } from '../../shared/credentials.ts'
import { classifyGrpcError } from './errors.ts'
import { grpcMethods } from './grpc-messages.ts'
import { encodeFrame, readMessages } from './protobuf.ts'
import type { Attempt, EtcdRequest, Reply, Transport } from './transport.ts'

interface Channel {
  readonly session: ClientHttp2Session
  readonly tls: Partial<Tls> | undefined
  readonly problem: Attempt['problem']
  /** Only open requests keep the process alive. */
  requests: number
}

export function grpcTransport(): Transport {
  const current = new Map<string, Channel>()
  const sessions = new Set<ClientHttp2Session>()

  function channelTo({ origin, protocol }: URL, tls: Partial<Tls> | undefined): Channel {
    const cached = current.get(origin)
    const isOpen = cached !== undefined && !cached.session.closed && !cached.session.destroyed
    if (isOpen && cached.tls?.cert === tls?.cert && cached.tls?.ca === tls?.ca) return cached
    cached?.session.close()
    const session = connect(origin, { ...tls })
    session.setMaxListeners(0) // each request waits for the connection
    session.on('error', () => {}) // each of its requests fails with the error
    session.on('close', () => sessions.delete(session))
    sessions.add(session)
    const problem =
      protocol === 'https:' ? watchServerCertificate(session.socket as TLSSocket) : undefined
    const channel = { session, tls, problem, requests: 0 }
    current.set(origin, channel)
    return channel
  }

  async function* stream(request: EtcdRequest, attempt: Attempt): AsyncGenerator<Reply, void> {
    const channel = channelTo(request.server, attempt.tls)
    const { session } = channel
    channel.requests += 1
    session.ref()
    try {
      attempt.problem = channel.problem
      if (session.connecting) await once(session, 'connect', { signal: attempt.signal })
      yield* exchange(session, request, attempt)
    } finally {
      channel.requests -= 1
      if (channel.requests === 0) session.unref()
      if (channel.requests === 0 && (session.closed || session.connecting)) session.destroy()
    }
  }

  return {
    stream,
    async call(request, attempt) {
      // After a timeout the connection may be dead without a sign, so later requests get a new one.
      const { session } = channelTo(request.server, attempt.tls)
      attempt.signal.addEventListener('abort', () => session.close(), { once: true })
      let first: Reply | undefined
      for await (const reply of stream(request, attempt)) first ??= reply
      if (first === undefined) throw new TypeError('its reply has no message')
      return first
    },
    close() {
      for (const session of sessions) session.destroy()
    },
  }
}

async function* exchange(
  session: ClientHttp2Session,
  { method, body, token }: EtcdRequest,
  attempt: Attempt,
): AsyncGenerator<Reply, void> {
  const [path, requestType, responseType] = grpcMethods[method]
  const frame = encodeFrame(requestType, body)
  const headers = {
    ':method': 'POST',
    ':path': `/etcdserverpb.${path}`,
    'content-type': 'application/grpc',
    te: 'trailers',
    hasleader: 'true',
    ...(token !== undefined && { token }),
  }
  const request = session.request(headers, { signal: attempt.signal })
  request.on('error', () => {}) // the loop below throws it, and after the loop the reply is complete
  attempt.hasLeft = true
  // A failure without a message has its status in the headers.
  let lastHeaders: IncomingHttpHeaders = {}
  const onHeaders = (received: IncomingHttpHeaders): void => {
    lastHeaders = received
  }
  request.on('response', onHeaders).on('trailers', onHeaders).end(frame)
  try {
    for await (const json of readMessages(request, responseType)) yield { json }
  } catch (error) {
    if (request.rstCode === constants.NGHTTP2_REFUSED_STREAM) attempt.hasLeft = false
    // A server that refuses a request before its end may reset the stream after the status.
    if (Number(lastHeaders['grpc-status'] ?? 0) === 0) throw error
  }
  const { 'grpc-status': status, 'grpc-message': message = '' } = lastHeaders
  if (status === undefined) throw new TypeError('its reply has no gRPC status')
  if (status !== '0') yield classifyGrpcError(Number(status), `${message}`)
}
