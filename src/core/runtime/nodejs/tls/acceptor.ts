/**
 * Accepts TLS connections for a listener, and limits the number and the time of handshakes under way.
 */
import type { Socket } from 'node:net'
import type { ListenOptions } from '../../network.ts'
import type { NetworkTls } from '../../tls/credentials.ts'
import { unfinishedHandshakeError } from '../../tls/refusals.ts'
import { formatAddress } from '../network-address.ts'
import { requireUsable, type SecureConnection, serverHandshake } from './handshake.ts'

export interface TlsAcceptor {
  accept(raw: Socket): void
  /** Ends the handshakes under way. */
  close(): void
}

const handshakeTimeoutMs = 10_000
/** Above this, the oldest is dropped, so that idle connections cannot lock out real peers. */
const handshakesMax = 1_024

/** @throws {ConfigurationError} the local certificates are invalid. */
export async function tlsAcceptor(
  tls: NetworkTls,
  onAccept: (secured: SecureConnection) => void,
  onRefuse: ListenOptions['refused'],
): Promise<TlsAcceptor> {
  await requireUsable(tls)
  /** A function to abort each handshake, oldest first. */
  const pending = new Set<(error?: Error) => void>()

  function accept(raw: Socket): void {
    const remote = formatAddress(raw.remoteAddress, raw.remotePort)
    const settle = (): boolean => {
      clearTimeout(timer)
      return pending.delete(drop)
    }
    const drop = (error?: Error): void => {
      raw.destroy()
      if (settle() && error !== undefined) onRefuse?.(remote, error)
    }
    const onTimeout = (): void =>
      drop(unfinishedHandshakeError(remote, `no handshake in ${handshakeTimeoutMs} ms`))
    const timer = setTimeout(onTimeout, handshakeTimeoutMs)
    if (pending.size >= handshakesMax) pending.values().next().value?.()
    pending.add(drop)
    raw.setNoDelay(true)
    raw.on('error', () => {}) // the handshake reports them
    // Otherwise a socket that a port check has closed would stay half open until the timeout.
    raw.allowHalfOpen = false
    serverHandshake(raw, remote, tls).then((secured) => {
      secured.socket.allowHalfOpen = true
      if (settle()) onAccept(secured)
    }, drop)
  }

  return {
    accept,
    close() {
      for (const drop of pending) drop()
    },
  }
}
