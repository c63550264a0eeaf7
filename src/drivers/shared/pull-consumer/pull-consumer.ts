/**
 * A pull consumer, for engines without a push protocol. It builds the `Inflow` of a queue from two calls. `exchange` settles
 * messages, sends a heartbeat and takes the next messages in one round trip. `waitForWork` waits for a wake-up.
 *
 * Only one exchange is in flight at a time. Settlements made meanwhile go into the next one.
 *
 * `#run` is the only loop: exchange, then sleep until a settlement, a wake-up, a heartbeat or a poll is due. After
 * `stop` it takes nothing more, and ends when nothing is in flight.
 *
 * All messages share one lease, which each successful exchange renews from the time it was sent. A message stays in
 * `#inFlight` until its settlement has a result. When the lease passes by the local clock, the messages become `lost`
 * and their handlers are told, but they can still be settled if the engine turns out to have kept the consumer. They
 * become `gone` when the engine reports that it has not, or an exchange fails after the lease.
 */

import { errorText } from '../../../core/errors/describe-error.ts'
import { outcomeOf } from '../../../core/errors/errors.ts'
import { requireInteger } from '../../../core/options/arguments.ts'
import type {
  Delivery,
  Inflow,
  QueueCapabilities,
  ReceiveOptions,
  Receiver,
  Settlement,
} from '../../../core/ports/queue-store.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import type { Clock, Timer, Timers } from '../../../core/runtime/clock.ts'
import type { Notifier } from '../../../core/runtime/notifier.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import type { RandomSource } from '../../../core/runtime/random.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { requireReceive, requireSettlement } from '../queue-arguments.ts'
import type { Handover } from './handover.ts'
import { createHandover } from './handover.ts'
import { largeMessages } from './large-messages.ts'

export interface ExchangeRequest {
  readonly settlements: readonly SettledDelivery[]
  /** The most messages to take. */
  readonly take: number
  /** How many messages the engine should have assigned to this consumer, including these settlements. */
  readonly inFlight: number
}

export interface SettledDelivery {
  readonly delivery: Delivery
  readonly settlement: Settlement
}

export interface ExchangeResponse {
  /** `false` if the consumer has expired and lost all its messages. Nothing was settled or taken. */
  readonly isAlive: boolean
  readonly deliveries: readonly Delivery[]
  /** When to poll again, because a delayed message becomes due or another consumer may expire. */
  readonly pollInMs?: number | undefined
  /** Settlements that were left out, because another transaction holds their rows. They are sent again later. */
  readonly postponed?: readonly SettledDelivery[]
  /** Settlements that the engine will never accept, with its errors. */
  readonly refused?: ReadonlyMap<SettledDelivery, unknown>
}

export interface PullSource {
  /** A failed call is retried, so it must be idempotent and must recover the deliveries of a lost response. */
  exchange(request: ExchangeRequest): Promise<ExchangeResponse>
  /** Resolves when this consumer was woken, after `maxMs`, or on abort. */
  waitForWork(maxMs: number, signal: AbortSignal): Promise<void>
  /** Continues as a new consumer. The old consumer's messages are redelivered when its lease expires. */
  abandon(): void
  /** Ends the consumer and requeues the messages that are still assigned to it. */
  leave(): Promise<void>
}

export interface PullConsumerOptions extends ReceiveOptions {
  readonly runtime: Runtime
  readonly capabilities: QueueCapabilities
  readonly receiver: Receiver
  /** Aborts when the store is closed, which ends the consumer without another exchange. */
  readonly closed: AbortSignal
}

interface InFlight {
  readonly delivery: Delivery
  /** `lost`: another consumer may have it. `gone`: it is no longer ours, so it cannot be settled. */
  state: 'held' | 'lost' | 'gone'
  isSettling: boolean
}

type SettleResult = 'settled' | 'lost' | Promise<never>

interface PendingSettlement extends SettledDelivery {
  resolve(result: SettleResult): void
}

/** The most settlements, and the most messages, in one exchange. */
const exchangeMax = 1_000
/** Every engine ends a response at about this size. */
const responseSizeMax = exchangeMax * largeMessages.bytesMin
/** How long a lost wake-up can go unnoticed. */
const idleWaitMsMax = 5_000
/** The longest time without an exchange. A wait on a dead connection must not hide an outage. */
const exchangeGapMsMax = idleWaitMsMax + 500
/** The consumer treats its lease as expired this fraction of `ttlMs` before the engine does. */
const leaseMargin = 0.05
/** The pause before a settlement that met a locked row is sent again. */
const postponeMs = 250
const backoff = { baseMs: 20, capMs: 1_000, jitter: 'equal' } as const

/** Callers in the same event loop tick share one promise, which resolves at the end of that tick. */
function shareTickEnd(defer: Runtime['timers']['defer']): () => Promise<void> {
  let tickEnd: Promise<void> | undefined
  return () => {
    tickEnd ??= new Promise((resolve) =>
      defer(() => {
        tickEnd = undefined
        resolve()
      }),
    )
    return tickEnd
  }
}

export class PullConsumer implements Inflow {
  readonly #source: PullSource
  readonly #options: PullConsumerOptions
  readonly #clock: Clock
  readonly #timers: Timers
  readonly #random: RandomSource
  readonly #inFlight = new Map<string, InFlight>()
  readonly #changed: Notifier
  readonly #handover: Handover
  readonly #idleWait = new AbortController()
  #inFlightMax: number
  /** Settlements for the next exchange. They stay here until one has succeeded. */
  #pending: PendingSettlement[] = []
  /** Settlements that met a locked row. A timer returns them to `#pending`. */
  #postponed: PendingSettlement[] = []
  #isStopping = false
  /** Whether a call of `waitForWork` is in flight. */
  #isWaiting = false
  /** The last exchange asked for nothing, because the messages in flight fill the consumer's memory. */
  #isMemoryFull = false
  #failures = 0
  #pollAtMs = Number.POSITIVE_INFINITY
  /** The end of the consumer's lease, by the local clock. */
  #validUntilMs = 0
  #deadline: Timer | undefined
  readonly #endOfTick: () => Promise<void>
  /** Resolves when the consumer has left. */
  readonly ended: Promise<void>

  constructor(source: PullSource, options: PullConsumerOptions) {
    this.#source = source
    this.#options = options
    requireReceive(options, options.capabilities)
    const { runtime } = options
    const { timers } = runtime
    this.#clock = runtime.clock
    this.#timers = timers
    this.#random = runtime.random
    this.#changed = notifier(timers)
    this.#handover = createHandover(runtime, this.#changed.notify)
    this.#inFlightMax = options.inFlightMax
    this.#endOfTick = shareTickEnd(timers.defer)
    this.ended = new Promise<void>((resolve) => timers.defer(() => void this.#run().then(resolve)))
  }

  async settle(receipt: string, settlement: Settlement): Promise<'settled' | 'lost'> {
    const { closed } = this.#options
    requireSettlement(settlement, this.#options.capabilities)
    const entry = this.#inFlight.get(receipt)
    if (entry === undefined || entry.isSettling) return 'lost'
    entry.isSettling = true
    if (entry.state === 'gone' || closed.aborted) {
      this.#inFlight.delete(receipt)
      this.#changed.notify()
      return 'lost'
    }
    return new Promise((resolve) => {
      const { delivery } = entry
      this.#pending.push({
        delivery,
        settlement: this.#handover.settlementFor(delivery.message.id, settlement),
        resolve,
      })
      this.#changed.notify()
    })
  }

  limit(count: number): void {
    requireInteger('count', count, 1, this.#options.inFlightMax)
    if (count > this.#inFlightMax) this.#changed.notify()
    this.#inFlightMax = count
  }

  stop(): Promise<void> {
    this.#isStopping = true
    this.#idleWait.abort()
    this.#changed.notify()
    return this.ended
  }

  #markInFlight(state: 'lost' | 'gone'): void {
    const { receiver } = this.#options
    for (const [receipt, entry] of this.#inFlight) {
      const shouldNotify = entry.state === 'held' && !entry.isSettling
      if (entry.state !== 'gone') entry.state = state
      if (shouldNotify) receiver.lost(receipt)
    }
  }

  /** The lease expires by the local clock, whether or not the engine is reachable. */
  #watchDeadline(): void {
    if (this.#deadline !== undefined || this.#inFlight.size === 0) return
    const check = (): void => {
      this.#deadline = undefined
      if (this.#clock.monotonicMs() >= this.#validUntilMs) this.#markInFlight('lost')
      else this.#watchDeadline()
    }
    this.#deadline = this.#timers.schedule(
      Math.max(0, this.#validUntilMs - this.#clock.monotonicMs()),
      check,
    )
  }

  #accept(deliveries: readonly Delivery[]): void {
    const { receiver } = this.#options
    // A process that was paused may read a response whose messages others have finished since.
    const isLate = this.#isStopping || this.#clock.monotonicMs() >= this.#validUntilMs
    for (const delivery of deliveries) {
      this.#inFlight.set(delivery.receipt, { delivery, state: 'held', isSettling: isLate })
      if (!isLate) continue
      // No handler has started, so the attempt does not count.
      const settlement = { outcome: 'retry', delayMs: 0, counts: false } as const
      this.#pending.push({
        delivery,
        settlement,
        resolve: (result) => void Promise.resolve(result).catch(() => {}),
      })
    }
    this.#watchDeadline()
    if (isLate) return
    for (const delivery of deliveries) receiver.delivered(delivery)
  }

  /** @returns how many messages to take. */
  #reserve(held: number): number {
    const { takeLimit } = this.#options
    const isTaking = !this.#isStopping && !this.#handover.isPaused()
    const free = isTaking ? Math.max(0, Math.min(exchangeMax, this.#inFlightMax - held)) : 0
    const take = takeLimit?.reserve({ free, inFlight: held, responseSizeMax }) ?? free
    this.#isMemoryFull = take === 0 && free > 0
    return take
  }

  /** @returns whether another exchange should follow at once. */
  async #exchange(): Promise<boolean> {
    const { outage, takeLimit, ttlMs } = this.#options
    const settlements = this.#pending.slice(0, exchangeMax)
    const take = this.#reserve(this.#inFlight.size - settlements.length)
    const sentMs = this.#clock.monotonicMs()
    if (this.#pollAtMs <= sentMs) this.#pollAtMs = Number.POSITIVE_INFINITY
    const heldCount = [...this.#inFlight.values()].filter(({ state }) => state !== 'gone').length
    const request = this.#source.exchange({ settlements, take, inFlight: heldCount })
    const result = await (outage?.watch(request) ?? request)
    takeLimit?.release()
    this.#failures = 0
    outage?.recovered()
    if (!result.isAlive) {
      this.#dropAll()
      return true
    }
    this.#pending = this.#pending.slice(settlements.length)
    for (const entry of settlements) {
      if (result.postponed?.includes(entry)) this.#postpone(entry)
      else if (result.refused?.has(entry))
        this.#finish(entry, Promise.reject(result.refused.get(entry)))
      else this.#finish(entry, 'settled')
    }
    this.#validUntilMs = sentMs + ttlMs * (1 - leaseMargin)
    if (result.pollInMs !== undefined) this.#pollAtMs = this.#clock.monotonicMs() + result.pollInMs
    this.#accept(result.deliveries)
    const isFull = this.#inFlight.size >= this.#inFlightMax
    const mayHaveMore = take > 0 && result.deliveries.length >= take
    return this.#pending.length > 0 || (mayHaveMore && !isFull)
  }

  #postpone(entry: PendingSettlement): void {
    this.#postponed.push(entry)
    // The first entry has started the timer.
    if (this.#postponed.length > 1) return
    this.#timers.schedule(postponeMs, () => {
      this.#pending = this.#pending.concat(this.#postponed)
      this.#postponed = []
      this.#changed.notify()
    })
  }

  #dropAll(): void {
    this.#markInFlight('gone')
    for (const entry of [...this.#pending, ...this.#postponed]) this.#finish(entry, 'lost')
    this.#pending = []
    this.#postponed = []
  }

  /** If the lease expires during an outage, pending settlements resolve as `lost` instead of waiting for ever. */
  #abandonIfExpired(): void {
    if (this.#inFlight.size === 0 || this.#clock.monotonicMs() < this.#validUntilMs) return
    this.#source.abandon()
    this.#dropAll()
  }

  #finish({ delivery, resolve }: PendingSettlement, result: SettleResult): void {
    this.#inFlight.delete(delivery.receipt)
    resolve(result)
  }

  #waitForWork(): void {
    const { ttlMs } = this.#options
    if (this.#isWaiting || this.#isStopping || this.#handover.isPaused()) return
    if (this.#isMemoryFull || this.#inFlight.size >= this.#inFlightMax) return
    this.#isWaiting = true
    const maxMs = Math.min(idleWaitMsMax, ttlMs)
    const onWake = (): void => {
      this.#isWaiting = false
      this.#changed.notify()
    }
    // Without wake-ups it polls, and the next exchange reports an engine that is down.
    this.#source.waitForWork(maxMs, this.#idleWait.signal).then(onWake, () => {
      const pause = sleep(this.#timers, backoff.capMs, {
        signal: this.#idleWait.signal,
        background: true,
      })
      pause.then(onWake, onWake)
    })
  }

  async #run(): Promise<void> {
    const { closed, takeLimit, runtime, outage, ttlMs } = this.#options
    while (!closed.aborted) {
      this.#changed.clear()
      try {
        if (await this.#exchange()) continue
      } catch (error) {
        takeLimit?.release()
        if (outcomeOf(error) === 'invalid') runtime.probe.note('exchange refused', errorText(error))
        this.#failures += 1
        this.#abandonIfExpired()
        if (this.#isStopping && this.#inFlight.size === 0) break
        const pauseMs = backoffMs(backoff, this.#random, 'exchange', this.#failures)
        if (!closed.aborted) outage?.failed(error, { retryMs: Math.round(pauseMs) })
        await sleep(this.#timers, pauseMs, { signal: closed }).catch(() => {})
        continue
      }
      if (this.#isStopping && this.#inFlight.size === 0) break
      this.#waitForWork()
      const heartbeatAtMs =
        this.#inFlight.size > 0 ? this.#clock.monotonicMs() + ttlMs / 4 : this.#pollAtMs
      const dueInMs = Math.max(
        0,
        Math.min(heartbeatAtMs, this.#pollAtMs) - this.#clock.monotonicMs(),
      )
      const timeoutMs = Math.min(dueInMs, exchangeGapMsMax)
      // Handlers start at the end of this tick. Those that finish at once are then settled in the same tick.
      if (this.#inFlight.size > 0) void this.#endOfTick()
      await this.#changed.wait({ timeoutMs, signal: closed, background: dueInMs === Infinity })
      await this.#endOfTick()
    }
    await this.#end()
  }

  async #end(): Promise<void> {
    const { closed } = this.#options
    this.#idleWait.abort()
    this.#deadline?.cancel()
    if (closed.aborted) this.#dropAll()
    await this.#source.leave().catch(() => {}) // otherwise the lease expires
  }
}
