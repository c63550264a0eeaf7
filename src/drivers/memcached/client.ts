/**
 * memcached client for the meta commands, which can delete an item only if it is still the one that was read. It connects
 * to one server and logs in, and does so again when the connection has ended.
 *
 * Ours, because no client on npm can serve a lock: `memjs` has no compare-and-set, `memcache` drops the ids that it needs,
 * and `memcached` runs the program `ping` when a server is away, which ends the process where there is none.
 */

import { errorMessage } from '../../core/errors/describe-error.ts'
import {
  ClosedError,
  ConfigurationError,
  isHoldfastError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../core/errors/errors.ts'
import { openOnce } from '../../core/runtime/lifecycle/open-once.ts'
import { processHold } from '../../core/runtime/lifecycle/process-hold.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { Credentials } from '../shared/credentials.ts'
import { awaitResponse } from '../shared/response-timeout.ts'
import { findFailure, formatReply, type ParsedReply } from './replies.ts'
import { openSession, type Session } from './session.ts'
import { tlsStream } from './tls-stream.ts'

export interface Reply extends ParsedReply {
  /**
   * Identifies the connection. A compare-and-set id is valid for one connection only, because a restarted server counts from 1
   * again.
   */
  readonly session: number
}

export interface MemcachedConnection {
  /**
   * Pipelines ASCII commands and returns a reply for each.
   * @param session If that connection has ended, nothing is sent and no replies are returned.
   * @throws {UnavailableError} Nothing was sent.
   * @throws {OutcomeUnknownError} No reply arrived.
   * @throws {LimitExceededError} The item is too large, or the memory is full.
   */
  request(commands: readonly string[], session?: number): Promise<readonly Reply[]>
  close(): void
}

const connectWithinMs = 2_000
const responseTimeoutMs = 5_000

export function memcachedConnection(
  address: string,
  { network, timers }: Pick<Runtime, 'network' | 'timers'>,
  credentials: Credentials = {},
): MemcachedConnection {
  const hold = processHold(timers)
  const getSession = openOnce(connect)
  let closed = false
  let sessions = 0

  function withTimeout<Result>(session: Session, pending: Promise<Result>): Promise<Result> {
    const abort = (): void => session.end('the server stopped responding')
    return awaitResponse(timers, responseTimeoutMs, hold.during(pending), abort)
  }

  async function connect(): Promise<Session & { readonly number: number }> {
    const { tls } = credentials
    const stream = await (tls === undefined
      ? network.connect(address, { timeoutMs: connectWithinMs, background: true })
      : tlsStream(timers, address, tls, connectWithinMs))
    const session = openSession(stream, () => getSession.forget())
    try {
      await withTimeout(session, handshake(session, address, credentials))
    } catch (cause) {
      session.end('the greeting failed')
      if (cause instanceof ConfigurationError) throw cause
      const message = `memcached at ${address} did not accept the connection (${errorMessage(cause)})`
      const hint = 'check whether it needs tls or a client certificate; SASL (-S) is not supported'
      throw new UnavailableError(`${message}; ${hint}`, { cause })
    }
    sessions += 1
    return { ...session, number: sessions }
  }

  return {
    async request(commands, session) {
      if (closed) throw new ClosedError('the connection to memcached was closed')
      const current = await getSession()
      if (session !== undefined && session !== current.number) return []
      const replies = await withTimeout(current, current.request(commands)).catch(
        (cause: unknown) => {
          throw isHoldfastError(cause)
            ? cause
            : new OutcomeUnknownError('memcached did not answer', { cause })
        },
      )
      const failure = findFailure(address, commands, replies)
      if (failure !== undefined) throw failure
      return replies.map(({ code, flags, value }) => ({
        code,
        flags,
        value,
        session: current.number,
      }))
    },
    close() {
      closed = true
      void getSession.settled().then((current) => current?.end('it was closed'))
    },
  }
}

/** A login has the form of a `set`, which a server without logins would store. So it is sent only on demand. */
async function handshake(
  session: Session,
  address: string,
  credentials: Credentials,
): Promise<void> {
  const send = async (command: string) => (await session.request([command], true))[0] as ParsedReply
  const server = `memcached at ${address}`
  let reply = await send('mn')
  if (reply.code === 'CLIENT_ERROR') {
    const { user, password } = credentials
    if (user === undefined) {
      throw new ConfigurationError(`${server} needs a user and a password: ${formatReply(reply)}`)
    }
    const login = `${user} ${password}`
    const { code } = await send(`set login 0 -1 ${Buffer.byteLength(login)}\r\n${login}`)
    if (code !== 'STORED')
      throw new ConfigurationError(`${server} refused the user or the password`)
    reply = await send('mn')
  }
  if (reply.code === 'MN') return
  if (formatReply(reply) !== 'ERROR') throw new UnavailableError(formatReply(reply))
  throw new ConfigurationError(`${server} has no meta commands; expected memcached 1.6.13 or newer`)
}
