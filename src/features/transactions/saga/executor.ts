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
import {
  applyCancel,
  type Move,
  nextMove,
  recordIntent,
  resumeAfterTakeover,
} from './transitions.ts'

/** Why the execution in this process stopped. The saga itself may continue. */
export type ExecutionResult =
  | { readonly kind: 'ended'; readonly end: SagaEnd }
  | { readonly kind: 'later' | 'parked' | 'handed-over' }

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
): Promise<ExecutionResult> {
  try {
    return await runSteps(execution, ownership, isNew)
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
): Promise<ExecutionResult> {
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
  return { kind: 'parked' }
}

async function runSteps(
  execution: Execution,
  ownership: SagaOwnership,
  isNew: boolean,
): Promise<ExecutionResult> {
  const { runtime, plan } = execution
  const { clock } = runtime
  if (ownership.outcome !== undefined)
    return settle(execution, ownership, ownership.state, ownership.outcome.outcome)
  const input = await execution.inputs.load(ownership.key, ownership.state, isNew)
  if (!isNew) requireReadableValues(plan, ownership.state, input)
  let state = isNew ? ownership.state : resumeAfterTakeover(plan, ownership.state, clock.wallMs())
  let move: Move & { index: number } = { kind: 'run', index: 0 }
  let hasCalled = false
  let retryAfterMs = 0
  for (let isIntentStored = isNew; ; isIntentStored = false) {
    if (!isIntentStored) {
      const { requests } = ownership
      const handledRequestIds = requests.length === 0 ? noRequests : requests.map(({ id }) => id)
      for (const { body } of retriesLast(requests)) state = applyRequest(plan, state, body)
      state = applyTimeout(execution, state)
      const next = (hasCalled ? undefined : parkedMove(plan, state)) ?? nextMove(plan, state)
      if (next.kind === 'end') {
        const ended = await settle(execution, ownership, state, next.outcome).catch(ifLateRequest)
        if (ended === undefined) continue
        return ended
      }
      if (next.kind === 'park')
        return park(execution, ownership, state, handledRequestIds, retryAfterMs)
      const dueInMs = mustRelease(ownership) ? releaseMs : 0
      if (dueInMs > 0 || execution.isDraining() || ownership.stopped || !execution.hasSlot(state)) {
        await ownership.giveUp({ state, answered: handledRequestIds, dueInMs })
        return { kind: 'handed-over' }
      }
      if (next.kind === 'run') state = withEarlyInput(execution, state, next.index, input)
      const intent = recordIntent(state, next, clock.wallMs())
      // A cancel that comes first keeps the intent out of the log, or a successor would take the pivot for begun.
      const isOvertaken = () => next.kind === 'run' && ownership.requests.length > requests.length
      await ownership.save(() => (isOvertaken() ? state : intent), handledRequestIds)
      if (next.kind === 'run' && ownership.requests.length > 0) continue
      execution.saved(ownership)
      state = intent
      move = next
    }
    hasCalled = true
    if (
      move.kind === 'run' &&
      !state.parked &&
      plan.steps[move.index]?.parallelWith !== undefined
    ) {
      const branched = await runBranches(execution, ownership, { state, move, input })
      state = branched.state
      // Another branch may have parked the saga or turned it back, which does not wait.
      const isRetried = state.parked === undefined && state.direction === 'forward'
      if (isRetried && (await releaseFor(branched.leftMs, ownership, state)))
        return { kind: 'later' }
      continue
    }
    // The record stays parked during a periodic attempt. A failure exceeds the step's limit again.
    state = unpark(state)
    const returned = await performMove(execution, ownership, { state, move, input })
    const stepResult = fitResult(state, move.index, returned)
    if (isLost(ownership)) throw ownership.stopped
    state = applyResult(execution, state, move, stepResult, clock.wallMs())
    retryAfterMs = stepResult.kind === 'failed' ? retryAfterMsOf(stepResult.thrown) : 0
    const pauseMs = planRetry(execution, state, move, stepResult)
    if (pauseMs > execution.localWaitMaxMs && (await releaseFor(pauseMs, ownership, state)))
      return { kind: 'later' }
    if (pauseMs === 0 || mustRelease(ownership)) continue
    const leftMs = await waitForRetry(execution, ownership, pauseMs)
    if (await releaseFor(leftMs, ownership, state)) return { kind: 'later' }
  }
}

/** Releases the saga until its backoff is over, unless a request waits. @returns whether it did. */
async function releaseFor(
  dueInMs: number,
  ownership: SagaOwnership,
  state: SagaState,
): Promise<boolean> {
  if (dueInMs === 0 || ownership.requests.length > 0) return false
  await ownership.giveUp({ state, dueInMs })
  return true
}

/** If this throws, no attempt is used: the lease expires, and a process with the codec takes over. */
function requireReadableValues(plan: SagaPlan, { steps }: SagaState, input: unknown): void {
  plan.inputValues.requireReadable(input)
  for (const [index, step] of steps.entries())
    for (const { result, input: derived } of step.items ?? [step])
      plan.steps[index]?.resultValues.requireReadable(result ?? derived)
}

async function park(
  execution: Execution,
  ownership: SagaOwnership,
  state: SagaState,
  handledRequestIds: readonly string[],
  retryAfterMs: number,
): Promise<ExecutionResult> {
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
  if (!isSameStep || (before.isTransient && !parked.isTransient)) reportParked(execution, parked)
  return { kind: 'parked' }
}

/** Records that its definition has changed, and leaves it due for a process that has the original one. */
export async function blockOnChangedDefinition(
  execution: Execution,
  ownership: SagaOwnership,
  change: Pick<ParkedInfo, 'step' | 'reason'>,
): Promise<ExecutionResult> {
  const { state, epoch } = ownership
  const sinceMs = execution.runtime.clock.wallMs()
  const blocked = { ...change, direction: state.direction, sinceMs, epoch }
  await ownership.giveUp({ state: { ...state, blocked }, dueInMs: 0 })
  reportParked(execution, blocked)
  return { kind: 'parked' }
}

/** A request, such as a cancel from another process, was stored before the end and must be applied first. */
class LateRequest extends Error {}

function ifLateRequest(error: unknown): undefined {
  if (!(error instanceof LateRequest)) throw error
}

async function settle(
  { runtime, observer, plan, id, inputs }: Execution,
  ownership: SagaOwnership,
  state: SagaState,
  outcome: SagaEnd['outcome'],
): Promise<ExecutionResult> {
  const applied = ownership.requests.length
  function proposed(): SagaEnd {
    if (!ownership.outcome && ownership.requests.length > applied) throw new LateRequest()
    return { outcome, endedAtMs: runtime.clock.wallMs() }
  }
  // Expiring a large input is follow-up work, which another process resumes after a crash.
  if (state.inputLength !== undefined) {
    if (ownership.outcome === undefined) {
      const { outcome: end, won } = await ownership.resolve(proposed, state)
      if (!won) return { kind: 'ended', end }
    }
    await inputs.expire(ownership.key, plan.retainMs)
  }
  const { outcome: end, won } = await ownership.settle(proposed, state)
  if (!won) return { kind: 'ended', end }
  reportEnded(observer, plan.name, id, end)
  return { kind: 'ended', end }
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

function reportParked(
  { observer, plan, id, parked: onParked }: Execution,
  parked: ParkedInfo,
): void {
  const { step, reason: error, direction } = parked
  observer.event('sagaParked', { saga: plan.name, id, step, error, direction })
  observer.count('sagasParked', { saga: plan.name })
  onParked(plan.name, id, step)
}
