/**
 * Receives the notifications of all channels over one connection, which is replaced when it is lost. Where notifications do
 * not arrive, each listener's `missed` is called at intervals, which makes it poll.
 *
 * The subscriber is in one of four states:
 * - Disconnected: `#current` is unset. The first listener connects, and after a failure `#retryTimer` does.
 * - Testing: `#current` leads through a proxy, which may drop notifications. Listeners poll until a test notification
 *   arrives.
 * - Listening: `#active` is set, and has a `LISTEN` for each channel of `#listeners`.
 * - Polling: the test has failed, so the connection was closed, and `#pollTimer` runs from then on.
 */

import { describeError } from '../../../core/errors/describe-error.ts'
import { isSlowPoll } from '../../../core/options/slow-poll.ts'
import type { Timer, Timers } from '../../../core/runtime/clock.ts'
import type { OpenOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import type { ProcessHold } from '../../../core/runtime/lifecycle/process-hold.ts'
import { processHold } from '../../../core/runtime/lifecycle/process-hold.ts'
import type { PostgresListener } from '../server/client-types.ts'
import { toConnectError } from '../server/errors.ts'
import type { DeferredNotifications } from './deferred-notifications.ts'
import { createDeferredNotifications, type Query } from './deferred-notifications.ts'
import { type ListenConnection, openListenConnection } from './listen-connection.ts'
import type { SessionSource } from './sessions.ts'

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

export class Subscriber {
  readonly #options: SubscriberOptions
  readonly #listeners = new Map<string, Set<PostgresListener>>()
  /** The `LISTEN` of a channel's first listener. The others must wait for it too. */
  readonly #subscriptions = new WeakMap<Set<PostgresListener>, Promise<unknown> | undefined>()
  readonly #hold: ProcessHold
  /** The connection, from the moment at which new channels must be added to it. */
  #active: ListenConnection | undefined
  /** The connection, from when it is open. Events of any other come too late, and are ignored. */
  #current: ListenConnection | undefined
  #retryTimer: Timer | undefined
  #pollTimer: Timer | undefined
  #isEnded = false
  /** Notifications may have been missed, so listeners must poll once after the next `LISTEN`. */
  #hasGap = false
  /** Whether the node has run a statement since `#staysIdle` last asked. */
  #wasUsed = false
  /** The reconnect of an idle node, which waits until the database is in use again. */
  #onNextStatement: (() => void) | undefined
  readonly #deferred: DeferredNotifications
  readonly #connect: OpenOnce<void>

  constructor(options: SubscriberOptions) {
    this.#options = options
    const { timers } = options
    this.#hold = processHold(timers)
    this.#deferred = createDeferredNotifications({
      timers,
      query: options.query,
      isWanted: (channel, payload) =>
        [...(this.#listeners.get(channel) ?? [])].some(({ wants }) => wants?.(payload) ?? true),
      deliver: (channel, payload) => {
        for (const listener of this.#listeners.get(channel) ?? []) listener.message(payload)
      },
    })
    this.#connect = openOnce(() => this.#open())
  }

  async listen(channel: string, listener: PostgresListener): Promise<() => void> {
    const existing = this.#listeners.get(channel)
    const channelListeners = existing ?? new Set()
    this.#listeners.set(channel, channelListeners.add(listener))
    /** @returns whether it was the channel's last listener. */
    const remove = (): boolean => {
      channelListeners.delete(listener)
      if (channelListeners.size > 0 || this.#listeners.get(channel) !== channelListeners)
        return false
      this.#listeners.delete(channel)
      return true
    }
    this.#hold.begin()
    try {
      if (!existing)
        this.#subscriptions.set(channelListeners, this.#active?.run(`listen "${channel}"`))
      await Promise.all([this.#subscriptions.get(channelListeners), this.#connect()])
    } catch (error) {
      remove()
      throw toConnectError(error)
    } finally {
      this.#hold.end()
    }
    return () => {
      const wasLast = remove()
      // If it fails, the channel is gone with its connection.
      if (wasLast) this.#active?.run(`unlisten "${channel}"`).catch(() => {})
    }
  }

  isListening(): boolean {
    return this.#active !== undefined
  }

  /** With a slow poll, health checks and reconnects wait for this call, because they would keep the database awake. */
  onStatement(): void {
    this.#wasUsed = true
    this.#onNextStatement?.()
  }

  end(): void {
    this.#isEnded = true
    this.#deferred.close()
    this.#retryTimer?.cancel()
    this.#pollTimer?.cancel()
    this.#current?.close()
  }

  /** Whether to stay silent, because the node has sent nothing since the last call. */
  #staysIdle(): boolean {
    const { pollMs } = this.#options
    const isIdle = isSlowPoll(pollMs) && !this.#wasUsed
    this.#wasUsed = false
    return isIdle
  }

  #notifyMissed(): void {
    for (const channelListeners of this.#listeners.values())
      for (const listener of channelListeners) listener.missed?.()
  }

  #schedulePoll(): void {
    const { timers, pollMs } = this.#options
    if (this.#isEnded) return
    const poll = (): void => {
      this.#schedulePoll()
      this.#notifyMissed()
    }
    this.#pollTimer?.cancel()
    this.#pollTimer = timers.schedule(pollMs, poll, { background: true })
  }

  #onFailure(connection: ListenConnection | undefined, error: unknown): void {
    const { outage, timers, pollMs } = this.#options
    connection?.close()
    if (this.#isEnded || connection !== this.#current) return
    this.#active = undefined
    this.#current = undefined
    this.#hasGap = true
    // A database that suspends closes its idle connections. That is an outage only if the reconnect fails.
    const isIdle = connection !== undefined && this.#staysIdle()
    if (!isIdle) outage.failed(error)
    if (connection !== undefined) this.#options.onLost()
    this.#retryTimer?.cancel()
    const reconnect = (): void => {
      this.#onNextStatement = undefined
      this.#retryTimer?.cancel()
      this.#connect().catch(() => {}) // `connect` reports it
    }
    this.#onNextStatement = isIdle ? reconnect : undefined
    this.#retryTimer = timers.schedule(isIdle ? pollMs : retryMs, reconnect, { background: true })
    this.#connect.forget()
  }

  async #subscribe(connection: ListenConnection): Promise<void> {
    const { outage } = this.#options
    this.#active = connection
    connection.startHealthCheck(() => this.#staysIdle())
    for (const channel of [...this.#listeners.keys()]) await connection.run(`listen "${channel}"`)
    if (connection !== this.#current) return
    this.#pollTimer?.cancel()
    outage.recovered()
    if (this.#hasGap) this.#notifyMissed()
    this.#hasGap = false
  }

  /** Runs in the background. Listeners poll until it succeeds. */
  async #testAndSubscribe(connection: ListenConnection): Promise<void> {
    const { sessions, outage } = this.#options
    this.#schedulePoll()
    this.#hasGap = true
    const isDelivered =
      (await sessions.isDedicated()) &&
      (await canReceiveNotifications(connection, this.#options.notify))
    if (this.#isEnded || connection !== this.#current) return
    this.#options.onTested(isDelivered)
    if (isDelivered) return this.#subscribe(connection)
    connection.close()
    outage.recovered()
  }

  async #open(): Promise<void> {
    const { sessions, timers } = this.#options
    let connection: ListenConnection | undefined
    try {
      connection = await openListenConnection(sessions, timers, {
        onLost: (error) => connection && this.#onFailure(connection, error),
        onNotification: this.#deferred.receive,
      })
      this.#current = connection
      if (this.#isEnded) connection.close()
      else if (connection.isDirect) await this.#subscribe(connection)
      else
        this.#testAndSubscribe(connection).catch((error: unknown) =>
          this.#onFailure(connection, error),
        )
    } catch (error) {
      this.#onFailure(connection, error)
      throw error
    }
  }
}
