/**
 * A link is one network connection to Redis, duplicated from the user's client. It sends each command at most once, queues
 * none, and does not keep the process alive. It reconnects only while a caller is waiting, because the clients' reconnect
 * timers would keep the process alive.
 */

import { errorMessage } from '../../../errors/describe-error.ts'
import { type HoldfastError, UnavailableError } from '../../../errors.ts'
import type { Timer } from '../../../runtime/clock.ts'
import { guardedCall } from '../../../runtime/lifecycle/guarded-call.ts'
import { unref } from '../../shared/connection/process-hold.ts'
import type {
  IoredisClient,
  NodeRedisClient,
  NodeRedisSentinel,
  RedisClient,
  RedisConnectionOptions,
} from './client-types.ts'
import { redisError } from './errors.ts'

export interface Link {
  isReady(): boolean
  /** Whether the link has stopped reconnecting for good. */
  isOver(): boolean
  /**
   * @throws {UnavailableError} if the link is not ready within `connectWithinMs`.
   * @throws {ConfigurationError} if the server rejects the client's settings, such as its password.
   */
  ready(): Promise<void>
  send(words: readonly string[]): Promise<unknown>
  subscribe(channel: string): Promise<unknown>
  unsubscribe(channel: string): Promise<unknown>
  end(): void
}

export interface LinkListener {
  ready(): void
  /** The link has failed, and will not reconnect. */
  over(error: unknown): void
  message(channel: string, text: string): void
}

export interface LinkOptions extends RedisConnectionOptions {
  /** Detects a hanging handshake: a caller has waited for the link, which neither fails nor becomes ready. */
  readonly stall?: { readonly withinMs: number; stalled(): void }
}

const retryDelayMs = (attempt: number): number => Math.min(50 + attempt * 50, 500)

type Own =
  | { readonly io: IoredisClient }
  | { readonly node: Omit<NodeRedisClient, 'duplicate' | 'options'> }

/**
 * The duplicate uses RESP 2, in which both clients return replies of the same shape. It queues nothing while disconnected, so
 * the driver knows when a command was not sent.
 */
function duplicate(
  client: RedisClient,
  { blocksMsMax }: RedisConnectionOptions,
  retryMs: (attempt: number) => number | false,
): Own {
  if ('call' in client) {
    const io = client.duplicate({
      lazyConnect: true,
      enableOfflineQueue: false,
      maxRetriesPerRequest: 0,
      autoResubscribe: false,
      // The check needs `INFO`, which may be denied or renamed.
      enableReadyCheck: false,
      // The user's function may ask for a command to be sent again.
      reconnectOnError: null,
      ...(blocksMsMax === undefined ? {} : { commandTimeout: undefined, socketTimeout: undefined }),
      enableAutoPipelining: false,
      disconnectTimeout: 100,
      keyPrefix: '',
      stringNumbers: false,
      protocol: 2,
      maintNotifications: 'disabled',
      retryStrategy: retryMs,
    })
    io.on('connect', () => unref(Reflect.get(io, 'stream')))
    return { io }
  }
  if ('getSentinelNode' in client) return { node: duplicateSentinel(client) }
  const node = client.duplicate({
    socket: { ...client.options?.socket, reconnectStrategy: retryMs },
    disableOfflineQueue: true,
    keyPrefix: undefined,
    commandOptions: undefined,
    clientSideCache: undefined,
    RESP: 2,
    maintNotifications: 'disabled',
  })
  unref(node)
  return { node }
}

/**
 * The Sentinel client rediscovers the primary when a command needs it. `maxCommandRediscovers: 0` stops it from resending
 * commands.
 */
function duplicateSentinel(
  client: NodeRedisSentinel,
): Omit<NodeRedisClient, 'duplicate' | 'options'> {
  const own = client.duplicate({
    maxCommandRediscovers: 0,
    masterPoolSize: 1,
    replicaPoolSize: 0,
    keyPrefix: undefined,
    commandOptions: undefined,
    clientSideCache: undefined,
    RESP: 2,
  })
  return {
    connect: () => own.connect(),
    sendCommand: (words) => own.sendCommand(false, [...words]),
    subscribe: (channel, listener) => own.subscribe(channel, listener),
    unsubscribe: (channel) => own.unsubscribe(channel),
    on: (event, listener) => own.on(event, listener),
    destroy: () => own.destroy?.(),
  }
}

interface Waiter {
  go(): void
  fail(error: unknown): void
}

export function openLink(client: RedisClient, options: LinkOptions, listener?: LinkListener): Link {
  const { timers, connectWithinMs = 2_000, stall } = options
  const waiting = new Set<Waiter>()
  let isReady = false
  let isOver = false
  let failure: unknown
  let stalling: Timer | undefined
  function giveUp(error: HoldfastError): void {
    isReady = false
    if (isOver) return
    isOver = true
    stalling?.cancel()
    for (const { fail } of waiting) fail(error)
    // The callback is deferred, because the client is still handling the disconnect and may yet report its cause.
    timers.schedule(
      0,
      () => listener?.over(error.outcome === 'invalid' ? error : unreachable(failure)),
      { background: true },
    )
  }
  const own = duplicate(client, options, (attempt) => {
    if (waiting.size > 0) return retryDelayMs(attempt)
    giveUp(unreachable(failure))
    return false
  })
  const events = 'io' in own ? own.io : own.node
  events.on('error', (error) => {
    const known = redisError(error)
    failure = error
    isReady = false
    // Waiting does not fix a configuration error, such as a wrong password.
    if (known.outcome === 'invalid' && waiting.size > 0) giveUp(known)
  })
  for (const lost of ['close', 'end', 'reconnecting']) {
    events.on(lost, () => {
      isReady = false
    })
  }
  events.on('ready', () => {
    if (isOver) return
    isReady = true
    failure = undefined
    stalling?.cancel()
    stalling = undefined
    for (const { go } of waiting) go()
    listener?.ready()
  })
  events.connect().catch((error: unknown) => {
    // ioredis keeps retrying, and has reported the cause in an event. The other clients have given up.
    if ('io' in own) return
    failure = error
    giveUp(unreachable(error))
  })
  return {
    ...commandsOf(own, listener),
    isReady: () => isReady,
    isOver: () => isOver,
    ready: () =>
      new Promise((resolve, reject) => {
        if (isOver) throw unreachable(failure)
        const settled = (settle: (error: unknown) => void) => (error?: unknown) => {
          waiting.delete(one)
          timer.cancel()
          settle(error)
        }
        const one = { go: settled(() => resolve()), fail: settled(reject) }
        const timer = timers.schedule(connectWithinMs, () => one.fail(unreachable(failure)))
        waiting.add(one)
        if (stall) stalling ??= timers.schedule(stall.withinMs, stall.stalled, { background: true })
      }),
    end() {
      giveUp(unreachable(failure))
      disconnect(own)
    },
  }
}

function commandsOf(
  own: Own,
  listener: LinkListener | undefined,
): Pick<Link, 'send' | 'subscribe' | 'unsubscribe'> {
  if ('node' in own) {
    const hear = (text: string, channel?: string): void => listener?.message(String(channel), text)
    return {
      send: (words) => own.node.sendCommand(words),
      subscribe: (channel) => own.node.subscribe(channel, hear),
      unsubscribe: (channel) => own.node.unsubscribe(channel),
    }
  }
  own.io.on('message', (channel, text) => listener?.message(String(channel), String(text)))
  return {
    send: ([name = '', ...values]) => own.io.call(name, ...values),
    subscribe: (channel) => own.io.subscribe(channel),
    unsubscribe: (channel) => own.io.unsubscribe(channel),
  }
}

function disconnect(own: Own): void {
  if ('io' in own) {
    own.io.disconnect()
    return
  }
  // node-redis 5 throws if it has given up already, and its Sentinel client returns a promise.
  guardedCall(
    () => destroyNodeRedis(own.node),
    () => {},
  )
}

/** Closes a client or cluster of node-redis at once. */
export function destroyNodeRedis(client: { destroy?(): void; disconnect?(): unknown }): unknown {
  return client.destroy ? client.destroy() : client.disconnect?.()
}

function unreachable(cause: unknown): UnavailableError {
  const why = cause === undefined ? '' : `: ${errorMessage(cause)}`
  return new UnavailableError(`Redis could not be reached${why}`, { cause })
}
