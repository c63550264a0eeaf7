/**
 * One attempt at a step or its compensation: it calls the user's code, and adds how that ended to the journal. Code cannot be
 * stopped, so an attempt that has timed out may continue, and its outcome is unknown.
 *
 * An attempt adds one entry, unless the lease is lost meanwhile:
 *
 * | the code | entry | then |
 * | --- | --- | --- |
 * | returns | `ended`, completed | the function gets the result |
 * | throws, with attempts left | `failed`, with `retryAtMs` | the planner starts the next attempt at that time |
 * | is cut short by a shutdown, or by a flow call inside a step | `failed`, uncounted | the same, without using an attempt |
 * | refuses, throws an `invalid` error, or has no attempt left | `ended`, failed | the function gets the error, or a compensation parks the run |
 *
 * `abort` only aborts the signal that the code has got. `abandon` also stops waiting for the code.
 */

import { isCausedByClosed } from '../../../../core/errors/causes.ts'
import { errorFields, errorMessage } from '../../../../core/errors/describe-error.ts'
import {
  DeadlineExceededError,
  InvalidArgumentError,
  isHoldfastError,
  isOwnRefusal,
  isRefusal,
} from '../../../../core/errors/errors.ts'
import { checkResponse } from '../../../../core/errors/http-response.ts'
import {
  adoptRefusal,
  innerOutcomeOf,
  throwIfRefusal,
} from '../../../../core/errors/inner-outcome.ts'
import { retryAfterMsOf } from '../../../../core/errors/retry-after.ts'
import type { Span } from '../../../../core/observability/observer.ts'
import { isStoreMisconfigured } from '../../../../core/primitives/calls/batcher.ts'
import { backoffMs } from '../../../../core/runtime/backoff.ts'
import { captureContinuation } from '../../../../core/runtime/lifecycle/continuation.ts'
import type { JobError } from '../../core/types.ts'
import { toJobError, toJournalError, withUnknownOutcome } from '../../core/values.ts'
import { getWindDown } from '../../core/waiting/wind-down.ts'
import type { WorkflowStepContext } from '../flow-types.ts'
import type { Call } from '../replay/call.ts'
import { defaultAttemptsMax, defaultBackoff } from '../replay/call-plans.ts'
import type { CallRecord } from '../replay/call-record.ts'
import { encodeStreamRecord } from '../replay/effects.ts'
import { type EndedEntry, parseCallKey, undoKey } from '../replay/entries.ts'
import type { Replay } from '../replay/replay.ts'
import type { Execution, ExecutionHost } from './execution.ts'
import type { Journal } from './journal.ts'
import { buildCallId, type RunContext } from './run-context.ts'

type Mutable<Type> = { -readonly [Key in keyof Type]: Type[Key] }

/** Sagas have the same limit. */
export const crashesMax = 10
/** A stopping node still executes an awaited run, and would otherwise repeat an interrupted step in a tight loop. */
const retryAfterClosedMs = 1_000

/** Its `signal` is an enumerable property, but is created only when it is read. */
class StepContext implements WorkflowStepContext {
  static readonly #signal = {
    enumerable: true,
    get(this: StepContext): AbortSignal {
      return this.#owner.signal
    },
  }
  readonly id: string
  readonly idempotencyKey: string
  readonly attempt: number
  declare readonly signal: AbortSignal
  readonly emit: WorkflowStepContext['emit']
  readonly #owner: StepAttempt

  constructor(id: string, attempt: number, owner: StepAttempt) {
    this.id = id
    this.idempotencyKey = owner.isUndo ? `${id}/undo` : id
    this.attempt = attempt
    this.emit = (name, value) => owner.emit(name, value)
    this.#owner = owner
    Object.defineProperty(this, 'signal', StepContext.#signal)
  }
}

export class StepAttempt {
  readonly call: Call
  readonly isUndo: boolean
  readonly key: string
  readonly startedAtMs: number
  /** Whether the journal already records that this attempt has started. */
  isAnnounced: boolean
  /** Its entry is in the journal, or on its way there. */
  hasEnded = false
  readonly #context: RunContext
  readonly #replay: Replay
  readonly #host: ExecutionHost
  readonly #waits: Execution['waits']
  readonly #journal: Journal
  readonly #record: CallRecord | undefined
  readonly #stepContext: StepContext
  #controller: AbortController | undefined
  #abortReason: Error | undefined
  /** Ends the wait for the user's code. */
  #stopWaiting: ((error: Error) => void) | undefined
  #isAbandoned = false
  /** The code has returned, or is no longer waited for. */
  #isOver = false
  /** Why a value that it emitted cannot be stored. */
  #emitFailure: { readonly thrown: unknown } | undefined

  constructor(
    context: RunContext,
    { replay, host, waits }: Execution,
    journal: Journal,
    call: Call,
    isUndo: boolean,
  ) {
    const { history } = replay
    this.call = call
    this.isUndo = isUndo
    this.key = isUndo ? undoKey(call.key) : call.key
    this.startedAtMs = Math.floor(context.node.runtime.clock.wallMs())
    this.#context = context
    this.#replay = replay
    this.#host = host
    this.#waits = waits
    this.#journal = journal
    this.#record = history.records.get(this.key)
    this.isAnnounced = this.#record !== undefined && this.#record.dueAtMs === undefined
    const id = buildCallId(context, history, call.key)
    this.#stepContext = new StepContext(id, (this.#record?.attempts ?? 0) + 1, this)
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController()
      if (this.#abortReason !== undefined) this.#controller.abort(this.#abortReason)
    }
    return this.#controller.signal
  }

  abort(reason: Error): void {
    this.#abortReason ??= reason
    this.#controller?.abort(reason)
  }

  abandon(reason: Error): void {
    if (this.#isOver) return
    this.#isAbandoned = true
    this.#stopWaiting?.(reason)
    this.abort(reason)
  }

  /** An attempt that has timed out emits nothing more, so the values of two attempts never alternate. */
  emit(name: string, value: unknown): void {
    const { client, about } = this.#context
    let output: string | undefined
    try {
      if (this.#isOver) throw new InvalidArgumentError(`this attempt at ${this.#subject()} is over`)
      const { name: step, number } = parseCallKey(this.key)
      const record = { name, value, step, number, attempt: this.#stepContext.attempt }
      const { continuations } = this.#replay.history
      output = encodeStreamRecord(client.values, about.id, record, continuations)
      this.#host.store({ output })
    } catch (error) {
      // A transaction has committed when its attempt ends.
      const canFail = !this.#isOver && this.call.plan.transaction === undefined
      if (output === undefined && canFail) this.#emitFailure ??= { thrown: error }
      else this.#host.onDropped('a value of a stream', error)
    }
  }

  notifyProbe(phase: 'started' | 'ran' | 'stored'): void {
    const { node, about } = this.#context
    // No spread here and below: it gives each object a shape of its own, which is slow.
    const data = { workflow: about.workflow, id: about.id, step: this.call.name, phase }
    node.runtime.probe.note('workflowStep', this.isUndo ? { ...data, compensation: true } : data)
  }

  /**
   * Resolves when its entry has been added to the journal.
   * @param deliverMessages is awaited before that, if a wait could take a message.
   */
  run(deliverMessages: () => Promise<void>): Promise<void> {
    const { node, about } = this.#context
    const { workflow, id } = about
    const { call } = this
    const attributes = { workflow, id, step: call.name, attempt: this.#stepContext.attempt }
    // The names of steps can come from data, so they are not part of the span's name.
    const spanName = `${this.isUndo ? 'compensate' : 'step'} ${workflow}`
    const run = () =>
      node.observer.span(spanName, { attributes }, (span) => this.#run(span, deliverMessages))
    const { inContext } = call
    if (inContext === undefined) return run()
    return new Promise((resolve, reject) =>
      inContext(() => {
        call.inContext = captureContinuation() // for a retry or the compensation
        run().then(resolve, reject)
      }),
    )
  }

  async #run(span: Span, deliverMessages: () => Promise<void>): Promise<void> {
    const { node, about } = this.#context
    const { clock } = node.runtime
    const fromMs = clock.monotonicMs()
    let result: unknown
    let failure: { readonly thrown: unknown } | undefined
    this.notifyProbe('started')
    try {
      result = throwIfRefusal(await this.#withinTimeout(this.#work()))
    } catch (thrown) {
      failure = { thrown }
    }
    this.#isOver = true
    this.notifyProbe('ran')
    node.observer.measure('workflowStepMs', clock.monotonicMs() - fromMs, { name: about.workflow })
    if (this.#abortReason === undefined && this.#waits.expectsMessages) await deliverMessages()
    if (this.#context.claim.stopReason !== undefined) return
    failure ??= this.#emitFailure ?? this.#recordSuccess(result)
    if (failure === undefined) return
    if (getWindDown(node).hasBegun && isCausedByClosed(failure.thrown))
      return this.#recordInterruption(failure.thrown)
    this.#context.client.internals.recorder.count(about.workflow, 'failedAttempts')
    span.set('error.type', toJobError(failure.thrown).name ?? 'Error')
    await this.#recordFailure(failure.thrown)
  }

  async #work(): Promise<unknown> {
    const { work, transaction } = this.call.plan
    this.#replay.runningAttempts += 1
    try {
      if (this.isUndo) return await this.#compensate()
      if (transaction === undefined) return checkResponse(await work?.(this.#stepContext))
      return await this.#context.transactions.run(this.#context.claim, this.call, this.#stepContext)
    } finally {
      this.#replay.runningAttempts -= 1
    }
  }

  /** A transaction without a stored result is looked up in its database, so it is compensated only if it has committed. */
  async #compensate(): Promise<void> {
    const { call } = this
    const { history } = this.#replay
    const record = history.records.get(call.key) as CallRecord
    let result = history.resultOf(record)
    if (
      call.plan.transaction !== undefined &&
      record.end !== 'completed' &&
      record.end !== 'skipped'
    ) {
      const committed = await this.#fenceTransaction(record.attempts + 1)
      if (committed === undefined) return
      result = committed.result
    }
    throwIfRefusal(checkResponse(await call.plan.compensate?.(result, this.#stepContext)))
  }

  #fenceTransaction(attempt: number): Promise<{ readonly result: unknown } | undefined> {
    const { transactions, claim } = this.#context
    return transactions.fence(claim, this.call, this.#stepContext.id, attempt)
  }

  #withinTimeout<Result>(work: Promise<Result>): Promise<Result> {
    const { timeoutMs } = this.call.plan
    return new Promise((resolve, reject) => {
      this.#stopWaiting = reject
      if (timeoutMs === undefined) return void work.then(resolve, reject)
      const expire = (): void => {
        const message = `${this.#subject()} did not finish within ${timeoutMs} ms`
        const error = new DeadlineExceededError('unknown', message)
        reject(error)
        this.abort(error)
      }
      const timer = this.#context.node.runtime.timers.schedule(timeoutMs, expire, {
        background: true,
      })
      work.finally(() => timer.cancel()).then(resolve, reject)
    })
  }

  #subject(): string {
    return `${this.isUndo ? 'the compensation of ' : ''}${this.call.kind} "${this.call.name}"`
  }

  #entryFields(): Pick<EndedEntry, 'key' | 'atMs' | 'undo'> &
    Record<'startedAtMs' | 'turn', number> {
    const atMs = Math.floor(this.#context.node.runtime.clock.wallMs())
    const fields = { key: this.key, atMs, startedAtMs: this.startedAtMs, turn: this.call.turn }
    return this.isUndo || this.call.plan.compensate === undefined
      ? fields
      : { ...fields, undo: true }
  }

  /** @returns the failure, if the result cannot be stored. Another attempt would end the same way. */
  #recordSuccess(result: unknown): { readonly thrown: unknown } | undefined {
    const { key, atMs, startedAtMs, turn, undo } = this.#entryFields()
    const entry: Mutable<EndedEntry> = {
      type: 'ended',
      status: 'completed',
      key,
      atMs,
      startedAtMs,
      turn,
    }
    if (undo) entry.undo = undo
    if (this.call.plan.transaction || this.call.plan.isSignal) entry.once = true
    if (result !== undefined) entry.result = result
    try {
      this.#journal.add(entry, 'its result')
    } catch (cause) {
      const message = `${this.#subject()} has run, but ${errorMessage(cause)}`
      return { thrown: new InvalidArgumentError(message, { cause }) }
    }
    this.#markEnded('completed')
    return undefined
  }

  #markEnded(ending: string): void {
    const { node, about } = this.#context
    this.hasEnded = true
    const name = this.isUndo ? 'workflowCompensationsRun' : 'workflowStepsRun'
    node.observer.count(name, { name: about.workflow, ending })
  }

  #recordUncounted(error: JobError, retryMs: number): void {
    const fields = this.#entryFields()
    const retryAtMs = fields.atMs + retryMs
    this.#journal.add({ type: 'failed', ...fields, error, retryAtMs, uncounted: true })
    this.#markEnded('failed')
  }

  #recordInterruption(thrown: unknown): void {
    const { node, about, claim } = this.#context
    const retryMs = claim.isDraining ? 0 : retryAfterClosedMs
    const fields = { kind: 'workflow', name: about.workflow, id: about.id, retryMs }
    node.observer.event('jobInterrupted', { ...fields, ...errorFields(thrown) })
    this.#recordUncounted(toJobError(thrown, 'unknown'), retryMs)
  }

  async #recordFailure(thrown: unknown): Promise<void> {
    const { plan } = this.call
    if (this.#isAbandoned && !this.isUndo && thrown === this.#replay.blockedStep)
      return this.#recordUncounted(toJobError(thrown), 0)
    const attemptsMax = (this.isUndo ? undefined : plan.attemptsMax) ?? defaultAttemptsMax
    const failures = (this.#record?.failures ?? 0) + 1
    const isRefused = isRefusal(thrown)
    const isNotSent =
      plan.isSignal &&
      isHoldfastError(thrown) &&
      (thrown.code === 'not-running' || thrown.outcome === 'invalid')
    // An earlier attempt may have stored the signal in a run that has expired since.
    const isKnown = isNotSent && this.#stepContext.attempt === 1
    const error = toJobError(thrown, isKnown ? thrown.outcome : 'unknown')
    // A retry would repeat an `invalid` error. That outcome describes one inner call, so the step may still have had an effect.
    const wouldRepeat =
      (isNotSent || innerOutcomeOf(thrown) === 'invalid') &&
      !(plan.isSignal && isStoreMisconfigured(thrown))
    const isFinal = isRefused || wouldRepeat || failures >= attemptsMax
    if (!isFinal) return this.#recordRetry(thrown, error, failures, attemptsMax)

    // A transaction may have committed although the attempt has failed. Only a refusal in the first attempt rules that out.
    const isCertain = isOwnRefusal(thrown) && this.#stepContext.attempt === 1
    const isTransaction = plan.transaction !== undefined && !this.isUndo
    const transaction = isTransaction && !isCertain ? await this.#resolveTransaction() : 'unknown'
    if (typeof transaction === 'object' && this.#recordSuccess(transaction.result) === undefined)
      return
    const mayHaveEffect = this.#record?.hasUnknownOutcome && transaction !== 'rolled-back'
    // A rollback proves of the step what the refusal of an inner call does not.
    const final =
      isRefused && transaction === 'rolled-back' ? toJobError(adoptRefusal(thrown)) : error
    this.#journal.add({
      type: 'ended',
      status: 'failed',
      ...this.#entryFields(),
      error: toJournalError(mayHaveEffect ? withUnknownOutcome(final) : final),
      ...(transaction === 'rolled-back' ? { clean: true } : {}),
    })
    this.#report(thrown, { attemptsMax })
  }

  /** @param failures includes this one. */
  #recordRetry(thrown: unknown, error: JobError, failures: number, attemptsMax: number): void {
    const { random } = this.#context.node.runtime
    const { backoff = defaultBackoff } = this.call.plan
    const delayMs = backoffMs(backoff, random, 'workflow-retry', failures)
    const retryMs = Math.ceil(Math.max(delayMs, retryAfterMsOf(thrown)))
    const fields = this.#entryFields()
    this.#journal.add({ type: 'failed', ...fields, error, retryAtMs: fields.atMs + retryMs })
    // The planner starts no further attempt at an aborted step or in a stopping run, so the report promises none.
    const isRetried =
      this.isUndo || (this.#replay.stop === undefined && this.call.state === 'pending')
    this.#report(thrown, { attemptsMax, ...(isRetried ? { retryMs } : {}) })
  }

  /** Finds out whether any attempt's transaction has committed, and prevents them from committing later. */
  async #resolveTransaction(): Promise<{ readonly result: unknown } | 'rolled-back' | 'unknown'> {
    try {
      return (
        (await this.#withinTimeout(this.#fenceTransaction(this.#stepContext.attempt))) ??
        'rolled-back'
      )
    } catch {
      return 'unknown' // the step's own error is stored and reported, with the outcome `unknown`
    }
  }

  #report(
    thrown: unknown,
    next: { readonly attemptsMax: number; readonly retryMs?: number },
  ): void {
    const { node, about } = this.#context
    const ending = isRefusal(thrown) ? 'refused' : 'failed'
    const { attempt } = this.#stepContext
    const fields = {
      ...about,
      step: this.call.name,
      ending,
      attempt,
      ...next,
      ...errorFields(thrown),
    }
    if (this.isUndo) node.observer.event('workflowCompensationFailed', fields)
    else node.observer.event('workflowStepFailed', fields)
    this.#markEnded(ending)
  }
}
