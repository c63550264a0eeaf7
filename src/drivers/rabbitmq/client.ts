/**
 * AMQP 0-9-1 client port: the part of amqplib that is used here, and connections and channels that are opened again
 * after they were lost.
 */

import { ClosedError, ConfigurationError, UnavailableError } from '../../core/errors/errors.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import { unref } from '../../core/runtime/lifecycle/process-hold.ts'
import { scheduleTimeout, settledWithin } from '../../core/runtime/sleep.ts'
import { requireVersion } from '../shared/connection/versions.ts'
import { amqpError } from './errors.ts'

export type AmqpTable = Readonly<Record<string, unknown>>

/** `messageId`, `contentType` and the other properties of AMQP, under amqplib's names. */
export interface AmqpProperties extends AmqpTable {
  readonly headers?: AmqpTable | undefined
}

export interface AmqpMessage {
  readonly content: Uint8Array
  readonly fields: {
    readonly deliveryTag: number
    readonly redelivered: boolean
    readonly exchange: string
    readonly routingKey: string
  }
  readonly properties: AmqpProperties
}

interface Emitter {
  on(event: string, listener: (...values: unknown[]) => void): unknown
}

export interface AmqpChannel extends Emitter {
  assertQueue(name: string, options: object): Promise<unknown>
  checkQueue(name: string): Promise<{ readonly messageCount: number }>
  assertExchange(name: string, type: string, options: object): Promise<unknown>
  checkExchange(name: string): Promise<unknown>
  bindQueue(queue: string, exchange: string, pattern: string): Promise<unknown>
  get(name: string): Promise<AmqpMessage | false>
  prefetch(count: number): Promise<unknown>
  consume(
    name: string,
    onMessage: (message: AmqpMessage | null) => void,
  ): Promise<{ readonly consumerTag: string }>
  cancel(consumerTag: string): Promise<unknown>
  ack(message: AmqpMessage, allUpTo?: boolean): void
  nack(message: AmqpMessage, allUpTo: boolean, requeue: boolean): void
  close(): Promise<unknown>
}

export interface AmqpConfirmChannel extends AmqpChannel {
  publish(
    exchange: string,
    routingKey: string,
    content: Uint8Array,
    options: object,
    confirmed: (error: unknown) => void,
  ): boolean
}

/** The part of a connection of amqplib that is used here. */
export interface AmqpConnection extends Emitter {
  createChannel(): Promise<unknown>
  createConfirmChannel(): Promise<unknown>
  close(): Promise<unknown>
}

/**
 * Opens a connection with this heartbeat, in seconds. The server closes a connection that misses its heartbeats.
 * `(heartbeat) => amqplib.connect({ hostname: 'broker', heartbeat })`
 */
export type ConnectAmqp = (heartbeat: number) => Promise<AmqpConnection>

const responseTimeoutMs = 30_000

/** Calls need a timeout, because a queue without a quorum never responds although the connection stays alive. */
export function withTimeout<Value>(
  timers: Timers,
  call: Promise<Value>,
  onTimeout?: () => void,
): Promise<Value> {
  return new Promise((resolve, reject) => {
    const abort = (): void => {
      onTimeout?.()
      reject(new UnavailableError(`RabbitMQ did not answer within ${responseTimeoutMs} ms`))
    }
    const timer = scheduleTimeout(timers, responseTimeoutMs, abort, { background: true })
    void call.then(resolve, reject).finally(() => timer.cancel())
  })
}

/** A connection or channel that opens on first use and reopens after it is lost. */
export interface Reconnecting<Value> {
  /** @throws {UnavailableError} the server cannot be reached. */
  get(): Promise<Value>
  /** The next caller gets a new one. What still uses the old one may finish. */
  forget(value: Value): void
  close(): Promise<void>
}

const connectWithinMs = 10_000
/** A frozen server never confirms a close. */
export const closeWithinMs = 2_000

export function reconnectingConnection(
  connect: ConnectAmqp,
  heartbeat: number,
  timers: Timers,
  onOpen?: (connection: AmqpConnection) => void,
): Reconnecting<AmqpConnection> {
  /** Kept so that `close` can destroy the socket of a server that does not answer. */
  let last: AmqpConnection | undefined
  const connections = reconnecting(async () => {
    const connection = await withConnectTimeout(timers, connect(heartbeat))
    connection.on('error', () => {}) // 'close' follows
    try {
      requireRecentServer(connection)
      requireHeartbeat(connection, heartbeat)
    } catch (error) {
      connection.close().catch(() => {}) // gone already
      throw error
    }
    unrefConnection(connection)
    onOpen?.(connection)
    last = connection
    return connection
  })
  return {
    ...connections,
    async close() {
      await settledWithin(timers, closeWithinMs, connections.close())
      if (last !== undefined) destroySocket(last)
    },
  }
}

/** amqplib has no `unref`, so this reaches into it. The store keeps the process alive while a call or a consumer runs. */
function unrefConnection(connection: AmqpConnection): void {
  const { stream, heartbeater } = Object(Reflect.get(connection, 'connection'))
  for (const handle of [stream, heartbeater?.sendTimer, heartbeater?.recvTimer]) unref(handle)
}

/** An abandoned socket would keep the process alive until its heartbeats time out. */
function destroySocket(connection: AmqpConnection): void {
  const { connection: inner } = connection as { connection?: { stream?: Partial<Destroyable> } }
  inner?.stream?.destroy?.(new Error('the connection was abandoned'))
}
interface Destroyable {
  destroy(error: Error): void
}

export function reconnectingChannel(
  connection: Reconnecting<AmqpConnection>,
  timers: Timers,
): Reconnecting<AmqpChannel> {
  return reconnecting(async () => openChannel(await connection.get(), timers))
}

export function openChannel(connection: AmqpConnection, timers: Timers): Promise<AmqpChannel> {
  return createChannel(() => connection.createChannel(), timers)
}

export function openConfirmChannel(
  connection: AmqpConnection,
  timers: Timers,
): Promise<AmqpConfirmChannel> {
  return createChannel(() => connection.createConfirmChannel(), timers)
}

async function createChannel<Channel extends AmqpChannel>(
  create: () => Promise<unknown>,
  timers: Timers,
): Promise<Channel> {
  try {
    const channel = await withConnectTimeout(timers, create() as Promise<Channel>)
    channel.on('error', () => {}) // 'close' follows
    return channel
  } catch (error) {
    throw amqpError(error)
  }
}

/** Never rejects, and does not wait long for a server that has stopped answering. */
export async function closeChannel(channel: AmqpChannel, timers: Timers): Promise<void> {
  await settledWithin(timers, closeWithinMs, channel.close())
}

interface Closable extends Emitter {
  close(): Promise<unknown>
}

/**
 * `current` is the one attempt that all callers share, while it is opening or open. Its failure or its `close` event forgets it,
 * unless a newer attempt has already replaced it.
 */
function reconnecting<Value extends Closable>(open: () => Promise<Value>): Reconnecting<Value> {
  let current: Promise<Value> | undefined
  let isClosed = false
  function openNow(): Promise<Value> {
    const opening = open().then(
      (value) => {
        value.on('close', () => forget(opening))
        return value
      },
      (error: unknown) => {
        forget(opening)
        throw amqpError(error)
      },
    )
    return opening
  }
  function forget(opening: Promise<Value>): void {
    if (current === opening) current = undefined
  }
  return {
    async get() {
      if (isClosed) throw new ClosedError('the queues were closed')
      current ??= openNow()
      return current
    },
    forget(value) {
      const held = current
      held?.then(
        (present) => {
          if (present === value) forget(held)
        },
        () => {},
      )
    },
    async close() {
      isClosed = true
      const value = await current?.catch(() => undefined)
      await value?.close().catch(() => {}) // gone already
    },
  }
}

/** A frozen server accepts connections but never responds. Anything that opens after the timeout is closed. */
function withConnectTimeout<Value extends Closable>(
  timers: Timers,
  opening: Promise<Value>,
): Promise<Value> {
  return new Promise((resolve, reject) => {
    let isLate = false
    const timer = scheduleTimeout(timers, connectWithinMs, () => {
      isLate = true
      reject(new UnavailableError(`RabbitMQ did not answer within ${connectWithinMs} ms`))
    })
    opening.then(
      (opened) => {
        timer.cancel()
        resolve(opened)
        if (!isLate) return
        opened.on('error', () => {})
        opened.close().catch(() => {}) // gone already
      },
      (error: unknown) => {
        timer.cancel()
        reject(error)
      },
    )
  })
}

function requireRecentServer(connection: AmqpConnection): void {
  const { product, version } = Object(
    Object(Reflect.get(connection, 'connection')).serverProperties,
  )
  if (product === 'RabbitMQ') requireVersion('this RabbitMQ', String(version), '3.10')
}

/** The frame size that was agreed with the server. */
export function frameBytesOf(connection: AmqpConnection): number {
  return Object(Reflect.get(connection, 'connection')).frameMax ?? Number.POSITIVE_INFINITY
}

/**
 * RabbitMQ delivers a message's headers in one frame, whatever size was agreed, and older versions of amqplib then end the
 * connection. amqplib also splits bodies by this number, so this is only for connections that do not publish.
 */
export function acceptLargeFrames(connection: AmqpConnection): void {
  const inner: { frameMax?: number } = Object(Reflect.get(connection, 'connection'))
  inner.frameMax = 2 ** 32 - 1
}

/** Without it a dead consumer would keep its messages for the two minutes that servers wait by default. */
function requireHeartbeat(connection: AmqpConnection, requested: number): void {
  const inner: unknown = Reflect.get(connection, 'connection')
  const agreed: unknown = typeof inner === 'object' && inner && Reflect.get(inner, 'heartbeat')
  if (typeof agreed !== 'number' || (agreed > 0 && agreed <= requested)) return
  throw new ConfigurationError(
    `the connection for rabbitmq() has a heartbeat of ${agreed} s; expected ${requested} s: pass on what your function is given`,
  )
}
