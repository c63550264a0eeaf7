/**
 * The commonly used part of `dgram.Socket`, on the simulated network. Broadcast and multicast methods throw.
 */
import { EventEmitter } from 'node:events'
import type { DatagramSocket } from '../../../core/runtime/network.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'

type SendCallback = (error: Error | null, bytes?: number) => void

export class SimulatedUdpSocket extends EventEmitter {
  readonly #runtime: Runtime
  #socket: DatagramSocket | undefined
  #binding: Promise<void> | undefined
  #closed = false
  #remote: string | undefined

  constructor(runtime: Runtime, onMessage?: () => void) {
    super()
    this.#runtime = runtime
    if (onMessage !== undefined) this.on('message', onMessage)
  }

  /** Options, or port and address; and a callback. */
  bind(...parameters: readonly unknown[]): this {
    const [first] = parameters
    const isOptions = typeof first === 'object' && first !== null
    const port = Number((isOptions ? (first as { readonly port?: unknown }).port : first) ?? 0) || 0
    const callback = parameters.find((parameter) => typeof parameter === 'function')
    if (callback !== undefined) this.once('listening', callback as () => void)
    this.#open(port)
    return this
  }

  /** Sets the default destination of `send`. */
  connect(port: number, ...rest: readonly unknown[]): void {
    const [host] = rest
    this.#remote = `${typeof host === 'string' ? host : 'localhost'}:${port}`
    const callback = rest.find((parameter) => typeof parameter === 'function')
    if (callback !== undefined) this.once('connect', callback as () => void)
    this.#open(0).then(() => this.emit('connect'))
  }

  /** `send(message, [offset, length], [port], [address], [callback])`. */
  send(message: unknown, ...rest: readonly unknown[]): void {
    const callback = rest.find((parameter) => typeof parameter === 'function') as
      | SendCallback
      | undefined
    const args = rest.filter((parameter) => typeof parameter !== 'function')
    const numbers = args.filter((parameter) => typeof parameter === 'number')
    const payload = toBytes(message)
    // Three numbers are offset, length and port; two are offset and length of a connected socket.
    const sliced = numbers.length >= 2
    const [offset = 0, length = payload.length] = sliced ? numbers : []
    const bytes = payload.subarray(offset, offset + length)
    const port = sliced ? numbers[2] : numbers[0]
    const host = args.find((parameter) => typeof parameter === 'string') ?? 'localhost'
    const target = port === undefined ? this.#remote : `${String(host)}:${port}`
    if (target === undefined) throw new RangeError('send needs a port: the socket is not connected')
    this.#open(0)
      .then(() => this.#socket?.send(target, bytes))
      .then(
        () => callback?.(null, bytes.length),
        (error: Error) => (callback === undefined ? this.emit('error', error) : callback(error)),
      )
  }

  close(callback?: () => void): this {
    if (callback !== undefined) this.once('close', callback)
    this.#closed = true
    const closing = this.#socket?.close() ?? Promise.resolve()
    closing.then(() => this.emit('close'))
    return this
  }

  address(): { readonly address: string; readonly family: string; readonly port: number } {
    if (this.#socket === undefined) throw new Error('the socket is not bound')
    return { ...parseAddress(this.#socket.address), family: 'IPv4' }
  }

  ref(): this {
    return this
  }
  unref(): this {
    return this
  }
  setBroadcast(): never {
    return throwUnsupported('setBroadcast()')
  }
  setMulticastTTL(): never {
    return throwUnsupported('setMulticastTTL()')
  }
  addMembership(): never {
    return throwUnsupported('addMembership()')
  }

  #open(port: number): Promise<void> {
    this.#binding ??= this.#runtime.network
      .bind(`${this.#runtime.identity.machine}:${port}`, ({ bytes, source }) => {
        const sender = { ...parseAddress(source), family: 'IPv4', size: bytes.length }
        this.emit('message', Buffer.from(bytes), sender)
      })
      .then(
        (socket) => {
          this.#socket = socket
          if (this.#closed) void socket.close()
          else this.emit('listening')
        },
        ({ message }) => {
          this.emit('error', Object.assign(new Error(message), { code: 'EADDRINUSE' }))
        },
      )
    return this.#binding
  }
}

function toBytes(message: unknown): Uint8Array {
  if (typeof message === 'string') return Buffer.from(message)
  if (Array.isArray(message)) return Buffer.concat(message.map(toBytes))
  const { buffer, byteOffset, byteLength } = message as Uint8Array
  return new Uint8Array(buffer, byteOffset, byteLength)
}

function parseAddress(address: string): { readonly address: string; readonly port: number } {
  const colon = address.lastIndexOf(':')
  return { address: address.slice(0, colon), port: Number(address.slice(colon + 1)) }
}

function throwUnsupported(name: string): never {
  throw new Error(`a simulated world has no ${name}: send to each machine by name`)
}
