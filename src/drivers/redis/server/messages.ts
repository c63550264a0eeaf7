/**
 * Pub/sub over one connection for all channels. It reconnects in the background and subscribes again.
 */
import type { Timer } from '../../../runtime/clock.ts'
import type { Outage } from '../../../runtime/lifecycle/outage.ts'
import { checkLiveness } from '../../shared/connection/liveness.ts'
import { processHold } from '../../shared/connection/process-hold.ts'
import type { RedisClient, RedisConnectionOptions, RedisListener } from './client-types.ts'
import { redisError } from './errors.ts'
import { type Link, openLink } from './link.ts'

export interface Messages {
  subscribe(channel: string, listener: RedisListener): Promise<() => void>
  /** Moves to a new connection, because the server is no longer the right one. */
  reconnect(): void
  end(): void
}

const retryMs = 500

export function openMessages(
  nextClient: () => RedisClient,
  options: RedisConnectionOptions,
  outage: Outage,
): Messages {
  const { timers } = options
  const listeners = new Map<string, Set<RedisListener>>()
  const hold = processHold(timers)
  let link: Link | undefined
  let retry: Timer | undefined
  let endCheck = (): void => {}
  let isEnded = false

  function drop(): void {
    const dropped = link
    link = undefined
    retry?.cancel()
    endCheck()
    dropped?.end()
  }

  function failed(of: Link, error: unknown): void {
    if (of !== link) return
    drop()
    outage.failed(error)
    retry = timers.schedule(retryMs, currentLink, { background: true })
  }

  /** Messages published while there was no subscription are lost, so listeners are notified. */
  async function resubscribe(on: Link): Promise<void> {
    await Promise.all(
      [...listeners].map(async ([channel, all]) => {
        await on.subscribe(channel)
        for (const listener of all) listener.missed?.()
      }),
    )
    if (on === link) outage.recovered()
  }

  function currentLink(): Link {
    if (link !== undefined) return link
    retry?.cancel()
    let connected = (): void => {}
    const whenReady = new Promise<void>((resolve) => {
      connected = resolve
    })
    const made: Link = openLink(nextClient(), options, {
      ready() {
        connected()
        resubscribe(made).catch((error: unknown) => failed(made, error))
      },
      over: (error) => failed(made, error),
      message(channel, text) {
        for (const listener of listeners.get(channel) ?? []) listener.message(text)
      },
    })
    const ping = (): Promise<unknown> => whenReady.then(() => made.send(['PING']))
    endCheck = checkLiveness(timers, ping, (error) => failed(made, error))
    link = made
    return made
  }

  async function join(channel: string, listener: RedisListener): Promise<() => void> {
    const on = currentLink()
    if (!on.isReady()) await on.ready()
    const known = listeners.get(channel)
    const all = known ?? new Set()
    listeners.set(channel, all.add(listener))
    const remove = (): boolean => {
      all.delete(listener)
      return all.size === 0 && listeners.get(channel) === all && listeners.delete(channel)
    }
    try {
      if (!known) await on.subscribe(channel)
    } catch (error) {
      remove()
      throw redisError(error)
    }
    outage.recovered()
    return () => {
      // If it fails, the subscription is gone with its connection.
      if (remove() && link?.isReady()) link.unsubscribe(channel).catch(() => {})
    }
  }

  return {
    async subscribe(channel, listener) {
      try {
        return await hold.during(join(channel, listener))
      } catch (error) {
        if (!isEnded) outage.failed(error)
        throw error
      }
    },
    reconnect() {
      if (link === undefined) return
      drop()
      currentLink()
    },
    end() {
      isEnded = true
      drop()
    },
  }
}
