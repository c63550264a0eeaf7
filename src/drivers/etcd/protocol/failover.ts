/**
 * Failover between etcd servers. All calls and streams use one server, and move together when it stops responding. A frozen
 * server keeps its streams open, so the client probes it while there are streams.
 *
 * `#moves` identifies the server in use. A caller remembers it before a request, and passes it to `moveFrom` after a
 * failure, so that many failures at one server cause only one failover. A failover ends all streams and discards the
 * login.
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

/** Longer than a change of leader takes with etcd's own settings. */
export const responseTimeoutMs = 4_000
/** While streams are open, the client probes a server that has not replied for this long. */
const probeAfterMs = 2_500
const loginsMax = 2

export class Failover {
  readonly gateway: Gateway
  readonly serversCount: number
  readonly #timers: Timers
  readonly #servers: readonly URL[]
  readonly #user: string | undefined
  readonly #password: string | undefined
  readonly #outage: Outage
  /** The number of failovers, counted from the index of the first server. */
  #moves: number
  #isClosed = false
  #replyCount = 0
  /** The login that all requests share, while it is in flight and after it has succeeded. */
  #login: Promise<string | undefined> | undefined
  /** The token of the last login. */
  #issued: string | undefined
  /** `false` while a login is in flight, so that a request that fails with the old token does not discard the new one. */
  #isLoggedIn = false
  /** The method that was last denied. Calls that need no permission still succeed, and must not end the reported outage. */
  #denied: Call['method'] | undefined
  #probe: Timer | undefined
  readonly #streams = new Set<() => void>()

  /** @param first The index of the first server to use, which spreads clients over the servers. */
  constructor(
    timers: Timers,
    first: number,
    gateway: Gateway,
    servers: readonly URL[],
    { user, password, outage }: Credentials & { readonly outage: Outage },
  ) {
    this.#timers = timers
    this.#servers = servers
    this.#user = user
    this.#password = password
    this.#outage = outage
    this.#moves = first
    this.gateway = gateway
    this.serversCount = servers.length
  }

  isClosed(): boolean {
    return this.#isClosed
  }

  /** The server in use. `moves` increases with each failover. */
  current(): { readonly server: URL; readonly moves: number } {
    return { server: this.#serverAt(this.#moves), moves: this.#moves }
  }

  /** Switches to the next server, unless another caller has already done so. */
  moveFrom(from: number): void {
    if (from !== this.#moves) return
    this.#moves += 1
    this.#login = undefined
    for (const onFailover of [...this.#streams]) onFailover()
  }

  /**
   * Registers a stream.
   * @returns A function to call when the stream ends.
   */
  trackStream(onFailover: () => void): () => void {
    this.#streams.add(onFailover)
    this.#probeLater()
    return () => void this.#streams.delete(onFailover)
  }

  /** The authentication token, if a user is configured. */
  token(): Promise<string | undefined> {
    if (this.#user === undefined) return Promise.resolve(undefined)
    const call: Call = {
      method: 'auth/authenticate',
      body: { name: this.#user, password: this.#password },
      repeatable: true,
    }
    if (this.#login === undefined) this.#isLoggedIn = false
    this.#login ??= this.#send(call, false).then(
      (json) => {
        this.#issued = (json as { token?: string }).token
        this.#isLoggedIn = true
        return this.#issued
      },
      (error: unknown) => {
        this.#login = undefined
        if (/is not enabled/.test(errorMessage(error))) return undefined // authentication is disabled
        if (!(error instanceof OutcomeUnknownError)) throw error
        // The request that needs the token has not been sent.
        throw new UnavailableError(`cannot log in: ${error.message}`, { cause: error })
      },
    )
    return this.#login
  }

  /** The next request logs in again, unless that has happened since this token was issued. */
  forgetToken(old: string | undefined): void {
    if (this.#isLoggedIn && old === this.#issued) this.#login = undefined
  }

  request(call: Call): Promise<object> {
    return this.#send(call, true)
  }

  close(): void {
    this.#isClosed = true
    this.#probe?.cancel()
    for (const onFailover of [...this.#streams]) onFailover()
    this.gateway.close()
  }

  #serverAt(move: number): URL {
    return this.#servers[move % this.#servers.length] as URL
  }

  /** Sends a call. It logs in again after a stale token, and tries the other servers if the call is safe to repeat. */
  async #send(call: Call, withToken: boolean): Promise<object> {
    const { method, body, timeoutMs = responseTimeoutMs, repeatable = false } = call
    let tries = 1
    let logins = 0
    for (;;) {
      if (this.#isClosed) throw new ClosedError('the etcd client was closed')
      const from = this.#moves
      const token = withToken ? await this.token() : undefined
      const request = { server: this.#serverAt(from), method, body, token, timeoutMs }
      const reply = await (withToken
        ? this.gateway.request(request)
        : requestToken(this.gateway, request))
      if ('json' in reply) {
        this.#onReply(method)
        return reply.json
      }
      if (reply.elsewhere) this.moveFrom(from)

      const hasStaleToken = reply.login && withToken && this.#user !== undefined
      if (hasStaleToken && logins < loginsMax) {
        this.forgetToken(token)
        logins += 1
        continue
      }
      if (tries < this.#servers.length && mayRetry(reply, repeatable)) {
        tries += 1
        continue
      }
      const isDenied = reply.error instanceof ConfigurationError
      if (isDenied) this.#denied = method
      if (reply.elsewhere || isDenied) this.#outage.failed(reply.error)
      throw reply.error
    }
  }

  #onReply(method: Call['method']): void {
    this.#replyCount += 1
    if (method === this.#denied || method.startsWith('kv/')) this.#denied = undefined
    if (this.#denied === undefined) this.#outage.recovered()
  }

  #probeLater(): void {
    if (this.#probe !== undefined || this.#streams.size === 0 || this.#isClosed) return
    const repliesBefore = this.#replyCount
    const probeIfSilent = async (): Promise<void> => {
      if (this.#replyCount === repliesBefore) await this.#checkHealth()
      this.#probe = undefined
      this.#probeLater()
    }
    this.#probe = this.#timers.schedule(probeAfterMs, () => void probeIfSilent(), {
      background: true,
    })
  }

  async #checkHealth(): Promise<void> {
    const { server, moves } = this.current()
    const token = await this.token().catch(() => undefined) // `#send` has reported it
    const method = 'maintenance/status'
    const reply = await this.gateway.request({
      server,
      method,
      body: {},
      token,
      timeoutMs: responseTimeoutMs,
    })
    if ('error' in reply && reply.elsewhere) {
      this.#outage.failed(reply.error)
      this.moveFrom(moves)
    } else if (this.#denied === undefined) this.#outage.recovered()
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
