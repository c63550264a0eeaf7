/**
 * Executes one saga while this process owns it. Each write stores the result of one step and the intent of the next, so N
 * steps take N + 1 writes. After a crash the saga resumes from the last intent, and an executor that has lost its ownership
 * fails at its next write.
 */

import { errorMessage } from '../../errors/describe-error.ts'
import { isHoldfastError } from '../../errors.ts'
import type { Observer } from '../../observability/observer.ts'
import { runBranches } from './branches.ts'
import type { SagaPlan } from './definition.ts'
import type { Parked, SagaEnd, SagaOwnership, SagaRequest, SagaState } from './state.ts'
import {
  after,
  type Execution,
  isLost,
  pause,
  pauseAfter,
  performStep,
  tellEnding,
  timedOut,
} from './step-call.ts'
import {
  begun,
  cancelled,
  type Move,
  nextMove,
  resumed,
  rolledBack,
  skipped,
  unparked,
} from './transitions.ts'

/** Why the execution in this process stopped. The saga itself may continue. */
export type Stop =
  | { readonly kind: 'ended'; readonly end: SagaEnd }
  | { readonly kind: 'later' | 'parked' | 'handed-over' }

const none: readonly string[] = []

/**
 * @param isNew its state has the intent of the first step, stored a moment ago.
 * @throws {LeaseLostError} another executor has taken over. Store errors pass through.
 */
export async function execute(
  execution: Execution,
  own: SagaOwnership,
  isNew: boolean,
): Promise<Stop> {
  try {
    return await runSteps(execution, own, isNew)
  } catch (error) {
    const isRefused = isHoldfastError(error) && error.code === 'invalid-argument'
    if (!isRefused || own.outcome !== undefined) throw error
    return parkRefused(execution, own, error)
  }
}

/** The store would refuse this state after each takeover, so the saga is parked with the last one that it accepted. */
async function parkRefused(
  execution: Execution,
  own: SagaOwnership,
  error: unknown,
): Promise<Stop> {
  const { state, requests } = own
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
  }
  await own.giveUp({ state: { ...state, parked }, answered: requests.map(({ id }) => id) })
  tellParked(execution, parked)
  return { kind: 'parked' }
}

async function runSteps(execution: Execution, own: SagaOwnership, isNew: boolean): Promise<Stop> {
  const { runtime, plan } = execution
  const { clock } = runtime
  if (own.outcome !== undefined) return conclude(execution, own, own.state, own.outcome.outcome)
  const input = await execution.inputs.of(own.key, own.state)
  if (!isNew) {
    // If this throws, no attempt is used: the lease expires, and a process with the codec takes over.
    plan.inputValues.requireReadable(input)
    for (const [index, { result }] of own.state.steps.entries())
      plan.steps[index]?.resultValues.requireReadable(result)
  }
  let state = isNew ? own.state : resumed(plan, own.state, clock.wallMs())
  let move: Move & { index: number } = { kind: 'run', index: 0 }
  for (let isNoted = isNew; ; isNoted = false) {
    if (!isNoted) {
      const { requests } = own
      const answered = requests.length === 0 ? none : requests.map(({ id }) => id)
      for (const { body } of requests) state = asked(plan, state, body)
      state = timedOut(execution, state)
      const next = nextMove(plan, state)
      if (next.kind === 'end') return conclude(execution, own, state, next.outcome)
      if (next.kind === 'park') return park(execution, own, state, answered)
      if (execution.isDraining() || own.stopped !== undefined) {
        await own.giveUp({ state, answered, dueInMs: 0 })
        return { kind: 'handed-over' }
      }
      const intent = begun(state, next, clock.wallMs())
      // Nothing has been called yet, so a cancellation that came before the pivot's intent is in time.
      await own.save(intent, answered)
      if (next.kind === 'run' && own.requests.length > 0) continue
      state = intent
      move = next
    }
    if (move.kind === 'run' && plan.steps[move.index]?.beside !== undefined) {
      state = await runBranches(execution, own, { state, move, input })
      continue
    }
    const ending = await performStep(execution, own, { state, move, input })
    if (isLost(own)) throw own.stopped
    state = after(execution, state, move, ending, clock.wallMs())
    if (ending.kind === 'done' || ending.kind === 'cut') continue
    const pauseMs = pauseAfter(execution, state, move, ending.thrown)
    tellEnding(execution, state, move, ending, pauseMs)
    if (pauseMs > execution.pauseHereMs && own.requests.length === 0) {
      await own.giveUp({ state, dueInMs: pauseMs })
      return { kind: 'later' }
    }
    if (pauseMs > 0) await pause(execution, own, pauseMs)
  }
}

async function park(
  execution: Execution,
  own: SagaOwnership,
  state: SagaState,
  answered: readonly string[],
): Promise<Stop> {
  const isNews = own.state.parked === undefined
  await own.giveUp({ state, answered })
  if (isNews && state.parked !== undefined) tellParked(execution, state.parked)
  return { kind: 'parked' }
}

/** Records that its definition has changed, and leaves it due for a process that has the original one. */
export async function block(
  execution: Execution,
  own: SagaOwnership,
  change: Pick<Parked, 'step' | 'reason'>,
): Promise<Stop> {
  const { state, epoch } = own
  const sinceMs = execution.runtime.clock.wallMs()
  const blocked = { ...change, direction: state.direction, sinceMs, epoch }
  await own.giveUp({ state: { ...state, blocked }, dueInMs: 0 })
  tellParked(execution, blocked)
  return { kind: 'parked' }
}

async function conclude(
  { runtime, observer, plan, id, inputs }: Execution,
  own: SagaOwnership,
  state: SagaState,
  outcome: SagaEnd['outcome'],
): Promise<Stop> {
  const mine: SagaEnd = { outcome, endedAtMs: runtime.clock.wallMs() }
  // Expiring a large input is follow-up work, which another process resumes after a crash.
  if (state.inputLength !== undefined) {
    if (own.outcome === undefined) {
      const { outcome: end, won } = await own.resolve(mine, state)
      if (!won) return { kind: 'ended', end }
    }
    await inputs.forget(own.key, plan.retainMs)
  }
  const { outcome: end, won } = await own.settle(mine, state)
  if (!won) return { kind: 'ended', end }
  tellEnded(observer, plan.name, id, end)
  return { kind: 'ended', end }
}

export function tellEnded(
  observer: Observer,
  saga: string,
  id: string,
  { outcome }: SagaEnd,
): void {
  observer.event('sagaEnded', { saga, id, status: outcome.status })
  observer.count('sagasEnded', { saga, status: outcome.status })
}

function asked(plan: SagaPlan, state: SagaState, body: unknown): SagaState {
  const request = body as SagaRequest
  switch (request.kind) {
    case 'cancel':
      return cancelled(plan, state, { kind: 'cancelled', reason: request.reason })
    case 'roll-back':
      return rolledBack(state, request.reason)
    case 'retry':
      return unparked(state)
    case 'skip':
      return skipped(state, request.step)
    default:
      return state // an unknown request from a newer version
  }
}

function tellParked({ observer, plan, id, parked: tell }: Execution, parked: Parked): void {
  const { step, reason: error, direction } = parked
  observer.event('sagaParked', { saga: plan.name, id, step, error, direction })
  observer.count('sagasParked', { saga: plan.name })
  tell(plan.name, id, step)
}
