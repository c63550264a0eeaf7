/**
 * AMQP 0-9-1 client port: the part of amqplib that is used here, and connections and channels that are opened anew
 * after they were lost.
 */
import { describeError, errorMessage } from '../../errors/describe-error.ts'
import {
  ClosedError,
  ConfigurationError,
  type HoldfastError,
  isHoldfastError,
  UnavailableError,
} from '../../errors.ts'
import type { Timers } from '../../runtime/clock.ts'
import { settledWithin } from '../../runtime/sleep.ts'
import { unref } from '../shared/connection/process-hold.ts'

export interface AmqpMessage {
  readonly content: Uint8Array
  readonly fields: { readonly deliveryTag: number }
  readonly properties: {
    readonly messageId?: unknown
    readonly correlationId?: unknown
    readonly timestamp?: unknown
    readonly headers?: Readonly<Record<string, unknown>> | undefined
  }
}

interface Emitter {
  on(event: string, listener: (...values: unknown[]) => void): unknown
}

export interface AmqpChannel extends Emitter {
  assertQueue(name: string, options: object): Promise<unknown>
  checkQueue(name: string): Promise<{ readonly messageCount: number }>
  get(name: string): Promise<AmqpMessage | false>
  prefetch(count: number): Promise<unknown>
  consume(
    name: string,
    take: (message: AmqpMessage | null) => void,
  ): Promise<{ readonly consumerTag: string }>
  cancel(consumerTag: string): Promise<unknown>
  ack(message: AmqpMessage): void
  nack(message: AmqpMessage, allUpTo: boolean, requeue: boolean): void
  close(): Promise<unknown>
}

export interface AmqpConfirmChannel extends AmqpChannel {
  sendToQueue(
    name: string,
    content: Uint8Array,
    options: object,
    confirmed: (error: unknown) => void,
  ): boolean
  waitForConfirms(): Promise<unknown>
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

/** Something that is opened when it is needed, and again after it was lost. */
export interface Kept<Value> {
  /** @throws {UnavailableError} the server cannot be reached. */
  get(): Promise<Value>
  /** The next caller gets a new one. What still uses the old one may finish. */
  forget(value: Value): void
  close(): Promise<void>
}

const connectWithinMs = 10_000
/** A server that stands still does not say goodbye. */
export const closeWithinMs = 2_000

export function keptConnection(
  connect: ConnectAmqp,
  heartbeat: number,
  timers: Timers,
): Kept<AmqpConnection> {
  let last: AmqpConnection | undefined
  const connections = kept(async () => {
    const connection = await within(timers, connect(heartbeat))
    connection.on('error', () => {}) // 'close' follows
    requireHeartbeat(connection, heartbeat)
    unrefConnection(connection)
    last = connection
    return connection
  })
  return {
    ...connections,
    async close() {
      await settledWithin(timers, closeWithinMs, connections.close())
      if (last !== undefined) cut(last)
    },
  }
}

/** amqplib has no `unref`, so this reaches into it. The store keeps the process alive while a call or a consumer runs. */
function unrefConnection(connection: AmqpConnection): void {
  const { stream, heartbeater } = Object(Reflect.get(connection, 'connection'))
  for (const handle of [stream, heartbeater?.sendTimer, heartbeater?.recvTimer]) unref(handle)
}

/** Ends what is left of it. Else it would keep the process alive until its heartbeats are missed. */
function cut(connection: AmqpConnection): void {
  const { connection: inner } = connection as { connection?: { stream?: Partial<Cuttable> } }
  inner?.stream?.destroy?.(new Error('the connection was abandoned'))
}
interface Cuttable {
  destroy(error: Error): void
}

export function keptChannel(connection: Kept<AmqpConnection>): Kept<AmqpChannel> {
  return kept(async () => openChannel(await connection.get()))
}

export function keptConfirmChannel(connection: Kept<AmqpConnection>): Kept<AmqpConfirmChannel> {
  return kept(async () => {
    const channel = (await (await connection.get()).createConfirmChannel()) as AmqpConfirmChannel
    channel.on('error', () => {}) // 'close' follows
    return channel
  })
}

export async function openChannel(connection: AmqpConnection): Promise<AmqpChannel> {
  const channel = (await connection.createChannel()) as AmqpChannel
  channel.on('error', () => {}) // 'close' follows
  return channel
}

function kept<Value extends Emitter & { close(): Promise<unknown> }>(
  open: () => Promise<Value>,
): Kept<Value> {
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

/** A stopped server accepts connections and says nothing. One that comes too late is closed. */
function within(timers: Timers, opening: Promise<AmqpConnection>): Promise<AmqpConnection> {
  return new Promise((resolve, reject) => {
    let isLate = false
    const timer = timers.schedule(connectWithinMs, () => {
      isLate = true
      reject(new UnavailableError(`RabbitMQ did not answer within ${connectWithinMs} ms`))
    })
    opening.then(
      (connection) => {
        timer.cancel()
        resolve(connection)
        if (!isLate) return
        connection.on('error', () => {})
        connection.close().catch(() => {}) // gone already
      },
      (error: unknown) => {
        timer.cancel()
        reject(error)
      },
    )
  })
}

/** Without it a dead consumer would keep its messages for the two minutes that servers wait by default. */
function requireHeartbeat(connection: AmqpConnection, asked: number): void {
  const inner: unknown = Reflect.get(connection, 'connection')
  const agreed: unknown = typeof inner === 'object' && inner && Reflect.get(inner, 'heartbeat')
  if (typeof agreed !== 'number' || (agreed > 0 && agreed <= asked)) return
  connection.close().catch(() => {}) // gone already
  throw new ConfigurationError(
    `the connection for rabbitmq() has a heartbeat of ${agreed} s; expected ${asked} s: pass on what your function is given`,
  )
}

// The server understood and refuses: no access, a queue with other arguments, a method that it does not have.
const refusals = new Set<unknown>([403, 405, 406, 530, 540])

export function amqpError(cause: unknown): HoldfastError {
  if (isHoldfastError(cause)) return cause as HoldfastError
  const code = Number(describeError(cause).code)
  const message = errorMessage(cause)
  // A refused login has its code in the text only.
  if (/^Handshake terminated by server: 403/.test(message)) {
    const remedy = 'check the user and the password that rabbitmq() gets'
    return new ConfigurationError(`RabbitMQ refuses: ${message}; ${remedy}`, { cause })
  }
  return refusals.has(code) || message.includes('403 (ACCESS-REFUSED)')
    ? new ConfigurationError(`RabbitMQ refuses: ${message}`, { cause })
    : new UnavailableError(`RabbitMQ cannot be used: ${message}`, { cause })
}

export const isMissingQueue = (error: unknown): boolean =>
  describeError(isHoldfastError(error) ? error.cause : error).code === '404'
