/**
 * Decides whether a failed message is retried with backoff or dead-lettered. Queues and topics share this policy.
 */

import { type ErrorFields, errorFields, errorMessage } from '../../../core/errors/describe-error.ts'
import { DeadlineExceededError, isHoldfastError, isRefusal } from '../../../core/errors/errors.ts'
import { retryAfterMsOf } from '../../../core/errors/retry-after.ts'
import type { Delivery, QueueMessage, Settlement } from '../../../core/ports/queue-store.ts'
import { type Backoff, backoffMs } from '../../../core/runtime/backoff.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import { formatReason, formatReasonWithoutStack } from '../dispatch/failure-reason.ts'
import type { Retries } from './consume-options.ts'
import type { QueueIdentity } from './lazy-queue.ts'
import { isUnreadable } from './payloads.ts'

export interface RetryPolicy extends Retries {
  readonly queue: QueueIdentity
  readonly holding: Retries
  /** Whether the later messages of its key wait if this one becomes a dead letter. */
  holdsKey(message: QueueMessage): boolean
}

export const retriesOf = (policy: RetryPolicy, message: QueueMessage): Retries =>
  policy.holdsKey(message) ? policy.holding : policy

const dayMs = 86_400_000
const reported = processWide('failure.reported', () => new WeakSet<object>())

/** Marks a failure that was reported where it happened, so that it causes no second `messageFailed`. */
export function asReported<Failure extends object>(failure: Failure): Failure {
  reported.add(failure)
  return failure
}

export function handleFailure(
  policy: RetryPolicy,
  { attempt, message }: Pick<Delivery, 'attempt' | 'message'>,
  error: unknown,
): Exclude<Settlement, { outcome: 'done' }> {
  const { queue } = policy
  const { observer } = queue.node
  const { attemptsMax, backoff } = retriesOf(policy, message)
  const isReported = reported.has(error as object)
  const fields = {
    queue: queue.name,
    id: message.id,
    attempt,
    attemptsMax,
    ...failureFields(error),
  }
  if (attempt >= attemptsMax || isPermanent(error)) {
    const holdsKey = policy.holdsKey(message)
    const next = { next: 'dead letter', ...(holdsKey && { followers: 'wait' }) }
    if (!isReported) observer.event('messageFailed', { ...fields, ...next })
    observer.count('queueDead', { queue: queue.name })
    const reason = isMessageError(error) ? formatReasonWithoutStack(error) : formatReason(error)
    return {
      outcome: 'dead',
      reason,
      ...(holdsKey && message.key !== undefined && { parksKey: true }),
    }
  }
  const retryMs = retryDelayMs(queue, backoff, attempt, error)
  if (!isReported) {
    observer.event('messageFailed', { ...fields, next: 'retry', retryMs })
    observer.count('queueRetried', { queue: queue.name })
  }
  return { outcome: 'retry', delayMs: retryMs }
}

/** The error for a message whose attempts all ended without a result, because the process crashed or lost the store. */
export function attemptsExhaustedError(
  deliveries: number,
  attemptsMax: number,
): DeadlineExceededError {
  // A higher limit allowed them, so they may have failed in the ordinary way.
  if (deliveries > attemptsMax)
    return timeoutError(
      `${deliveries} deliveries have failed, and attemptsMax is now ${attemptsMax}`,
    )
  const message = `${deliveries} deliveries ended without an answer; the handler may crash its process or block the event loop`
  return timeoutError(message)
}

export function handlerTimeoutError(holdMaxMs: number): DeadlineExceededError {
  return timeoutError(`the handler did not end within ${holdMaxMs} ms`)
}

const timeouts = new WeakSet<object>()

function timeoutError(message: string): DeadlineExceededError {
  const error = new DeadlineExceededError('unknown', message)
  timeouts.add(error)
  return error
}

/** An error's `retryAfterMs` can extend the backoff, up to a day. */
function retryDelayMs(
  queue: QueueIdentity,
  backoff: Backoff,
  attempt: number,
  error: unknown,
): number {
  const { random } = queue.node.runtime
  const delayMs = backoffMs({ jitter: 'equal', ...backoff }, random, 'queue-retry', attempt)
  return Math.round(Math.max(delayMs, Math.min(retryAfterMsOf(error), dayMs)))
}

/** Retrying does not help a message that is unreadable or was refused. */
function isPermanent(error: unknown): boolean {
  return isRefusal(error) || isUnreadable(error)
}

/** Whether the error is about the message and not the handler's code, so that its stack is irrelevant. */
function isMessageError(error: unknown): error is Error {
  return isPermanent(error) || timeouts.has(error as object)
}

function failureFields(error: unknown): ErrorFields {
  const fields = errorFields(error)
  if (!isHoldfastError(error)) return fields
  const summary = { error: errorMessage(error), errorCode: error.code }
  return isMessageError(error) && error.cause === undefined ? summary : { ...fields, ...summary }
}
