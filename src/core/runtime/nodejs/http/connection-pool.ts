/**
 * A connection pool for requests to endpoints. Node's own agent copies its options and sets a timer for each request,
 * and it hands out a connection on which the endpoint has sent bytes that nobody asked for.
 */
import { Agent, type ClientRequest, type IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import type { Dialer } from './dialer.ts'
import { allowedIdleMs, defaultIdleMs, idleMsLeft, probeAfterMs } from './idle-time.ts'

interface IdleConnection {
  readonly socket: Socket
  readonly bytesRead: number
  readonly untilMs: number
}

interface LastResponse {
  allowedMs: number
  atMs: number
}

/** The pool has no fixed size. It grows with the number of concurrent requests. */
export class ConnectionPool extends Agent {
  /** Idle connections by address, the most recently used last. */
  readonly #idle = new Map<string, IdleConnection[]>()
  readonly #all = new Map<Socket, LastResponse>()
  #sweeping: NodeJS.Timeout | undefined
  readonly #dialer: Dialer
  #isClosed = false
  /** After this event of a new connection, a request may be written. */
  readonly connectEvent: string

  constructor(dialer: Dialer) {
    super({ keepAlive: true })
    this.#dialer = dialer
    this.connectEvent = dialer.isSecure ? 'secureConnect' : 'connect'
  }

  /** Node calls it for each request. @param options its `host` is the whole address, `host:port`. */
  addRequest(request: ClientRequest, { host: address }: { readonly host: string }): void {
    const idle = this.#idle.get(address) ?? []
    let entry = idle.pop()
    for (; entry !== undefined && !isUsable(entry); entry = idle.pop()) entry.socket.destroy()
    request.reusedSocket = entry !== undefined
    request.onSocket(entry?.socket.ref() ?? this.#connect(address))
  }

  /** Reads how long the server keeps this connection. */
  onResponse(response: IncomingMessage): void {
    const last = this.#all.get(response.socket)
    if (last === undefined) return
    last.allowedMs = allowedIdleMs(response)
    last.atMs = performance.now()
  }

  /** Closes each connection when its request has ended. */
  close(): void {
    this.#isClosed = true
    for (const idle of this.#idle.values()) for (const { socket } of idle) socket.destroy()
  }

  override destroy(): void {
    clearTimeout(this.#sweeping)
    for (const socket of this.#all.keys()) socket.destroy()
  }

  #connect(address: string): Socket {
    const socket = this.#dialer.dial(address, 'http/1.1').setKeepAlive(true, probeAfterMs)
    const last: LastResponse = { allowedMs: defaultIdleMs, atMs: 0 }
    this.#all.set(socket, last)
    socket.on('error', () => {}).on('close', () => this.#all.delete(socket))
    return socket.on('free', () => {
      if (this.#isClosed) return void socket.destroy()
      const idle = this.#idle.get(address) ?? []
      socket.unref()
      const untilMs = performance.now() + idleMsLeft(last.allowedMs, last.atMs)
      idle.push({ socket, bytesRead: socket.bytesRead, untilMs })
      this.#idle.set(address, idle)
      this.#sweepLater()
    })
  }

  #sweepLater(): void {
    this.#sweeping ??= setTimeout(() => {
      this.#sweeping = undefined
      for (const [address, idle] of this.#idle) {
        while (idle[0] !== undefined && !isUsable(idle[0])) idle.shift()?.socket.destroy()
        if (idle.length === 0) this.#idle.delete(address)
      }
      if (this.#idle.size > 0) this.#sweepLater()
    }, defaultIdleMs).unref()
  }
}

function isUsable({ socket, bytesRead, untilMs }: IdleConnection): boolean {
  return (
    socket.readyState === 'open' && socket.bytesRead === bytesRead && performance.now() < untilMs
  )
}
