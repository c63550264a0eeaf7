/**
 * A TCP socket as a `ByteStream`. Until a receiver is installed nothing is read, so what comes early
 * waits in the kernel and in one bounded buffer, and backpressure is the socket's own.
 */

import type { Socket } from 'node:net'
import { errorMessage } from '../../errors/describe-error.ts'
import { UnavailableError } from '../../errors/errors.ts'
import { type ByteStream, type StreamReceiver, streamHighWaterBytes } from '../network.ts'
import { formatAddress } from './network-address.ts'

export function byteStream(
  socket: Socket,
  peer: Pick<ByteStream, 'peerNames' | 'peerValidUntilMs'> = {},
): ByteStream {
  const remote = formatAddress(socket.remoteAddress, socket.remotePort)
  let receiver: StreamReceiver | undefined
  let failure: Error | undefined
  let paused = false
  /** Set once the receiver has had its final callback, or must not get one. */
  let isFinished = false
  let ended = false

  socket.setNoDelay(true)
  socket.on('error', (cause) => {
    failure = new UnavailableError(`the connection to ${remote} broke: ${errorMessage(cause)}`, {
      cause,
    })
  })
  socket.on('close', () => {
    failure ??= new UnavailableError(`the connection to ${remote} was closed`)
    if (isFinished || !receiver) return
    isFinished = true
    receiver.failed(failure)
  })

  return {
    remote,
    peerNames: peer.peerNames,
    peerValidUntilMs: peer.peerValidUntilMs,
    receive(target) {
      if (receiver) throw new Error('a receiver is already installed')
      receiver = target
      if (isFinished) return
      if (socket.readableEnded) {
        queueMicrotask(() => target.ended())
        isFinished = true
        return
      }
      if (socket.destroyed) {
        isFinished = true
        queueMicrotask(() => target.failed(failure ?? new UnavailableError('the connection broke')))
        return
      }
      socket.on('data', (bytes: Buffer) => {
        if (!isFinished)
          target.data(new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength))
      })
      socket.on('end', () => {
        if (isFinished) return
        isFinished = true
        target.ended()
      })
      if (paused) socket.pause()
      else socket.resume()
    },
    write(bytes) {
      if (ended || socket.destroyed) return false
      socket.write(bytes)
      return socket.writableLength <= streamHighWaterBytes
    },
    drained() {
      if (socket.destroyed || socket.writableLength <= streamHighWaterBytes) {
        return Promise.resolve()
      }
      return new Promise((resolve) => {
        const done = (): void => {
          socket.off('drain', done)
          socket.off('finish', done)
          socket.off('close', done)
          resolve()
        }
        socket.on('drain', done)
        // After `end`, Node emits `finish` in place of `drain`.
        socket.on('finish', done)
        socket.on('close', done)
      })
    },
    pause(isPaused) {
      paused = isPaused
      if (!receiver || socket.destroyed) return
      if (isPaused) socket.pause()
      else socket.resume()
    },
    end() {
      if (ended) return
      ended = true
      socket.end()
    },
    destroy() {
      isFinished = true
      ended = true
      socket.destroy()
    },
  }
}
