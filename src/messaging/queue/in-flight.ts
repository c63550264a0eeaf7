/**
 * Tracks a consumer's messages in flight: passes each to the handler, and settles it according to the result. One shared timer
 * enforces `holdMaxMs`.
 */
import { errorFields } from '../../errors/describe-error.ts'
import { LeaseLostError } from '../../errors.ts'
import type { Delivery, Inflow, Receiver, Settlement } from '../../ports/queue-store.ts'
import { withJitterMs } from '../../runtime/backoff.ts'
import { createDeadline, createDeadlines } from '../../runtime/lifecycle/deadlines.ts'
import { handlerTurnsOf } from '../dispatch/handler-turns.ts'
import type { KnownOptions } from './consume-options.ts'
import { afterFailure, endedWithoutAnswer, overdue } from './failure.ts'
import type { CallResult, Failure, Work } from './handler.ts'
import { HandlerCall } from './handler-call.ts'
import { type Intake, intake } from './intake.ts'
import { guardLastAttempts } from './last-attempts.ts'
import type { OpenedQueue } from './opened-queue.ts'
import { type Payloads, unknownEventOf } from './payloads.ts'

export interface ConsumerPlan extends KnownOptions {
  readonly queue: OpenedQueue
  /** For the console: the queue's name, with a number if there are several. */
  readonly label: string
  readonly work: Work
  readonly payloads: Payloads<unknown>
  readonly parksKey: boolean
  /** The maximum number of unsettled messages. */
  readonly inFlightMax: number
  /** The maximum number of concurrent handler calls. Without batches, further messages in flight are prefetched. */
  readonly callsMax: number
  /** The handler takes all of them in one call, one call at a time. */
  readonly isBatch: boolean
}

export interface InFlight extends Receiver {
  size(): number
  /** The five messages whose handlers have run longest, if for more than a second. */
  slowest(): readonly { readonly id: string; readonly runningMs: number }[]
  /** Releases the messages whose handler has not started. */
  giveBackWaiting(): void
  /** Releases all messages, and aborts their handlers. */
  giveBackAll(why: Error): void
}

const done: Settlement = { outcome: 'done' }
const comeAgain: Settlement = { outcome: 'retry', delayMs: 0 }
const giveBack: Settlement = { outcome: 'retry', delayMs: 0, counts: false }
const notStarted: Settlement = { ...giveBack }
/** A message that this process cannot read is left to others for half of its age, within these bounds. */
const unknownMs = { min: 1_000, max: 60_000, share: 0.5 } as const

/** @param inflow must return the subscription from the first delivery on. */
export function inFlight(
  plan: ConsumerPlan,
  delayMaxMs: number,
  inflow: () => Inflow | undefined,
): InFlight {
  const { queue, work, payloads, attemptsMax, holdMaxMs } = plan
  const { name, node } = queue
  const { runtime, observer } = node
  const { clock } = runtime
  const labels = { queue: name }
  /** By receipt, including calls that are scheduled but have not started. */
  const calls = new Map<string, HandlerCall>()
  const limits = createDeadlines(clock, runtime.timers)
  const inTurn = handlerTurnsOf(runtime)
  const waiting = intakeOf(plan, begin, (delivery) => settle(delivery, notStarted))
  const isPrefetching = !plan.isBatch && plan.inFlightMax > plan.callsMax
  const take =
    waiting && isPrefetching
      ? guardLastAttempts({ ...plan, runtime, delayMaxMs, waiting, inflow, settle })
      : waiting?.take

  /** Resolves when the store has answered. Never rejects. */
  function settle(delivery: Delivery, how: Settlement): Promise<void> | undefined {
    const { receipt, message } = delivery
    calls.delete(receipt)
    return inflow()
      ?.settle(receipt, how)
      .then(
        (answer) => {
          if (answer === 'lost') {
            if (how !== notStarted)
              observer.event('settlementLost', { queue: name, id: message.id })
          } else if (how.outcome === 'dead') {
            node.emit('messageDeadLettered', { queue: name, id: message.id, reason: how.reason })
          }
        },
        (error: unknown) => {
          observer.event('settlementFailed', { queue: name, id: message.id, ...errorFields(error) })
        },
      )
  }

  function fail(delivery: Delivery, error: unknown): void {
    const how = afterFailure(plan, delivery, error)
    const isTooLong = how.outcome === 'retry' && how.delayMs > delayMaxMs
    settle(delivery, isTooLong ? { ...how, delayMs: delayMaxMs } : how)
  }

  /** The delay grows with the message's age, because these attempts are not counted. */
  function returnUnknown(delivery: Delivery): void {
    const ageMs = clock.wallMs() - delivery.publishedAtMs
    const aimMs = Math.min(unknownMs.max, Math.max(unknownMs.min, ageMs * unknownMs.share))
    const retryMs = Math.round(withJitterMs(aimMs, 0.2, runtime.random, 'queue-unknown'))
    const { id } = delivery.message
    observer.event(unknownEventOf(payloads, delivery.message), { queue: name, id, retryMs })
    const delayMs = Math.min(delayMaxMs, retryMs)
    settle(delivery, { outcome: 'retry', delayMs, counts: false, isForOthers: true })
  }

  function begin(deliveries: readonly Delivery[]): void {
    const call = new HandlerCall(deliveries)
    for (const { receipt } of deliveries) calls.set(receipt, call)
    inTurn(() => {
      if (!call.isOver) start(call)
    })
  }

  function start(call: HandlerCall): void {
    call.deadline = createDeadline(clock.monotonicMs() + holdMaxMs, () => {
      const error = overdue(holdMaxMs)
      finish(call, { error })
      call.abort(error)
    })
    limits.add(call.deadline)
    void work(call).then((result) => {
      if (!call.isOver) finish(call, result)
    })
  }

  function end(call: HandlerCall): void {
    call.isOver = true
    if (call.deadline !== undefined) limits.remove(call.deadline)
  }

  /** The attempt does not count. */
  function withdraw(call: HandlerCall): void {
    end(call)
    for (const delivery of call.deliveries) settle(delivery, notStarted)
    waiting?.ended()
  }

  function finish(call: HandlerCall, result: CallResult): void {
    end(call)
    let place = 0
    for (const delivery of call.deliveries) {
      const failure = isList(result) ? result[place++] : result
      if (failure === undefined) {
        observer.count('queueHandled', labels)
        settle(delivery, done)
      } else if (call.isToldReason(failure.error)) settle(delivery, comeAgain)
      else fail(delivery, failure.error)
    }
    waiting?.ended()
  }

  return {
    size: () => calls.size,
    slowest: () => slowestOf(calls.values(), clock.monotonicMs() + holdMaxMs),
    delivered(delivery) {
      const { message, attempt, publishedAtMs } = delivery
      if (!payloads.knows(message)) returnUnknown(delivery)
      else if (attempt > attemptsMax) fail(delivery, endedWithoutAnswer(attempt - 1, attemptsMax))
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
      const left = waiting?.remove(receipt)
      const call = calls.get(receipt)
      const delivery = left ?? call?.deliveries.find((one) => one.receipt === receipt)
      const id = delivery?.message.id
      const why = new LeaseLostError(
        `lost the lease on message "${id}" of queue "${name}": the consumer missed its heartbeat or lost its connection`,
      )
      if (delivery === undefined) return // its whole batch was released after an earlier loss
      observer.event('deliveryLost', { queue: name, id, error: why.message })
      if (left !== undefined) settle(left, notStarted)
      else if (call?.deadline !== undefined) call.abort(why)
      else if (call !== undefined) withdraw(call)
    },
    giveBackWaiting() {
      for (const delivery of waiting?.close() ?? []) settle(delivery, notStarted)
      for (const call of new Set(calls.values())) if (call.deadline === undefined) withdraw(call)
    },
    giveBackAll(why) {
      for (const call of new Set(calls.values())) {
        end(call)
        for (const delivery of call.deliveries) settle(delivery, giveBack)
        call.abort(why)
      }
    },
  }
}

/** Only batches, rate limits and prefetching need a buffer. */
function intakeOf(
  { queue, pace, isBatch, inFlightMax, callsMax }: ConsumerPlan,
  begin: (deliveries: readonly Delivery[]) => void,
  giveBack: (delivery: Delivery) => void,
): Intake | undefined {
  if (!isBatch && pace === undefined && inFlightMax === callsMax) return undefined
  const sizeMax = isBatch ? inFlightMax : 1
  const { runtime } = queue.node
  const admin = queue.current()?.store.admin
  const isQueuePaused = admin && (() => admin.isPaused(queue.name))
  return intake({ runtime, sizeMax, callsMax, pace, begin, isQueuePaused, giveBack })
}

const isList = (result: CallResult): result is readonly (Failure | undefined)[] =>
  Array.isArray(result)

/** @param deadlineMs the deadline of a call that starts now. */
function slowestOf(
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
    .sort((one, other) => other.runningMs - one.runningMs)
    .slice(0, 5)
}
