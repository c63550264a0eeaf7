/**
 * Views of a stored saga, for people and programs, and the keys of its record.
 */

import type { DurableView, End } from '../../../core/ports/durable.ts'
import type { Listable } from '../../../core/primitives/decision/status-index/format.ts'
import type { Decision } from '../../../core/primitives/decision/types.ts'
import { jsonOf } from '../../../core/values/json/embedded.ts'
import { isDiscarded, parkedSince, type TransactionListing } from '../host/listing.ts'
import { type ResultReader, toStepView } from '../steps/step-record.ts'
import {
  collectResults,
  parkedOf,
  type RollbackCause,
  type SagaEnd,
  type SagaOwnership,
  type SagaState,
  type StepState,
  type StoredOutcome,
} from './state.ts'
import { isInFlight, isPending, mayHaveEffect, nextBatch } from './transitions.ts'

export const sagaPrefix: string = 'saga/'

/** `null` if it was cancelled before it was ever started. */
export type StoredSaga = Decision<SagaState | null, SagaEnd>

export function prefixOf(name: string): string {
  return `${sagaPrefix}${name}/`
}

/** Names contain no slash, so the second slash of a key separates the name from the id. */
export function keyOf(name: string, id: string): string {
  return prefixOf(name) + id
}

export function idOf(key: string): string {
  return key.slice(key.indexOf('/', sagaPrefix.length) + 1)
}

export function nameOf(key: string): string {
  return key.slice(sagaPrefix.length, key.indexOf('/', sagaPrefix.length))
}

/** Lists the items of an `each` step in its place. Those of the current batch have the status of the step. */
export function listSteps(steps: readonly StepState[]): readonly StepState[] {
  return steps.flatMap((step) => {
    const { items, address, status } = step
    if (!items?.length) return step
    const batch = new Set(isInFlight(step) ? nextBatch(step) : [])
    return items.map((item, index) => ({
      ...item,
      ...(address && { address }),
      ...(batch.has(index) && { status }),
    }))
  })
}

/** Set once an unfinished saga can only end one way. */
export function sagaDecision({
  direction,
  shape,
  steps,
}: SagaState): DurableView<never>['decision'] {
  if (direction === 'back') return 'rolled-back'
  const pivot = steps[shape?.indexOf('p') ?? -1]
  return pivot?.status === 'done' || pivot?.status === 'skipped' ? 'committed' : undefined
}

/** The steps that have yet to run or be compensated. */
export function pendingSteps({ direction, shape, steps }: SagaState): string[] {
  const namesOf = (pending: readonly StepState[]) => pending.map(({ name }) => name)
  if (direction === 'forward') return namesOf(listSteps(steps).filter(isPending))
  const compensated = listSteps(steps.filter((_, index) => (shape?.[index] ?? 'c') === 'c'))
  return namesOf(compensated.filter((step) => step.status === 'running' || mayHaveEffect(step)))
}

export function toDurableView(
  { key, epoch, state, outcome }: StoredSaga,
  read: ResultReader = jsonOf,
): DurableView<End<unknown>> {
  const common = {
    name: nameOf(key),
    id: idOf(key),
    ...(state?.tags && { tags: state.tags }),
    steps: listSteps(state?.steps ?? []).map(toStepView),
  }
  if (outcome !== undefined)
    return { ...common, status: 'ended', end: toEnd(state, outcome.outcome, read) }
  const decision = state && sagaDecision(state)
  const open = { ...common, ...(decision && { decision }) }
  const parked = parkedOf(state, epoch)
  return parked
    ? { ...open, status: 'parked', reason: parked.reason }
    : { ...open, status: 'running' }
}

/** Converts an outcome to the result type that all kinds of transaction share. */
export function toEnd(
  state: SagaState | null,
  outcome: StoredOutcome,
  read: ResultReader,
): End<unknown> {
  switch (outcome.status) {
    case 'completed':
      return { status: 'committed', results: state ? collectResults(state, read) : {} }
    case 'compensated':
      return { status: 'rolled-back', reason: describeCause(outcome.cause) }
    case 'cancelled':
      return { status: 'rolled-back', reason: outcome.reason }
    case 'forced':
      return { status: 'mixed', reason: outcome.reason }
  }
}

const listedEnds = {
  completed: 'committed',
  compensated: 'rolled-back',
  cancelled: 'rolled-back',
  forced: 'mixed',
} as const

export function sagaListing({
  state,
  epoch,
  outcome,
}: Listable<SagaState | null, SagaEnd>): TransactionListing {
  if (outcome !== undefined) {
    const status = isDiscarded({ outcome }) ? 'discarded' : listedEnds[outcome.outcome.status]
    return { status, atMs: outcome.endedAtMs }
  }
  const parked = parkedOf(state, epoch)
  return parked ? parkedSince(parked.sinceMs) : { status: 'running', atMs: state?.startedAtMs ?? 0 }
}

function describeCause(cause: RollbackCause): string {
  switch (cause.kind) {
    case 'failed':
      return `step "${cause.step}" failed: ${cause.error.message}`
    case 'timeout':
      return `not decided within ${cause.afterMs} ms`
    default:
      return cause.reason
  }
}

/** A running saga in the node's snapshot. */
export function toSnapshotEntry({ key, epoch, state, outcome }: SagaOwnership): object {
  const openStatus = parkedOf(state, epoch) ? 'parked' : state.direction
  return {
    name: state.saga,
    id: idOf(key),
    version: state.version,
    status: outcome?.outcome.status ?? openStatus,
    steps: listSteps(state.steps).map(({ name, status }) => ({ name, status })),
  }
}
