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
import {
  type CallResult,
  createInvoker,
  type Failure,
  type HandlerInvoker,
} from '../queue/handler.ts'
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

export class EntryHandler<Payload> {
  readonly #options: EntryHandlerOptions<Payload>
  readonly #schedule: (start: () => void) => void
  readonly #invoke: HandlerInvoker
  readonly #policy: RetryPolicy
  /** Crashes stall the partition, so they get no more attempts for a key. */
  readonly #crashPolicy: RetryPolicy
  readonly #heldKeys: PartitionKeys

  constructor(options: EntryHandlerOptions<Payload>) {
    this.#options = options
    const { config, partition } = options
    const { log, label, payloads, handler, attemptsMax, backoff, holding, dead } = config
    const { node } = log
    this.#schedule = getHandlerScheduler(node.runtime)
    const identity = { node, name: label }
    this.#invoke = createInvoker(identity, payloads, handler, {
      destination: log.name,
      group: config.name,
    })
    this.#policy = {
      queue: identity,
      attemptsMax,
      backoff,
      holding,
      holdsKey: (message) => this.#holdsKey(message),
    }
    this.#crashPolicy = { ...this.#policy, holding: { attemptsMax, backoff } }
    this.#heldKeys = new PartitionKeys(dead.keys, partition)
  }

  /** @returns `false` if the entry is unfinished, and the partition must be released. */
  async handle(entry: StoredEntry, isFirst: boolean): Promise<boolean> {
    const { withRetries, counter, pause, revoked, lost } = this.#options
    const { attemptsMax, label, log } = this.#options.config
    const { key } = entry
    if (key !== undefined && this.#holdsKey(entry) && this.#heldKeys.mayBeHeld(key)) {
      const isHeld = await withRetries(() => this.#heldKeys.isHeld(key))
      if (isHeld === undefined) return false
      if (isHeld) return this.#moveToQueue(entry)
    }
    const previous = isFirst ? await withRetries(() => counter.previousAttempts(entry)) : noAttempts
    if (previous === undefined) return false
    if (previous.waitMs > 0) await pause(previous.waitMs)
    for (let attempt = previous.count + 1; !revoked.aborted; attempt += 1) {
      // Only crashes can use up the attempts without a dead letter.
      const isExhausted = attempt > attemptsMax
      const isRecorded = !isExhausted && (isFirst || attempt > 1)
      if (isRecorded) await withRetries(() => counter.write(entry, attempt))
      if (revoked.aborted) return this.#undoAttempt(entry, attempt, isRecorded)
      const result = isExhausted
        ? { error: attemptsExhaustedError(attempt - 1, attemptsMax) }
        : await this.#runInSlot(entry, attempt)
      if (result === 'revoked') return this.#undoAttempt(entry, attempt, isRecorded)
      if (lost.aborted) return false
      if (result === undefined) {
        log.node.observer.count('topicHandled', { group: label })
        return true
      }
      const next = await this.#handleError(entry, attempt, (result as Failure).error)
      if (next !== 'retry') return next
    }
    return false
  }

  #holdsKey({ key }: Pick<StoredEntry, 'key'>): boolean {
    return key !== undefined && this.#options.config.followers !== 'continue'
  }

  #runAttempt(message: StoredEntry, attempt: number): Promise<CallResult> {
    const delivery = { message, attempt, receipt: '', publishedAtMs: message.appendedAtMs }
    const call = new HandlerCall([delivery])
    return this.#options.guard.wait(call, this.#invoke(call))
  }

  /** @returns `revoked` if the partition was revoked before the handler could start. */
  async #runInSlot(entry: StoredEntry, attempt: number): Promise<CallResult | 'revoked'> {
    const { slots } = this.#options.config
    const { revoked } = this.#options
    const hasSlot = await slots.acquire(revoked)
    if (!hasSlot) return 'revoked'
    try {
      return await new Promise((resolve) => {
        this.#schedule(() =>
          resolve(revoked.aborted ? 'revoked' : this.#runAttempt(entry, attempt)),
        )
      })
    } finally {
      slots.release()
    }
  }

  /** Uncounts an attempt that never started. Otherwise rebalances alone could dead-letter a message that waits for a slot. */
  async #undoAttempt(entry: StoredEntry, attempt: number, isRecorded: boolean): Promise<false> {
    const { lost, counter } = this.#options
    // If that fails, the message has one attempt less, as after a crash.
    if (isRecorded && !lost.aborted)
      await untilAborted(counter.write(entry, attempt - 1), lost).catch(() => {})
    return false
  }

  /** The result of a handler that has ended after the revocation still gets one try, or the next owner would call it at once. */
  async #storeResult(call: () => Promise<true>): Promise<boolean> {
    const { lost, revoked, withRetries } = this.#options
    if (lost.aborted) return false
    if (!revoked.aborted) return (await withRetries(call)) === true
    return untilAborted(call(), lost).catch(() => false)
  }

  /** Waits for the next attempt, which may be another owner's. */
  async #backOff(entry: StoredEntry, attempt: number, delayMs: number): Promise<void> {
    const { pause, commit, counter } = this.#options
    const waited = pause(delayMs)
    // The record counts only for the first entry after the checkpoint.
    await commit()
    await this.#storeResult(() => counter.write(entry, attempt, delayMs).then(() => true))
    await waited
  }

  /** @returns `false` if the partition was revoked first. */
  async #moveToQueue(entry: StoredEntry, failure?: EntryFailure): Promise<boolean> {
    const { commit, partition } = this.#options
    const { dead } = this.#options.config
    const isHeld = this.#holdsKey(entry)
    // After a crash, an earlier message of the key would be read again and queue up behind this one.
    if (isHeld) await commit()
    const isMoved = await this.#storeResult(async () => {
      if (isHeld || failure === undefined) await dead.hold(entry, partition, failure)
      else await dead.add(entry, partition, failure)
      return true
    })
    if (isHeld) this.#heldKeys.add(entry.key as string)
    return isMoved
  }

  /** @returns `retry` if the entry stays in place for another attempt, and otherwise whether the queue has taken it. */
  async #handleError(
    entry: StoredEntry,
    attempt: number,
    error: unknown,
  ): Promise<boolean | 'retry'> {
    const { attemptsMax } = this.#options.config
    const applied = attempt <= attemptsMax ? this.#policy : this.#crashPolicy
    const settlement = handleFailure(applied, { message: entry, attempt }, error)
    const attempts = Math.min(attempt, attemptsMax)
    if (settlement.outcome === 'dead')
      return this.#moveToQueue(entry, { reason: settlement.reason, attempts })
    if (this.#holdsKey(entry)) {
      const retryAfterMs = retryAfterMsOf(error)
      return this.#moveToQueue(entry, { reason: formatReason(error), attempts, retryAfterMs })
    }
    await this.#backOff(entry, attempt, settlement.delayMs)
    return 'retry'
  }
}
