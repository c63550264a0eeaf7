/**
 * A push consumer. RabbitMQ delivers up to the prefetch count, and redelivers unacknowledged messages when the channel closes.
 * The consumer resubscribes after a lost channel. `deliveries.ts` has the states of a delivery, and `settlements.ts` settles it.
 *
 * The receiver is the code that runs the handlers. It never has more than `inFlightMax` deliveries, and the rest wait here. A
 * retry or a dead letter is settled by publishing a copy and then acknowledging the original. If the copy cannot be stored, the
 * original stays unacknowledged, and is called held.
 *
 * The prefetch count of the channel is `#prefetch`, less the deliveries of a lost channel that the receiver still has, plus the
 * held ones. For example, with `inFlightMax` 10 and three handlers still running from a lost channel, the new channel starts
 * with 7, and grows to 10 as they settle. Two held messages then raise it to 12, so that all ten handlers still get work.
 *
 * Every delivery passes `#onMessage` once and `#finish` once, and `#unfinishedCount` counts those in between.
 */

import type {
  Inflow,
  QueueCapabilities,
  ReceiveOptions,
  Receiver,
  Settlement,
} from '../../../core/ports/queue-store.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import { sharedAbortController } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { type Notifier, notifier } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { Outages } from '../../shared/connection/outages.ts'
import { requireReceive, requireSettlement } from '../../shared/queue-arguments.ts'
import type { AmqpChannel, AmqpMessage } from '../client.ts'
import { amqpError, isMissing, missingError } from '../errors.ts'
import { decodeMessage, isUncountedRedelivery } from '../wire/message.ts'
import { Subscription } from '../wire/subscription.ts'
import {
  Deliveries,
  type DeliveryState,
  isBeingReplaced,
  type PendingDelivery,
} from './deliveries.ts'
import type { OpenedQueue } from './opened-queue.ts'
import { backoff, createSettler } from './settlements.ts'

export interface ConsumerOptions extends ReceiveOptions {
  readonly runtime: Runtime
  readonly capabilities: QueueCapabilities
  readonly receiver: Receiver
  /** The store was closed. */
  readonly closed: AbortSignal
  /** Opens a channel; makes the queue if it is gone. */
  connect(): Promise<AmqpChannel>
  readonly queue: OpenedQueue
  readonly outages: Outages
  addInFlight(delta: number): void
}

/** Held messages beyond this take capacity from the handlers. */
const heldMax = 100
const uncountedRetry = { outcome: 'retry', delayMs: 0, counts: false } as const

export class Consumer implements Inflow {
  /** Resolves when it has stopped, by itself or with its store. */
  readonly ended: Promise<void>
  readonly #options: ConsumerOptions
  readonly #queueName: string
  readonly #deliveries = new Deliveries()
  /**
   * Deliveries whose copy could not be stored at once. The server sends others in their place until they are finished,
   * whichever states they pass through.
   */
  readonly #held = new Set<PendingDelivery>()
  /** Each held message listens to it. */
  readonly #stopping = sharedAbortController()
  readonly #stopped: Promise<undefined>
  readonly #finished: Notifier
  readonly #outage: Outage
  readonly #settle: ReturnType<typeof createSettler>
  readonly #beginStop = (): void => this.#stopping.abort()
  readonly #newMessageId = (): string => this.#options.runtime.random.id('foreign-message')
  /** The current channel. It is `undefined` before the first one, and between a lost one and the next. */
  #subscription: Subscription | undefined
  #unfinishedCount = 0
  /** `inFlightMax`, or with a `takeLimit`, as much of it as that limit has allowed so far. It never shrinks. */
  #prefetch: number
  #isTopUpScheduled = false

  constructor(options: ConsumerOptions) {
    requireReceive(options, options.capabilities)
    const { runtime, closed, queue } = options
    const name = queue.topology.consumed().queue
    const stopping = this.#stopping.signal
    this.#options = options
    this.#queueName = name
    this.#prefetch = options.takeLimit === undefined ? options.inFlightMax : 0
    this.#finished = notifier(runtime.timers)
    this.#outage = options.outages(`the consumer of the RabbitMQ queue "${name}"`)
    this.#stopped = new Promise((resolve) => {
      stopping.addEventListener('abort', () => resolve(undefined), { once: true })
    })
    this.#settle = createSettler({
      runtime,
      queue,
      stopping,
      stopped: this.#stopped,
      closed,
      outage: options.outages(`moving retries and dead letters of the RabbitMQ queue "${name}"`),
      hold: (delivery) => this.#hold(delivery),
      redeliver: (delivery) => this.#redeliver(delivery),
      finish: (delivery) => this.#finish(delivery),
    })
    closed.addEventListener('abort', this.#beginStop)
    this.ended = new Promise((resolve) =>
      runtime.timers.defer(() => void this.#run().then(resolve)),
    )
  }

  readonly settle: Inflow['settle'] = async (receipt, settlement) => {
    requireSettlement(settlement, this.#options.capabilities)
    const delivery = this.#deliveries.handling.get(receipt)
    if (delivery === undefined) return 'lost'
    this.#deliveries.setState(delivery, stateDuring(settlement))
    // The server refills the freed capacity by itself after the acknowledgement. A top-up is needed only if a delivery already
    // waits here, or if this one came from a lost channel, for which the prefetch count was reduced.
    if (this.#deliveries.waiting.length > 0 || delivery.from !== this.#subscription) this.#topUp()
    return this.#settle(delivery, settlement)
  }

  readonly stop = (): Promise<void> => {
    this.#beginStop()
    return this.ended
  }

  get #isStopping(): boolean {
    return this.#stopping.signal.aborted
  }

  /** Subscribes, and again with backoff whenever the channel is lost, until the consumer stops. */
  async #run(): Promise<void> {
    const { runtime, queue } = this.#options
    for (let failures = 1; !this.#isStopping; failures++) {
      try {
        const channel = await this.#connect()
        if (channel === undefined) break
        const current = new Subscription(
          channel,
          this.#queueName,
          runtime,
          (from, raw) => this.#onMessage(from, raw),
          this.#outage.recovered,
        )
        this.#subscription = current
        this.#topUp()
        await Promise.race([current.ended, this.#stopped])
        if (this.#isStopping) break
        this.#outage.failed(toConsumerError(current.failure(), queue))
        if (current.hasBegun()) failures = 1
        this.#onChannelClosed(current)
      } catch (error) {
        if (!this.#isStopping) this.#outage.failed(error)
      }
      this.#subscription = undefined
      const pauseMs = backoffMs(backoff, runtime.random, 'subscribe', failures)
      await sleep(runtime.timers, pauseMs, { signal: this.#stopping.signal }).catch(() => {}) // the consumer has stopped
    }
    await this.#shutDown()
  }

  /** @returns `undefined` if the consumer stops first. */
  async #connect(): Promise<AmqpChannel | undefined> {
    const connecting = this.#outage.watch(this.#options.connect())
    const channel = await Promise.race([connecting, this.#stopped])
    if (channel === undefined) connecting.then((late) => late.close()).catch(() => {}) // the consumer has stopped
    return channel
  }

  /** Hands back the waiting messages, and keeps the channel open for the others, unless the store closes. */
  async #shutDown(): Promise<void> {
    const { closed } = this.#options
    const last = this.#subscription
    if (!closed.aborted) {
      await last?.cancel()
      void last?.ended.then(() => this.#onChannelClosed(last))
      for (const delivery of [...this.#deliveries.waiting]) this.#handBack(delivery, 'settling')
    }
    while (this.#unfinishedCount > 0 && !closed.aborted)
      await this.#finished.wait({ signal: closed })
    if (last !== undefined) this.#onChannelClosed(last)
    closed.removeEventListener('abort', this.#beginStop)
    await last?.close()
  }

  #onMessage(from: Subscription, raw: AmqpMessage): void {
    const { runtime, queue, inFlightMax } = this.#options
    const received = decodeMessage(raw, runtime.clock.wallMs(), this.#newMessageId)
    const delivery: PendingDelivery = {
      received,
      from,
      state: 'waiting',
      receipt: '',
      attempt: received.attempts,
      isLost: false,
    }
    queue.depth.onDelivered(received.envelope.at)
    this.#options.addInFlight(1)
    this.#unfinishedCount += 1
    this.#deliveries.add(delivery)
    // A classic queue does not count redeliveries, so a message that crashes its process would never reach `attemptsMax`. It is
    // therefore replaced by a copy that records the crashed attempt, before any handler sees it.
    const needsCopy = isUncountedRedelivery(raw) && queue.existing?.retries !== 'hold'
    if (needsCopy) this.#handBack(delivery, 'replacing')
    else if (this.#isStopping) this.#handBack(delivery, 'settling')
    else if (this.#nextToDeliver() === delivery) this.#deliver(delivery)
    if (this.#prefetch < inFlightMax) this.#topUp()
  }

  /** The server has requeued all unacknowledged messages of this channel. */
  #onChannelClosed(closed: Subscription): void {
    const deliveries = this.#deliveries
    deliveries.endReplacements()
    for (const delivery of deliveries.waiting.filter(({ from }) => from === closed))
      this.#finish(delivery)
    for (const [receipt, delivery] of deliveries.handling) {
      if (delivery.from !== closed || delivery.isLost) continue
      delivery.isLost = true
      this.#options.receiver.lost(receipt)
    }
  }

  #nextToDeliver(): PendingDelivery | undefined {
    const isFull = this.#deliveries.handling.size >= this.#options.inFlightMax
    return isFull ? undefined : this.#deliveries.nextReady()
  }

  #deliver(delivery: PendingDelivery): void {
    const { runtime, receiver } = this.#options
    const { message, envelope } = delivery.received
    const receipt = runtime.random.id('receipt')
    delivery.receipt = receipt
    this.#deliveries.setState(delivery, 'handling')
    receiver.delivered({ message, receipt, attempt: delivery.attempt, publishedAtMs: envelope.at })
  }

  /** Returns a message to the queue without calling the receiver. */
  #handBack(delivery: PendingDelivery, state: 'replacing' | 'settling'): void {
    this.#deliveries.setState(delivery, state)
    void this.#settle(delivery, uncountedRetry)
  }

  #hold(delivery: PendingDelivery): void {
    this.#held.add(delivery)
    // The copy may take long now, so the deliveries that waited for the replacement are let through.
    if (isBeingReplaced(delivery)) this.#deliveries.setState(delivery, 'settling')
    this.#topUp()
  }

  #redeliver(delivery: PendingDelivery): void {
    this.#deliveries.setState(delivery, 'waiting')
    this.#topUp()
  }

  #finish(delivery: PendingDelivery): void {
    const wasHeld = this.#held.delete(delivery)
    // The extra prefetch may end, or deliveries that waited for this one may start. `#topUp` runs after this call.
    if (wasHeld || isBeingReplaced(delivery)) this.#topUp()
    this.#deliveries.setState(delivery, 'finished')
    this.#unfinishedCount -= 1
    this.#options.addInFlight(-1)
    this.#finished.notify()
  }

  /** Fills the receiver's free capacity, once for all changes of this tick. */
  #topUp(): void {
    if (this.#isTopUpScheduled) return
    this.#isTopUpScheduled = true
    this.#options.runtime.timers.defer(() => {
      this.#isTopUpScheduled = false
      while (!this.#isStopping) {
        const next = this.#nextToDeliver()
        if (next === undefined) return this.#updatePrefetch()
        this.#deliver(next)
      }
    })
  }

  #updatePrefetch(): void {
    const current = this.#subscription
    if (current === undefined) return
    // Deliveries of a lost channel use capacity until they are settled.
    let lostCount = 0
    for (const { from } of this.#deliveries.handling.values()) if (from !== current) lostCount += 1
    this.#growPrefetch()
    current.raisePrefetch(this.#prefetch - lostCount)
    current.setExtraPrefetch(Math.min(this.#held.size, heldMax))
  }

  /**
   * Asks `takeLimit` how many messages it allows now. Each increase of the prefetch count adds an AMQP consumer to the channel
   * and cannot be undone, so the count grows only if it can at least double, or reach `inFlightMax`.
   */
  #growPrefetch(): void {
    const { takeLimit, inFlightMax } = this.#options
    if (takeLimit === undefined || this.#prefetch === inFlightMax) return
    const inFlight = Math.min(this.#deliveries.handling.size, inFlightMax)
    const allowed = inFlight + takeLimit.reserve({ free: inFlightMax - inFlight, inFlight })
    takeLimit.release()
    if (allowed >= Math.min(2 * this.#prefetch, inFlightMax)) this.#prefetch = allowed
  }
}

function stateDuring(settlement: Settlement): DeliveryState {
  if (settlement.outcome !== 'retry') return 'settling'
  if (settlement.delayMs > 0) return 'retrying'
  // An immediate retry that counts is redelivered from memory, without a copy.
  return settlement.counts === false ? 'replacing' : 'settling'
}

function toConsumerError(error: unknown, { existing }: OpenedQueue): unknown {
  const isGone = existing !== undefined && isMissing(error)
  return isGone ? missingError(`the queue "${existing.queue}"`, error) : amqpError(error)
}
