/**
 * The server side of a connection. A call gets one response, and a subscription gets notifications until either side ends it.
 * Requests run concurrently, so the service must order them if it needs to.
 */
import { InvalidArgumentError, UnavailableError } from '../../../core/errors/errors.ts'
import type { ByteStream, Listener } from '../../../core/runtime/network.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { toWireError } from './error-codec.ts'
import { messageReader, pingMethod } from './frame-format.ts'
import { frameWriter } from './frame-writer.ts'

/** A result in bytes must be JSON as in `marked-json.ts`, and is sent without parsing. */
export type LinkCall = (...values: never[]) => Promise<unknown>

export interface LinkNotifier {
  news(news: unknown): void
  /** Ends the subscription. */
  over(reason: Error): void
}

/**
 * Starts a subscription.
 * @returns A function that ends it.
 */
export type LinkSource = (notifier: LinkNotifier, ...values: never[]) => () => void

/** The calls and subscriptions of a server, by method name. */
export interface LinkService {
  readonly calls: Readonly<Record<string, LinkCall>>
  readonly sources: Readonly<Record<string, LinkSource>>
}

export interface LinkServerOptions {
  /** The `host:port` to listen on. */
  readonly address: string
  /** The service for a client's namespace. */
  service(namespace: string): Promise<LinkService>
  /** @defaultValue 268_435_456 */
  readonly requestBytesMax?: number
}

/** The limit of concurrent requests on one connection. */
const inFlightMax = 4_096
/** The server disconnects a client that leaves this much output unread. */
const bufferedBytesMax = 67_108_864
/** Above this, responses wait for the client to read, so that many large ones do not reach that limit. */
const backpressureBytes = 4_194_304

/** Accepts until the process dies or the listener is closed. */
export function linkServer(runtime: Runtime, options: LinkServerOptions): Promise<Listener> {
  return runtime.network.listen(
    options.address,
    (stream) => void serveLink(runtime, options, stream),
  )
}

/** Serves a connection until it closes. A malformed frame closes it. */
export function serveLink(
  runtime: Runtime,
  options: Omit<LinkServerOptions, 'address'>,
  stream: ByteStream,
): Promise<void> {
  return new Promise((onClose) => serve(runtime, options, stream, onClose))
}

function serve(
  runtime: Runtime,
  options: Omit<LinkServerOptions, 'address'>,
  stream: ByteStream,
  onClose: () => void,
): void {
  /** By request id, the function that ends each subscription. */
  const subscriptions = new Map<number, () => void>()
  let open = true
  let inFlight = 0
  /** The bytes written since the stream's buffer became full. `drained` is set until it is empty again. */
  let bufferedBytes = 0
  let drained: Promise<void> | undefined

  function close(): void {
    open = false
    for (const stop of subscriptions.values()) stop()
    subscriptions.clear()
    stream.destroy()
    onClose()
  }

  const writer = frameWriter(stream, (bytes, hasCapacity) => {
    if (hasCapacity || !open) return
    drained ??= stream.drained().then(() => {
      bufferedBytes = 0
      drained = undefined
    })
    bufferedBytes += bytes
    if (bufferedBytes > bufferedBytesMax) close()
  })

  function send(message: object): void {
    if (open) writer.send(message)
  }

  const createNotifier = (id: number): LinkNotifier => ({
    news: (news) => send({ id, news }),
    over(reason) {
      subscriptions.delete(id)
      send({ id, error: toWireError(reason) ?? { code: 'unavailable', message: reason.message } })
    },
  })

  async function handleRequest(request: Request): Promise<void> {
    const { id, method, values, namespace } = request
    if (method === pingMethod) return send({ id })
    inFlight += 1
    try {
      if (inFlight > inFlightMax)
        throw new UnavailableError(
          `${inFlightMax} requests are already in flight on this connection`,
        )
      const { calls, sources } = await options.service(namespace)
      const call = Object.hasOwn(calls, method) ? calls[method] : undefined
      if (call !== undefined) {
        const value = await call(...(values as never[]))
        while (open && bufferedBytes > backpressureBytes) await drained
        if (!(value instanceof Uint8Array)) return send({ id, answer: value })
        return open ? writer.sendReply(id, value) : undefined
      }
      const source = Object.hasOwn(sources, method) ? sources[method] : undefined
      if (source === undefined)
        throw new InvalidArgumentError(`the member has no method "${method}"`)
      // The connection may have closed while the service was being looked up, and then nothing else would end this
      // subscription.
      const stop = source(createNotifier(id), ...(values as never[]))
      if (open) subscriptions.set(id, stop)
      else stop()
    } catch (error) {
      const encodedError = toWireError(error)
      send({
        id,
        error: encodedError ?? {
          code: 'outcome-unknown',
          message: 'the member failed while handling the request',
        },
      })
      // The error is a bug, so the runtime must report it too.
      if (encodedError === undefined) throw error
    } finally {
      inFlight -= 1
    }
  }

  const reader = messageReader((message) => {
    const { id, call, in: namespace, with: values, stop } = message as unknown as Frame
    if (!open) return
    const isCall =
      typeof call === 'string' && typeof namespace === 'string' && Array.isArray(values)
    if (!Number.isSafeInteger(id) || !(isCall || stop === true)) return close()
    if (stop === true) {
      subscriptions.get(id)?.()
      subscriptions.delete(id)
      return
    }
    const request = { id, method: call, values, namespace }
    runtime.tasks.spawn(`answer ${call}`, () => handleRequest(request))
  }, options.requestBytesMax)

  stream.receive({
    data(bytes) {
      try {
        reader.push(bytes)
      } catch {
        close()
      }
    },
    ended: close,
    failed: close,
  })
}

interface Request {
  readonly id: number
  readonly method: string
  readonly values: readonly unknown[]
  readonly namespace: string
}

interface Frame {
  readonly id: number
  readonly call: string
  readonly in: string
  readonly with: readonly unknown[]
  readonly stop?: boolean
}
