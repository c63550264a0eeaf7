/**
 * One TCP or TLS connection to a ZooKeeper server: whole messages in both directions.
 */

import { connect, isIP, type Socket } from 'node:net'
import { connect as connectSecurely, TLSSocket } from 'node:tls'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { LimitExceededError, UnavailableError } from '../../../core/errors/errors.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import {
  requireValid,
  watchServerCertificate,
} from '../../../core/runtime/nodejs/tls/certificates.ts'
import { scheduleTimeout } from '../../../core/runtime/sleep.ts'
import type { Tls } from '../../shared/credentials.ts'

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

// Splits the bytes from a ZooKeeper server into messages, each of which follows its length.

/** Servers do not limit their responses. This holds the names of some million children. */
export const messageBytesMax = 67_108_864

/** @returns A function that takes the next bytes. It ignores input after an error. */
export function frameSplitter(
  onMessage: (bytes: Buffer) => void,
  onError: (error: Error) => void,
): (bytes: Buffer) => void {
  let chunks: Buffer[] = []
  let length = 0
  let needed = 4
  let isBroken = false
  return (bytes) => {
    if (isBroken) return
    chunks.push(bytes)
    length += bytes.length
    if (length < needed) return
    let rest = chunks.length === 1 ? bytes : Buffer.concat(chunks)
    for (needed = 4; rest.length >= 4; needed = 4) {
      const declared = rest.readInt32BE()
      isBroken = declared < 0 || declared > messageBytesMax
      if (isBroken) return onError(lengthError(declared))
      needed += declared
      if (rest.length < needed) break
      onMessage(rest.subarray(4, needed))
      rest = rest.subarray(needed)
    }
    chunks = [rest]
    length = rest.length
  }
}

function lengthError(declared: number): Error {
  const summary = `ZooKeeper announced a response of ${declared} bytes`
  if (declared < 0) return new UnavailableError(summary)
  return new LimitExceededError(`${summary}; expected at most ${messageBytesMax}`)
}
