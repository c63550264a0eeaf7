/**
 * Receives the notifications of all channels over one connection, which is replaced when it is lost. Where notifications do
 * not arrive, each listener's `missed` is called at intervals, which makes it poll.
 */

import { describeError } from '../../../core/errors/describe-error.ts'
import { UnavailableError } from '../../../core/errors/errors.ts'
import { isSlowPoll } from '../../../core/options/slow-poll.ts'
import type { Timer, Timers } from '../../../core/runtime/clock.ts'
import type { OpenOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import type { ProcessHold } from '../../../core/runtime/lifecycle/process-hold.ts'
import { processHold } from '../../../core/runtime/lifecycle/process-hold.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { checkLiveness } from '../../shared/connection/liveness.ts'
import { awaitResponse } from '../../shared/response-timeout.ts'
import type { PostgresListener } from '../server/client-types.ts'
import { toConnectError } from '../server/errors.ts'
import type { DeferredNotifications } from './deferred-notifications.ts'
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
  readonly #outage: Outage
  readonly #pollMs: number
  readonly #hold: ProcessHold
  readonly #deferred: DeferredNotifications
  readonly #connect: OpenOnce<void>
  readonly #listeners = new Map<string, Set<PostgresListener>>()
  /** The `LISTEN` of a channel's first listener. The others must wait for it too. */
  readonly #subscriptions = new WeakMap<Set<PostgresListener>, Promise<unknown> | undefined>()
  /** The connection, from the moment at which new channels must be added to it. */
  #active: ListenConnection | undefined
  #current: ListenConnection | undefined
  #retryTimer: Timer | undefined
  #pollTimer: Timer | undefined
  #isEnded = false
  #hasGap = false
  #wasUsed = false
  #onNextStatement: (() => void) | undefined

  constructor(options: SubscriberOptions) {
    this.#options = options
    const { timers } = options
    this.#outage = options.outage
    this.#pollMs = options.pollMs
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
    this.#connect = openOnce(() => this.#openConnection())
  }

  async listen(channel: string, listener: PostgresListener): Promise<() => void> {
    const existing = this.#listeners.get(channel)
    const channelListeners = existing ?? new Set()
    this.#listeners.set(channel, channelListeners.add(listener))
    /** @returns whether it was the channel's last listener. */
    const remove = (): boolean => {
      channelListeners.delete(listener)
      const isLast =
        channelListeners.size === 0 && this.#listeners.get(channel) === channelListeners
      if (isLast) this.#listeners.delete(channel)
      return isLast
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

  async #openConnection(): Promise<void> {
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

  /** Whether to stay silent, because the node has sent nothing since the last call. */
  #staysIdle(): boolean {
    const isIdle = isSlowPoll(this.#pollMs) && !this.#wasUsed
    this.#wasUsed = false
    return isIdle
  }

  #notifyMissed(): void {
    for (const channelListeners of this.#listeners.values())
      for (const listener of channelListeners) listener.missed?.()
  }

  #schedulePoll(): void {
    if (this.#isEnded) return
    const poll = (): void => {
      this.#schedulePoll()
      this.#notifyMissed()
    }
    this.#pollTimer?.cancel()
    this.#pollTimer = this.#options.timers.schedule(this.#pollMs, poll, { background: true })
  }

  #onFailure(connection: ListenConnection | undefined, error: unknown): void {
    connection?.close()
    if (this.#isEnded || connection !== this.#current) return
    this.#active = undefined
    this.#current = undefined
    this.#hasGap = true
    // A database that suspends closes its idle connections. That is an outage only if the reconnect fails.
    const isIdle = connection !== undefined && this.#staysIdle()
    if (!isIdle) this.#outage.failed(error)
    if (connection !== undefined) this.#options.onLost()
    this.#retryTimer?.cancel()
    const reconnect = (): void => {
      this.#onNextStatement = undefined
      this.#retryTimer?.cancel()
      this.#connect().catch(() => {}) // `connect` reports it
    }
    this.#onNextStatement = isIdle ? reconnect : undefined
    this.#retryTimer = this.#options.timers.schedule(isIdle ? this.#pollMs : retryMs, reconnect, {
      background: true,
    })
    this.#connect.forget()
  }

  async #subscribe(connection: ListenConnection): Promise<void> {
    this.#active = connection
    connection.startHealthCheck(() => this.#staysIdle())
    for (const channel of [...this.#listeners.keys()]) await connection.run(`listen "${channel}"`)
    if (connection !== this.#current) return
    this.#pollTimer?.cancel()
    this.#outage.recovered()
    if (this.#hasGap) this.#notifyMissed()
    this.#hasGap = false
  }

  /** Runs in the background. Listeners poll until it succeeds. */
  async #testAndSubscribe(connection: ListenConnection): Promise<void> {
    this.#schedulePoll()
    this.#hasGap = true
    const isDelivered =
      (await this.#options.sessions.isDedicated()) &&
      (await canReceiveNotifications(connection, this.#options.notify))
    if (this.#isEnded || connection !== this.#current) return
    this.#options.onTested(isDelivered)
    if (isDelivered) return this.#subscribe(connection)
    connection.close()
    this.#outage.recovered()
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
