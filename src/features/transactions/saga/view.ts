/**
 * Views of a stored saga, for people and programs, and the keys of its record.
 */

import type { Observer } from '../../../core/observability/observer.ts'
import type { DurableView, End } from '../../../core/ports/durable.ts'
import type { DecisionRunner } from '../../../core/primitives/decision/decision-runner.ts'
import type { Listable } from '../../../core/primitives/decision/status-index/format.ts'
import type { Decision } from '../../../core/primitives/decision/types.ts'
import { jsonOf, restoreEmbedded, typesOf } from '../../../core/values/json/embedded.ts'
import { isDiscarded, parkedSince, type TransactionListing } from '../steps/listing.ts'
import type { DefinitionRegistry } from './definition-registry.ts'
import {
  collectResults,
  parkedOf,
  type ResultReader,
  type RollbackCause,
  type SagaEnd,
  type SagaOwnership,
  type SagaState,
  type StepState,
} from './state.ts'
import { isInFlight, nextBatch } from './transitions.ts'
import type { SagaOutcome, SagaView } from './types.ts'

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

/** Accepts a stored decision or a live ownership. */
export function toSagaView(
  saga: Pick<StoredSaga, 'key' | 'epoch' | 'state' | 'owner'> & {
    readonly outcome?: StoredSaga['outcome'] | undefined
  },
): SagaView {
  const { key, epoch, state, owner, outcome: end } = saga
  const parked = parkedOf(state, epoch)
  const fields = state ? viewFields(state, parked) : { name: nameOf(key), version: 0, steps: [] }
  const common = { cursor: key, id: idOf(key), epoch: String(epoch), ...fields }
  if (end !== undefined) {
    return { ...common, status: end.outcome.status, endedAtMs: end.endedAtMs }
  }
  const status = parked ? 'parked' : (state?.direction ?? 'forward')
  return { ...common, status, ...(owner === undefined ? {} : { owner }) }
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

function viewFields(
  { saga: name, version, cause, steps, startedAtMs }: SagaState,
  parked: SagaView['parked'],
) {
  return {
    name,
    version,
    // The history of attempts is for the console's page of one saga, which reads the record.
    steps: listSteps(steps).map(({ failed: _, input: __, rejected: ___, ...step }) =>
      typesOf(step.result) ? { ...step, result: restoreEmbedded(step.result) } : step,
    ),
    startedAtMs,
    ...(cause ? { cause } : {}),
    ...(parked ? { parked } : {}),
  }
}

export function toSagaOutcome<Results>(
  { outcome }: Pick<SagaEnd, 'outcome'>,
  state: SagaState | null,
  read: ResultReader,
): SagaOutcome<Results> {
  if (outcome.status !== 'completed') return outcome
  return { status: 'completed', results: (state ? collectResults(state, read) : {}) as Results }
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

export function toDurableView<Results>(
  saga: StoredSaga,
  read: ResultReader = jsonOf,
): DurableView<End<Results>> {
  const { name, id, status, steps, parked } = toSagaView(saga)
  const stepViews = steps.map(
    ({ name: step, status: stepStatus, attempts, startedAtMs, ...more }) => {
      const endedAtMs = more.undoEndedAtMs ?? more.endedAtMs
      return {
        name: step,
        status: stepStatus,
        attempts,
        ...(more.address === undefined ? {} : { address: more.address }),
        ...(startedAtMs === undefined ? {} : { startedAtMs }),
        ...(endedAtMs === undefined ? {} : { endedAtMs }),
        ...(more.error === undefined ? {} : { error: more.error.message }),
        ...(more.error?.stack === undefined ? {} : { errorStack: more.error.stack }),
      }
    },
  )
  const tags = saga.state?.tags
  const common = { name, id, ...(tags && { tags }), steps: stepViews }
  if (saga.outcome === undefined) {
    const decision = saga.state && sagaDecision(saga.state)
    const open = { ...common, ...(decision && { decision }) }
    if (status !== 'parked' || parked === undefined) return { ...open, status: 'running' }
    return { ...open, status, reason: parked.reason }
  }
  const end = toEnd(toSagaOutcome<Results>(saga.outcome, saga.state, read))
  return { ...common, status: 'ended', end }
}

/** Converts an outcome to the result type that all kinds of transaction share. */
export function toEnd<Results>(outcome: SagaOutcome<Results>): End<Results> {
  switch (outcome.status) {
    case 'completed':
      return { status: 'committed', results: outcome.results }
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

const snapshotMax = 100

/** Publishes the snapshot `sagas`: what this process is running, and what it has passed over. @returns a function that withdraws it. */
export function publishSagaSnapshot(
  observer: Observer,
  runner: DecisionRunner,
  registry: DefinitionRegistry,
): () => void {
  return observer.snapshot('sagas', () => {
    const owned = runner.running().filter(({ key }) => key.startsWith(sagaPrefix))
    const running = owned.slice(0, snapshotMax).map((ownership) => {
      const { name, id, version, status, steps } = toSagaView(ownership as SagaOwnership)
      return {
        name,
        id,
        version,
        status,
        steps: steps.map(({ name, status }) => ({ name, status })),
      }
    })
    return { running, unclaimable: registry.unclaimable() }
  })
}
