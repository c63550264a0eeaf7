/**
 * Handles one message of a partition, while the rest of the partition waits. If a message with a key fails, the group's queue
 * takes it over with the later messages of that key, so that other keys go on. Any other message is retried in place.
 */

import { retryAfterMsOf } from '../../../core/errors/retry-after.ts'
import type { StoredEntry } from '../../../core/ports/log-store.ts'
import { getHandlerScheduler } from '../../../core/runtime/lifecycle/handler-scheduler.ts'
import { untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import { formatReason } from '../dispatch/failure-reason.ts'
import { attemptsExhaustedError, handleFailure, type RetryPolicy } from '../queue/failure.ts'
import { type CallResult, createInvoker, type Failure } from '../queue/handler.ts'
import { HandlerCall } from '../queue/handler-call.ts'
import { type AttemptCounter, noAttempts } from './attempt-counter.ts'
import type { AttemptGuard } from './attempt-guard.ts'
import { PartitionKeys } from './dead-letters/held-keys.ts'
import type { EntryFailure, GroupConsumerConfig } from './types.ts'

export interface EntryHandlerOptions<Payload> {
  readonly config: GroupConsumerConfig<Payload>
  readonly partition: number
  /** Stores the checkpoint before the current entry. Never rejects. */
  commit(): Promise<void>
  readonly guard: AttemptGuard
  readonly counter: AttemptCounter
  /**
   * Retries a store call until it succeeds.
   * @returns `undefined` if the partition is revoked first.
   */
  withRetries<Result>(call: () => Promise<Result>): Promise<Result | undefined>
  /** Ends early if the partition is revoked. Never rejects. */
  pause(delayMs: number): Promise<void>
  readonly revoked: AbortSignal
  readonly lost: AbortSignal
}

/** @returns `false` if the entry is unfinished, and the partition must be released. */
export type HandleEntry = (entry: StoredEntry, isFirst: boolean) => Promise<boolean>

export function createEntryHandler<Payload>(options: EntryHandlerOptions<Payload>): HandleEntry {
  const { config, partition, commit, guard, counter, withRetries, pause, revoked, lost } = options
  const { log, label, payloads, handler, attemptsMax, backoff, holding, dead, slots } = config
  const { node } = log
  const schedule = getHandlerScheduler(node.runtime)
  const identity = { node, name: label }
  const work = createInvoker(identity, payloads, handler, {
    destination: log.name,
    group: config.name,
  })
  const holdsKey: RetryPolicy['holdsKey'] = ({ key }) =>
    key !== undefined && config.followers !== 'continue'
  const policy = { queue: identity, attemptsMax, backoff, holding, holdsKey }
  /** Crashes stall the partition, so they get no more attempts for a key. */
  const crashPolicy = { ...policy, holding: { attemptsMax, backoff } }
  const heldKeys = new PartitionKeys(dead.keys, partition)

  function runAttempt(message: StoredEntry, attempt: number): Promise<CallResult> {
    const delivery = { message, attempt, receipt: '', publishedAtMs: message.appendedAtMs }
    const call = new HandlerCall([delivery])
    return guard.wait(call, work(call))
  }

  /** @returns `revoked` if the partition was revoked before the handler could start. */
  async function runInSlot(entry: StoredEntry, attempt: number): Promise<CallResult | 'revoked'> {
    if (!(await slots.acquire(revoked))) return 'revoked'
    try {
      return await new Promise((resolve) => {
        schedule(() => resolve(revoked.aborted ? 'revoked' : runAttempt(entry, attempt)))
      })
    } finally {
      slots.release()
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

  /** The result of a handler that has ended after the revocation still gets one try, or the next owner would call it at once. */
  async function storeResult(call: () => Promise<true>): Promise<boolean> {
    if (lost.aborted) return false
    if (!revoked.aborted) return (await withRetries(call)) === true
    return untilAborted(call(), lost).catch(() => false)
  }

  /** Waits for the next attempt, which may be another owner's. */
  async function backOff(entry: StoredEntry, attempt: number, delayMs: number): Promise<void> {
    const waited = pause(delayMs)
    // The record counts only for the first entry after the checkpoint.
    await commit()
    await storeResult(() => counter.write(entry, attempt, delayMs).then(() => true))
    await waited
  }

  /** @returns `false` if the partition was revoked first. */
  async function moveToQueue(entry: StoredEntry, failure?: EntryFailure): Promise<boolean> {
    const isHeld = holdsKey(entry)
    // After a crash, an earlier message of the key would be read again and queue up behind this one.
    if (isHeld) await commit()
    const isMoved = await storeResult(async () => {
      if (isHeld || failure === undefined) await dead.hold(entry, partition, failure)
      else await dead.add(entry, partition, failure)
      return true
    })
    if (isHeld) heldKeys.add(entry.key as string)
    return isMoved
  }

  return async (entry, isFirst) => {
    const { key } = entry
    if (key !== undefined && holdsKey(entry) && heldKeys.mayBeHeld(key)) {
      const isHeld = await withRetries(() => heldKeys.isHeld(key))
      if (isHeld === undefined) return false
      if (isHeld) return moveToQueue(entry)
    }
    const previous = isFirst ? await withRetries(() => counter.previousAttempts(entry)) : noAttempts
    if (previous === undefined) return false
    if (previous.waitMs > 0) await pause(previous.waitMs)
    for (let attempt = previous.count + 1; !revoked.aborted; attempt += 1) {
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
      const applied = attempt <= attemptsMax ? policy : crashPolicy
      const settlement = handleFailure(applied, { message: entry, attempt }, error)
      const attempts = Math.min(attempt, attemptsMax)
      if (settlement.outcome === 'dead')
        return moveToQueue(entry, { reason: settlement.reason, attempts })
      if (holdsKey(entry)) {
        const retryAfterMs = retryAfterMsOf(error)
        return moveToQueue(entry, { reason: formatReason(error), attempts, retryAfterMs })
      }
      await backOff(entry, attempt, settlement.delayMs)
    }
    return false
  }
}
