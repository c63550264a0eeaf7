/**
 * A segment is the execution of a run under one lease. `#advance` repeats these steps until it returns an exit:
 * 1. Store the results of finished steps, and read what other processes have appended.
 * 2. Deliver the stored results to the workflow function.
 * 3. Check that the function's calls match the history. If they do not, the run will be parked.
 * 4. Start the steps, timers and children that the function has called.
 * 5. Wait for work in flight. If there is none, compensate or choose an exit: suspend, park, continue or end.
 * The function is never told of a suspension or a cancel. Its promises just never settle.
 *
 * The function's *end* is its return, throw or `continueAsNew`, and exists only in memory. A *stop* is a cancel or failure in the
 * journal. A run goes through these phases:
 *
 * | phase | shown by | what may start |
 * | --- | --- | --- |
 * | forward | neither an end nor a stop | any call |
 * | ended | `replay.end` | detached children and, unless it threw, steps that were not awaited. A throw is stored as a stop, or parks a run that is past its pivot. |
 * | stopping | `replay.stop` | compensations, once the steps and attached children have ended |
 * | cleanup | `matcher.isCleanup` | the calls of the `onCancel` handlers, which run in place of the function |
 */

import { errorText } from '../../../../core/errors/describe-error.ts'
import { CancelledError, DeadlineExceededError } from '../../../../core/errors/errors.ts'
import { isRefusedValue } from '../../../../core/primitives/calls/batcher.ts'
import { toStorableError } from '../../core/store/refusal.ts'
import type { JobError } from '../../core/types.ts'
import { type StoredEnd, toJobError } from '../../core/values.ts'
import { cancelChildrenIfForced } from '../children/stop-child.ts'
import { lastExecutedTurn, mustPark } from '../definition.ts'
import { findFailedKeys } from '../repair/failed-calls.ts'
import { forgetHandledFailures } from '../repair/fallbacks.ts'
import { findUnrepairedKeys, followUp } from '../repair/follow-up.ts'
import { isAbortedWithUndo } from '../replay/call.ts'
import type { Difference } from '../replay/difference.ts'
import type { History } from '../replay/history.ts'
import { restoreError } from '../replay/stored-error.ts'
import { checkSkip } from '../skip-check.ts'
import { Activities } from './activities.ts'
import { Compensations } from './compensations.ts'
import { type Execution, startExecution } from './execution.ts'
import { conflictsMax, type Exit, exitAtReturn, storeExit } from './exits.ts'
import { type Journal, RefusedEntry, UnreadableRun } from './journal.ts'
import { Planner } from './planner.ts'
import { type RunContext, runDeadlineAtMs } from './run-context.ts'
import { afterCompensations, toParking, toRunError } from './run-error.ts'

/** A shorter wait is spent in the process, because a suspension would cost more. */
const suspendAfterMs = 100
/** It is not known which step has made a flow call and will never end, so the others get this long. */
const blockedStepGraceMs = 1_000
/** How long steps that ignore their signal may continue after the run has timed out. */
const timeoutGraceMs = 3_000

export class Segment {
  readonly #context: RunContext
  readonly #history: History
  readonly #journal: Journal
  readonly #activities: Activities
  #execution: Execution
  #planner: Planner
  #compensations: Compensations | undefined
  #blockedStep: Error | undefined
  /** `#onEnd` and `#onStop` act once for each replay. `#onEnd` acts again when the `onCancel` handlers have ended. */
  #hasSeenEnd = false
  #hasSeenStop = false
  #hasTimedOut = false
  /** Set once the function has returned. */
  #result: StoredEnd | undefined
  /** Set once the function has thrown. */
  #failure: { readonly thrown: unknown } | undefined

  constructor(context: RunContext, journal: Journal, execution: Execution) {
    const { replay } = execution
    const { history } = replay
    this.#context = context
    this.#history = history
    this.#journal = journal
    this.#activities = new Activities(context, journal)
    this.#execution = execution
    this.#planner = new Planner(
      context,
      execution,
      journal,
      this.#activities,
      context.wasInterrupted,
    )
    replay.lastExecutedTurn = lastExecutedTurn(context, history)
    // `run` sets `compensating` to block signals that keep it from ending. That status remains if the run then did not end.
    const isRunning = history.parked === undefined && history.stop === undefined
    if (isRunning && context.claim.job.status !== 'running') journal.status = 'running'
  }

  /** @returns the execution, if the run was suspended and can continue from it. */
  async run(): Promise<Execution | undefined> {
    const { claim } = this.#context
    const activities = this.#activities
    const journal = this.#journal
    Object.assign(this.#execution.host, { journal, wake: activities.wake })
    journal.beforeSync = () => this.#execution.waits.deliverHeldBack(journal)
    claim.onChange(() => {
      if (claim.stopReason !== undefined) activities.abortAll(claim.stopReason)
      activities.wake()
    })
    try {
      if (this.#execution.keys.isInUse) await this.#execution.keys.recover(this.#context)
      for (let conflicts = 0; claim.stopReason === undefined;) {
        const exit = await this.#advance()
        if (exit === undefined) continue
        const { keys } = this.#execution
        if ((exit.kind === 'end' || exit.kind === 'continue') && keys.hasTickets) {
          // The write may read a signal or a cancel, so the exit is chosen again.
          await keys.releaseAll(this.#context, journal)
          continue
        }
        // An exit is a conditional write. It fails if the journal has grown, and the new entries may then change the exit.
        if (await this.#exit(exit, conflicts)) {
          if (exit.kind === 'end' && exit.end.status === 'completed')
            keys.reportUnfinished(this.#context)
          return exit.kind === 'suspend' && !claim.isDraining ? this.#execution : undefined
        }
        conflicts += 1
        // New signals keep invalidating the final write. `compensating` is the only status that rejects them until the run ends.
        if (exit.kind === 'end' && conflicts >= conflictsMax) journal.status = 'compensating'
        else await journal.read()
      }
      return undefined
    } catch (error) {
      activities.abortAll(new CancelledError('this process has given up the run', { cause: error }))
      if (error instanceof UnreadableRun) error.hadStarted = true
      throw error
    } finally {
      claim.onChange(undefined)
      if (claim.stopReason !== undefined && activities.tracked !== undefined)
        cancelChildrenIfForced(this.#context, this.#history, activities.tracked)
      Object.assign(this.#execution.host, { journal: undefined, wake: undefined })
    }
  }

  /** A result or next input that the store refuses fails the run, as one that cannot be encoded does. */
  async #exit(exit: Exit, conflicts: number): Promise<boolean> {
    const context = this.#context
    const { progress } = this.#journal
    const { turn } = this.#execution.replay.matcher
    const options = { attempt: context.wasInterrupted ? 1 : 0, conflicts, progress, turn }
    try {
      return await storeExit(context, this.#history, exit, options)
    } catch (cause) {
      if (!isRefusedValue(cause)) throw cause
      this.#journal.progress = undefined
      if (progress !== undefined) return false
      const isFunctionValue =
        exit.kind === 'continue' || (exit.kind === 'end' && exit.end === this.#result)
      const thrown = toStorableError(
        isFunctionValue ? 'the result of the run' : 'its new state',
        cause,
      )
      if (!isFunctionValue) throw new RefusedEntry(thrown.message, { cause })
      this.#failure = { thrown }
      return false
    }
  }

  /** One round of the steps at the top of this file. @returns `undefined` if something has changed, so that another is needed. */
  async #advance(): Promise<Exit | undefined> {
    const context = this.#context
    const history = this.#history
    const journal = this.#journal
    const activities = this.#activities
    const { claim, node } = context

    // 1. Store results. An operator's command among the new entries makes the replay in memory useless.
    const finished = await activities.collect()
    if (history.revision !== this.#execution.replay.revision) await this.#restart()
    const refusal = history.uncheckedSkip && (await checkSkip(context, history))
    if (refusal !== undefined) return { kind: 'park', parking: refusal }

    // 2. Deliver them.
    const { replay, waits, keys } = this.#execution
    const planner = this.#planner
    await replay.catchUp()
    if (replay.end?.kind === 'threw') await forgetHandledFailures(context, replay, replay.end.error)
    this.#execution.reusedNames?.check()
    const { length } = history
    for (const call of finished) planner.todo.add(call)
    for (const call of replay.changedCalls.splice(0)) planner.todo.add(call)
    if (findUnrepairedKeys(replay) !== undefined && (await this.#followUp())) return undefined

    // 3. Compare. The function's values, tags and stream values are stored only if the run goes on with this code.
    const difference = replay.findDifference()
    const isParking = difference !== undefined && (await mustPark(context, replay, difference))
    const nowMs = Math.floor(node.runtime.clock.wallMs())
    this.#onBlockedStep(nowMs)
    this.#onStop()
    const isMatching = difference === undefined
    const isStopping = replay.stop !== undefined
    if (!isParking && (isMatching || !isStopping)) this.#storeEffects()
    // While the function differs from the history, its pending calls are not those that the crashed worker was running.
    const knowsPendingCalls = !isParking && (isMatching || isStopping)
    if (context.wasInterrupted && knowsPendingCalls) {
      planner.recordInterruptions(nowMs)
      await journal.sync()
      context.wasInterrupted = false
      return undefined
    }

    // 4. Start work.
    if (!isParking) {
      if (this.#failIfTimedOut(nowMs)) return undefined
      this.#onEnd()
      if (keys.isInUse && (await keys.reconcile(context, journal, activities.busy)))
        return undefined
      await planner.plan(nowMs, () => this.#unpark(nowMs))
      this.#failIfFinal(nowMs)
    }

    // 5. Wait or exit, but only on a history that the function has seen in full.
    if (!journal.isCurrent || history.length !== length || claim.stopReason !== undefined)
      return undefined
    if (activities.busy.size > 0) {
      const timerMs = planner.isPausedByDrain ? Infinity : waits.earliestMs
      await activities.waitForChange(isParking ? Infinity : Math.min(timerMs, this.#deadlineAtMs))
      return undefined
    }
    const exit = isParking ? this.#parkAt(difference, nowMs) : await this.#chooseExit(nowMs)
    if (exit?.kind !== 'suspend') return exit
    this.#unpark(nowMs)
    if (!journal.isCurrent) return undefined
    const isLongWait = exit.untilMs - nowMs > suspendAfterMs
    if (exit.isYielding || isLongWait || claim.isDraining) return exit
    await activities.waitForChange(exit.untilMs)
    return undefined
  }

  /** A step has made a flow call and will never end, so the wait for the running steps gets a limit. */
  #onBlockedStep(nowMs: number): void {
    const { blockedStep } = this.#execution.replay
    if (blockedStep === undefined || blockedStep === this.#blockedStep) return
    this.#blockedStep = blockedStep
    this.#activities.abandonAt(nowMs + blockedStepGraceMs, blockedStep)
  }

  #followUp(): Promise<boolean> {
    const { replay } = this.#execution
    return followUp(this.#context, replay, this.#journal, this.#activities, this.#deadlineAtMs)
  }

  #storeEffects(): void {
    const { replay, host } = this.#execution
    for (const write of replay.pendingWrites.splice(0)) {
      try {
        this.#journal.push(write)
      } catch (error) {
        if ('entry' in write) throw error
        host.onDropped('tags' in write ? 'tags' : 'a value of a stream', error)
      }
    }
  }

  /**
   * Replays from the start, because an operator's command arrived while this worker was checking a parked run. No step is
   * running.
   */
  async #restart(): Promise<void> {
    const context = this.#context
    this.#execution.host.journal = undefined
    this.#execution = await startExecution(context, this.#history, this.#journal)
    this.#execution.host.wake = this.#activities.wake
    this.#compensations = undefined
    this.#hasSeenStop = false
    this.#resetFunction(true)
  }

  #resetFunction(mustVerifyChildren: boolean): void {
    const execution = this.#execution
    const activities = this.#activities
    this.#planner = new Planner(
      this.#context,
      execution,
      this.#journal,
      activities,
      mustVerifyChildren,
    )
    this.#hasSeenEnd = false
    this.#result = undefined
    this.#failure = undefined
  }

  /** A parked run is replayed from time to time. It leaves that status as soon as it can start work or wait again. */
  #unpark(atMs: number): void {
    if (this.#history.parked === undefined) return
    const { node, about } = this.#context
    this.#journal.add({ type: 'resumed', atMs })
    this.#journal.status = this.#history.stop === undefined ? 'running' : 'compensating'
    node.observer.event('workflowUnparked', about)
  }

  /** A cancel or failure has been stored: nothing more starts, and the status becomes `compensating`. */
  #onStop(): void {
    const { stop } = this.#execution.replay
    if (stop === undefined || this.#hasSeenStop) return
    this.#hasSeenStop = true
    this.#compensations = undefined
    this.#planner.parking = undefined
    this.#planner.reexamineAll()
    const { status, entries } = this.#context.claim.job
    // The status that was read with the lease counts only if the stop is older than the lease.
    const isStatusStored = status === 'compensating' && stop.at < entries
    if (this.#history.parked === undefined && !isStatusStored) this.#journal.status = 'compensating'
    if (stop.error === undefined)
      this.#activities.abortAll(new CancelledError('the run was cancelled'))
  }

  /** The function has returned or thrown. A result that cannot be encoded counts as a failure. */
  #onEnd(): void {
    const { client, about } = this.#context
    const { end, stop } = this.#execution.replay
    if (end === undefined || stop !== undefined || this.#hasSeenEnd) return
    this.#hasSeenEnd = true
    this.#planner.reexamineAll()
    if (end.kind === 'threw') this.#failure = { thrown: end.error }
    try {
      if (end.kind === 'returned')
        this.#result = client.values.encodeEnd(about.id, {
          status: 'completed',
          result: end.result,
        })
    } catch (thrown) {
      this.#failure = { thrown }
    }
  }

  /** When the run times out, or `Infinity` if that would have no effect. After an end or a stop, it only abandons running steps. */
  get #deadlineAtMs(): number {
    const atMs = runDeadlineAtMs(this.#context, this.#history)
    if (atMs === undefined || this.#history.isPastPivot) return Infinity
    const isUndoing = this.#compensations !== undefined || this.#execution.replay.matcher.isCleanup
    const hasSteps = this.#activities.busy.size > 0 && !this.#hasTimedOut && !isUndoing
    return this.#isForward || hasSteps ? atMs : Infinity
  }

  get #isForward(): boolean {
    const { end } = this.#execution.replay
    return this.#history.stop === undefined && (end === undefined || end.kind === 'continued')
  }

  #failIfTimedOut(nowMs: number): boolean {
    if (this.#deadlineAtMs > nowMs) return false
    const error = new DeadlineExceededError('unknown', 'the run did not end within its timeoutMs')
    if (this.#isForward) this.#fail(toJobError(error), nowMs)
    this.#hasTimedOut = true
    this.#activities.abortAll(error)
    this.#activities.abandonAt(nowMs + timeoutGraceMs, error)
    return true
  }

  /** A running pivot may still be refused, so this is checked after every change. */
  #failIfFinal(nowMs: number): void {
    const history = this.#history
    if (this.#failure === undefined || history.stop !== undefined || history.isPastPivot) return
    if (this.#planner.parking !== undefined || this.#planner.isPausedByDrain) return
    const { thrown } = this.#failure
    const { replay } = this.#execution
    this.#fail(toRunError(thrown, replay, this.#activities), nowMs, findFailedKeys(replay, thrown))
  }

  #fail(error: JobError, atMs: number, keys?: readonly string[]): void {
    this.#unpark(atMs)
    this.#journal.add({ type: 'failing', error, atMs, ...(keys && { keys }) })
    this.#journal.status = 'compensating'
  }

  /** After a repair, a difference may be resolved by replacing records (see `reused-names.ts`). The run then replays instead. */
  #parkAt(difference: Difference, atMs: number): Exit | undefined {
    const replaced = this.#execution.reusedNames?.replaced ?? []
    if (replaced.length > 0 || difference.replacesOnRetry) this.#storeEffects()
    for (const key of replaced) this.#journal.add({ type: 'replaced', key, atMs })
    if (replaced.length > 0 || !this.#journal.isCurrent) return undefined
    const { halted, lastGoodTurn } = this.#execution.replay
    const passed = halted?.error === undefined ? {} : { passedTo: lastGoodTurn }
    return { kind: 'park', parking: { cause: 'code', ...difference, ...passed } }
  }

  /** Nothing is in flight, and the function has caught up. @returns `undefined` if it has started something. */
  #chooseExit(nowMs: number): Exit | undefined | Promise<undefined> {
    const { replay, waits, keys } = this.#execution
    const { stop, end, matcher } = replay
    const planner = this.#planner
    if (planner.parking !== undefined) return { kind: 'park', parking: planner.parking }
    if (planner.isPausedByDrain) return { kind: 'suspend', untilMs: nowMs }
    if (stop !== undefined) return this.#compensate(stop.error, nowMs)
    if (this.#failure !== undefined)
      return { kind: 'park', parking: toParking(this.#failure.thrown, replay) }
    // Even a run that completes first compensates the calls that its function has aborted.
    const next = planner.hasAbortedUndo ? this.#nextCompensation(nowMs) : 'done'
    if (next !== 'done') return next
    if (this.#result !== undefined)
      return matcher.isCleanup
        ? this.#cancelledExit()
        : exitAtReturn(this.#context, replay, this.#result)
    if (end?.kind === 'continued') return { kind: 'continue', input: end.input, replay }
    if (planner.isYielding) return { kind: 'suspend', untilMs: nowMs, isYielding: true }
    const checkAtMs = Math.min(planner.nextCheckMs, keys.nextRepeatMs(nowMs))
    return { kind: 'suspend', untilMs: Math.min(waits.nextDueMs(), checkAtMs, this.#deadlineAtMs) }
  }

  /** Waits for the children that could be overtaken, and then starts the next compensation. */
  #nextCompensation(nowMs: number): ReturnType<Compensations['next']> {
    const { replay, children } = this.#execution
    for (const call of children) {
      const isAwaited = isAbortedWithUndo(call) || (replay.stop && !call.plan.child?.isDetached)
      if (this.#history.records.get(call.key)?.end !== undefined) children.delete(call)
      else if (isAwaited) return { kind: 'suspend', untilMs: this.#planner.nextCheckMs }
    }
    this.#compensations ??= new Compensations(
      this.#context,
      this.#execution,
      this.#journal,
      this.#activities,
    )
    return this.#compensations.next(nowMs, () => this.#unpark(nowMs))
  }

  /** Runs the compensations of a stopped run, and then the `onCancel` handlers of a cancelled one. @param error absent for a cancel. */
  #compensate(error: JobError | undefined, nowMs: number): Exit | undefined | Promise<undefined> {
    const { client, about } = this.#context
    const { replay } = this.#execution
    const next = this.#nextCompensation(nowMs)
    if (next !== 'done') return next
    if (error !== undefined) {
      const finalError = afterCompensations(error, this.#history)
      const end = client.values.encodeEnd(about.id, { status: 'failed', error: finalError })
      return { kind: 'end', end, error: errorText(restoreError(error)) }
    }
    if (replay.cancelHandlers.length === 0 && !this.#history.hasCleanup)
      return this.#cancelledExit()
    // The last worker may have been lost during the cleanup.
    this.#context.wasInterrupted = this.#context.claim.job.attempt > 1
    this.#resetFunction(this.#context.wasInterrupted)
    return replay.startCleanup().then(() => undefined)
  }

  #cancelledExit(): Exit {
    const { client, about } = this.#context
    return { kind: 'end', end: client.values.encodeEnd(about.id, { status: 'cancelled' }) }
  }
}
