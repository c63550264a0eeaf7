/**
 * Pub/sub over one connection for all channels. It reconnects in the background and subscribes again.
 */
import type { Timer } from '../../../core/runtime/clock.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import type { ProcessHold } from '../../../core/runtime/lifecycle/process-hold.ts'
import { processHold } from '../../../core/runtime/lifecycle/process-hold.ts'
import { checkLiveness } from '../../shared/connection/liveness.ts'
import type { RedisConnectionOptions, RedisListener } from './client-types.ts'
import { toRedisError } from './errors.ts'
import { type Link, type LinkTarget, openLink } from './link.ts'

const retryMs = 500

export class Subscriber {
  readonly #nextClient: () => LinkTarget
  readonly #options: RedisConnectionOptions
  readonly #outage: Outage
  readonly #hold: ProcessHold
  readonly #listeners = new Map<string, Set<RedisListener>>()
  /** The latest command for each channel, until its reply. */
  readonly #inFlight = new Map<string, Promise<unknown>>()
  #link: Link | undefined
  #retryTimer: Timer | undefined
  #stopLivenessCheck = (): void => {}
  #isEnded = false

  constructor(nextClient: () => LinkTarget, options: RedisConnectionOptions, outage: Outage) {
    this.#nextClient = nextClient
    this.#options = options
    this.#outage = outage
    this.#hold = processHold(options.timers)
  }

  /** Resolves when the server has confirmed the subscription. */
  async subscribe(channel: string, listener: RedisListener): Promise<() => void> {
    try {
      return await this.#hold.during(this.#addListener(channel, listener))
    } catch (error) {
      if (!this.#isEnded) this.#outage.failed(error)
      throw error
    }
  }

  /** Moves to a new connection, because the server is no longer the right one. */
  reconnect(): void {
    if (this.#link === undefined) return
    this.#dropLink()
    this.#getLink()
  }

  end(): void {
    this.#isEnded = true
    this.#dropLink()
  }

  #dropLink(): void {
    const dropped = this.#link
    this.#link = undefined
    this.#inFlight.clear()
    this.#retryTimer?.cancel()
    this.#stopLivenessCheck()
    dropped?.end()
  }

  #onFailure(failedLink: Link, error: unknown): void {
    if (failedLink !== this.#link) return
    this.#dropLink()
    this.#outage.failed(error)
    this.#retryTimer = this.#options.timers.schedule(retryMs, () => this.#getLink(), {
      background: true,
    })
  }

  /** Messages published while there was no subscription are lost, so listeners are notified. */
  async #resubscribe(target: Link): Promise<void> {
    await Promise.all(
      [...this.#listeners].map(async ([channel, channelListeners]) => {
        await target.subscribe(channel)
        for (const listener of channelListeners) listener.missed?.()
      }),
    )
    if (target === this.#link) this.#outage.recovered()
  }

  #getLink(): Link {
    if (this.#link !== undefined) return this.#link
    this.#retryTimer?.cancel()
    const { promise: whenReady, resolve: connected } = Promise.withResolvers<void>()
    const newLink: Link = openLink(this.#nextClient(), this.#options, {
      onReady: () => {
        connected()
        this.#resubscribe(newLink).catch((error: unknown) => this.#onFailure(newLink, error))
      },
      onClose: (error) => this.#onFailure(newLink, error),
      onMessage: (channel, text) => {
        for (const listener of this.#listeners.get(channel) ?? []) listener.message(text)
      },
    })
    const ping = (): Promise<unknown> => whenReady.then(() => newLink.send(['PING']))
    this.#stopLivenessCheck = checkLiveness(this.#options.timers, ping, (error) =>
      this.#onFailure(newLink, error),
    )
    this.#link = newLink
    return newLink
  }

  /** node-redis 5 drops a subscription that is made while it unsubscribes from the same channel. */
  #sendInTurn(channel: string, send: () => Promise<unknown>): Promise<unknown> {
    const reply = (this.#inFlight.get(channel)?.then(send) ?? send()).finally(() => {
      if (this.#inFlight.get(channel) === reply) this.#inFlight.delete(channel)
    })
    this.#inFlight.set(channel, reply)
    return reply
  }

  async #addListener(channel: string, listener: RedisListener): Promise<() => void> {
    const target = this.#getLink()
    if (!target.isReady()) await target.ready()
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
    try {
      if (existing) await this.#inFlight.get(channel)
      else await this.#sendInTurn(channel, () => target.subscribe(channel))
    } catch (error) {
      remove()
      throw toRedisError(error)
    }
    this.#outage.recovered()
    return () => {
      const current = this.#link
      const wasLast = remove()
      if (!wasLast || !current?.isReady()) return
      // If it fails, the subscription is gone with its connection.
      this.#sendInTurn(channel, () => current.unsubscribe(channel)).catch(() => {})
    }
  }
}
