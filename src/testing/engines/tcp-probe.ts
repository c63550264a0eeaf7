/**
 * A short exchange over TCP, for readiness probes in a server's own protocol. An open port proves nothing, because the kernel
 * accepts connections for a server that is loading or paused.
 */
import { connect } from 'node:net'

export interface TcpProbe<T> {
  readonly port: number
  /** Sent first. */
  readonly request: string | Uint8Array
  /** Parses all bytes received so far, and may `send` more. Return `undefined` to keep waiting. */
  read(received: Buffer, send: (bytes: Uint8Array) => void): T | undefined
  readonly timeoutMs?: number
}

export function probeTcp<T>(probe: TcpProbe<T>): Promise<T> {
  const { port, request, read, timeoutMs = 2_000 } = probe
  return new Promise((resolve, reject) => {
    const socket = connect(port, '127.0.0.1')
    let received: Buffer = Buffer.alloc(0)
    const finish = (settle: () => void) => {
      clearTimeout(timer)
      settle()
      socket.destroy()
    }
    const fail = (error: unknown) => finish(() => reject(error))
    const timer = setTimeout(
      () => fail(new Error(`no answer from port ${port} in ${timeoutMs} ms`)),
      timeoutMs,
    )
    socket.on('connect', () => socket.write(request))
    socket.on('error', fail)
    // Some servers close the connection without a response while they change roles.
    socket.on('close', () => fail(new Error(`port ${port} closed without a full answer`)))
    socket.on('data', (bytes: Buffer) => {
      received = Buffer.concat([received, bytes])
      try {
        const result = read(received, (reply) => void socket.write(reply))
        if (result !== undefined) finish(() => resolve(result))
      } catch (error) {
        fail(error)
      }
    })
  })
}
