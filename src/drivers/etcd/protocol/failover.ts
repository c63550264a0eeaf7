/**
 * Failover between etcd servers. All calls and streams use one server, and move together when it stops responding. A frozen
 * server keeps its streams open, so the client probes it while there are streams.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import {
  ClosedError,
  ConfigurationError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../errors.ts'
import type { Timer, Timers } from '../../../runtime/clock.ts'
import type { Outage } from '../../../runtime/lifecycle/outage.ts'
import type { Credentials } from '../../shared/credentials.ts'
import type { Gateway } from './gateway.ts'
import type { Refusal } from './refusals.ts'
import type { Question, Reply } from './transport.ts'

export interface Call extends Pick<Question, 'method' | 'body'> {
  readonly timeoutMs?: number
  /** Whether the call is safe to retry. */
  readonly repeatable?: boolean
}

export interface Failover {
  readonly gateway: Gateway
  readonly serversCount: number
  isClosed(): boolean
  /** The server in use. `moves` increases with each failover. */
  present(): { readonly server: URL; readonly moves: number }
  /** Switches to the next server, unless another caller has already done so. */
  moveFrom(moves: number): void
  /**
   * Registers a stream.
   * @returns A function to call when the stream ends.
   */
  streaming(dead: () => void): () => void
  /** The authentication token, if a user is configured. */
  token(): Promise<string | undefined>
  /** The next request logs in again, unless that has happened since this token was issued. */
  forgetToken(token: string | undefined): void
  ask(call: Call): Promise<object>
  close(): void
}

/** Longer than a change of leader takes with etcd's own settings. */
export const answerWithinMs = 4_000
/** While streams are open, the client probes a server that has not replied for this long. */
const silentMsMax = 2_500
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
  let answers = 0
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
    for (const dead of [...streams]) dead()
  }

  function token(): Promise<string | undefined> {
    if (user === undefined) return Promise.resolve(undefined)
    const call: Call = {
      method: 'auth/authenticate',
      body: { name: user, password },
      repeatable: true,
    }
    if (login === undefined) isLoggedIn = false
    login ??= ask(call, false).then(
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

  async function ask(call: Call, withToken: boolean): Promise<object> {
    const { method, body, timeoutMs = answerWithinMs, repeatable = false } = call
    for (let tries = 1, logins = 0; ; ) {
      if (isClosed) throw new ClosedError('the etcd client was closed')
      const from = moves
      const known = withToken ? await token() : undefined
      const question = { server: serverAt(from), method, body, token: known, timeoutMs }
      const answer = await (withToken ? gateway.ask(question) : askForToken(gateway, question))
      if ('json' in answer) {
        answers += 1
        if (method === denied || method.startsWith('kv/')) denied = undefined
        if (denied === undefined) outage.recovered()
        return answer.json
      }
      if (answer.elsewhere) moveFrom(from)
      if (answer.login && withToken && user !== undefined && logins < loginsMax) {
        forgetToken(known)
        logins += 1
      } else if (tries < servers.length && mayRepeat(answer, repeatable)) {
        tries += 1
      } else {
        const isDenied = answer.error instanceof ConfigurationError
        if (isDenied) denied = method
        if (answer.elsewhere || isDenied) outage.failed(answer.error)
        throw answer.error
      }
    }
  }

  function probeLater(): void {
    if (probe !== undefined || streams.size === 0 || isClosed) return
    const before = answers
    const look = async (): Promise<void> => {
      const from = moves
      if (answers === before) {
        const question = { server: serverAt(from), method: 'maintenance/status', body: {} } as const
        const known = await token().catch(() => undefined) // `send` has reported it
        const answer = await gateway.ask({ ...question, token: known, timeoutMs: answerWithinMs })
        if ('error' in answer && answer.elsewhere) {
          outage.failed(answer.error)
          moveFrom(from)
        } else if (denied === undefined) outage.recovered()
      }
      probe = undefined
      probeLater()
    }
    probe = timers.schedule(silentMsMax, () => void look(), { background: true })
  }

  return {
    gateway,
    serversCount: servers.length,
    isClosed: () => isClosed,
    present: () => ({ server: serverAt(moves), moves }),
    moveFrom,
    streaming(dead) {
      streams.add(dead)
      probeLater()
      return () => void streams.delete(dead)
    },
    token,
    forgetToken,
    ask: (call) => ask(call, true),
    close() {
      isClosed = true
      probe?.cancel()
      for (const dead of [...streams]) dead()
      gateway.close()
    },
  }
}

/** etcd 3.4 takes the basic authentication of a URL for an invalid token, even in a login. */
async function askForToken(gateway: Gateway, question: Question): Promise<Reply> {
  const answer = await gateway.ask(question)
  if ('json' in answer || !answer.login || question.server.username === '') return answer
  const server = Object.assign(new URL(question.server), { username: '', password: '' })
  return gateway.ask({ ...question, server })
}

const mayRepeat = ({ error, elsewhere }: Refusal, repeatable: boolean): boolean =>
  elsewhere === true && (repeatable || error.outcome !== 'unknown')
