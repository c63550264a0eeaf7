/**
 * The client side of a connection. It classifies failures: a request that was never sent had no effect, and one that was sent
 * without a response may take effect now or later. A response timeout closes the connection.
 *
 * Concurrent calls may complete in any order.
 *
 * A link has at most one usable connection, and opens it when a call needs one. The connection becomes `current` only
 * after the handshake has accepted the server. It ends in `dropConnection`, whatever the cause, which fails all that is
 * pending on it. Nothing is sent again here: callers retry, and subscribers subscribe again.
 */
import { asError, errorMessage } from '../../../core/errors/describe-error.ts'
import {
  ClosedError,
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import type { ByteStream } from '../../../core/runtime/network.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { fromWireError, movedCode, type WireError } from './error-codec.ts'
import { messageReader, pingMethod } from './frame-format.ts'
import { type FrameWriter, frameWriter } from './frame-writer.ts'

export interface Link {
  /** @throws the server's error, `UnavailableError` or `OutcomeUnknownError`. */
  call<Result>(method: string, ...values: readonly unknown[]): Promise<Result>
  /**
   * Subscribes to notifications. `over` is called once when the subscription ends; the subscriber must then read the current
   * state and subscribe again.
   * @returns A function that unsubscribes. No callback runs after that.
   */
  follow(method: string, values: readonly unknown[], subscriber: LinkSubscriber): () => void
  /** Closes the connection. Calls in flight fail with an unknown outcome. Safe to repeat. */
  close(): void
  readonly closed: boolean
}

export interface LinkSubscriber {
  news(news: unknown): void
  over(reason: Error): void
}

export interface LinkOptions {
  /** Called for each new connection, because the leader may change. */
  address(): Promise<string> | string
  readonly namespace: string
  /** 1 to 600_000, default 1_000. */
  readonly connectTimeoutMs?: number
  /** How long to wait for a response, after those to earlier requests. 1 to 600_000, default 3_000. */
  readonly answerTimeoutMs?: number
  readonly handshake?: Handshake
}

/** A subscription that comes first on each connection, and lasts as long. No request is sent before its first notification. */
export interface Handshake {
  readonly method: string
  readonly timeoutMs: number
  /** @throws To refuse the server. */
  accept(address: string, news: unknown): void
  /** Receives the later notifications. */
  update(news: unknown): void
  /** @returns The error for the callers, when a connection could not be opened. */
  explain(address: string, error: Error): Error
  /** An accepted connection has ended. */
  lost(): void
}

interface PendingRequest {
  resolve(value: unknown): void
  fail(error: Error): void
  news(value: unknown): void
  readonly kind: 'call' | 'subscription' | 'handshake'
}

interface Connection {
  readonly stream: ByteStream
  readonly writer: FrameWriter
  /** By request id. A call stays until its response, and a subscription until either side ends it. */
  readonly pending: Map<number, PendingRequest>
  broken: boolean
  /** Whether the loop of `ping` runs. */
  pinging: boolean
  idlePing?: Timer
  /** The latest response to a call other than a ping. */
  answered?: { readonly id: number; readonly atMs: number }
}

/** Without pings, a client that only subscribes would not notice a dead server. */
const pingEveryMs = 1_000
/** The same for a client that only waits for updates of the handshake. */
const idlePingEveryMs = 10_000

export function createLink(
  runtime: Runtime,
  options: LinkOptions,
): Link & { connect(): Promise<unknown> } {
  const { namespace, handshake, connectTimeoutMs = 1_000, answerTimeoutMs = 3_000 } = options
  const { clock, timers } = runtime
  /** The attempt to connect, which all callers share. */
  let connecting: Promise<Connection> | undefined
  /** The connection for new requests. */
  let current: Connection | undefined
  /** The last connection that was opened, even if it is still in its handshake. `close` must end that one too. */
  let newest: Connection | undefined
  let lastId = 0
  let closed = false

  function dropConnection(connection: Connection, reason: string): void {
    if (connection.broken) return
    connection.broken = true
    connection.idlePing?.cancel()
    if (current === connection) {
      current = undefined
      handshake?.lost()
    }
    connection.stream.destroy()
    for (const pending of [...connection.pending.values()]) {
      // Only a call can have changed something on the server.
      if (pending.kind === 'call') pending.fail(new OutcomeUnknownError(`no answer: ${reason}`))
      else pending.fail(new UnavailableError(reason))
    }
    connection.pending.clear()
  }

  async function connect(): Promise<Connection> {
    const address = await options.address()
    let connection: Connection | undefined
    try {
      const stream = await runtime.network.connect(address, { timeoutMs: connectTimeoutMs })
      connection = attach(stream, address)
      newest = connection
      if (handshake !== undefined && !closed) {
        const send = sendRequest.bind(undefined, connection)
        const first = await subscribeFirst(runtime, handshake, address, send)
        handshake.accept(address, first.news)
        first.resume()
      }
      if (closed) throw new ClosedError('the connection to the cluster is closed')
    } catch (error) {
      if (connection !== undefined) dropConnection(connection, 'the connection was not accepted')
      throw handshake?.explain(address, asError(error)) ?? error
    }
    if (connection.broken) throw new UnavailableError('the connection broke before the request')
    current = connection
    if (handshake !== undefined) pingWhenIdle(connection)
    return connection
  }

  function pingWhenIdle(connection: Connection): void {
    const check = (): void => {
      // The handshake's subscription is always pending.
      const isIdle = connection.pending.size <= 1
      // A failed ping drops the connection.
      if (isIdle) request(connection, pingMethod, []).catch(() => {})
      pingWhenIdle(connection)
    }
    connection.idlePing = timers.schedule(idlePingEveryMs, check, { background: true })
  }

  function attach(stream: ByteStream, address: string): Connection {
    const connection: Connection = {
      stream,
      writer: frameWriter(stream),
      pending: new Map(),
      broken: false,
      pinging: false,
    }
    const frames: Frame[] = []
    const reader = messageReader((message) => void frames.push(parseFrame(message)))
    stream.receive({
      data(bytes) {
        let fault: string | undefined
        try {
          reader.push(bytes)
        } catch (error) {
          fault = `${address} sent a malformed frame: ${errorMessage(error)}`
        }
        // This is outside the `try`, because an error in a subscriber is not a malformed frame.
        for (const frame of frames.splice(0)) {
          handleFrame(connection, frame)
          if (frame.error?.code === movedCode)
            dropConnection(connection, `${address} cannot serve this request`)
        }
        if (fault !== undefined) dropConnection(connection, fault)
      },
      ended: () => dropConnection(connection, `${address} ended the connection`),
      failed: (error) =>
        dropConnection(connection, `the connection to ${address} broke: ${errorMessage(error)}`),
    })
    return connection
  }

  async function getConnection(): Promise<Connection> {
    if (closed) throw new ClosedError('the connection to the cluster is closed')
    if (current !== undefined) return current
    connecting ??= connect().finally(() => {
      connecting = undefined
    })
    const connection = await connecting
    if (connection.broken) throw new UnavailableError('the connection broke before the request')
    return connection
  }

  /** @throws If the frame cannot be encoded. It is encoded first, so that nothing stays pending in that case. */
  function sendRequest(connection: Connection, frame: object, pending: PendingRequest): number {
    const id = ++lastId
    connection.writer.send({ id, in: namespace, ...frame })
    connection.pending.set(id, pending)
    return id
  }

  function request<Result>(
    connection: Connection,
    method: string,
    values: readonly unknown[],
  ): Promise<Result> {
    return new Promise<Result>((resolve, reject) => {
      let timer: Timer | undefined
      const pending: PendingRequest = {
        kind: 'call',
        resolve(value) {
          timer?.cancel()
          if (method !== pingMethod) connection.answered = { id, atMs: clock.monotonicMs() }
          resolve(value as Result)
        },
        fail(error) {
          timer?.cancel()
          reject(error)
        },
        news() {},
      }
      /** A request that queues behind others is not late. A new connection would have to send all of them again. */
      function onTimeout(): void {
        const { answered } = connection
        const isQueued = answered !== undefined && answered.id < id
        const leftMs = isQueued ? answered.atMs + answerTimeoutMs - clock.monotonicMs() : 0
        if (leftMs >= 1) timer = timers.schedule(leftMs, onTimeout)
        else dropConnection(connection, `"${method}" was not answered in ${answerTimeoutMs} ms`)
      }
      const id = sendRequest(connection, { call: method, with: values }, pending)
      timer = timers.schedule(answerTimeoutMs, onTimeout)
    })
  }

  /** Keeps pinging while the connection has subscribers. */
  function ping(connection: Connection): void {
    const hasSubscribers = [...connection.pending.values()].some(
      ({ kind }) => kind === 'subscription',
    )
    connection.pinging = hasSubscribers && !connection.broken
    if (!connection.pinging) return
    const next = (): void => ping(connection)
    const scheduleNext = (): void => {
      timers.schedule(pingEveryMs, next, { background: true })
    }
    // A failed ping drops the connection, which notifies all subscribers.
    request(connection, pingMethod, []).then(scheduleNext, () => {})
  }

  return {
    connect: getConnection,
    async call<Result>(method: string, ...values: readonly unknown[]): Promise<Result> {
      return request<Result>(await getConnection(), method, values)
    },
    follow(method, values, subscriber) {
      const subscription = { stopped: false, stop: (): void => {} }
      const over = (reason: Error): void => {
        if (subscription.stopped) return
        subscription.stopped = true
        subscriber.over(reason)
      }
      const begin = (connection: Connection): void => {
        if (subscription.stopped) return
        const pending: PendingRequest = {
          kind: 'subscription',
          resolve() {},
          fail: over,
          news(news) {
            if (!subscription.stopped) subscriber.news(news)
          },
        }
        const id = sendRequest(connection, { call: method, with: values }, pending)
        if (!connection.pinging) ping(connection)
        subscription.stop = () => {
          if (!connection.pending.delete(id)) return
          connection.writer.send({ id, stop: true })
        }
      }
      getConnection().then(begin, over)
      return () => {
        subscription.stopped = true
        subscription.stop()
      }
    },
    close() {
      closed = true
      if (newest !== undefined) dropConnection(newest, 'the connection to the cluster was closed')
    },
    get closed() {
      return closed
    },
  }
}

/**
 * Waits for the first notification of the handshake. Later ones are held back until `resume` is called.
 * @throws {UnavailableError} It did not come in time.
 */
function subscribeFirst(
  { timers }: Runtime,
  { method, timeoutMs, update }: Handshake,
  address: string,
  send: (frame: object, pending: PendingRequest) => void,
): Promise<{ readonly news: unknown; resume(): void }> {
  return new Promise((resolve, reject) => {
    const received: unknown[] = []
    let isResumed = false
    const timer = timers.schedule(timeoutMs, () =>
      reject(new UnavailableError(`${address} did not respond in ${timeoutMs} ms`)),
    )
    function resume(): void {
      isResumed = true
      for (const news of received.slice(1)) update(news)
    }
    function settle(): void {
      timer.cancel()
      resolve({ news: received[0], resume })
    }
    const pending: PendingRequest = {
      kind: 'handshake',
      resolve: settle,
      news(news) {
        if (isResumed) return update(news)
        received.push(news)
        settle()
      },
      fail(error) {
        timer.cancel()
        const isUnknown = outcomeOf(error) === 'unknown'
        reject(isUnknown ? new UnavailableError(error.message, { cause: error }) : error)
      },
    }
    send({ call: method, with: [] }, pending)
  })
}

interface Frame {
  readonly id: number
  readonly answer?: unknown
  readonly error?: WireError
  readonly news?: unknown
}

function parseFrame(message: Readonly<Record<string, unknown>>): Frame {
  const { code, message: text } = Object(message.error)
  if (message.error !== undefined && (typeof code !== 'string' || typeof text !== 'string')) {
    throw new TypeError('an error without a code or a message')
  }
  return message as unknown as Frame
}

function handleFrame(connection: Connection, frame: Frame): void {
  const pending = connection.pending.get(frame.id)
  if (pending === undefined) return
  if ('news' in frame) {
    pending.news(frame.news)
    return
  }
  connection.pending.delete(frame.id)
  if (frame.error !== undefined) pending.fail(fromWireError(frame.error))
  else pending.resolve(frame.answer)
}
