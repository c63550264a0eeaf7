/**
 * Handles one message of a partition, and retries it until it succeeds or is dead-lettered. The rest of the partition waits,
 * which preserves the order.
 */

import type { StoredEntry } from '../../../core/ports/log-store.ts'
import { getHandlerScheduler } from '../../../core/runtime/lifecycle/handler-scheduler.ts'
import { untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { attemptsExhaustedError, handleFailure } from '../queue/failure.ts'
import { type CallResult, createInvoker, type Failure } from '../queue/handler.ts'
import { HandlerCall } from '../queue/handler-call.ts'
import type { AttemptCounter } from './attempt-counter.ts'
import type { AttemptGuard } from './attempt-guard.ts'
import type { LocalSemaphore } from './local-semaphore.ts'
import type { GroupConsumerConfig } from './types.ts'

export interface EntryHandlerOptions<Payload> {
  readonly config: GroupConsumerConfig<Payload>
  readonly semaphore: LocalSemaphore
  readonly guard: AttemptGuard
  readonly counter: AttemptCounter
  /**
   * Retries a store call until it succeeds.
   * @returns `undefined` if the partition is revoked first.
   */
  withRetries<Result>(call: () => Promise<Result>): Promise<Result | undefined>
  readonly revoked: AbortSignal
  readonly lost: AbortSignal
}

/** @returns `false` if the entry is unfinished, and the partition must be released. */
export type HandleEntry = (entry: StoredEntry, isFirst: boolean) => Promise<boolean>

export function createEntryHandler<Payload>(options: EntryHandlerOptions<Payload>): HandleEntry {
  const { config, semaphore, guard, counter, withRetries, revoked, lost } = options
  const { log, label, payloads, handler, attemptsMax, backoff, dead } = config
  const { node } = log
  const { timers } = node.runtime
  const schedule = getHandlerScheduler(node.runtime)
  const identity = { node, name: label }
  const work = createInvoker(identity, payloads, handler, {
    destination: log.name,
    group: config.name,
  })
  const policy = { queue: identity, attemptsMax, backoff, parksKey: false }

  function runAttempt(message: StoredEntry, attempt: number): Promise<CallResult> {
    const delivery = { message, attempt, receipt: '', publishedAtMs: message.appendedAtMs }
    const call = new HandlerCall([delivery])
    return guard.wait(call, work(call))
  }

  /** @returns `revoked` if the partition was revoked before the handler could start. */
  async function runInSlot(entry: StoredEntry, attempt: number): Promise<CallResult | 'revoked'> {
    await semaphore.acquire()
    try {
      return await new Promise((resolve) => {
        schedule(() => resolve(revoked.aborted ? 'revoked' : runAttempt(entry, attempt)))
      })
    } finally {
      semaphore.release()
    }
  }

  /** Uncounts an attempt that never started. Otherwise rebalances alone could dead-letter a message that waits for a slot. */
  async function undoAttempt(
    entry: StoredEntry,
    attempt: number,
    isRecorded: boolean,
  ): Promise<false> {
    // If that fails, the message has one attempt less, as after a crash.
    if (isRecorded && !lost.aborted)
      await untilAborted(counter.write(entry, attempt - 1), lost).catch(() => {})
    return false
  }

  return async (entry, isFirst) => {
    const delivery = { message: entry, receipt: '', publishedAtMs: entry.appendedAtMs }
    const previous = isFirst ? await withRetries(() => counter.previousAttempts(entry)) : 0
    if (previous === undefined) return false
    for (let attempt = previous + 1; !revoked.aborted; attempt += 1) {
      const isRecorded = attempt <= attemptsMax && (isFirst || attempt > 1)
      if (isRecorded) await withRetries(() => counter.write(entry, attempt))
      if (revoked.aborted) return undoAttempt(entry, attempt, isRecorded)
      const result =
        attempt <= attemptsMax
          ? await runInSlot(entry, attempt)
          : { error: attemptsExhaustedError(attempt - 1, attemptsMax) }
      if (result === 'revoked') return undoAttempt(entry, attempt, isRecorded)
      if (lost.aborted) return false
      if (result === undefined) {
        node.observer.count('topicHandled', { group: label })
        return true
      }
      const { error } = result as Failure
      const settlement = handleFailure(policy, { ...delivery, attempt }, error)
      if (settlement.outcome === 'dead') {
        const attempts = Math.min(attempt, attemptsMax)
        const isDeadLettered = await withRetries(async () => {
          await dead.add(entry, settlement.reason, attempts)
          return true
        })
        return isDeadLettered === true
      }
      const delayMs = settlement.outcome === 'retry' ? settlement.delayMs : 0
      await sleep(timers, delayMs, { signal: revoked }).catch(() => {})
    }
    return false
  }
}
