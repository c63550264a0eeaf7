/**
 * Receives the notifications of all channels over one connection, which is replaced when it is lost. Where notifications do
 * not arrive, each listener's `missed` is called at intervals, which makes it poll.
 */
import { describeError } from '../../../errors/describe-error.ts'
import type { Timer, Timers } from '../../../runtime/clock.ts'
import { openOnce } from '../../../runtime/lifecycle/open-once.ts'
import type { Outage } from '../../../runtime/lifecycle/outage.ts'
import { processHold } from '../../shared/connection/process-hold.ts'
import type { PostgresListener } from '../server/client-types.ts'
import { connectError } from '../server/errors.ts'
import { deferredNotifications, type Query } from './deferred-notifications.ts'
import { type Listening, openListening } from './listening.ts'
import type { SessionSource } from './sessions.ts'

export interface NotificationOptions {
  readonly sessions: SessionSource
  readonly timers: Timers
  readonly outage: Outage
  readonly pollMs: number
  /** Sends a statement on another connection. */
  notify(text: string): Promise<unknown>
  readonly query: Query
  /** The connection was lost, so others that were opened at the time may be dead, too. */
  lost(): void
  /** Reports the result of the delivery test for a connection through a proxy. */
  tested(isHeard: boolean): void
}

export interface Notifications {
  listen(channel: string, listener: PostgresListener): Promise<() => void>
  end(): void
}

const retryMs = 1_000
const proofWithinMs = 3_000

/** Whether notifications arrive on a new connection, and `LISTEN` is allowed. */
export function hearsNotifications(
  listening: Listening,
  notify: NotificationOptions['notify'],
  withinMs: number = proofWithinMs,
): Promise<boolean> {
  return listening.hears(notify, withinMs).catch((error: unknown) => {
    if (describeError(error).code === '0A000') return false // feature_not_supported
    throw error
  })
}

export function postgresNotifications(options: NotificationOptions): Notifications {
  const { sessions, timers, outage, pollMs } = options
  const listeners = new Map<string, Set<PostgresListener>>()
  const hold = processHold(timers)
  /** The connection, from the moment at which new channels must be added to it. */
  let active: Listening | undefined
  let current: Listening | undefined
  let retry: Timer | undefined
  let polling: Timer | undefined
  let isEnded = false
  let hasGap = false
  const deferred = deferredNotifications({
    timers,
    query: options.query,
    isWanted: (channel, payload) =>
      [...(listeners.get(channel) ?? [])].some(({ wants }) => wants?.(payload) ?? true),
    deliver(channel, payload) {
      for (const listener of listeners.get(channel) ?? []) listener.message(payload)
    },
  })

  const tellMissed = (): void => {
    for (const all of listeners.values()) for (const one of all) one.missed?.()
  }
  function poll(): void {
    if (isEnded) return
    const look = (): void => {
      poll()
      tellMissed()
    }
    polling?.cancel()
    polling = timers.schedule(pollMs, look, { background: true })
  }

  function failed(listening: Listening | undefined, error: unknown): void {
    listening?.close()
    if (isEnded || listening !== current) return
    active = current = undefined
    hasGap = true
    outage.failed(error)
    if (listening !== undefined) options.lost()
    retry?.cancel()
    const reconnect = (): void => void connected().catch(() => {}) // `connected` reports it
    retry = timers.schedule(retryMs, reconnect, { background: true })
    connected.forget()
  }

  async function subscribe(listening: Listening): Promise<void> {
    active = listening
    listening.watch()
    for (const channel of [...listeners.keys()]) await listening.run(`listen "${channel}"`)
    if (listening !== current) return
    polling?.cancel()
    outage.recovered()
    if (hasGap) tellMissed()
    hasGap = false
  }

  /** Runs in the background. Listeners poll until it succeeds. */
  async function test(listening: Listening): Promise<void> {
    poll()
    hasGap = true
    const isHeard =
      (await sessions.isOwn()) && (await hearsNotifications(listening, options.notify))
    if (isEnded || listening !== current) return
    options.tested(isHeard)
    if (isHeard) return subscribe(listening)
    listening.close()
    outage.recovered()
  }

  const connected = openOnce(async () => {
    let listening: Listening | undefined
    try {
      listening = await openListening(sessions, timers, {
        lost: (error) => listening && failed(listening, error),
        notified: deferred.receive,
      })
      current = listening
      if (isEnded) listening.close()
      else if (listening.isDirect) await subscribe(listening)
      else test(listening).catch((error: unknown) => failed(listening, error))
    } catch (error) {
      failed(listening, error)
      throw error
    }
  })

  return {
    async listen(channel, listener) {
      const known = listeners.get(channel)
      const all = known ?? new Set()
      listeners.set(channel, all.add(listener))
      const remove = (): boolean => {
        all.delete(listener)
        return all.size === 0 && listeners.get(channel) === all && listeners.delete(channel)
      }
      hold.begin()
      try {
        await Promise.all([known ? undefined : active?.run(`listen "${channel}"`), connected()])
      } catch (error) {
        remove()
        throw connectError(error)
      } finally {
        hold.end()
      }
      return () => {
        // If it fails, the channel is gone with its connection.
        if (remove()) active?.run(`unlisten "${channel}"`).catch(() => {})
      }
    },
    end() {
      isEnded = true
      deferred.close()
      retry?.cancel()
      polling?.cancel()
      current?.close()
    },
  }
}
