/**
 * Receives the notifications of all channels over one connection, which is replaced when it is lost. Where notifications do
 * not arrive, each listener's `missed` is called at intervals, which makes it poll.
 */

import { describeError } from '../../../core/errors/describe-error.ts'
import { UnavailableError } from '../../../core/errors/errors.ts'
import { isSlowPoll } from '../../../core/options/slow-poll.ts'
import type { Timer, Timers } from '../../../core/runtime/clock.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import { processHold } from '../../../core/runtime/lifecycle/process-hold.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { checkLiveness } from '../../shared/connection/liveness.ts'
import { awaitResponse } from '../../shared/response-timeout.ts'
import type { PostgresListener } from '../server/client-types.ts'
import { toConnectError } from '../server/errors.ts'
import { createDeferredNotifications, type Query } from './deferred-notifications.ts'
import type { SessionEvents, SessionSource } from './sessions.ts'

export interface SubscriberOptions {
  readonly sessions: SessionSource
  readonly timers: Timers
  readonly outage: Outage
  readonly pollMs: number
  /** Sends a statement on another connection. */
  notify(text: string): Promise<unknown>
  readonly query: Query
  /** The connection was lost, so others that were opened at the time may be dead, too. */
  onLost(): void
  /** Reports the result of the delivery test for a connection through a proxy. */
  onTested(isDelivered: boolean): void
}

export interface Subscriber {
  listen(channel: string, listener: PostgresListener): Promise<() => void>
  isListening(): boolean
  /** With a slow poll, health checks and reconnects wait for this call, because they would keep the database awake. */
  onStatement(): void
  end(): void
}

const retryMs = 1_000
const deliveryTimeoutMs = 3_000

/** Whether notifications arrive on a new connection, and `LISTEN` is allowed. */
export function canReceiveNotifications(
  connection: ListenConnection,
  notify: SubscriberOptions['notify'],
  withinMs: number = deliveryTimeoutMs,
): Promise<boolean> {
  return connection.testDelivery(notify, withinMs).catch((error: unknown) => {
    if (describeError(error).code === '0A000') return false // feature_not_supported
    throw error
  })
}

export function createSubscriber(options: SubscriberOptions): Subscriber {
  const { sessions, timers, outage, pollMs } = options
  const listeners = new Map<string, Set<PostgresListener>>()
  /** The `LISTEN` of a channel's first listener. The others must wait for it too. */
  const subscriptions = new WeakMap<Set<PostgresListener>, Promise<unknown> | undefined>()
  const hold = processHold(timers)
  /** The connection, from the moment at which new channels must be added to it. */
  let active: ListenConnection | undefined
  let current: ListenConnection | undefined
  let retryTimer: Timer | undefined
  let pollTimer: Timer | undefined
  let isEnded = false
  let hasGap = false
  let wasUsed = false
  let onNextStatement: (() => void) | undefined
  /** Whether to stay silent, because the node has sent nothing since the last call. */
  function staysIdle(): boolean {
    const isIdle = isSlowPoll(pollMs) && !wasUsed
    wasUsed = false
    return isIdle
  }
  const deferred = createDeferredNotifications({
    timers,
    query: options.query,
    isWanted: (channel, payload) =>
      [...(listeners.get(channel) ?? [])].some(({ wants }) => wants?.(payload) ?? true),
    deliver(channel, payload) {
      for (const listener of listeners.get(channel) ?? []) listener.message(payload)
    },
  })

  const notifyMissed = (): void => {
    for (const channelListeners of listeners.values())
      for (const listener of channelListeners) listener.missed?.()
  }
  function schedulePoll(): void {
    if (isEnded) return
    const poll = (): void => {
      schedulePoll()
      notifyMissed()
    }
    pollTimer?.cancel()
    pollTimer = timers.schedule(pollMs, poll, { background: true })
  }

  function onFailure(connection: ListenConnection | undefined, error: unknown): void {
    connection?.close()
    if (isEnded || connection !== current) return
    active = current = undefined
    hasGap = true
    // A database that suspends closes its idle connections. That is an outage only if the reconnect fails.
    const isIdle = connection !== undefined && staysIdle()
    if (!isIdle) outage.failed(error)
    if (connection !== undefined) options.onLost()
    retryTimer?.cancel()
    const reconnect = (): void => {
      onNextStatement = undefined
      retryTimer?.cancel()
      connect().catch(() => {}) // `connect` reports it
    }
    onNextStatement = isIdle ? reconnect : undefined
    retryTimer = timers.schedule(isIdle ? pollMs : retryMs, reconnect, { background: true })
    connect.forget()
  }

  async function subscribe(connection: ListenConnection): Promise<void> {
    active = connection
    connection.startHealthCheck(staysIdle)
    for (const channel of [...listeners.keys()]) await connection.run(`listen "${channel}"`)
    if (connection !== current) return
    pollTimer?.cancel()
    outage.recovered()
    if (hasGap) notifyMissed()
    hasGap = false
  }

  /** Runs in the background. Listeners poll until it succeeds. */
  async function testAndSubscribe(connection: ListenConnection): Promise<void> {
    schedulePoll()
    hasGap = true
    const isDelivered =
      (await sessions.isDedicated()) && (await canReceiveNotifications(connection, options.notify))
    if (isEnded || connection !== current) return
    options.onTested(isDelivered)
    if (isDelivered) return subscribe(connection)
    connection.close()
    outage.recovered()
  }

  const connect = openOnce(async () => {
    let connection: ListenConnection | undefined
    try {
      connection = await openListenConnection(sessions, timers, {
        onLost: (error) => connection && onFailure(connection, error),
        onNotification: deferred.receive,
      })
      current = connection
      if (isEnded) connection.close()
      else if (connection.isDirect) await subscribe(connection)
      else testAndSubscribe(connection).catch((error: unknown) => onFailure(connection, error))
    } catch (error) {
      onFailure(connection, error)
      throw error
    }
  })

  return {
    async listen(channel, listener) {
      const existing = listeners.get(channel)
      const channelListeners = existing ?? new Set()
      listeners.set(channel, channelListeners.add(listener))
      const remove = (): boolean => {
        channelListeners.delete(listener)
        return (
          channelListeners.size === 0 &&
          listeners.get(channel) === channelListeners &&
          listeners.delete(channel)
        )
      }
      hold.begin()
      try {
        if (!existing) subscriptions.set(channelListeners, active?.run(`listen "${channel}"`))
        await Promise.all([subscriptions.get(channelListeners), connect()])
      } catch (error) {
        remove()
        throw toConnectError(error)
      } finally {
        hold.end()
      }
      return () => {
        // If it fails, the channel is gone with its connection.
        if (remove()) active?.run(`unlisten "${channel}"`).catch(() => {})
      }
    },
    isListening: () => active !== undefined,
    onStatement() {
      wasUsed = true
      onNextStatement?.()
    },
    end() {
      isEnded = true
      deferred.close()
      retryTimer?.cancel()
      pollTimer?.cancel()
      current?.close()
    },
  }
}

/**
 * The `LISTEN` connection. Behind a pooler in transaction mode `LISTEN` succeeds but nothing ever arrives, so a connection
 * through any proxy must first pass a delivery test.
 */
export interface ListenConnection {
  /** `false`: a proxy is between this connection and the server. */
  readonly isDirect: boolean
  run(text: string): Promise<unknown>
  /** Tests whether a notification arrives here. Send nothing else meanwhile, because its response could carry the notification. */
  testDelivery(notify: (text: string) => Promise<unknown>, withinMs: number): Promise<boolean>
  /** Starts periodic checks that the server responds and is still the primary. */
  startHealthCheck(skips?: () => boolean): void
  close(): void
}

const responseTimeoutMs = 5_000

const ping = `select pg_backend_pid() as pid, current_setting('transaction_read_only') as readonly`
interface PingRow {
  readonly pid: number
  readonly readonly: string
}

export async function openListenConnection(
  source: SessionSource,
  timers: Runtime['timers'],
  events: Required<SessionEvents>,
): Promise<ListenConnection> {
  let probe: { readonly channel: string; arrived(): void } | undefined
  let stopHealthCheck = (): void => {}
  let isClosed = false
  const connecting = source.connect({
    onLost: (error) => fail(error),
    onNotification: (channel, payload) =>
      channel === probe?.channel ? probe.arrived() : events.onNotification(channel, payload),
  })
  const close = (): void => {
    isClosed = true
    stopHealthCheck()
    connecting.then((late) => late.close()).catch(() => {}) // there is nothing to close
  }
  function fail(error: unknown): void {
    if (isClosed) return
    close()
    events.onLost(error)
  }
  const session = await awaitResponse(timers, responseTimeoutMs, connecting, close)
  // Statements are sent one at a time, because pg has deprecated its own queue.
  let last: Promise<unknown> = Promise.resolve()
  const send = (text: string): Promise<readonly unknown[]> => {
    const response = last.then(() => session.send({ text }))
    last = response.catch(() => {}) // The caller receives the error.
    return response
  }
  const run = (text: string) => awaitResponse(timers, responseTimeoutMs, send(text), () => {})
  const [first] = (await run(ping).catch((error: unknown) => {
    close()
    throw error
  })) as readonly PingRow[]

  async function checkPrimary(): Promise<void> {
    const [row] = (await send(ping)) as readonly PingRow[]
    if (row?.readonly !== 'on') return
    fail(new UnavailableError('the server has become read-only, as a former primary does'))
  }

  return {
    isDirect: first?.pid === session.announcedPid,
    run,
    async testDelivery(notify, withinMs) {
      const channel = `holdfast_check_${Math.abs(session.announcedPid ?? 0)}`
      const isDelivered = await new Promise<boolean>((resolve, reject) => {
        probe = { channel, arrived: () => resolve(true) }
        const wait = () => timers.schedule(withinMs, () => resolve(false), { background: true })
        run(`listen ${channel}`)
          .then(() => notify(`notify ${channel}`))
          .then(wait, reject)
      })
      if (isDelivered) await run(`unlisten ${channel}`)
      return isDelivered
    },
    startHealthCheck(skips) {
      const check = () => (skips?.() ? Promise.resolve() : checkPrimary())
      if (!isClosed) stopHealthCheck = checkLiveness(timers, check, fail)
    },
    close,
  }
}
