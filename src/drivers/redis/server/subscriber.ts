/**
 * Pub/sub over one connection for all channels. It reconnects in the background and subscribes again.
 */
import type { Timer } from '../../../core/runtime/clock.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import { processHold } from '../../../core/runtime/lifecycle/process-hold.ts'
import { checkLiveness } from '../../shared/connection/liveness.ts'
import type { RedisConnectionOptions, RedisListener } from './client-types.ts'
import { toRedisError } from './errors.ts'
import { type Link, type LinkTarget, openLink } from './link.ts'

export interface Subscriber {
  /** Resolves when the server has confirmed the subscription. */
  subscribe(channel: string, listener: RedisListener): Promise<() => void>
  /** Moves to a new connection, because the server is no longer the right one. */
  reconnect(): void
  end(): void
}

const retryMs = 500

export function createSubscriber(
  nextClient: () => LinkTarget,
  options: RedisConnectionOptions,
  outage: Outage,
): Subscriber {
  const { timers } = options
  const listeners = new Map<string, Set<RedisListener>>()
  /** The latest command for each channel, until its reply. */
  const inFlight = new Map<string, Promise<unknown>>()
  const hold = processHold(timers)
  let link: Link | undefined
  let retryTimer: Timer | undefined
  let stopLivenessCheck = (): void => {}
  let isEnded = false

  function dropLink(): void {
    const dropped = link
    link = undefined
    inFlight.clear()
    retryTimer?.cancel()
    stopLivenessCheck()
    dropped?.end()
  }

  function onFailure(failedLink: Link, error: unknown): void {
    if (failedLink !== link) return
    dropLink()
    outage.failed(error)
    retryTimer = timers.schedule(retryMs, getLink, { background: true })
  }

  /** Messages published while there was no subscription are lost, so listeners are notified. */
  async function resubscribe(target: Link): Promise<void> {
    await Promise.all(
      [...listeners].map(async ([channel, channelListeners]) => {
        await target.subscribe(channel)
        for (const listener of channelListeners) listener.missed?.()
      }),
    )
    if (target === link) outage.recovered()
  }

  function getLink(): Link {
    if (link !== undefined) return link
    retryTimer?.cancel()
    let connected = (): void => {}
    const whenReady = new Promise<void>((resolve) => {
      connected = resolve
    })
    const newLink: Link = openLink(nextClient(), options, {
      onReady() {
        connected()
        resubscribe(newLink).catch((error: unknown) => onFailure(newLink, error))
      },
      onClose: (error) => onFailure(newLink, error),
      onMessage(channel, text) {
        for (const listener of listeners.get(channel) ?? []) listener.message(text)
      },
    })
    const ping = (): Promise<unknown> => whenReady.then(() => newLink.send(['PING']))
    stopLivenessCheck = checkLiveness(timers, ping, (error) => onFailure(newLink, error))
    link = newLink
    return newLink
  }

  /** node-redis 5 drops a subscription that is made while it unsubscribes from the same channel. */
  function sendInTurn(channel: string, send: () => Promise<unknown>): Promise<unknown> {
    const reply = (inFlight.get(channel)?.then(send) ?? send()).finally(() => {
      if (inFlight.get(channel) === reply) inFlight.delete(channel)
    })
    inFlight.set(channel, reply)
    return reply
  }

  async function addListener(channel: string, listener: RedisListener): Promise<() => void> {
    const target = getLink()
    if (!target.isReady()) await target.ready()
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
    try {
      if (existing) await inFlight.get(channel)
      else await sendInTurn(channel, () => target.subscribe(channel))
    } catch (error) {
      remove()
      throw toRedisError(error)
    }
    outage.recovered()
    return () => {
      const current = link
      if (!remove() || !current?.isReady()) return
      // If it fails, the subscription is gone with its connection.
      sendInTurn(channel, () => current.unsubscribe(channel)).catch(() => {})
    }
  }

  return {
    async subscribe(channel, listener) {
      try {
        return await hold.during(addListener(channel, listener))
      } catch (error) {
        if (!isEnded) outage.failed(error)
        throw error
      }
    },
    reconnect() {
      if (link === undefined) return
      dropLink()
      getLink()
    },
    end() {
      isEnded = true
      dropLink()
    },
  }
}
