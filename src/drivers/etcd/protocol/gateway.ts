/**
 * HTTP client for the JSON gateway of one etcd server: a request that is answered, or a stream of lines. It knows whether
 * a request that failed had left.
 */

import { type ClientRequest, Agent as HttpAgent, type IncomingMessage, request } from 'node:http'
import { Agent as HttpsAgent, request as secureRequest } from 'node:https'
import type { TLSSocket } from 'node:tls'
import { errorMessage } from '../../../errors/describe-error.ts'
import { OutcomeUnknownError, UnavailableError } from '../../../errors.ts'
import type { Timers } from '../../../runtime/clock.ts'
import { serverProblem, validityCheck } from '../../../runtime/nodejs/tls/certificates.ts'
import { loadTls } from '../../../runtime/tls/credentials.ts'
import type { Credentials } from '../../shared/credentials.ts'
import { type Refusal, refusalOf } from './refusals.ts'

export interface Question {
  readonly server: URL
  /** `kv/txn` */
  readonly method: string
  readonly body: object
  readonly token: string | undefined
  readonly timeoutMs: number
}

export interface Gateway {
  /** @returns the JSON, or why there is none. Never throws. */
  ask(question: Question): Promise<{ readonly json: object } | Refusal>
  /** The lines of a stream, until `signal` aborts. `timeoutMs` is for the first of them. */
  stream(question: Question, signal: AbortSignal): AsyncGenerator<StreamLine, void>
  close(): void
}

export interface StreamLine {
  readonly result?: object
  readonly error?: { readonly grpc_code?: number; readonly message?: string }
}

/** Connections for calls to one server; more calls wait for one of them. Streams have their own. */
const connectionsMax = 64

interface Sent {
  readonly request: ClientRequest
  hasLeft(): boolean
  /** Why the certificate of the server was refused. */
  problem(): string | undefined
}

export function gateway(timers: Timers, credentials: Credentials): Gateway {
  const pool = { keepAlive: true, maxSockets: connectionsMax, scheduling: 'lifo' } as const
  const plain = { calls: new HttpAgent(pool), streams: new HttpAgent() }
  const secure = { calls: new HttpsAgent(pool), streams: new HttpsAgent() }
  const requireValid = validityCheck()

  async function send(question: Question, kind: 'calls' | 'streams'): Promise<Sent> {
    const { server, method, body, token } = question
    const text = JSON.stringify(body)
    const isSecure = server.protocol === 'https:'
    const tls = credentials.tls && (await loadTls(credentials.tls, 'server'))
    if (tls !== undefined) requireValid(tls)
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
    let hasLeft = false
    let problem: Sent['problem'] | undefined
    sent.on('socket', (socket) => {
      socket.setKeepAlive(true, 10_000)
      if (isSecure && socket.connecting) problem = serverProblem(socket as TLSSocket)
      if (!socket.connecting) hasLeft = true
      else socket.once(isSecure ? 'secureConnect' : 'connect', () => (hasLeft = true))
    })
    sent.end(text)
    return { request: sent, hasLeft: () => hasLeft, problem: () => problem?.() }
  }

  return {
    async ask(question) {
      let sent: Sent | undefined
      const timer = timers.schedule(question.timeoutMs, () => {
        sent?.request.destroy(new Error(`no answer within ${question.timeoutMs} ms`))
      })
      try {
        sent = await send(question, 'calls')
        const response = await responseTo(sent.request)
        const text = await textOf(response)
        const json = JSON.parse(text) as { code?: number; error?: string }
        if (response.statusCode === 200) return { json }
        return refusalOf(json.code, String(json.error))
      } catch (cause) {
        return lostOf(question, sent, cause)
      } finally {
        timer.cancel()
      }
    },

    async *stream(question, signal) {
      const sent = await send(question, 'streams')
      const end = (): void => void sent.request.destroy(new Error('the stream was ended'))
      signal.addEventListener('abort', end, { once: true })
      const timer = timers.schedule(question.timeoutMs, end, { background: true })
      try {
        if (signal.aborted) end()
        for await (const line of linesOf(await responseTo(sent.request))) {
          timer.cancel()
          yield JSON.parse(line) as StreamLine
        }
      } catch (cause) {
        if (!signal.aborted) throw lostOf(question, sent, cause).error
      } finally {
        timer.cancel()
        signal.removeEventListener('abort', end)
        end()
      }
    },

    close() {
      for (const agent of [plain, secure].flatMap(({ calls, streams }) => [calls, streams])) {
        agent.destroy()
      }
    },
  }
}

function lostOf({ server }: Question, sent: Sent | undefined, cause: unknown): Refusal {
  const { outcome } = cause as { outcome?: string }
  if (outcome === 'invalid') return { error: cause as Refusal['error'] } // the certificates
  const words = `etcd at ${server.host}`
  const why = sent?.problem() ?? errorMessage(cause)
  const error =
    sent?.hasLeft() && !isCertificateAlert(cause)
      ? new OutcomeUnknownError(`${words} did not answer`, { cause })
      : new UnavailableError(`${words} could not be reached: ${why}`, { cause })
  return { error, elsewhere: true }
}

/** In TLS 1.3 a server refuses our certificate after the request has left, but before it reads any of it. */
function isCertificateAlert(cause: unknown): boolean {
  const { code } = cause as { code?: unknown }
  return /^ERR_SSL_.*_ALERT_(.*CERTIFICATE|UNKNOWN_CA)/.test(String(code))
}

function responseTo(sent: ClientRequest): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    sent.on('response', resolve)
    sent.on('error', reject)
  })
}

async function textOf(response: IncomingMessage): Promise<string> {
  const chunks: Buffer[] = []
  for await (const chunk of response) chunks.push(chunk as Buffer)
  return Buffer.concat(chunks).toString()
}

async function* linesOf(response: IncomingMessage): AsyncGenerator<string> {
  response.setEncoding('utf8')
  let rest = ''
  for await (const chunk of response) {
    const lines = (rest + String(chunk)).split('\n')
    rest = lines.pop() ?? ''
    for (const line of lines) if (line !== '') yield line
  }
}
