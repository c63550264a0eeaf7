/**
 * Tracks a consumer's messages in flight: passes each to the handler, and settles it according to the result. One shared timer
 * enforces `holdMaxMs`.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import { LeaseLostError } from '../../../core/errors/errors.ts'
import type {
  Delivery,
  Inflow,
  Receiver,
  Settlement,
  TakeLimit,
} from '../../../core/ports/queue-store.ts'
import { openReadAhead } from '../../../core/primitives/calls/read-ahead.ts'
import { withJitterMs } from '../../../core/runtime/backoff.ts'
import type { Clock } from '../../../core/runtime/clock.ts'
import { clampRemainingMs } from '../../../core/runtime/clock-skew.ts'
import { createDeadline, createDeadlines } from '../../../core/runtime/lifecycle/deadlines.ts'
import { getHandlerScheduler } from '../../../core/runtime/lifecycle/handler-scheduler.ts'
import { dueHeader } from '../composed/internal-headers.ts'
import type { LocalSemaphore } from '../topic/local-semaphore.ts'
import type { ResolvedConsumerOptions } from './consume-options.ts'
import { createDeliveryBuffer, type DeliveryBuffer } from './delivery-buffer.ts'
import {
  attemptsExhaustedError,
  handleFailure,
  handlerTimeoutError,
  type RetryPolicy,
  retriesOf,
} from './failure.ts'
import type { CallResult, Failure, HandlerInvoker } from './handler.ts'
import { HandlerCall } from './handler-call.ts'
import { guardLastAttempts } from './last-attempts.ts'
import type { LazyQueue } from './lazy-queue.ts'
import { type Payloads, unreadableEventName } from './payloads.ts'
import { createPrefetchLimit } from './prefetch-limit.ts'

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

export interface InFlight extends Receiver {
  /** Absent if the consumer takes only what its handlers start at once. */
  readonly takeLimit: TakeLimit | undefined
  size(): number
  /** The five messages whose handlers have run longest, if for more than a second. */
  slowest(): readonly { readonly id: string; readonly runningMs: number }[]
  /** Releases the messages whose handler has not started. */
  releaseWaiting(): void
  /** Releases all messages, and aborts their handlers. */
  releaseAll(reason: Error): void
}

const done: Settlement = { outcome: 'done' }
const retryNow: Settlement = { outcome: 'retry', delayMs: 0 }
const release: Settlement = { outcome: 'retry', delayMs: 0, counts: false }
const notStarted: Settlement = { ...release }
/** A message that this process cannot read is left to others for half of its age, within these bounds. */
const unreadableDelayMs = { min: 1_000, max: 60_000, share: 0.5 } as const

/** @param messageSource must return the subscription from the first delivery on. */
export function trackInFlight(
  config: ConsumerConfig,
  delayMaxMs: number,
  messageSource: () => Inflow | undefined,
): InFlight {
  const { queue, work, payloads, slots, holdMaxMs } = config
  const { name, node } = queue
  const { runtime, observer } = node
  const { clock } = runtime
  const labels = { queue: name }
  /** By receipt, including calls that are scheduled but have not started. */
  const calls = new Map<string, HandlerCall>()
  const timeouts = createDeadlines(clock, runtime.timers)
  const schedule = getHandlerScheduler(runtime)
  const buffer = createBufferIfNeeded(config, begin, (delivery) => settle(delivery, notStarted))
  const attemptsMaxOf = ({ message }: Delivery): number => retriesOf(config, message).attemptsMax
  const isPrefetching = !config.isBatch && config.inFlightMax > config.callsMax
  const takeLimit =
    config.inFlightMax > config.callsMax
      ? createPrefetchLimit(openReadAhead(runtime), config.callsMax)
      : undefined
  const take =
    buffer && isPrefetching
      ? guardLastAttempts({
          ...config,
          runtime,
          attemptsMaxOf,
          delayMaxMs,
          buffer,
          messageSource,
          settle,
        })
      : buffer?.push

  /** Resolves when the store has answered. Never rejects. */
  function settle(delivery: Delivery, settlement: Settlement): Promise<void> | undefined {
    const { receipt, message } = delivery
    calls.delete(receipt)
    takeLimit?.onSettled(message)
    return messageSource()
      ?.settle(receipt, settlement)
      .then(
        (result) => {
          if (result === 'lost') {
            if (settlement !== notStarted)
              observer.event('settlementLost', { queue: name, id: message.id })
          } else if (settlement.outcome === 'dead') {
            node.emit('messageDeadLettered', {
              queue: name,
              id: message.id,
              reason: settlement.reason,
            })
          }
        },
        (error: unknown) => {
          observer.event('settlementFailed', { queue: name, id: message.id, ...errorFields(error) })
        },
      )
  }

  function fail(delivery: Delivery, error: unknown): void {
    const settlement = handleFailure(config, delivery, error)
    const isTooLong = settlement.outcome === 'retry' && settlement.delayMs > delayMaxMs
    settle(delivery, isTooLong ? { ...settlement, delayMs: delayMaxMs } : settlement)
  }

  /** The delay grows with the message's age, because these attempts are not counted. */
  function releaseUnreadable(delivery: Delivery): void {
    const ageMs = clock.wallMs() - delivery.publishedAtMs
    const targetMs = Math.min(
      unreadableDelayMs.max,
      Math.max(unreadableDelayMs.min, ageMs * unreadableDelayMs.share),
    )
    const retryMs = Math.round(withJitterMs(targetMs, 0.2, runtime.random, 'queue-unknown'))
    const { id } = delivery.message
    observer.event(unreadableEventName(payloads, delivery.message), { queue: name, id, retryMs })
    const delayMs = Math.min(delayMaxMs, retryMs)
    settle(delivery, { outcome: 'retry', delayMs, counts: false, isForOthers: true })
  }

  function begin(deliveries: readonly Delivery[]): void {
    const call = new HandlerCall(deliveries)
    for (const { receipt } of deliveries) calls.set(receipt, call)
    const startUnlessEnded = (): void => {
      if (call.hasEnded) slots?.release()
      else start(call)
    }
    if (slots === undefined) schedule(startUnlessEnded)
    else void slots.acquire().then(() => schedule(startUnlessEnded))
  }

  function start(call: HandlerCall): void {
    call.deadline = createDeadline(clock.monotonicMs() + holdMaxMs, () => {
      const error = handlerTimeoutError(holdMaxMs)
      finish(call, { error })
      call.abort(error)
    })
    timeouts.add(call.deadline)
    void work(call).then((result) => {
      if (!call.hasEnded) finish(call, result)
    })
  }

  function end(call: HandlerCall): void {
    call.hasEnded = true
    if (call.deadline === undefined) return
    timeouts.remove(call.deadline)
    slots?.release()
  }

  /** The attempt does not count. */
  function releaseUnstarted(call: HandlerCall): void {
    end(call)
    for (const delivery of call.deliveries) settle(delivery, notStarted)
    buffer?.onCallEnded()
  }

  function finish(call: HandlerCall, result: CallResult): void {
    end(call)
    let index = 0
    for (const delivery of call.deliveries) {
      const failure = isList(result) ? result[index++] : result
      if (failure === undefined) {
        observer.count('queueHandled', labels)
        settle(delivery, done)
      } else if (call.isAbortReason(failure.error)) settle(delivery, retryNow)
      else fail(delivery, failure.error)
    }
    buffer?.onCallEnded()
  }

  return {
    takeLimit,
    size: () => calls.size,
    slowest: () => findSlowest(calls.values(), clock.monotonicMs() + holdMaxMs),
    delivered(delivery) {
      const { message, attempt, publishedAtMs } = delivery
      takeLimit?.onDelivered(message)
      const attemptsMax = attemptsMaxOf(delivery)
      const delayMs = Math.min(delayMaxMs, remainingDelayMs(delivery, clock))
      if (delayMs > 0) settle(delivery, { outcome: 'retry', delayMs, counts: false })
      else if (!payloads.canDecode(message)) releaseUnreadable(delivery)
      else if (attempt > attemptsMax)
        fail(delivery, attemptsExhaustedError(attempt - 1, attemptsMax))
      else {
        if (attempt === 1) {
          observer.measure('queueWaitedMs', Math.max(0, clock.wallMs() - publishedAtMs), labels)
        }
        if (take === undefined) begin([delivery])
        else take(delivery)
      }
    },
    /** A lost message stays in flight until its handler ends. The store then decides whether the settlement counts. */
    lost(receipt) {
      const buffered = buffer?.remove(receipt)
      const call = calls.get(receipt)
      const delivery = buffered ?? call?.deliveries.find((other) => other.receipt === receipt)
      const id = delivery?.message.id
      const reason = new LeaseLostError(
        `lost the lease on message "${id}" of queue "${name}": the consumer missed its heartbeat or lost its connection`,
      )
      if (delivery === undefined) return // its whole batch was released after an earlier loss
      observer.event('deliveryLost', { queue: name, id, error: reason.message })
      if (buffered !== undefined) settle(buffered, notStarted)
      else if (call?.deadline !== undefined) call.abort(reason)
      else if (call !== undefined) releaseUnstarted(call)
    },
    releaseWaiting() {
      for (const delivery of buffer?.close() ?? []) settle(delivery, notStarted)
      for (const call of new Set(calls.values()))
        if (call.deadline === undefined) releaseUnstarted(call)
    },
    releaseAll(reason) {
      for (const call of new Set(calls.values())) {
        end(call)
        for (const delivery of call.deliveries) settle(delivery, release)
        call.abort(reason)
      }
    },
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
  return createDeliveryBuffer({ runtime, sizeMax, callsMax, pace, begin, isQueuePaused, release })
}

const isList = (result: CallResult): result is readonly (Failure | undefined)[] =>
  Array.isArray(result)

/** @param deadlineMs the deadline of a call that starts now. */
function findSlowest(
  calls: Iterable<HandlerCall>,
  deadlineMs: number,
): ReturnType<InFlight['slowest']> {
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
