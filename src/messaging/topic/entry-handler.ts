/**
 * Handles one message of a partition, and retries it until it succeeds or is dead-lettered. The rest of the partition waits,
 * which preserves the order.
 */

import type { StoredEntry } from '../../ports/log-store.ts'
import { untilAborted } from '../../runtime/lifecycle/until-aborted.ts'
import { sleep } from '../../runtime/sleep.ts'
import { handlerTurnsOf } from '../dispatch/handler-turns.ts'
import { afterFailure, endedWithoutAnswer } from '../queue/failure.ts'
import { type CallResult, type Failure, singleWork } from '../queue/handler.ts'
import { HandlerCall } from '../queue/handler-call.ts'
import type { AttemptGuard } from './attempt-guard.ts'
import type { AttemptNotes } from './attempt-notes.ts'
import type { GroupPlan } from './contract.ts'
import type { Slots } from './slots.ts'

export interface EntryHandling<Payload> {
  readonly plan: GroupPlan<Payload>
  readonly free: Slots
  readonly guard: AttemptGuard
  readonly notes: AttemptNotes
  /**
   * Retries a store call until it succeeds.
   * @returns `undefined` if the partition is revoked first.
   */
  persist<Answer>(ask: () => Promise<Answer>): Promise<Answer | undefined>
  readonly revoked: AbortSignal
  readonly lost: AbortSignal
}

/** @returns `false` if the entry is unfinished, and the partition must be released. */
export type HandleEntry = (entry: StoredEntry, isFirst: boolean) => Promise<boolean>

export function entryHandler<Payload>(handling: EntryHandling<Payload>): HandleEntry {
  const { plan, free, guard, notes, persist, revoked, lost } = handling
  const { log, label, payloads, handler, attemptsMax, backoff, dead } = plan
  const { node } = log
  const { timers } = node.runtime
  const inTurn = handlerTurnsOf(node.runtime)
  const identity = { node, name: label }
  const work = singleWork(identity, payloads, handler, { destination: log.name, group: plan.name })
  const rule = { queue: identity, attemptsMax, backoff, parksKey: false }

  function attemptAt(message: StoredEntry, attempt: number): Promise<CallResult> {
    const delivery = { message, attempt, receipt: '', publishedAtMs: message.appendedAtMs }
    const call = new HandlerCall([delivery])
    return guard.wait(call, work(call))
  }

  /** @returns `revoked` if the partition was revoked before the handler could start. */
  async function inSlot(entry: StoredEntry, attempt: number): Promise<CallResult | 'revoked'> {
    await free.take()
    try {
      return await new Promise((resolve) => {
        inTurn(() => resolve(revoked.aborted ? 'revoked' : attemptAt(entry, attempt)))
      })
    } finally {
      free.give()
    }
  }

  /** Uncounts an attempt that never started. Otherwise rebalances alone could dead-letter a message that waits for a slot. */
  async function notBegun(entry: StoredEntry, attempt: number, isNoted: boolean): Promise<false> {
    // If that fails, the message has one attempt less, as after a crash.
    if (isNoted && !lost.aborted)
      await untilAborted(notes.write(entry, attempt - 1), lost).catch(() => {})
    return false
  }

  return async (entry, isFirst) => {
    const delivery = { message: entry, receipt: '', publishedAtMs: entry.appendedAtMs }
    const before = isFirst ? await persist(() => notes.before(entry)) : 0
    if (before === undefined) return false
    for (let attempt = before + 1; !revoked.aborted; attempt += 1) {
      const isNoted = attempt <= attemptsMax && (isFirst || attempt > 1)
      if (isNoted) await persist(() => notes.write(entry, attempt))
      if (revoked.aborted) return notBegun(entry, attempt, isNoted)
      const result =
        attempt <= attemptsMax
          ? await inSlot(entry, attempt)
          : { error: endedWithoutAnswer(attempt - 1, attemptsMax) }
      if (result === 'revoked') return notBegun(entry, attempt, isNoted)
      if (lost.aborted) return false
      if (result === undefined) {
        node.observer.count('topicHandled', { group: label })
        return true
      }
      const { error } = result as Failure
      const how = afterFailure(rule, { ...delivery, attempt }, error)
      if (how.outcome === 'dead') {
        const attempts = Math.min(attempt, attemptsMax)
        const isBuried = await persist(async () => {
          await dead.bury(entry, how.reason, attempts)
          return true
        })
        return isBuried === true
      }
      const delayMs = how.outcome === 'retry' ? how.delayMs : 0
      await sleep(timers, delayMs, { signal: revoked }).catch(() => {})
    }
    return false
  }
}
