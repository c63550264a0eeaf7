/**
 * Tracks a consumer's messages in flight: passes each to the handler, and settles it according to the result. One shared timer
 * enforces `holdMaxMs`.
 *
 * A delivery may first wait in `#buffer`. It is then in `#calls`: scheduled, and running once its call `hasStarted`. `#settle`
 * ends it in any of these states. A call ends once (`hasEnded`), by its result, its timeout or a release, and whichever of these
 * comes later is ignored.
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import { LeaseLostError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Delivery, Inflow, Receiver, Settlement } from '../../../core/ports/queue-store.ts'
import { openReadAhead } from '../../../core/primitives/calls/read-ahead.ts'
import { withJitterMs } from '../../../core/runtime/backoff.ts'
import type { Clock } from '../../../core/runtime/clock.ts'
import { clampRemainingMs } from '../../../core/runtime/clock-skew.ts'
import {
  createDeadline,
  createDeadlines,
  type Deadlines,
} from '../../../core/runtime/lifecycle/deadlines.ts'
import { getHandlerScheduler } from '../../../core/runtime/lifecycle/handler-scheduler.ts'
import { dueHeader } from '../composed/internal-headers.ts'
import type { LocalSemaphore } from '../topic/local-semaphore.ts'
import type { ResolvedConsumerOptions } from './consume-options.ts'
import { DeliveryBuffer } from './delivery-buffer.ts'
import {
  attemptsExhaustedError,
  handleFailure,
  handlerTimeoutError,
  type RetryPolicy,
  retriesOf,
} from './failure.ts'
import type { CallResult, Failure, HandlerInvoker } from './handler.ts'
import { HandlerCall } from './handler-call.ts'
import { LastAttemptGuard } from './last-attempts.ts'
import type { LazyQueue } from './lazy-queue.ts'
import { type Payloads, unreadableEventName } from './payloads.ts'
import { PrefetchLimit } from './prefetch-limit.ts'

export interface ConsumerConfig extends ResolvedConsumerOptions, RetryPolicy {
  readonly queue: LazyQueue
  /** For the console: the queue's name, with a number if there are several. */
  readonly label: string
  readonly work: HandlerInvoker
  readonly payloads: Payloads<unknown>
  /** Limits the handler calls of this consumer together with those of others. */
  readonly slots?: LocalSemaphore
  /** The maximum number of unsettled messages. */
  readonly inFlightMax: number
  /** The maximum number of concurrent handler calls. Without batches, further messages in flight are prefetched. */
  readonly callsMax: number
  /** The handler takes all of them in one call, one call at a time. */
  readonly isBatch: boolean
}

interface SlowMessage {
  readonly id: string
  readonly runningMs: number
}

const done: Settlement = { outcome: 'done' }
const retryNow: Settlement = { outcome: 'retry', delayMs: 0 }
const release: Settlement = { outcome: 'retry', delayMs: 0, counts: false }
/** Its own object, because the loss of a message that no handler has seen is not reported. */
const notStarted: Settlement = { ...release }
/** A message that this process cannot read is left to others for half of its age, within these bounds. */
const unreadableDelayMs = { min: 1_000, max: 60_000, share: 0.5 } as const

export class InFlight implements Receiver {
  /** Absent if the consumer takes only what its handlers start at once. */
  readonly takeLimit: PrefetchLimit | undefined
  readonly #config: ConsumerConfig
  readonly #node: HoldfastNode
  readonly #delayMaxMs: number
  readonly #messageSource: () => Inflow | undefined
  readonly #labels: { readonly queue: string }
  /** By receipt, including calls that are scheduled but have not started. */
  readonly #calls = new Map<string, HandlerCall>()
  readonly #timeouts: Deadlines
  readonly #schedule: (start: () => void) => void
  readonly #buffer: DeliveryBuffer | undefined
  /** Only for a consumer that prefetches. */
  readonly #lastAttempts: LastAttemptGuard | undefined

  /** @param messageSource must return the subscription from the first delivery on. */
  constructor(config: ConsumerConfig, delayMaxMs: number, messageSource: () => Inflow | undefined) {
    this.#config = config
    this.#delayMaxMs = delayMaxMs
    this.#messageSource = messageSource
    const { name, node } = config.queue
    const { runtime } = node
    this.#node = node
    this.#labels = { queue: name }
    this.#timeouts = createDeadlines(runtime.clock, runtime.timers)
    this.#schedule = getHandlerScheduler(runtime)
    this.#buffer = createBufferIfNeeded(
      config,
      (deliveries) => this.#begin(deliveries),
      (delivery) => this.#settle(delivery, notStarted),
    )
    const takesAhead = config.inFlightMax > config.callsMax
    this.takeLimit = takesAhead
      ? new PrefetchLimit(openReadAhead(runtime), config.callsMax)
      : undefined
    const buffer = this.#buffer
    if (buffer === undefined || !takesAhead || config.isBatch) return
    this.#lastAttempts = new LastAttemptGuard({
      ...config,
      runtime,
      delayMaxMs,
      buffer,
      messageSource,
      settle: (delivery, settlement) => this.#settle(delivery, settlement),
    })
  }

  size(): number {
    return this.#calls.size
  }

  /** The five messages whose handlers have run longest, if for more than a second. */
  slowest(): readonly SlowMessage[] {
    const { clock } = this.#node.runtime
    return findSlowest(this.#calls.values(), clock.monotonicMs() + this.#config.holdMaxMs)
  }

  // The methods of `Receiver` are bound, because a driver may pass them on.
  readonly delivered = (delivery: Delivery): void => {
    const { message, attempt } = delivery
    this.takeLimit?.onDelivered(message)
    const { attemptsMax } = retriesOf(this.#config, message)
    const delayMs = Math.min(this.#delayMaxMs, remainingDelayMs(delivery, this.#node.runtime.clock))
    if (delayMs > 0) this.#settle(delivery, { outcome: 'retry', delayMs, counts: false })
    else if (!this.#config.payloads.canDecode(message)) this.#releaseUnreadable(delivery)
    else if (attempt > attemptsMax)
      this.#fail(delivery, attemptsExhaustedError(attempt - 1, attemptsMax))
    else this.#accept(delivery, attemptsMax)
  }

  /** A lost message stays in flight until its handler ends. The store then decides whether the settlement counts. */
  readonly lost = (receipt: string): void => {
    const { name } = this.#config.queue
    const buffered = this.#buffer?.remove(receipt)
    const call = this.#calls.get(receipt)
    const delivery = buffered ?? call?.deliveries.find((other) => other.receipt === receipt)
    if (delivery === undefined) return // its whole batch was released after an earlier loss
    const { id } = delivery.message
    const reason = new LeaseLostError(
      `lost the lease on message "${id}" of queue "${name}": the consumer missed its heartbeat or lost its connection`,
    )
    this.#node.observer.event('deliveryLost', {
      queue: name,
      id,
      error: reason.message,
    })
    if (buffered !== undefined) this.#settle(buffered, notStarted)
    else if (call?.hasStarted) call.abort(reason)
    else if (call !== undefined) this.#releaseUnstarted(call)
  }

  /** Releases the messages whose handler has not started. */
  releaseWaiting(): void {
    for (const delivery of this.#buffer?.close() ?? []) this.#settle(delivery, notStarted)
    for (const call of new Set(this.#calls.values()))
      if (!call.hasStarted) this.#releaseUnstarted(call)
  }

  /** Releases all messages, and aborts their handlers. */
  releaseAll(reason: Error): void {
    for (const call of new Set(this.#calls.values())) {
      this.#end(call)
      for (const delivery of call.deliveries) this.#settle(delivery, release)
      call.abort(reason)
    }
  }

  #accept(delivery: Delivery, attemptsMax: number): void {
    const { attempt, publishedAtMs } = delivery
    if (attempt === 1) {
      const waitedMs = Math.max(0, this.#node.runtime.clock.wallMs() - publishedAtMs)
      this.#node.observer.measure('queueWaitedMs', waitedMs, this.#labels)
    }
    if (this.#lastAttempts !== undefined) this.#lastAttempts.push(delivery, attempt === attemptsMax)
    else if (this.#buffer !== undefined) this.#buffer.push(delivery)
    else this.#begin([delivery])
  }

  /** Resolves when the store has answered. Never rejects. */
  #settle(delivery: Delivery, settlement: Settlement): Promise<void> | undefined {
    const { receipt, message } = delivery
    this.#calls.delete(receipt)
    this.takeLimit?.onSettled(message)
    return this.#messageSource()
      ?.settle(receipt, settlement)
      .then(
        (result) => this.#reportSettlement(message.id, settlement, result),
        (error: unknown) => {
          this.#node.observer.event('settlementFailed', {
            queue: this.#config.queue.name,
            id: message.id,
            ...errorFields(error),
          })
        },
      )
  }

  #reportSettlement(id: string, settlement: Settlement, result: 'settled' | 'lost'): void {
    const { name, node } = this.#config.queue
    if (result === 'lost' && settlement !== notStarted)
      node.observer.event('settlementLost', { queue: name, id })
    if (result === 'settled' && settlement.outcome === 'dead')
      node.emit('messageDeadLettered', { queue: name, id, reason: settlement.reason })
  }

  #fail(delivery: Delivery, error: unknown): void {
    const settlement = handleFailure(this.#config, delivery, error)
    const isTooLong = settlement.outcome === 'retry' && settlement.delayMs > this.#delayMaxMs
    this.#settle(delivery, isTooLong ? { ...settlement, delayMs: this.#delayMaxMs } : settlement)
  }

  /** The delay grows with the message's age, because these attempts are not counted. */
  #releaseUnreadable(delivery: Delivery): void {
    const { runtime, observer } = this.#node
    const ageMs = runtime.clock.wallMs() - delivery.publishedAtMs
    const targetMs = Math.min(
      unreadableDelayMs.max,
      Math.max(unreadableDelayMs.min, ageMs * unreadableDelayMs.share),
    )
    const retryMs = Math.round(withJitterMs(targetMs, 0.2, runtime.random, 'queue-unknown'))
    const { id } = delivery.message
    observer.event(unreadableEventName(this.#config.payloads, delivery.message), {
      queue: this.#config.queue.name,
      id,
      retryMs,
    })
    const delayMs = Math.min(this.#delayMaxMs, retryMs)
    this.#settle(delivery, { outcome: 'retry', delayMs, counts: false, isForOthers: true })
  }

  #begin(deliveries: readonly Delivery[]): void {
    const { slots } = this.#config
    const call = new HandlerCall(deliveries)
    for (const { receipt } of deliveries) this.#calls.set(receipt, call)
    const startUnlessEnded = (): void => {
      if (call.hasEnded) slots?.release()
      else this.#start(call)
    }
    if (slots === undefined) this.#schedule(startUnlessEnded)
    else void slots.acquire().then(() => this.#schedule(startUnlessEnded))
  }

  #start(call: HandlerCall): void {
    const { holdMaxMs, work } = this.#config
    call.deadline = createDeadline(this.#node.runtime.clock.monotonicMs() + holdMaxMs, () => {
      const error = handlerTimeoutError(holdMaxMs)
      this.#finish(call, { error })
      call.abort(error)
    })
    this.#timeouts.add(call.deadline)
    void work(call).then((result) => {
      if (!call.hasEnded) this.#finish(call, result)
    })
  }

  /** A call without a deadline has not started, and releases its slot when its turn comes (`#begin`). */
  #end(call: HandlerCall): void {
    call.hasEnded = true
    if (call.deadline === undefined) return
    this.#timeouts.remove(call.deadline)
    this.#config.slots?.release()
  }

  /** The attempt does not count. */
  #releaseUnstarted(call: HandlerCall): void {
    this.#end(call)
    for (const delivery of call.deliveries) this.#settle(delivery, notStarted)
    this.#buffer?.onCallEnded()
  }

  #finish(call: HandlerCall, result: CallResult): void {
    this.#end(call)
    let index = 0
    for (const delivery of call.deliveries) {
      const failure = isList(result) ? result[index] : result
      index += 1
      if (failure === undefined) {
        this.#node.observer.count('queueHandled', this.#labels)
        this.#settle(delivery, done)
      } else if (call.isAbortReason(failure.error)) this.#settle(delivery, retryNow)
      else this.#fail(delivery, failure.error)
    }
    this.#buffer?.onCallEnded()
  }
}

/**
 * No store delays a message with a key. Releases 0.1 to 0.6 have stored such a delay in a header, from `node.queue()`. It becomes
 * the delay of a retry, which keeps the message's place within its key.
 */
function remainingDelayMs({ message, publishedAtMs }: Delivery, clock: Clock): number {
  const due = message.key === undefined ? undefined : message.headers?.[dueHeader]
  if (due === undefined) return 0
  const dueMs = Number(due)
  return clampRemainingMs(dueMs - clock.wallMs(), dueMs - publishedAtMs)
}

/** Only batches, rate limits and prefetching need a buffer. */
function createBufferIfNeeded(
  { queue, pace, isBatch, inFlightMax, callsMax }: ConsumerConfig,
  begin: (deliveries: readonly Delivery[]) => void,
  release: (delivery: Delivery) => void,
): DeliveryBuffer | undefined {
  if (!isBatch && pace === undefined && inFlightMax === callsMax) return undefined
  const sizeMax = isBatch ? inFlightMax : 1
  const { runtime } = queue.node
  const admin = queue.current()?.store.admin
  const isQueuePaused = admin && (() => admin.isPaused(queue.name))
  return new DeliveryBuffer({ runtime, sizeMax, callsMax, pace, begin, isQueuePaused, release })
}

const isList = (result: CallResult): result is readonly (Failure | undefined)[] =>
  Array.isArray(result)

/** @param deadlineMs the deadline of a call that starts now. */
function findSlowest(calls: Iterable<HandlerCall>, deadlineMs: number): readonly SlowMessage[] {
  return [...new Set(calls)]
    .flatMap(({ deliveries, deadline }) => {
      const runningMs = Math.round(deadlineMs - (deadline?.atMs ?? deadlineMs))
      return runningMs > 1_000
        ? deliveries.map(({ message }) => ({ id: message.id, runningMs }))
        : []
    })
    .sort((a, b) => b.runningMs - a.runningMs)
    .slice(0, 5)
}
