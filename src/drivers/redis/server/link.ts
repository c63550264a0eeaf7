/**
 * A link is one network connection to Redis, duplicated from the user's client. It sends each command at most once, queues
 * none, and does not keep the process alive. It reconnects only while a caller is waiting, because the clients' reconnect
 * timers would keep the process alive.
 *
 * A link is connecting, ready or closed. It returns from ready to connecting when the connection breaks, and the client
 * then asks the retry strategy below: with a caller in `waiters` it tries again, and otherwise the link closes. Closed
 * is final, so the owner must open a new link.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { type HoldfastError, UnavailableError } from '../../../core/errors/errors.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import { guardedCall } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { unref } from '../../../core/runtime/lifecycle/process-hold.ts'
import { scheduleTimeout } from '../../../core/runtime/sleep.ts'
import type {
  IoredisClient,
  NodeRedisClient,
  RedisConnectionOptions,
  ServerClient,
} from './client-types.ts'
import { toRedisError } from './errors.ts'

export interface Link {
  isReady(): boolean
  /** Whether the link has stopped reconnecting for good. */
  isClosed(): boolean
  /**
   * @throws {UnavailableError} if the link is not ready within `connectWithinMs`.
   * @throws {ConfigurationError} if the server rejects the client's settings, such as its password.
   */
  ready(): Promise<void>
  send(args: readonly string[]): Promise<unknown>
  subscribe(channel: string): Promise<unknown>
  unsubscribe(channel: string): Promise<unknown>
  end(): void
}

export interface LinkListener {
  onReady(): void
  /** The link has failed, and will not reconnect. */
  onClose(error: unknown): void
  onMessage(channel: string, text: string): void
}

export interface LinkOptions extends RedisConnectionOptions {
  /** Detects a hanging handshake: a caller has waited for the link, which neither fails nor becomes ready. */
  readonly stall?: { readonly withinMs: number; onStall(): void }
}

/** Opens links to a server whose address changes. */
export interface LinkSource {
  openLink(options: LinkOptions, listener?: LinkListener): Link
  /** Keeps the source open until the returned function is called. */
  retain(): () => void
}

export type LinkTarget = ServerClient | LinkSource

export const defaultConnectWithinMs = 2_000

const retryDelayMs = (attempt: number): number => Math.min(50 + attempt * 50, 500)

type OwnedClient =
  { readonly io: IoredisClient } | { readonly node: Omit<NodeRedisClient, 'duplicate' | 'options'> }

/**
 * The duplicate uses RESP 2, in which both clients return replies of the same shape. It queues nothing while disconnected, so
 * the driver knows when a command was not sent.
 */
function duplicate(
  client: ServerClient,
  { blocksMsMax }: RedisConnectionOptions,
  retryMs: (attempt: number) => number | false,
): OwnedClient {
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
  const node = client.duplicate({
    socket: { ...client.options?.socket, reconnectStrategy: retryMs },
    disableOfflineQueue: true,
    legacyMode: false,
    keyPrefix: undefined,
    commandOptions: undefined,
    clientSideCache: undefined,
    RESP: 2,
    maintNotifications: 'disabled',
  })
  unref(node)
  return { node }
}

interface Waiter {
  succeed(): void
  fail(error: unknown): void
}

export function openLink(client: LinkTarget, options: LinkOptions, listener?: LinkListener): Link {
  if ('openLink' in client) return client.openLink(options, listener)
  const { timers, connectWithinMs = defaultConnectWithinMs, stall } = options
  const waiters = new Set<Waiter>()
  let isReady = false
  let isClosed = false
  /** The client's last error, as the cause for callers that find the link closed or not ready. */
  let failure: unknown
  let stallTimer: Timer | undefined
  function closeWith(error: HoldfastError): void {
    isReady = false
    if (isClosed) return
    isClosed = true
    stallTimer?.cancel()
    for (const { fail } of waiters) fail(error)
    // The callback is deferred, because the client is still handling the disconnect and may yet report its cause.
    timers.schedule(
      0,
      () => listener?.onClose(error.outcome === 'invalid' ? error : unreachableError(failure)),
      { background: true },
    )
  }
  const owned = duplicate(client, options, (attempt) => {
    if (waiters.size > 0) return retryDelayMs(attempt)
    closeWith(unreachableError(failure))
    return false
  })
  const events = 'io' in owned ? owned.io : owned.node
  events.on('error', (error) => {
    const classified = toRedisError(error)
    failure = error
    isReady = false
    // Waiting does not fix a configuration error, such as a wrong password.
    if (classified.outcome === 'invalid' && waiters.size > 0) closeWith(classified)
  })
  for (const event of ['close', 'end', 'reconnecting']) {
    events.on(event, () => {
      isReady = false
    })
  }
  events.on('ready', () => {
    if (isClosed) return
    isReady = true
    failure = undefined
    stallTimer?.cancel()
    stallTimer = undefined
    for (const { succeed } of waiters) succeed()
    listener?.onReady()
  })
  events.connect().catch((error: unknown) => {
    // ioredis keeps retrying, and has reported the cause in an event. node-redis has given up.
    if ('io' in owned) return
    failure = error
    closeWith(unreachableError(error))
  })
  return {
    ...bindCommands(owned, listener),
    ...(options.usesShardChannels && bindShardChannels(owned, listener)),
    isReady: () => isReady,
    isClosed: () => isClosed,
    ready: () =>
      new Promise((resolve, reject) => {
        if (isClosed) throw unreachableError(failure)
        const withCleanup = (settle: (error: unknown) => void) => (error?: unknown) => {
          waiters.delete(waiter)
          timer.cancel()
          settle(error)
        }
        const waiter = { succeed: withCleanup(() => resolve()), fail: withCleanup(reject) }
        const timer = scheduleTimeout(timers, connectWithinMs, () =>
          waiter.fail(unreachableError(failure)),
        )
        waiters.add(waiter)
        if (stall)
          stallTimer ??= scheduleTimeout(timers, stall.withinMs, stall.onStall, {
            background: true,
          })
      }),
    end() {
      closeWith(unreachableError(failure))
      disconnect(owned)
    },
  }
}

function bindCommands(
  owned: OwnedClient,
  listener: LinkListener | undefined,
): Pick<Link, 'send' | 'subscribe' | 'unsubscribe'> {
  if ('node' in owned) {
    const onMessage = (text: string, channel?: string): void =>
      listener?.onMessage(String(channel), text)
    return {
      send: (args) => owned.node.sendCommand(args),
      subscribe: (channel) => owned.node.subscribe(channel, onMessage),
      unsubscribe: (channel) => owned.node.unsubscribe(channel),
    }
  }
  owned.io.on('message', (channel, text) => listener?.onMessage(String(channel), String(text)))
  return {
    send: ([name = '', ...values]) => owned.io.call(name, ...values),
    subscribe: (channel) => owned.io.subscribe(channel),
    unsubscribe: (channel) => owned.io.unsubscribe(channel),
  }
}

/** The methods of node-redis for shard channels. Only the clients of a cluster's servers need them. */
interface ShardSubscriber {
  sSubscribe(channel: string, listener: (text: string) => void): Promise<unknown>
  sUnsubscribe(channel: string): Promise<unknown>
}

function bindShardChannels(
  owned: OwnedClient,
  listener: LinkListener | undefined,
): Pick<Link, 'subscribe' | 'unsubscribe'> {
  if ('node' in owned) {
    const node = owned.node as typeof owned.node & ShardSubscriber
    return {
      subscribe: (channel) =>
        node.sSubscribe(channel, (text) => listener?.onMessage(channel, text)),
      unsubscribe: (channel) => node.sUnsubscribe(channel),
    }
  }
  owned.io.on('smessage', (channel, text) => listener?.onMessage(String(channel), String(text)))
  return {
    subscribe: (channel) => owned.io.call('ssubscribe', channel),
    unsubscribe: (channel) => owned.io.call('sunsubscribe', channel),
  }
}

function disconnect(owned: OwnedClient): void {
  if ('io' in owned) {
    owned.io.disconnect()
    return
  }
  // node-redis 5 throws if it has given up already, and version 4 returns a promise.
  guardedCall(
    () => destroyNodeRedis(owned.node),
    () => {},
  )
}

/** Closes a client or cluster of node-redis at once. */
export function destroyNodeRedis(client: { destroy?(): void; disconnect?(): unknown }): unknown {
  return client.destroy ? client.destroy() : client.disconnect?.()
}

function unreachableError(cause: unknown): UnavailableError {
  const reason = cause === undefined ? '' : `: ${errorMessage(cause)}`
  return new UnavailableError(`Redis could not be reached${reason}`, { cause })
}
