/**
 * Executes one saga while this process owns it. Each write stores the result of one step and the intent of the next, so N
 * steps take N + 1 writes. After a crash the saga resumes from the last intent, and an executor that has lost its ownership
 * fails at its next write.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { isHoldfastError } from '../../../core/errors/errors.ts'
import { retryAfterMsOf } from '../../../core/errors/retry-after.ts'
import type { Observer } from '../../../core/observability/observer.ts'
import { runBranches } from './branches.ts'
import { withEarlyInput } from './calls/arguments.ts'
import { performMove } from './calls/items.ts'
import type { SagaPlan } from './definition.ts'
import { resumeAfterTakeover } from './progress/interruptions.ts'
import { applyRetry, applyRollBack, applySkip, parkedMove, unpark } from './progress/parking.ts'
import type { ParkedInfo, SagaEnd, SagaOwnership, SagaRequest, SagaState } from './state.ts'
import {
  applyResult,
  applyTimeout,
  type Execution,
  fitResult,
  isLost,
  planRetry,
  waitForRetry,
} from './step-call.ts'
import { applyCancel, type Call, nextMove, recordIntent } from './transitions.ts'

const noRequests: readonly string[] = []
/** The time that an operator has to force a saga after it was released for that. */
const releaseMs = 2_000

const mustRelease = ({ requests }: SagaOwnership): boolean =>
  requests.some(({ body }) => Object(body).kind === 'release')

/**
 * @param isNew its state has the intent of the first step, stored a moment ago.
 * @throws {LeaseLostError} another executor has taken over. Store errors pass through.
 */
export async function execute(
  execution: Execution,
  ownership: SagaOwnership,
  isNew: boolean,
): Promise<void> {
  try {
    const { key, state, outcome } = ownership
    if (outcome !== undefined) return await settle(execution, ownership, state, outcome.outcome)
    const input = await execution.inputs.load(key, state, isNew)
    await new Executor(execution, ownership, input).run(isNew)
  } catch (error) {
    const isRefused = isHoldfastError(error) && error.code === 'invalid-argument'
    if (!isRefused || ownership.outcome !== undefined) throw error
    return parkUnstorable(execution, ownership, error)
  }
}

/** The store would refuse this state after each takeover, so the saga is parked with the last one that it accepted. */
async function parkUnstorable(
  execution: Execution,
  ownership: SagaOwnership,
  error: unknown,
): Promise<void> {
  const { requests } = ownership
  const cancel = requests.find(({ id }) => id === 'cancel')
  const state = cancel
    ? applyRequest(execution.plan, ownership.state, cancel.body)
    : ownership.state
  const { direction, steps } = state
  const step =
    steps.find(({ status }) => ['running', 'undoing', 'waiting'].includes(status)) ?? steps.at(-1)
  // The message may quote the character that was refused.
  const message = errorMessage(error)
    .replaceAll(/[^ -~]/g, '?')
    .slice(0, 500)
  const reason = `the store refused the saga's state: ${message}`
  const parked = {
    step: step?.name ?? '',
    direction,
    reason,
    sinceMs: execution.runtime.clock.wallMs(),
    isTransient: false,
  }
  await ownership.giveUp({ state: { ...state, parked }, answered: requests.map(({ id }) => id) })
  reportParked(execution, parked)
}

/** Whether this process goes on with the saga. If not, the saga has ended, or waits for its next owner. */
type Next = 'continue' | 'left'

class Executor {
  readonly #execution: Execution
  readonly #ownership: SagaOwnership
  /** In its stored form. */
  readonly #input: unknown
  /** Ahead of the stored state by the result of the last call. */
  #state: SagaState
  /** A parked saga gets one attempt from each owner. */
  #hasCalled = false
  /** The delay that the last failure has asked for. */
  #retryAfterMs = 0

  constructor(execution: Execution, ownership: SagaOwnership, input: unknown) {
    this.#execution = execution
    this.#ownership = ownership
    this.#input = input
    this.#state = ownership.state
  }

  async run(isNew: boolean): Promise<void> {
    const { plan, runtime } = this.#execution
    let next: Call | Next = 'continue'
    if (isNew) next = { kind: 'run', index: 0 }
    else {
      requireReadableValues(plan, this.#state, this.#input)
      this.#state = resumeAfterTakeover(plan, this.#state, runtime.clock.wallMs())
    }
    while (next !== 'left')
      next = await (next === 'continue' ? this.#storeNext() : this.#call(next))
  }

  /** Applies the pending requests, and stores what follows. @returns the call whose intent it has stored, if any. */
  async #storeNext(): Promise<Call | Next> {
    const execution = this.#execution
    const ownership = this.#ownership
    const { plan } = execution
    const { requests } = ownership
    const handledRequestIds = requests.length === 0 ? noRequests : requests.map(({ id }) => id)
    let state = this.#state
    for (const { body } of retriesLast(requests)) state = applyRequest(plan, state, body)
    state = applyTimeout(execution, state)
    this.#state = state

    const periodicAttempt = this.#hasCalled ? undefined : parkedMove(plan, state)
    const next = periodicAttempt ?? nextMove(plan, state)
    if (next.kind === 'end') return this.#end(next.outcome)
    if (next.kind === 'park') {
      await park(execution, ownership, state, handledRequestIds, this.#retryAfterMs)
      return 'left'
    }
    const dueInMs = mustRelease(ownership) ? releaseMs : 0
    const mustLeave = dueInMs > 0 || execution.isDraining() || ownership.stopped
    if (mustLeave || !execution.hasSlot(state)) {
      await ownership.giveUp({ state, answered: handledRequestIds, dueInMs })
      return 'left'
    }

    if (next.kind === 'run') state = withEarlyInput(execution, state, next.index, this.#input)
    this.#state = state
    const intent = recordIntent(state, next, execution.runtime.clock.wallMs())
    // A cancel that arrives before the write keeps the intent out of the record. Otherwise the next owner would assume
    // that the step has begun, and a pivot could then no longer be cancelled.
    const isOvertaken = () => next.kind === 'run' && ownership.requests.length > requests.length
    await ownership.save(() => (isOvertaken() ? state : intent), handledRequestIds)
    if (next.kind === 'run' && ownership.requests.length > 0) return 'continue'
    execution.onSaved()
    this.#state = intent
    return next
  }

  async #end(outcome: SagaEnd['outcome']): Promise<Next> {
    try {
      await settle(this.#execution, this.#ownership, this.#state, outcome)
      return 'left'
    } catch (error) {
      if (error instanceof LateRequest) return 'continue'
      throw error
    }
  }

  /** Makes a call whose intent is stored, and waits for its backoff if it fails. */
  #call(move: Call): Promise<Next> {
    this.#hasCalled = true
    const isParallel = this.#execution.plan.steps[move.index]?.parallelWith !== undefined
    if (isParallel && move.kind === 'run' && !this.#state.parked) return this.#callBranches(move)
    return this.#callStep(move)
  }

  async #callBranches(move: Call): Promise<Next> {
    const first = { state: this.#state, move, input: this.#input }
    const { state, leftMs } = await runBranches(this.#execution, this.#ownership, first)
    this.#state = state
    // Another branch may have parked the saga or turned it back, which does not wait.
    const isRetried = state.parked === undefined && state.direction === 'forward'
    return isRetried ? this.#releaseFor(leftMs) : 'continue'
  }

  async #callStep(move: Call): Promise<Next> {
    const execution = this.#execution
    const ownership = this.#ownership
    // The record stays parked during a periodic attempt. A failure exceeds the step's limit again.
    const state = unpark(this.#state)
    const returned = await performMove(execution, ownership, { state, move, input: this.#input })
    const result = fitResult(state, move.index, returned)
    if (isLost(ownership)) throw ownership.stopped
    this.#state = applyResult(execution, state, move, result, execution.runtime.clock.wallMs())
    this.#retryAfterMs = result.kind === 'failed' ? retryAfterMsOf(result.thrown) : 0

    const pauseMs = planRetry(execution, this.#state, move, result)
    if (pauseMs === 0) return 'continue'
    if (pauseMs > execution.localWaitMaxMs) {
      const next = await this.#releaseFor(pauseMs)
      if (next === 'left') return next
    }
    if (mustRelease(ownership)) return 'continue'
    return this.#releaseFor(await waitForRetry(execution, ownership, pauseMs))
  }

  /** Releases the saga until its backoff is over, unless a request waits. */
  async #releaseFor(dueInMs: number): Promise<Next> {
    if (dueInMs === 0 || this.#ownership.requests.length > 0) return 'continue'
    await this.#ownership.giveUp({ state: this.#state, dueInMs })
    return 'left'
  }
}

/** If this throws, no attempt is used: the lease expires, and a process with the codec takes over. */
function requireReadableValues(plan: SagaPlan, { steps }: SagaState, input: unknown): void {
  plan.inputValues.requireReadable(input)
  for (const [index, step] of steps.entries())
    for (const { result, input: derived } of step.items ?? [step])
      plan.steps[index]?.resultValues.requireReadable(result ?? derived)
}

/** Releases a saga that cannot go on. If its failure may be transient, it becomes due again for a periodic attempt. */
async function park(
  execution: Execution,
  ownership: SagaOwnership,
  state: SagaState,
  handledRequestIds: readonly string[],
  retryAfterMs: number,
): Promise<void> {
  const { plan, runtime } = execution
  const before = ownership.state.parked
  const current = state.parked as ParkedInfo
  const isSameStep = before?.step === current.step
  const dueInMs = parkedMove(plan, state) && Math.max(plan.parkedRetryMs, retryAfterMs)
  const parked = {
    ...current,
    sinceMs: (isSameStep ? before : current).sinceMs,
    ...(dueInMs && { retryAtMs: runtime.clock.wallMs() + dueInMs }),
  }
  await ownership.giveUp({
    state: { ...state, parked },
    answered: handledRequestIds,
    ...(dueInMs && { dueInMs }),
  })
  const isNews = !isSameStep || (before.isTransient && !parked.isTransient)
  if (isNews) reportParked(execution, parked)
}

/** Records that its definition has changed, and leaves it due for a process that has the original one. */
export async function blockOnChangedDefinition(
  execution: Execution,
  ownership: SagaOwnership,
  change: Pick<ParkedInfo, 'step' | 'reason'>,
): Promise<void> {
  const { state, epoch } = ownership
  const sinceMs = execution.runtime.clock.wallMs()
  const blocked = { ...change, direction: state.direction, sinceMs, epoch }
  await ownership.giveUp({ state: { ...state, blocked }, dueInMs: 0 })
  reportParked(execution, blocked)
}

/** A request, such as a cancel from another process, was stored before the end and must be applied first. */
class LateRequest extends Error {}

async function settle(
  { runtime, observer, plan, id, inputs }: Execution,
  ownership: SagaOwnership,
  state: SagaState,
  outcome: SagaEnd['outcome'],
): Promise<void> {
  const applied = ownership.requests.length
  function proposed(): SagaEnd {
    if (!ownership.outcome && ownership.requests.length > applied) throw new LateRequest()
    return { outcome, endedAtMs: runtime.clock.wallMs() }
  }
  // Expiring a large input is follow-up work, which another process resumes after a crash.
  if (state.inputLength !== undefined) {
    if (ownership.outcome === undefined) {
      const { won } = await ownership.resolve(proposed, state)
      if (!won) return
    }
    await inputs.expire(ownership.key, plan.retainMs)
  }
  const { outcome: end, won } = await ownership.settle(proposed, state)
  if (won) reportEnded(observer, plan.name, id, end)
}

export function reportEnded(
  observer: Observer,
  saga: string,
  id: string,
  { outcome }: SagaEnd,
): void {
  observer.event('sagaEnded', { saga, id, status: outcome.status })
  observer.count('sagasEnded', { saga, status: outcome.status })
}

/** A `retry` would unpark the saga, and so void a `skip` or `rollBack` that was accepted after it. */
function retriesLast(requests: SagaOwnership['requests']): SagaOwnership['requests'] {
  const rank = (body: unknown): number => Number((body as SagaRequest).kind === 'retry')
  return requests.toSorted((a, b) => rank(a.body) - rank(b.body))
}

function applyRequest(plan: SagaPlan, state: SagaState, body: unknown): SagaState {
  const request = body as SagaRequest
  switch (request.kind) {
    case 'cancel':
      return applyCancel(plan, state, { kind: 'cancelled', reason: request.reason })
    case 'roll-back':
      return applyRollBack(state, request.reason)
    case 'retry':
      return applyRetry(state)
    case 'skip':
      return applySkip(state, request.step)
    default:
      return state // `release`, or an unknown request from a newer version
  }
}

function reportParked({ observer, plan, id, onParked }: Execution, parked: ParkedInfo): void {
  const { step, reason: error, direction } = parked
  observer.event('sagaParked', { saga: plan.name, id, step, error, direction })
  observer.count('sagasParked', { saga: plan.name })
  onParked(step)
}
