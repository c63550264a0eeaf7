/**
 * Decides whether a failed message is retried with backoff or dead-lettered. Queues and topics share this policy.
 */

import { type ErrorFields, errorFields, errorMessage } from '../../errors/describe-error.ts'
import { retryAfterMsOf } from '../../errors/retry-after.ts'
import {
  DeadlineExceededError,
  isHoldfastError,
  isRefusal,
  type Refusal,
  refuse,
} from '../../errors.ts'
import type { Delivery, Settlement } from '../../ports/queue-store.ts'
import { type Backoff, backoffMs } from '../../runtime/backoff.ts'
import { reasonOf, verdictOf } from '../dispatch/failure-reason.ts'
import type { QueueIdentity } from './opened-queue.ts'
import { isUnreadable } from './payloads.ts'

export interface FailureRule {
  readonly queue: QueueIdentity
  readonly attemptsMax: number
  readonly backoff: Backoff
  /** Whether a dead letter also dead-letters the later messages of its key. */
  readonly parksKey: boolean
}

const dayMs = 86_400_000
const reported = new WeakSet<object>()

/** Makes a dead letter without the event `messageFailed`, for a failure that was reported where it happened. */
export function reportedRefusal(reason: string): Refusal {
  const refusal = refuse(reason)
  reported.add(refusal)
  return refusal
}

export function afterFailure(rule: FailureRule, delivery: Delivery, error: unknown): Settlement {
  const { queue, attemptsMax, parksKey } = rule
  const { observer } = queue.node
  const { attempt, message } = delivery
  const told = { queue: queue.name, id: message.id, attempt, attemptsMax, ...failureFields(error) }
  if (attempt >= attemptsMax || isFinal(error)) {
    if (!reported.has(error as object))
      observer.event('messageFailed', { ...told, next: 'dead letter' })
    observer.count('queueDead', { queue: queue.name })
    const reason = isVerdict(error) ? verdictOf(error) : reasonOf(error)
    return {
      outcome: 'dead',
      reason,
      ...(parksKey && message.key !== undefined ? { parksKey } : {}),
    }
  }
  const retryMs = pauseMs(rule, attempt, error)
  observer.event('messageFailed', { ...told, next: 'retry', retryMs })
  observer.count('queueRetried', { queue: queue.name })
  return { outcome: 'retry', delayMs: retryMs }
}

/** The error for a message whose attempts all ended without a result, because the process crashed or lost the store. */
export function endedWithoutAnswer(deliveries: number, attemptsMax: number): DeadlineExceededError {
  // A higher limit allowed them, so they may have failed in the ordinary way.
  if (deliveries > attemptsMax)
    return timedOut(`${deliveries} deliveries have failed, and attemptsMax is now ${attemptsMax}`)
  const message = `${deliveries} deliveries ended without an answer; the handler may crash its process or block the event loop`
  return timedOut(message)
}

export function overdue(holdMaxMs: number): DeadlineExceededError {
  return timedOut(`the handler did not end within ${holdMaxMs} ms`)
}

const timeouts = new WeakSet<object>()

function timedOut(message: string): DeadlineExceededError {
  const error = new DeadlineExceededError('unknown', message)
  timeouts.add(error)
  return error
}

/** An error's `retryAfterMs` can extend the backoff, up to a day. */
function pauseMs({ queue, backoff }: FailureRule, attempt: number, error: unknown): number {
  const { random } = queue.node.runtime
  const ownMs = backoffMs({ jitter: 'equal', ...backoff }, random, 'queue-retry', attempt)
  return Math.round(Math.max(ownMs, Math.min(retryAfterMsOf(error), dayMs)))
}

/** Retrying does not help a message that is unreadable or was refused. */
function isFinal(error: unknown): boolean {
  return isRefusal(error) || isUnreadable(error)
}

/** Whether the error is about the message and not the handler's code, so that its stack is irrelevant. */
function isVerdict(error: unknown): error is Error {
  return isFinal(error) || timeouts.has(error as object)
}

function failureFields(error: unknown): ErrorFields {
  const fields = errorFields(error)
  if (!isHoldfastError(error)) return fields
  const shown = { error: errorMessage(error), errorCode: error.code }
  return isVerdict(error) && error.cause === undefined ? shown : { ...fields, ...shown }
}
