/**
 * Compensates the steps and children that took effect or may have: one at a time, and the one that ended last first. The rules
 * are those of sagas. A run that completes compensates only the calls that its function has aborted. A call that was made
 * inside `flow.exclusive` is compensated under the same keys.
 */

import { errorText } from '../../../../core/errors/describe-error.ts'
import { claimSteps, ledgerOf } from '../fork/shared-steps.ts'
import { parkedRetryAtMs } from '../repair/parked-retry.ts'
import type { Call } from '../replay/call.ts'
import type { CallRecord } from '../replay/call-record.ts'
import { undoKey } from '../replay/entries.ts'
import { restoreError } from '../replay/stored-error.ts'
import type { Activities } from './activities.ts'
import type { Execution } from './execution.ts'
import type { Exit } from './exits.ts'
import type { Journal } from './journal.ts'
import { interruptionError } from './planner.ts'
import { type RunContext, retryWhileLeased } from './run-context.ts'
import { crashesMax, StepAttempt } from './step-attempt.ts'

export class Compensations {
  readonly #context: RunContext
  readonly #execution: Execution
  readonly #journal: Journal
  readonly #activities: Activities
  /** A stack: the last call is compensated next. */
  #calls: Call[]
  /** The run shares steps with forks, and has yet to learn which are its to compensate. */
  #mustClaim: boolean
  /** The last worker may have been lost during the next compensation. */
  #wasInterrupted: boolean

  /** Requires that no step is running and no attached child is unfinished. */
  constructor(context: RunContext, execution: Execution, journal: Journal, activities: Activities) {
    const { replay } = execution
    const { records } = replay.history
    const lastAt = (call: Call): number => records.get(call.key)?.lastAt ?? 0
    this.#context = context
    this.#execution = execution
    this.#journal = journal
    this.#activities = activities
    this.#mustClaim = ledgerOf({ job: context.claim.job, history: replay.history }) !== undefined
    this.#wasInterrupted =
      context.claim.job.attempt > 1 && context.claim.job.status === 'compensating'
    const calls = [...replay.calls.values()]
      .filter(({ key, plan }) => plan.compensate !== undefined && records.get(key)?.mayHaveEffect)
      .filter(({ state }) => replay.stop !== undefined || state === 'aborted')
      .sort((a, b) => lastAt(a) - lastAt(b))
    const recordOf = ({ key }: Call): CallRecord => records.get(key) as CallRecord
    // A deploy may have added the compensation after the call was stored.
    for (const call of calls) recordOf(call).hasUndo = true
    this.#calls = calls.filter((call) => replay.history.isOwn(recordOf(call)))
    this.#reportLeft(calls.filter((call) => !replay.history.isOwn(recordOf(call))))
  }

  /**
   * Drops the calls whose compensations have ended, and takes one action for the next: it parks the run, waits for a backoff or a key,
   * records a crash, or starts an attempt. The segment calls it again when that is stored.
   * @param beforeWork ends the parking of the run.
   * @returns `undefined` if it has started a compensation or added to the journal.
   */
  next(nowMs: number, beforeWork: () => void): Exit | 'done' | undefined | Promise<undefined> {
    if (this.#mustClaim) return this.#claim()
    const { records, parked } = this.#execution.replay.history
    for (let call = this.#calls.at(-1); call !== undefined; call = this.#calls.at(-1)) {
      const key = undoKey(call.key)
      const record = records.get(key)
      const subject = `the compensation of ${call.kind} "${call.name}"`
      if (record?.end === 'completed' || record?.end === 'skipped') {
        this.#calls.pop()
        continue
      }
      if (record?.error !== undefined && parkedRetryAtMs(record) > nowMs) {
        const { error } = record
        const reason = `${subject} failed: ${errorText(restoreError(error))}`
        return { kind: 'park', parking: { cause: 'compensation', keys: [key], reason, error } }
      }
      if (record !== undefined && record.crashes >= crashesMax) {
        const reason = `the process was lost ${record.crashes} times during ${subject}`
        return { kind: 'park', parking: { cause: 'crashes', keys: [key], reason } }
      }
      const wasInterrupted = this.#wasInterrupted
      this.#wasInterrupted = false
      const dueAtMs = record?.dueAtMs ?? nowMs
      if (dueAtMs > nowMs) return { kind: 'suspend', untilMs: dueAtMs }
      // A run that still has to take or release a key was not in the compensation when it was interrupted.
      const keys = this.#prepareKeys(nowMs)
      if (keys !== 'done') return keys
      if (wasInterrupted)
        this.#journal.add({ type: 'failed', key, atMs: nowMs, error: interruptionError })
      else if (parked !== undefined) beforeWork()
      else if (this.#context.claim.isDraining) return { kind: 'suspend', untilMs: nowMs }
      else if (this.#context.claim.isHeld())
        this.#activities.startAttempt(
          new StepAttempt(this.#context, this.#execution, this.#journal, call, true),
        )
      return undefined
    }
    return this.#prepareKeys(nowMs)
  }

  /** @returns `done` if the run holds the keys of the next compensation, and none that it took only for an earlier one. */
  #prepareKeys(nowMs: number): Exit | 'done' | Promise<undefined> {
    const { keys } = this.#execution
    const state = keys.prepareUndo(this.#context, this.#journal, this.#calls)
    if (state === 'waiting') return { kind: 'suspend', untilMs: keys.nextRepeatMs(nowMs) }
    return state === 'ready' ? 'done' : state
  }

  #reportLeft(left: readonly Call[]): void {
    const { node, about } = this.#context
    const { history } = this.#execution.replay
    if (left[0] === undefined || history.hasCompensations || history.hasCleanup) return
    if (history.tickets.hasUndo) return
    const fields = { ...about, count: left.length, step: left[0].name }
    node.observer.event('workflowCompensationsLeft', fields)
  }

  async #claim(): Promise<undefined> {
    const { client, claim } = this.#context
    const { history } = this.#execution.replay
    const recordOf = ({ key }: Call): CallRecord => history.records.get(key) as CallRecord
    const claimed = await retryWhileLeased(this.#context, () =>
      claimSteps(client, { job: claim.job, history }, this.#calls.map(recordOf)),
    )
    this.#reportLeft(this.#calls.filter((call) => !claimed.has(recordOf(call))))
    this.#calls = this.#calls.filter((call) => claimed.has(recordOf(call)))
    this.#mustClaim = false
    await this.#journal.read()
    return undefined
  }
}
