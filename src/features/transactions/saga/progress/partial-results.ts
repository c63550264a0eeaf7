/**
 * Transitions for calls that advance a step without deciding it: a derived input, a response "in progress", a batch of items.
 */
import type { PlannedStep } from '../definition.ts'
import { type SagaState, type StepState, withStep } from '../state.ts'
import { isPending, mayHaveEffect, startRollback, withoutFailures } from '../transitions.ts'

/** Each batch rewrites the record. More batches would repeat fewer items after a crash. */
const batchesMax = 16

export type Derived = Pick<StepState, 'input' | 'items' | 'batchSize'>

/** @param value the input or the items, in their stored form. */
export function toDerived({ name, each }: PlannedStep, value: unknown): Derived {
  if (each === undefined) return { input: value }
  const items = (value as unknown[]).map(
    (input, index): StepState => ({
      name: `${name}/${index}`,
      status: 'waiting',
      attempts: 0,
      input,
    }),
  )
  const rounds = Math.ceil(items.length / batchesMax / each.concurrency)
  return { items, batchSize: rounds * each.concurrency }
}

/** Deriving does not count as an attempt. */
export function recordDerived(state: SagaState, index: number, derived: Derived): SagaState {
  return withStep(state, index, ({ error: _, ...step }) => ({
    ...withoutFailures(step),
    ...derived,
    status: derived.items?.length === 0 ? 'done' : 'waiting',
    attempts: step.attempts - 1,
  }))
}

/** A pivot in progress cannot be cancelled, but is not in doubt: a later refusal is the result of the same work. */
export function recordOngoing(state: SagaState, index: number, isPivot: boolean): SagaState {
  return withStep(state, index, (before) => {
    const step = { ...before, ongoing: (before.ongoing ?? 0) + 1 }
    if (step.status === 'undoing') return { ...step, undoEnded: step.undoAttempts ?? 0 }
    return isPivot ? { ...step, status: 'waiting' } : { ...step, status: 'waiting', doubt: true }
  })
}

/** Whether a call that must succeed is in progress at its service. That never parks the saga, and `cancel` cannot end it. */
export function isDeferred({ steps, direction, shape = '' }: SagaState): boolean {
  return steps.some((step, index) => {
    const ongoing = (step.items ?? [step]).filter((call) => call.ongoing)
    if (direction === 'back')
      return ongoing.some(
        ({ status, undoEnded }) => status === 'undoing' && undoEnded !== undefined,
      )
    const mustSucceed = shape[index] === 'p' || shape[index] === 'r'
    return mustSucceed && ongoing.some(isPending)
  })
}

/** @param after the state after the batch, with the items as its steps. */
export function recordBatch(before: SagaState, index: number, after: SagaState): SagaState {
  const { steps: items, cause, parked } = after
  let state = withStep(before, index, (earlier) => {
    const step = { ...withoutFailures(earlier), items }
    if (step.status !== 'undoing')
      return { ...step, status: items.some(isPending) ? 'waiting' : 'done' }
    const status = items.some(mayHaveEffect) ? 'undoing' : 'undone'
    return { ...step, status, undoEnded: step.undoAttempts ?? 0 }
  })
  if (cause) state = startRollback(state, cause)
  return parked ? { ...state, parked } : state
}
