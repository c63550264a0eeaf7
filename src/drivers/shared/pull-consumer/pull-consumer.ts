/**
 * A pull consumer, for engines without a push protocol. It builds the `Inflow` of a queue from two calls. `exchange` settles
 * messages, sends a heartbeat and takes the next messages in one round trip. `waitForWork` waits for a wake-up.
 *
 * Only one exchange is in flight at a time. Settlements made meanwhile go into the next one.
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
import type { Timer } from '../../../core/runtime/clock.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { requireReceive, requireSettlement } from '../queue-arguments.ts'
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

export function createPullConsumer(source: PullSource, options: PullConsumerOptions): Inflow {
  requireReceive(options, options.capabilities)
  const { runtime, ttlMs, receiver, closed, outage, takeLimit } = options
  const { clock, timers, random } = runtime
  const { defer } = timers
  const inFlight = new Map<string, InFlight>()
  const changed = notifier(timers)
  const handover = createHandover(runtime, changed.notify)
  const idleWait = new AbortController()
  let { inFlightMax } = options
  let pending: PendingSettlement[] = []
  let postponed: PendingSettlement[] = []
  let isStopping = false
  let isWaiting = false
  /** The last exchange asked for nothing, because the messages in flight fill the consumer's memory. */
  let isMemoryFull = false
  let failures = 0
  let pollAtMs = Number.POSITIVE_INFINITY
  let validUntilMs = 0
  let deadline: Timer | undefined
  const endOfTick = shareTickEnd(defer)

  function markInFlight(state: 'lost' | 'gone'): void {
    for (const [receipt, entry] of inFlight) {
      const shouldNotify = entry.state === 'held' && !entry.isSettling
      if (entry.state !== 'gone') entry.state = state
      if (shouldNotify) receiver.lost(receipt)
    }
  }

  /** The lease expires by the local clock, whether or not the engine is reachable. */
  function watchDeadline(): void {
    if (deadline !== undefined || inFlight.size === 0) return
    const check = (): void => {
      deadline = undefined
      if (clock.monotonicMs() >= validUntilMs) markInFlight('lost')
      else watchDeadline()
    }
    deadline = timers.schedule(Math.max(0, validUntilMs - clock.monotonicMs()), check)
  }

  function accept(deliveries: readonly Delivery[]): void {
    // A process that was paused may read a response whose messages others have finished since.
    const isLate = isStopping || clock.monotonicMs() >= validUntilMs
    for (const delivery of deliveries) {
      inFlight.set(delivery.receipt, { delivery, state: 'held', isSettling: isLate })
      if (!isLate) continue
      // No handler has started, so the attempt does not count.
      const settlement = { outcome: 'retry', delayMs: 0, counts: false } as const
      pending.push({
        delivery,
        settlement,
        resolve: (result) => void Promise.resolve(result).catch(() => {}),
      })
    }
    watchDeadline()
    if (isLate) return
    for (const delivery of deliveries) receiver.delivered(delivery)
  }

  /** @returns how many messages to take. */
  function reserve(held: number): number {
    const isTaking = !isStopping && !handover.isPaused()
    const free = isTaking ? Math.max(0, Math.min(exchangeMax, inFlightMax - held)) : 0
    const take = takeLimit?.reserve({ free, inFlight: held, responseSizeMax }) ?? free
    isMemoryFull = take === 0 && free > 0
    return take
  }

  /** @returns whether another exchange should follow at once. */
  async function exchange(): Promise<boolean> {
    const settlements = pending.slice(0, exchangeMax)
    const take = reserve(inFlight.size - settlements.length)
    const sentMs = clock.monotonicMs()
    if (pollAtMs <= sentMs) pollAtMs = Number.POSITIVE_INFINITY
    const heldCount = [...inFlight.values()].filter(({ state }) => state !== 'gone').length
    const request = source.exchange({ settlements, take, inFlight: heldCount })
    const result = await (outage?.watch(request) ?? request)
    takeLimit?.release()
    failures = 0
    outage?.recovered()
    if (!result.isAlive) {
      dropAll()
      return true
    }
    pending = pending.slice(settlements.length)
    for (const entry of settlements) {
      if (result.postponed?.includes(entry)) postpone(entry)
      else if (result.refused?.has(entry)) finish(entry, Promise.reject(result.refused.get(entry)))
      else finish(entry, 'settled')
    }
    validUntilMs = sentMs + ttlMs * (1 - leaseMargin)
    if (result.pollInMs !== undefined) pollAtMs = clock.monotonicMs() + result.pollInMs
    accept(result.deliveries)
    const isFull = inFlight.size >= inFlightMax
    return pending.length > 0 || (take > 0 && result.deliveries.length >= take && !isFull)
  }

  function postpone(entry: PendingSettlement): void {
    postponed.push(entry)
    // The first entry has started the timer.
    if (postponed.length > 1) return
    timers.schedule(postponeMs, () => {
      pending = pending.concat(postponed)
      postponed = []
      changed.notify()
    })
  }

  function dropAll(): void {
    markInFlight('gone')
    for (const entry of [...pending, ...postponed]) finish(entry, 'lost')
    pending = []
    postponed = []
  }

  /** If the lease expires during an outage, pending settlements resolve as `lost` instead of waiting for ever. */
  function abandonIfExpired(): void {
    if (inFlight.size === 0 || clock.monotonicMs() < validUntilMs) return
    source.abandon()
    dropAll()
  }

  function finish({ delivery, resolve }: PendingSettlement, result: SettleResult): void {
    inFlight.delete(delivery.receipt)
    resolve(result)
  }

  function waitForWork(): void {
    if (isWaiting || isStopping || handover.isPaused()) return
    if (isMemoryFull || inFlight.size >= inFlightMax) return
    isWaiting = true
    const maxMs = Math.min(idleWaitMsMax, ttlMs)
    const onWake = (): void => {
      isWaiting = false
      changed.notify()
    }
    // Without wake-ups it polls, and the next exchange reports an engine that is down.
    source.waitForWork(maxMs, idleWait.signal).then(onWake, () => {
      const pause = sleep(timers, backoff.capMs, { signal: idleWait.signal, background: true })
      pause.then(onWake, onWake)
    })
  }

  async function run(): Promise<void> {
    while (!closed.aborted) {
      changed.clear()
      try {
        if (await exchange()) continue
      } catch (error) {
        takeLimit?.release()
        if (outcomeOf(error) === 'invalid') runtime.probe.note('exchange refused', errorText(error))
        failures += 1
        abandonIfExpired()
        if (isStopping && inFlight.size === 0) break
        const pauseMs = backoffMs(backoff, random, 'exchange', failures)
        if (!closed.aborted) outage?.failed(error, { retryMs: Math.round(pauseMs) })
        await sleep(timers, pauseMs, { signal: closed }).catch(() => {})
        continue
      }
      if (isStopping && inFlight.size === 0) break
      waitForWork()
      const heartbeatAtMs = inFlight.size > 0 ? clock.monotonicMs() + ttlMs / 4 : pollAtMs
      const dueInMs = Math.max(0, Math.min(heartbeatAtMs, pollAtMs) - clock.monotonicMs())
      const timeoutMs = Math.min(dueInMs, exchangeGapMsMax)
      // Handlers start at the end of this tick. Those that finish at once are then settled in the same tick.
      if (inFlight.size > 0) void endOfTick()
      await changed.wait({ timeoutMs, signal: closed, background: dueInMs === Infinity })
      await endOfTick()
    }
    await end()
  }

  async function end(): Promise<void> {
    idleWait.abort()
    deadline?.cancel()
    if (closed.aborted) dropAll()
    await source.leave().catch(() => {}) // otherwise the lease expires
  }

  const ended = new Promise<void>((resolve) => defer(() => void run().then(resolve)))
  return {
    async settle(receipt, settlement) {
      requireSettlement(settlement, options.capabilities)
      const entry = inFlight.get(receipt)
      if (entry === undefined || entry.isSettling) return 'lost'
      entry.isSettling = true
      if (entry.state === 'gone' || closed.aborted) {
        inFlight.delete(receipt)
        changed.notify()
        return 'lost'
      }
      return new Promise((resolve) => {
        const { delivery } = entry
        pending.push({
          delivery,
          settlement: handover.settlementFor(delivery.message.id, settlement),
          resolve,
        })
        changed.notify()
      })
    },
    limit(count) {
      requireInteger('count', count, 1, options.inFlightMax)
      if (count > inFlightMax) changed.notify()
      inFlightMax = count
    },
    stop() {
      isStopping = true
      idleWait.abort()
      changed.notify()
      return ended
    },
  }
}
