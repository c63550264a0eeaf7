/**
 * A round is one owner's attempt to finish a transaction. It holds a working copy of the state, and calls participants with a
 * deadline and a span.
 *
 * The phases (`phases/`) drive it. In the first, each branch votes through `vote`, and any failure becomes the veto that cuts the
 * other calls short. In the second, `call` delivers the decision to each branch that is in `doubt`. Changes of `state` are durable
 * only after a save, so the next owner must assume that any branch may have been called (`presumeCalled`).
 */

import { InvalidArgumentError, outcomeOf } from '../../../core/errors/errors.ts'
import { retryAfterMsOf } from '../../../core/errors/retry-after.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { DecisionRunner } from '../../../core/primitives/decision/decision-runner.ts'
import type { Ownership } from '../../../core/primitives/decision/types.ts'
import type { RemoteBranch } from '../../../core/primitives/remote-branch/types.ts'
import { recordBytes } from '../../../core/values/json/embedded.ts'
import { parseWith } from '../../../core/values/schema.ts'
import type { Serializer } from '../../../core/values/serializer.ts'
import type { Joins } from '../joins/join-options.ts'
import { type AttemptResult, attemptStep, resultLengthMax } from '../saga/step-attempt.ts'
import { checkedOutput } from '../steps/checked-input.ts'
import type { StepContext } from '../steps/step.ts'
import { undecided } from '../steps/step-context.ts'
import { toStepId } from '../steps/step-ids.ts'
import { type StepError, stepErrorFields, toStepError, withFailure } from '../steps/step-record.ts'
import type { RetainedOptions } from '../steps/transaction-options.ts'
import {
  type BranchState,
  branchBytes,
  type CommitDecision,
  type CommitRequest,
  type CommitState,
  collectResults,
  idOf,
  isDeclared,
  type ProtocolName,
} from './state.ts'

/** What a round needs of the definition. */
export interface RoundPlan {
  readonly protocolName: ProtocolName
  readonly name: string
  readonly options: RetainedOptions<unknown>
  readonly inputValues: Serializer
  readonly steps: PlanStep[]
  readonly joins?: Joins | undefined
}

type Selector = (input: unknown, context: { readonly results: unknown }) => unknown

export interface PlanStep {
  readonly name: string
  readonly timeoutMs: number
  readonly values: Serializer
  readonly inputValues: Serializer
  readonly remote?: RemoteBranch | undefined
  readonly address?: string | undefined
  readonly input?: Selector | undefined
  readonly items?: Selector | undefined
  /** Items in their first phase at a time. */
  readonly concurrency: number
}

export const callMsDefault = 30_000
/** Inputs, items and results together. The rest of the record is left for errors and joined branches. */
const stateBytesMax = 524_288
/** Among the branches that were added at run time. */
const errorsMax = 10

/** @param deadlineMs on the monotonic clock. */
type Work = (context: StepContext<unknown>, deadlineMs: number) => unknown
/** `input` computes a step's input or items, and has no effect. */
type Phase = 'input' | 'try' | 'action' | 'run' | 'prepare' | 'finish'

/** The input as the steps get it. */
export async function decodeInput(
  { options, name, inputValues }: RoundPlan,
  { input, checked }: Pick<CommitState, 'input' | 'checked'>,
): Promise<unknown> {
  const stored = inputValues.decode(input)
  return checked
    ? checkedOutput(checked, stored)
    : parseWith(options.input, stored, `input of "${name}"`)
}

export class Round {
  readonly node: HoldfastNode
  readonly plan: RoundPlan
  readonly ownership: Ownership<CommitState, CommitDecision>
  readonly id: string
  readonly state: CommitState
  /** The longest delay that an error of a call asked for, among the calls that the next round repeats. */
  retryAfterMs = 0
  /** Whether any call of this round has failed. */
  hasFailed = false
  /** A further time limit for each call of the second phase. */
  finishTimeoutMs: number = Number.POSITIVE_INFINITY
  /** Called once the decision is stored, before the second phase. */
  onDecided: (() => 'continue' | 'no-slot') | undefined
  /** Called with work that outlasts the round, and that a stop must wait for. */
  onLateWork: ((work: Promise<void>) => void) | undefined
  /** The size of the state. Only transactions that store inputs, items or large results measure it. */
  #bytes: number | undefined
  #lastSave: Promise<void> | undefined
  /** The first vote against. */
  #veto: string | undefined
  readonly #runner: DecisionRunner
  /** The monotonic deadline of the vote. */
  readonly #voteEndMs: number
  /** Calls in flight. The ownership itself has only one listener. */
  readonly #listeners = new Map<object, () => void>()

  constructor(
    node: HoldfastNode,
    plan: RoundPlan,
    ownership: Round['ownership'],
    runner: DecisionRunner,
  ) {
    const { clock } = node.runtime
    const { timeoutMs = Number.POSITIVE_INFINITY } = plan.options
    this.node = node
    this.plan = plan
    this.ownership = ownership
    this.id = idOf(ownership.key)
    this.state = cloneState(ownership.state)
    this.#runner = runner
    this.#voteEndMs =
      clock.monotonicMs() + timeoutMs - Math.max(0, clock.wallMs() - ownership.state.startedAtMs)
    ownership.heed(() => this.#notify())
  }

  /** Returns why the transaction must not commit, if there is a reason yet. */
  abortReason(): string | undefined {
    const reason = this.#veto ?? this.cancelReason()
    if (reason !== undefined) return reason
    if (this.node.runtime.clock.monotonicMs() < this.#voteEndMs) return undefined
    return `not decided within ${this.plan.options.timeoutMs} ms`
  }

  cancelReason(): string | undefined {
    for (const { body } of this.ownership.requests) {
      const request = body as CommitRequest
      if (request.kind === 'cancel') return request.reason
    }
    return undefined
  }

  input(): Promise<unknown> {
    return decodeInput(this.plan, this.state)
  }

  /** The first argument of a branch's calls, or a promise of it. */
  inputOf(index: number): unknown {
    const step = this.step(index)
    return 'input' in step ? this.plan.inputValues.decode(step.input) : this.input()
  }

  definitionOf(index: number): PlanStep | undefined {
    return this.plan.steps[this.step(index).parent ?? index]
  }

  timeoutMsOf(index: number): number {
    return this.definitionOf(index)?.timeoutMs ?? callMsDefault
  }

  /**
   * After a takeover, any branch may have been called, unless its input was never stored. A deploy can add or remove an
   * `input` function under the same version, so the record and the definition must both show that the step has one.
   */
  presumeCalled(): void {
    for (const [index, step] of this.state.steps.entries()) {
      const needsInput = step.doubt === false && this.definitionOf(index)?.input !== undefined
      step.rejectedWith = undefined // a later attempt may have succeeded
      if (!step.isList && (!needsInput || 'input' in step)) step.doubt = true
    }
  }

  /** Stores the state during the vote. Writes are chained, so that an older copy never replaces a newer one. */
  save(): Promise<void> {
    const write = () => this.ownership.save(this.copyState())
    this.#lastSave = this.#lastSave?.then(write) ?? write()
    return this.#lastSave
  }

  /** @throws {InvalidArgumentError} the record has no room for them. */
  reserveBytes(added: number): void {
    const { input, checked, steps } = this.state
    const bytes = (this.#bytes ?? recordBytes([input, checked]) + branchBytes(steps)) + added
    if (bytes > stateBytesMax) {
      throw new InvalidArgumentError(
        `the inputs, items and results of the transaction need ${bytes} bytes; at most ${stateBytesMax} are kept`,
        { details: { bytes, bytesMax: stateBytesMax } },
      )
    }
    this.#bytes = bytes
  }

  /** Votes against, for a failure outside a call. */
  fail(index: number, error: unknown): void {
    const step = this.step(index)
    if (step.status !== 'prepared') step.status = 'failed'
    this.recordError(index, 'store', error)
    this.#veto = this.abortReason() ?? `step "${step.name}" failed: ${step.error?.message}`
    this.#notify()
  }

  step(index: number): BranchState {
    return this.state.steps[index] as BranchState
  }

  /** A call of the first phase. Anything but success is a vote against, and cuts the other calls short. */
  async vote(index: number, phase: Phase, work: Work): Promise<AttemptResult['kind']> {
    this.#veto = this.abortReason()
    if (this.#veto !== undefined) return 'cut'
    const step = this.step(index)
    step.startedAtMs ??= this.node.runtime.clock.wallMs()
    step.status = 'running'
    if (phase !== 'input') step.doubt = true
    const attempt = await this.call(index, phase, work)
    if (attempt.kind === 'done') {
      // A branch votes in one call (`try`, `action`), or in two: `run` gives its result, and `prepare` its vote.
      if (phase === 'input') return 'done'
      if (phase !== 'prepare') this.#keepResult(index, attempt.result)
      if (phase !== 'run') step.status = 'prepared'
      return 'done'
    }
    step.status = 'failed'
    if (attempt.kind === 'refused') this.#veto ??= attempt.reason
    const failure = attempt.kind === 'failed' ? attempt.error.message : 'its coordinator stopped'
    this.#veto = this.abortReason() ?? `step "${step.name}" failed: ${failure}`
    this.#notify()
    return attempt.kind === 'refused' && attempt.isInDoubt ? 'failed' : attempt.kind
  }

  async call(index: number, phase: Phase, work: Work): Promise<AttemptResult> {
    const { node, plan, id } = this
    const { clock } = node.runtime
    const step = this.step(index)
    const isVote = phase !== 'finish'
    const remainingMs = isVote
      ? Math.ceil(this.#voteEndMs - clock.monotonicMs())
      : this.finishTimeoutMs
    const limits = {
      clock,
      deadlines: this.#runner.deadlines,
      timeoutMs: Math.min(this.timeoutMsOf(index), remainingMs),
      ownership: this.#ownershipView(),
      values: isVote ? this.definitionOf(index)?.values : undefined,
      isRemote: this.definitionOf(index)?.remote !== undefined,
      isCancelled: () => isVote && this.abortReason() !== undefined,
    }
    const attributes = { name: plan.name, id, step: step.name }
    return node.observer.span(
      `${phase} ${plan.name}.${this.definitionOf(index)?.name ?? 'branch'}`,
      { attributes },
      async (span): Promise<AttemptResult> => {
        const attempt = await attemptStep(
          (limit) => work(this.#context(step, isVote, limit), limit.atMs),
          limits,
        )
        span.set('ending', attempt.kind)
        step.endedAtMs = clock.wallMs()
        return this.#recordAttempt(step, phase, attempt)
      },
    )
  }

  /** The step has ended its own transaction, so the outcome is mixed whatever the decision is. */
  markEndedByStep(index: number): void {
    this.state.mixed ??= `step "${this.step(index).name}" ended its own transaction, so a part of its work may have committed`
  }

  /** Records the arbiter's failure on the last step. */
  recordArbiterError(error: unknown): void {
    this.recordError(this.state.steps.findLastIndex(isDeclared), 'decide', error)
  }

  recordError(index: number, phase: string, error: unknown): void {
    this.#recordFailure(this.step(index), phase, toStepError(error, outcomeOf(error)))
  }

  /** Returns a copy for a write, because the ownership keeps a reference to it. */
  copyState(): CommitState {
    return cloneState(this.state)
  }

  #recordAttempt(step: BranchState, phase: Phase, attempt: AttemptResult): AttemptResult {
    const isVote = phase !== 'finish'
    if (attempt.kind === 'refused') {
      const error = { ...toStepError(attempt.reason, 'not-applied'), code: 'refused' }
      // A confirm or cancel that refuses has failed.
      if (isVote) step.error = error
      else this.#recordFailure(step, phase, error)
    }
    if (attempt.kind !== 'failed') return attempt
    // A vote is never repeated, so its failure counts even during a stop.
    if (!isVote) {
      const isStopping = this.#runner.interruptIfClosed(this.ownership.key, attempt.thrown)
      if (isStopping) return { kind: 'cut' }
      this.retryAfterMs = Math.max(this.retryAfterMs, retryAfterMsOf(attempt.thrown))
    }
    this.#recordFailure(step, phase, attempt.error)
    return attempt
  }

  #keepResult(index: number, result: unknown): void {
    const step = this.step(index)
    if (this.definitionOf(index)?.remote) {
      if (result === null) return
      const bytes = recordBytes(result)
      if (this.#bytes !== undefined || bytes > resultLengthMax) this.reserveBytes(bytes)
      step.result = result
      return
    }
    // Set first, so that `cancel` gets even the result that exceeds the limit.
    step.result = result
    if (this.#bytes !== undefined) this.reserveBytes(recordBytes(result))
  }

  #context(
    step: BranchState,
    isVote: boolean,
    limit: { readonly signal: AbortSignal },
  ): StepContext<unknown> {
    const { node, plan, id, state } = this
    const { decode } = plan.inputValues // results have the codec of the input
    let results: unknown
    const stepId = toStepId(node.runtime, `${plan.name}/${id}/${step.name}`, state.gid)
    return {
      id: stepId,
      idempotencyKey: stepId,
      attempt: isVote ? 1 : step.attempts,
      get results() {
        results ??= collectResults(state.steps, decode)
        return results
      },
      get signal() {
        return limit.signal
      },
      ...(step.item !== undefined && { index: step.item }),
      ...(isVote && { [undecided]: true }),
    }
  }

  #recordFailure(step: BranchState, phase: string, error: StepError): void {
    this.hasFailed = true
    step.error = error
    const atMs = this.node.runtime.clock.wallMs()
    if (isDeclared(step))
      step.failed = withFailure(step.failed, {
        attempt: Math.max(1, step.attempts),
        atMs,
        phase,
        error,
      })
    const fields = {
      name: this.plan.name,
      id: this.id,
      step: step.name,
      phase,
      ...stepErrorFields(error),
    }
    this.node.observer.event('transactionStepFailed', fields)
  }

  /** Gives each of several concurrent calls a listener of its own. */
  #ownershipView(): Pick<Round['ownership'], 'heed' | 'stopped'> {
    const { ownership } = this
    const listeners = this.#listeners
    return {
      get stopped() {
        return ownership.stopped
      },
      heed(listener) {
        if (listener === undefined) listeners.delete(this)
        else listeners.set(this, listener)
      },
    }
  }

  #notify(): void {
    for (const listener of [...this.#listeners.values()]) listener()
  }
}

/** The errors of a thousand items would not fit the record, so the first few of finished and of unfinished ones are kept. */
function cloneState(state: CommitState): CommitState {
  const counts = { finished: 0, unfinished: 0 }
  const steps = state.steps.map((step) => {
    if (step.error === undefined || isDeclared(step)) return { ...step }
    const { error, ...rest } = step
    const group = step.doubt ? 'unfinished' : 'finished'
    counts[group] += 1
    return counts[group] > errorsMax ? rest : { ...step }
  })
  return { ...state, steps }
}
