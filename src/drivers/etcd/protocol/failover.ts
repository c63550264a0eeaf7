/**
 * Failover between etcd servers. All calls and streams use one server, and move together when it stops responding. A frozen
 * server keeps its streams open, so the client probes it while there are streams.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  ClosedError,
  ConfigurationError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { Timer, Timers } from '../../../core/runtime/clock.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import type { Credentials } from '../../shared/credentials.ts'
import type { EtcdFailure } from './errors.ts'
import type { Gateway } from './gateway.ts'
import type { EtcdRequest, Reply } from './transport.ts'

export interface Call extends Pick<EtcdRequest, 'method' | 'body'> {
  readonly timeoutMs?: number
  /** Whether the call is safe to retry. */
  readonly repeatable?: boolean
}

export interface Failover {
  readonly gateway: Gateway
  readonly serversCount: number
  isClosed(): boolean
  /** The server in use. `moves` increases with each failover. */
  current(): { readonly server: URL; readonly moves: number }
  /** Switches to the next server, unless another caller has already done so. */
  moveFrom(moves: number): void
  /**
   * Registers a stream.
   * @returns A function to call when the stream ends.
   */
  trackStream(onFailover: () => void): () => void
  /** The authentication token, if a user is configured. */
  token(): Promise<string | undefined>
  /** The next request logs in again, unless that has happened since this token was issued. */
  forgetToken(token: string | undefined): void
  request(call: Call): Promise<object>
  close(): void
}

/** Longer than a change of leader takes with etcd's own settings. */
export const responseTimeoutMs = 4_000
/** While streams are open, the client probes a server that has not replied for this long. */
const probeAfterMs = 2_500
const loginsMax = 2

/** @param first The index of the first server to use, which spreads clients over the servers. */
export function failover(
  timers: Timers,
  first: number,
  gateway: Gateway,
  servers: readonly URL[],
  { user, password, outage }: Credentials & { readonly outage: Outage },
): Failover {
  let moves = first
  let isClosed = false
  let replyCount = 0
  let login: Promise<string | undefined> | undefined
  let issued: string | undefined
  let isLoggedIn = false
  /** The method that was last denied. Calls that need no permission still succeed, and must not end the reported outage. */
  let denied: Call['method'] | undefined
  let probe: Timer | undefined
  const streams = new Set<() => void>()
  const serverAt = (move: number): URL => servers[move % servers.length] as URL

  function moveFrom(from: number): void {
    if (from !== moves) return
    moves += 1
    login = undefined
    for (const onFailover of [...streams]) onFailover()
  }

  function token(): Promise<string | undefined> {
    if (user === undefined) return Promise.resolve(undefined)
    const call: Call = {
      method: 'auth/authenticate',
      body: { name: user, password },
      repeatable: true,
    }
    if (login === undefined) isLoggedIn = false
    login ??= send(call, false).then(
      (json) => {
        issued = (json as { token?: string }).token
        isLoggedIn = true
        return issued
      },
      (error: unknown) => {
        login = undefined
        if (/is not enabled/.test(errorMessage(error))) return undefined // authentication is disabled
        if (!(error instanceof OutcomeUnknownError)) throw error
        // The request that needs the token has not been sent.
        throw new UnavailableError(`cannot log in: ${error.message}`, { cause: error })
      },
    )
    return login
  }

  function forgetToken(old: string | undefined): void {
    if (isLoggedIn && old === issued) login = undefined
  }

  async function send(call: Call, withToken: boolean): Promise<object> {
    const { method, body, timeoutMs = responseTimeoutMs, repeatable = false } = call
    for (let tries = 1, logins = 0; ; ) {
      if (isClosed) throw new ClosedError('the etcd client was closed')
      const from = moves
      const authToken = withToken ? await token() : undefined
      const request = { server: serverAt(from), method, body, token: authToken, timeoutMs }
      const reply = await (withToken ? gateway.request(request) : requestToken(gateway, request))
      if ('json' in reply) {
        replyCount += 1
        if (method === denied || method.startsWith('kv/')) denied = undefined
        if (denied === undefined) outage.recovered()
        return reply.json
      }
      if (reply.elsewhere) moveFrom(from)
      if (reply.login && withToken && user !== undefined && logins < loginsMax) {
        forgetToken(authToken)
        logins += 1
      } else if (tries < servers.length && mayRetry(reply, repeatable)) {
        tries += 1
      } else {
        const isDenied = reply.error instanceof ConfigurationError
        if (isDenied) denied = method
        if (reply.elsewhere || isDenied) outage.failed(reply.error)
        throw reply.error
      }
    }
  }

  function probeLater(): void {
    if (probe !== undefined || streams.size === 0 || isClosed) return
    const before = replyCount
    const checkHealth = async (): Promise<void> => {
      const from = moves
      if (replyCount === before) {
        const request = { server: serverAt(from), method: 'maintenance/status', body: {} } as const
        const authToken = await token().catch(() => undefined) // `send` has reported it
        const reply = await gateway.request({
          ...request,
          token: authToken,
          timeoutMs: responseTimeoutMs,
        })
        if ('error' in reply && reply.elsewhere) {
          outage.failed(reply.error)
          moveFrom(from)
        } else if (denied === undefined) outage.recovered()
      }
      probe = undefined
      probeLater()
    }
    probe = timers.schedule(probeAfterMs, () => void checkHealth(), { background: true })
  }

  return {
    gateway,
    serversCount: servers.length,
    isClosed: () => isClosed,
    current: () => ({ server: serverAt(moves), moves }),
    moveFrom,
    trackStream(onFailover) {
      streams.add(onFailover)
      probeLater()
      return () => void streams.delete(onFailover)
    },
    token,
    forgetToken,
    request: (call) => send(call, true),
    close() {
      isClosed = true
      probe?.cancel()
      for (const onFailover of [...streams]) onFailover()
      gateway.close()
    },
  }
}

/** etcd 3.4 takes the basic authentication of a URL for an invalid token, even in a login. */
async function requestToken(gateway: Gateway, request: EtcdRequest): Promise<Reply> {
  const reply = await gateway.request(request)
  if ('json' in reply || !reply.login || request.server.username === '') return reply
  const server = Object.assign(new URL(request.server), { username: '', password: '' })
  return gateway.request({ ...request, server })
}

const mayRetry = ({ error, elsewhere }: EtcdFailure, repeatable: boolean): boolean =>
  elsewhere === true && (repeatable || error.outcome !== 'unknown')
