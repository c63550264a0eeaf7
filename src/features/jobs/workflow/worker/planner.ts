/**
 * Decides what to do about each call of the workflow function: start it, wait, cancel it, or park the run. A call is examined when
 * something about it has changed, so the cost of a step does not grow with the length of the run.
 *
 * The segment puts such calls into `todo`, and calls `plan` after each change. `plan` never waits for a call's end. It adds entries to
 * the journal, hands work to `Activities`, and reports through `parking`, `isPausedByDrain` and `isYielding` why it has left work undone.
 */
import { CancelledError } from '../../../../core/errors/errors.ts'
import type { JobError } from '../../core/types.ts'
import { type Call, isAbortedWithUndo, mustRepeat, toOrphanCall } from '../replay/call.ts'
import type { CallRecord } from '../replay/call-record.ts'
import type { Activities } from './activities.ts'
import { createChildren } from './children.ts'
import type { Execution } from './execution.ts'
import type { Parking } from './exits.ts'
import type { Journal } from './journal.ts'
import { buildCallId, type RunContext } from './run-context.ts'
import { crashesMax, StepAttempt } from './step-attempt.ts'

export const interruptionError: JobError = {
  name: 'OutcomeUnknownError',
  code: 'worker-lost',
  message: 'the process crashed, stopped or lost the run during this attempt',
  outcome: 'unknown',
}

/** A run that always has another message gives its slot to other runs after this time. */
const timeSliceMs = 1_000

export class Planner {
  readonly todo: Set<Call> = new Set()
  /** Nothing more is started, and the run is parked when its activities have ended. */
  parking: Parking | undefined
  /** A step was not started, or a message not read, because the process is shutting down. */
  isPausedByDrain = false
  /** A message was not read because the run's time slice is over. */
  isYielding = false
  readonly #context: RunContext
  readonly #execution: Execution
  readonly #journal: Journal
  readonly #activities: Activities
  /** Children that the journal names may not have been added. */
  readonly #mustVerifyChildren: boolean
  /** `begin` calls whose children have not been added yet. */
  readonly #begins = new Set<Call>()
  #firstMessageAtMs: number | undefined
  /** The function has aborted a call that has a compensation. */
  hasAbortedUndo = false

  constructor(
    context: RunContext,
    execution: Execution,
    journal: Journal,
    activities: Activities,
    mustVerifyChildren: boolean,
  ) {
    this.#context = context
    this.#execution = execution
    this.#journal = journal
    this.#activities = activities
    this.#mustVerifyChildren = mustVerifyChildren
  }

  /** Examines every call again, because the function has ended or the run is stopping. */
  reexamineAll(): void {
    const { replay, waits, childChecks, cancelledChildren } = this.#execution
    waits.clear()
    for (const call of replay.calls.values()) {
      this.hasAbortedUndo ||= isAbortedWithUndo(call)
      if (this.#recordOf(call)?.end === undefined) this.todo.add(call)
    }
    const { history, calls, matcher } = replay
    for (const { key, child, end, isCleanup } of history.children.values()) {
      if (child && !end && isCleanup === matcher.isCleanup && !calls.has(key))
        this.todo.add(toOrphanCall(key))
    }
    // A job that was only asked to stop may now have to be cancelled.
    for (const call of childChecks.keys()) cancelledChildren.delete(call)
  }

  /** When a child must be read again. */
  get nextCheckMs(): number {
    let nextMs = Infinity
    for (const [call, dueMs] of this.#execution.childChecks)
      if (this.#recordOf(call)?.end === undefined) nextMs = Math.min(nextMs, dueMs)
    return nextMs
  }

  /** Forgets what is known of each child that is due for a check, so that `#reconcileChildren` handles it as a new one. */
  #queueDueChecks(nowMs: number): void {
    const { childChecks, children, cancelledChildren } = this.#execution
    for (const [call, dueMs] of childChecks) {
      if (dueMs > nowMs || this.#activities.busy.has(call)) continue
      for (const collection of [childChecks, children, cancelledChildren]) collection.delete(call)
      this.todo.add(call)
    }
  }

  /** After a crash, any step that the function has called and that has no end may have been running. */
  recordInterruptions(nowMs: number): void {
    const { calls, history, matcher } = this.#execution.replay
    // Once compensations or the cleanup have begun, none of the function's own steps was running.
    const isUndoing = history.hasCompensations || history.hasCleanup || history.tickets.hasUndo
    if (isUndoing && !matcher.isCleanup) return
    for (const call of calls.values()) {
      const { key, plan } = call
      const record = this.#recordOf(call)
      if (call.kind !== 'step' || record?.end !== undefined || this.#activities.busy.has(call))
        continue
      // A step in its backoff was not running, and a pivot never starts before its entry is stored.
      if ((record?.dueAtMs ?? 0) > nowMs || (plan.isPivot && record === undefined)) continue
      const undo = plan.compensate === undefined ? {} : { undo: true as const }
      this.#journal.add({ type: 'failed', key, atMs: nowMs, error: interruptionError, ...undo })
      this.#context.node.observer.event('workflowStepInterrupted', {
        ...this.#context.about,
        step: call.name,
      })
    }
  }

  /** @param beforeWork called before anything is started. */
  async plan(nowMs: number, beforeWork: () => void): Promise<void> {
    const { replay, waits, keys, lag } = this.#execution
    const { claim } = this.#context
    if (keys.isInUse) for (const call of keys.takeAdmitted()) this.todo.add(call)
    const isForward = replay.end === undefined && replay.stop === undefined
    // A fork shortens its new timers by its lag behind the original, which is measured on the stored journal. See `timer-lag.ts`.
    if (isForward && lag && [...this.todo].some((call) => lag.isNewTimer(call))) {
      if (this.#journal.hasUnstored) return
      await lag.catchUp(this.#context)
    }

    // Sort the changed calls by what they need.
    const toStart: Call[] = []
    const children: Call[] = []
    const evaluate = (call: Call): void => {
      // `RunKeys` serves a request for a key. An aborted one ends as other waits do.
      if (call.kind === 'exclusive' && call.state !== 'aborted') return
      if (keys.holdsBack(call)) return
      if (call.kind === 'step') this.#evaluateStep(call, nowMs, toStart)
      else if (call.kind === 'child' && this.#shouldBeginChild(call)) toStart.push(call)
      else if (call.kind === 'child') children.push(call)
      else if (call.kind === 'begin') this.#begins.add(call)
      else if (isForward) waits.evaluate(call, this.#journal, nowMs, lag?.excessMs(call))
    }
    this.#queueDueChecks(nowMs)
    const changed = [...this.todo]
    this.todo.clear()
    for (const call of changed) evaluate(call)

    // End due timers, and deliver a message. A step whose backoff is over is evaluated again.
    const probing = waits.findLost(nowMs)
    if (probing !== undefined) await probing
    const isIdle = toStart.length === 0 && this.#activities.busy.size === 0
    const isSliceOver = isIdle && nowMs - (this.#firstMessageAtMs ?? nowMs) >= timeSliceMs
    const mayConsume = !isSliceOver && !claim.isDraining
    const { steps, hasMessage } = waits.settle(this.#journal, nowMs, mayConsume)
    if (hasMessage) this.#firstMessageAtMs ??= nowMs
    this.isYielding = hasMessage && isSliceOver
    this.isPausedByDrain ||= hasMessage && claim.isDraining
    for (const call of steps) evaluate(call)

    // Attend to the children that exist, and then start the new work.
    if (children.length > 0) this.#reconcileChildren(children)
    if (this.#begins.size > 0 && isForward) this.#completeBegins(nowMs)
    if (replay.revision > 0) this.#deferSignals(toStart)
    if (toStart.length === 0 || this.parking !== undefined) return
    if (claim.isDraining) {
      this.isPausedByDrain = true
      return
    }
    beforeWork()
    await this.#start(toStart, nowMs)
  }

  /** After a repair, the function has the handles of children that are not running again yet, and would refuse a signal. */
  #deferSignals(toStart: Call[]): void {
    const signals = toStart.filter(({ plan }) => plan.isSignal)
    const isReopened = (call: Call): boolean =>
      call.kind === 'child' && (this.#recordOf(call)?.retries ?? 0) > 0
    if (signals.length === 0 || this.#execution.replay.end !== undefined) return
    if (![...toStart, ...this.#activities.busy.keys()].some(isReopened)) return
    for (const call of signals) {
      toStart.splice(toStart.indexOf(call), 1)
      this.todo.add(call)
    }
  }

  #recordOf(call: Call): CallRecord | undefined {
    return this.#execution.replay.history.records.get(call.key)
  }

  /** Aborts the step, sets the timer of its backoff, parks the run after too many crashes, or adds the step to `toStart`. */
  #evaluateStep(call: Call, nowMs: number, toStart: Call[]): void {
    const { waits } = this.#execution
    const { busy } = this.#activities
    const record = this.#recordOf(call)
    if (call.state === 'aborted') {
      waits.remove(call)
      busy.get(call)?.abort(new CancelledError(`step "${call.name}" was aborted`))
    }
    if (record?.end !== undefined) {
      if (!mustRepeat(call, record) || !this.#mayRun(call, undefined)) return
      // A repair has marked the finished step. It starts in a later round, when this entry has reopened it.
      this.#journal.add({ type: 'repeated', key: call.key })
      this.todo.add(call)
      return
    }
    if (busy.has(call) || !this.#mayRun(call, record)) return
    if (record !== undefined && record.crashes >= crashesMax) {
      const reason = `the process was lost ${record.crashes} times during step "${call.name}"`
      this.parking ??= { cause: 'crashes', keys: [call.key], reason }
    } else if (record?.dueAtMs !== undefined && record.dueAtMs > nowMs) {
      waits.setTimer(call, record.dueAtMs)
    } else toStart.push(call)
  }

  #mayRun(call: Call, record: CallRecord | undefined): boolean {
    const { end, stop } = this.#execution.replay
    if (call.state !== 'pending' || stop !== undefined) return false
    // A step that the function did not await gets one whole attempt.
    return end === undefined || (end.kind !== 'threw' && (record?.failures ?? 0) === 0)
  }

  #shouldBeginChild(call: Call): boolean {
    const { end, stop } = this.#execution.replay
    const record = this.#recordOf(call)
    if (record?.child !== undefined || record?.end !== undefined) return false
    if (call.state !== 'pending' || stop !== undefined) return false
    return end === undefined || call.plan.child?.isDetached === true
  }

  /**
   * Handles the children that the journal names and that have not ended:
   * - After a crash, one that this execution sees for the first time may never have been added, so that is verified.
   * - One that the function has aborted, or that is attached to a run which is over, is cancelled.
   * - One that a repair has reattached is resumed.
   */
  #reconcileChildren(calls: readonly Call[]): void {
    const { replay, children, cancelledChildren } = this.#execution
    const { end, stop } = replay
    const isOver = stop !== undefined || (end !== undefined && end.kind !== 'threw')
    const toVerify: Call[] = []
    const toResume: Call[] = []
    const toCancel: Call[] = []
    for (const call of calls) {
      const record = this.#recordOf(call)
      if (record?.child === undefined || record.end !== undefined) continue
      if (this.#activities.busy.has(call) || cancelledChildren.has(call)) continue
      const isNew = !children.has(call) && call.plan.child !== undefined
      const isReattached = record.previousEndId !== undefined
      children.add(call)
      const endsWithRun = isOver && this.parking === undefined && !call.plan.child?.isDetached
      if (isNew && !isReattached && this.#mustVerifyChildren) toVerify.push(call)
      else if (call.state === 'aborted' || endsWithRun) {
        cancelledChildren.add(call)
        toCancel.push(call)
      } else if (isNew && isReattached) toResume.push(call)
    }
    const { beginIfAbsent, resume, cancel } = createChildren(
      this.#context,
      this.#execution,
      this.#journal,
    )
    this.#activities.track(toVerify, beginIfAbsent)
    this.#activities.track(toResume, resume)
    this.#activities.track(toCancel, () => {
      const mayUndo = (stop !== undefined || !isOver) && this.#mayUndo()
      return cancel(toCancel, (call) => mayUndo || isAbortedWithUndo(call))
    })
  }

  /** Whether a compensation or cleanup, also of the parent, could overtake the handler of a cancelled child job. */
  #mayUndo(): boolean {
    const { calls, cancelHandlers } = this.#execution.replay
    if (this.#context.meta.parent !== undefined || cancelHandlers.length > 0) return true
    return [...calls.values()].some(({ plan }) => plan.compensate !== undefined)
  }

  /** A `begin` call ends when its child has been added, or with the error that kept it from being added. */
  #completeBegins(atMs: number): void {
    const { replay, children } = this.#execution
    for (const call of this.#begins) {
      const { key } = call
      const child = replay.calls.get(call.plan.childKey as string) as Call
      const { endAt, error, child: stored } = this.#recordOf(child) ?? {}
      const isOpen = call.state === 'pending' && this.#recordOf(call)?.end === undefined
      const isAdded = children.has(child) && !this.#activities.busy.has(child)
      if (isOpen && endAt === undefined && !isAdded) continue
      this.#begins.delete(call)
      if (!isOpen) continue
      // A child that has run reports by a `child` entry. An `ended` entry means that it could not be added.
      const wasRefused =
        error !== undefined && replay.history.read(endAt as number).type === 'ended'
      if (wasRefused) this.#journal.add({ type: 'ended', key, atMs, status: 'failed', error })
      else this.#journal.add({ type: 'ended', key, atMs, status: 'completed', result: stored?.id })
    }
  }

  /** Recorded values, and the entries of `#recordStart`, are stored first. */
  async #start(calls: readonly Call[], nowMs: number): Promise<void> {
    const { replay, children } = this.#execution
    const { history } = replay
    const journal = this.#journal
    const { stop } = history
    const firstAttempts = new Set(calls.filter((call) => this.#recordOf(call) === undefined))
    const isWriting = journal.hasUnstored
    for (const call of calls) this.#recordStart(call, nowMs, isWriting)
    if (journal.hasUnstored) await journal.sync()
    // That write may have shown an operator's command or a cancel, or the lease may have been lost meanwhile.
    if (history.revision !== replay.revision || !this.#context.claim.isHeld()) return
    const begun: Call[] = []
    for (const call of calls) {
      if (call.kind === 'child') begun.push(call)
      else if (history.stop === stop) {
        this.#activities.startAttempt(
          new StepAttempt(this.#context, this.#execution, journal, call, false),
        )
      } else if (firstAttempts.has(call) && this.#recordOf(call) !== undefined) {
        // A cancel came first, so the step has nothing to compensate.
        journal.add({ type: 'ended', key: call.key, status: 'cancelled', atMs: nowMs })
      }
    }
    if (begun.length === 0) return
    for (const call of begun) children.add(call)
    this.#activities.track(begun, createChildren(this.#context, this.#execution, journal).begin)
  }

  /**
   * A step without an entry leaves no trace in a crash, so changed code could neither notice nor compensate it. Only a step
   * that has nothing to compensate saves this write.
   * @param isWriting a write is needed anyway, as for a new `flow.patched`.
   */
  #recordStart(call: Call, atMs: number, isWriting: boolean): void {
    const { history, matcher } = this.#execution.replay
    const { key, plan } = call
    const record = this.#recordOf(call)
    const undo = plan.compensate === undefined ? {} : { undo: true as const }
    if (plan.child !== undefined) {
      const id = buildCallId(this.#context, history, key, true)
      const child = { name: plan.child.target.client.options.name, id }
      this.#journal.add({ type: 'started', key, atMs, turn: call.turn, child, ...undo })
    } else if (plan.isPivot && (record === undefined || !history.pivots.has(record))) {
      this.#journal.add({ type: 'started', key, atMs, pivot: true })
    } else if (matcher.isCleanup && !history.hasCleanup) {
      // After a crash, this shows that none of the function's own steps was running.
      this.#journal.add({ type: 'started', key, atMs })
    } else if (record?.isUndone ?? (isWriting || plan.compensate !== undefined)) {
      // A step that has a record needs no further entry, unless a repair has reset it to having had no effect.
      this.#journal.add({ type: 'started', key, atMs, ...undo })
    }
  }
}
