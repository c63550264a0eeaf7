/**
 * Pull consumer: makes the `Inflow` of a queue out of one request to the engine, `exchange`, which settles,
 * shows a sign of life and takes the next messages in the same round trip; and out of `rest`, which
 * waits for one wake-up. For engines without a push protocol.
 *
 * One exchange travels at a time. What happens meanwhile joins the next one.
 */
import { errorText } from '../../../errors/describe-error.ts'
import { outcomeOf } from '../../../errors.ts'
import { requireInteger } from '../../../ports/arguments.ts'
import type {
  Delivery,
  Inflow,
  QueueCapabilities,
  ReceiveOptions,
  Receiver,
  Settlement,
} from '../../../ports/queue-store.ts'
import { backoffMs } from '../../../runtime/backoff.ts'
import type { Timer } from '../../../runtime/clock.ts'
import { notifier } from '../../../runtime/notifier.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { sleep } from '../../../runtime/sleep.ts'
import { requireReceive, requireSettlement } from '../queue-arguments.ts'
import { handover } from './handover.ts'

export interface ExchangeRequest {
  readonly settlements: readonly SettledDelivery[]
  /** How many messages there is room for. */
  readonly take: number
  /** What the engine must still have for this consumer, these settlements included. */
  readonly inFlight: number
}

export interface SettledDelivery {
  readonly delivery: Delivery
  readonly how: Settlement
}

export interface ExchangeAnswer {
  /** `false`: the engine took the consumer for dead and gave away all it had. Nothing was settled or taken. */
  readonly isAlive: boolean
  readonly deliveries: readonly Delivery[]
  /** This consumer should ask again then, for a delayed message or a silent neighbour. */
  readonly lookInMs?: number | undefined
  /** Settlements that were left out, because another transaction holds their rows. They are sent again later. */
  readonly postponed?: readonly SettledDelivery[]
  /** Settlements that the engine will never accept, with its errors. */
  readonly refused?: ReadonlyMap<SettledDelivery, unknown>
}

export interface InflowSource {
  /** If it throws, it is asked again: it must be safe to repeat, and bring what a lost answer brought. */
  exchange(request: ExchangeRequest): Promise<ExchangeAnswer>
  /** Resolves when this consumer was woken, after `maxMs`, or on abort. */
  rest(maxMs: number, signal: AbortSignal): Promise<void>
  /** Goes on as a new consumer. What the engine still has for the old one, others get when its time is over. */
  abandon(): void
  /** The consumer ends; what the engine still has for it waits again. */
  leave(): Promise<void>
}

export interface InflowOptions extends ReceiveOptions {
  readonly runtime: Runtime
  readonly capabilities: QueueCapabilities
  readonly receiver: Receiver
  /** Ends it without asking the engine: the store was closed. */
  readonly closed: AbortSignal
}

interface InFlight {
  readonly delivery: Delivery
  /** `lost`: others may have it. `gone`: they do, so there is nothing left to settle. */
  state: 'held' | 'lost' | 'gone'
  isSettling: boolean
}

interface Pending extends SettledDelivery {
  resolve(answer: 'settled' | 'lost' | Promise<never>): void
}

/** Settlements and messages in one exchange. */
const exchangeMax = 1_000
/** How long a lost wake-up can go unnoticed. */
const restMsMax = 5_000
/** The longest time without an exchange: a `rest` on a dead connection must not hide an outage. */
const silentMsMax = restMsMax + 500
/** The consumer gives up this share of its time earlier than others may have its messages. */
const marginShare = 0.05
/** The pause before a settlement that met a locked row is sent again. */
const postponeMs = 250
const backoff = { baseMs: 20, capMs: 1_000, jitter: 'equal' } as const

/** Callers within one turn of the event loop share the promise of its end. */
function turnEnds(defer: Runtime['timers']['defer']): () => Promise<void> {
  let turn: Promise<void> | undefined
  return () => {
    turn ??= new Promise((resolve) =>
      defer(() => {
        turn = undefined
        resolve()
      }),
    )
    return turn
  }
}

export function inflow(source: InflowSource, options: InflowOptions): Inflow {
  requireReceive(options, options.capabilities)
  const { runtime, ttlMs, receiver, closed, outage } = options
  const { clock, timers, random } = runtime
  const { defer } = timers
  const inFlight = new Map<string, InFlight>()
  const changed = notifier(timers)
  const others = handover(runtime, changed.notify)
  const resting = new AbortController()
  let { inFlightMax } = options
  let pending: Pending[] = []
  let postponed: Pending[] = []
  let isStopping = false
  let isResting = false
  let failures = 0
  let lookAtMs = Number.POSITIVE_INFINITY
  let sureUntilMs = 0
  let deadline: Timer | undefined
  const endOfTurn = turnEnds(defer)

  function lose(state: 'lost' | 'gone'): void {
    for (const [receipt, entry] of inFlight) {
      const isNews = entry.state === 'held' && !entry.isSettling
      if (entry.state !== 'gone') entry.state = state
      if (isNews) receiver.lost(receipt)
    }
  }

  /** Our own certainty ends by our own clock, whether or not the engine can be reached. */
  function watchDeadline(): void {
    if (deadline !== undefined || inFlight.size === 0) return
    const look = (): void => {
      deadline = undefined
      if (clock.monotonicMs() >= sureUntilMs) lose('lost')
      else watchDeadline()
    }
    deadline = timers.schedule(Math.max(0, sureUntilMs - clock.monotonicMs()), look)
  }

  function accept(deliveries: readonly Delivery[]): void {
    // A process that stood still may read an answer whose messages others have finished since.
    const isLate = isStopping || clock.monotonicMs() >= sureUntilMs
    for (const delivery of deliveries) {
      inFlight.set(delivery.receipt, { delivery, state: 'held', isSettling: isLate })
      if (!isLate) continue
      // Nobody began to work on it.
      const how = { outcome: 'retry', delayMs: 0, counts: false } as const
      pending.push({
        delivery,
        how,
        resolve: (answer) => void Promise.resolve(answer).catch(() => {}),
      })
    }
    watchDeadline()
    if (isLate) return
    for (const delivery of deliveries) receiver.delivered(delivery)
  }

  /** @returns whether there is reason to ask again at once. */
  async function exchange(): Promise<boolean> {
    const settlements = pending.slice(0, exchangeMax)
    const room = inFlightMax - inFlight.size + settlements.length
    const take = isStopping || others.isPaused() ? 0 : Math.max(0, Math.min(exchangeMax, room))
    const askedMs = clock.monotonicMs()
    if (lookAtMs <= askedMs) lookAtMs = Number.POSITIVE_INFINITY
    const known = [...inFlight.values()].filter(({ state }) => state !== 'gone').length
    const asked = source.exchange({ settlements, take, inFlight: known })
    const answer = await (outage?.watch(asked) ?? asked)
    failures = 0
    outage?.recovered()
    if (!answer.isAlive) {
      giveUp()
      return true
    }
    pending = pending.slice(settlements.length)
    for (const entry of settlements) {
      if (answer.postponed?.includes(entry)) postpone(entry)
      else if (answer.refused?.has(entry)) finish(entry, Promise.reject(answer.refused.get(entry)))
      else finish(entry, 'settled')
    }
    sureUntilMs = askedMs + ttlMs * (1 - marginShare)
    if (answer.lookInMs !== undefined) lookAtMs = clock.monotonicMs() + answer.lookInMs
    accept(answer.deliveries)
    const isFull = inFlight.size >= inFlightMax
    return pending.length > 0 || (take > 0 && answer.deliveries.length >= take && !isFull)
  }

  function postpone(entry: Pending): void {
    if (postponed.push(entry) > 1) return
    timers.schedule(postponeMs, () => {
      pending = pending.concat(postponed)
      postponed = []
      changed.notify()
    })
  }

  function giveUp(): void {
    lose('gone')
    for (const entry of [...pending, ...postponed]) finish(entry, 'lost')
    pending = []
    postponed = []
  }

  /** The engine cannot be reached, and our time is over: who waits for a settlement need not wait for ever. */
  function giveUpIfLate(): void {
    if (inFlight.size === 0 || clock.monotonicMs() < sureUntilMs) return
    source.abandon()
    giveUp()
  }

  function finish({ delivery, resolve }: Pending, answer: Parameters<Pending['resolve']>[0]): void {
    inFlight.delete(delivery.receipt)
    resolve(answer)
  }

  function rest(): void {
    if (isResting || isStopping || others.isPaused() || inFlight.size >= inFlightMax) return
    isResting = true
    const maxMs = Math.min(restMsMax, ttlMs)
    const woken = (): void => {
      isResting = false
      changed.notify()
    }
    // Without wake-ups it polls, and the next exchange reports an engine that is down.
    source.rest(maxMs, resting.signal).then(woken, () => {
      const pause = sleep(timers, backoff.capMs, { signal: resting.signal, background: true })
      pause.then(woken, woken)
    })
  }

  async function run(): Promise<void> {
    while (!closed.aborted) {
      changed.clear()
      try {
        if (await exchange()) continue
      } catch (error) {
        if (outcomeOf(error) === 'invalid') runtime.probe.note('exchange refused', errorText(error))
        failures += 1
        giveUpIfLate()
        if (isStopping && inFlight.size === 0) break
        const pauseMs = backoffMs(backoff, random, 'exchange', failures)
        if (!closed.aborted) outage?.failed(error, { retryMs: Math.round(pauseMs) })
        await sleep(timers, pauseMs, { signal: closed }).catch(() => {})
        continue
      }
      if (isStopping && inFlight.size === 0) break
      rest()
      const pulseAtMs = inFlight.size > 0 ? clock.monotonicMs() + ttlMs / 4 : lookAtMs
      const dueInMs = Math.max(0, Math.min(pulseAtMs, lookAtMs) - clock.monotonicMs())
      const timeoutMs = Math.min(dueInMs, silentMsMax)
      // Handlers start at the end of this turn. Those that finish at once are settled right behind them, not a turn later.
      if (inFlight.size > 0) void endOfTurn()
      await changed.wait({ timeoutMs, signal: closed, background: dueInMs === Infinity })
      await endOfTurn()
    }
    await end()
  }

  async function end(): Promise<void> {
    resting.abort()
    deadline?.cancel()
    if (closed.aborted) giveUp()
    await source.leave().catch(() => {}) // its lease ends by itself
  }

  const ended = new Promise<void>((resolve) => defer(() => void run().then(resolve)))
  return {
    async settle(receipt, how) {
      requireSettlement(how, options.capabilities)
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
        pending.push({ delivery, how: others.settlementFor(delivery.message.id, how), resolve })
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
      resting.abort()
      changed.notify()
      return ended
    },
  }
}
