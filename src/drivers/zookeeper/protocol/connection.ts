/**
 * One TCP or TLS connection to a ZooKeeper server: whole messages in both directions.
 */

import { connect, isIP, type Socket } from 'node:net'
import { connect as connectSecurely, TLSSocket } from 'node:tls'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { UnavailableError } from '../../../core/errors/errors.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import {
  requireValid,
  watchServerCertificate,
} from '../../../core/runtime/nodejs/tls/certificates.ts'
import { scheduleTimeout } from '../../../core/runtime/sleep.ts'
import type { Tls } from '../../shared/credentials.ts'
import { frameSplitter } from './frames.ts'

export interface Server {
  readonly host: string
  readonly port: number
}

export interface Connection {
  send(frame: Buffer): void
  end(): void
}

export interface ConnectionListener {
  message(bytes: Buffer): void
  /** Called once, also after `end`. */
  closed(error: Error | undefined): void
}

interface ConnectionSettings {
  readonly tls: Partial<Tls> | undefined
  readonly timeoutMs: number
  /** The socket does not keep the process alive. */
  readonly isBackground: boolean
}

export function openConnection(
  timers: Timers,
  { host, port }: Server,
  { tls, timeoutMs, isBackground }: ConnectionSettings,
  listener: ConnectionListener,
): Promise<Connection> {
  return new Promise((resolve, reject) => {
    if (tls !== undefined) requireValid(tls)
    const socket: Socket = tls
      ? connectSecurely({ host, port, ...(isIP(host) ? {} : { servername: host }), ...tls })
      : connect({ host, port })
    const problem = socket instanceof TLSSocket ? watchServerCertificate(socket) : undefined
    socket.setNoDelay(true)
    let failure: Error | undefined
    let isOpen = false
    const timer = scheduleTimeout(timers, timeoutMs, () => {
      socket.destroy(new Error(`no connection within ${timeoutMs} ms`))
    })
    socket.on('error', (error) => {
      failure = error
    })
    socket.on('close', () => {
      timer.cancel()
      if (isOpen) return listener.closed(failure)
      const reason = problem?.() ?? (failure ? errorMessage(failure) : 'it closed the connection')
      const message = `ZooKeeper at ${host}:${port} could not be reached: ${reason}`
      reject(new UnavailableError(message, { cause: failure }))
    })
    socket.on(
      'data',
      frameSplitter(listener.message, (error) => socket.destroy(error)),
    )
    socket.once(tls ? 'secureConnect' : 'connect', () => {
      timer.cancel()
      isOpen = true
      if (isBackground) socket.unref()
      resolve({ send: (frame) => void socket.write(frame), end: () => void socket.destroy() })
    })
  })
}
