/**
 * The connection behind `nats(url)`. It reconnects without limit, and does not keep the process alive while it is idle:
 * each request has a timer that does.
 */
import { errorMessage } from '../../core/errors/describe-error.ts'
import { ConfigurationError, UnavailableError } from '../../core/errors/errors.ts'
import type { Timer, Timers } from '../../core/runtime/clock.ts'
import { unref } from '../../core/runtime/lifecycle/process-hold.ts'
import { missingPackageError, unwrapExports } from '../shared/connection/client-package.ts'
import { addressesOf, parseConnectionUrl } from '../shared/connection/url.ts'
import { type NatsConnection, responseTimeoutMs } from './connection.ts'

export interface OwnedConnection {
  readonly connection: NatsConnection
  close(): Promise<void>
}

interface ClosableConnection extends NatsConnection {
  close(): Promise<void>
  /** Internals: the client has no `unref`. Without them a script has to stop its node. */
  readonly protocol?: {
    readonly transport?: { readonly socket?: unknown }
    readonly heartbeats?: { readonly timer?: unknown }
  }
}
interface Nats {
  connect(options: object): Promise<ClosableConnection>
}

/** The client replaces its ping timer after each ping, and its socket after a loss. */
const unrefEveryMs = 1_000
/** With two missed pings, a frozen server is noticed within ten seconds. */
const pingEveryMs = 3_000

/**
 * Validates the URL immediately.
 * @returns A function that connects.
 * @throws {InvalidArgumentError}
 */
export function urlConnection(address: string): (timers: Timers) => Promise<OwnedConnection> {
  const url = parseConnectionUrl(address, {
    driver: 'nats()',
    schemes: ['nats', 'tls'],
    example: 'nats://host:4222, or tls:// for TLS',
    hostsMax: 100,
    path: /^\/?$/,
    parameters: [],
  })
  const { user, password, scheme } = url
  const options = {
    servers: addressesOf(url, 4222),
    // A user without a password is a token, as for the clients of NATS.
    ...(password === undefined ? user && { token: user } : { user, pass: password }),
    ...(scheme === 'tls' && { tls: {} }),
    timeout: responseTimeoutMs,
    pingInterval: pingEveryMs,
    maxReconnectAttempts: -1,
    ignoreAuthErrorAbort: true,
    // Otherwise the client builds two stack traces for each request, also for one that succeeds.
    noAsyncTraces: true,
  }
  return async (timers) => {
    const library = await loadNats()
    const connection = await library
      .connect({ ...options, servers: [...options.servers] })
      .catch(throwConnectError)
    let timer: Timer
    function unrefHandles(): void {
      unref(connection.protocol?.transport?.socket)
      unref(connection.protocol?.heartbeats?.timer)
      timer = timers.schedule(unrefEveryMs, unrefHandles, { background: true })
    }
    unrefHandles()
    return {
      connection,
      close() {
        timer.cancel()
        return connection.close()
      },
    }
  }
}

function throwConnectError(cause: unknown): never {
  const message = errorMessage(cause)
  if (!/authorization|authentication|'tls'|certificate/i.test(message)) {
    throw new UnavailableError(`NATS could not be reached: ${message}`, { cause })
  }
  const remedy = 'check the login and the scheme of the URL that nats() gets'
  throw new ConfigurationError(`NATS refuses: ${message}; ${remedy}`, { cause })
}

async function loadNats(): Promise<Nats> {
  try {
    return unwrapExports<Nats>(await import('@nats-io/transport-node' as string), 'connect')
  } catch (cause) {
    throw missingPackageError('nats()', '@nats-io/transport-node', cause)
  }
}
