/**
 * The watchdog of a choreography: one decision for each id. Events reach it as requests, and it becomes due at its
 * timeout. It never guesses an end: what is overdue is parked until an event or an operator ends it.
 */

import type { DurableView, End } from '../../../core/ports/durable.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Listable } from '../../../core/primitives/decision/status-index/format.ts'
import type { Decision, Ownership } from '../../../core/primitives/decision/types.ts'
import { clampRemainingMs } from '../../../core/runtime/clock-skew.ts'
import type { Deadlines } from '../../../core/runtime/lifecycle/deadlines.ts'
import { isDiscarded, parkedSince, type TransactionListing } from '../host/listing.ts'
import { attemptStep, discardResult } from '../saga/step-attempt.ts'
import { stepErrorFields } from '../steps/step-record.ts'
import type { BehindMs } from './backlog.ts'

export const choreographyPrefix: string = 'choreography/'

export interface SeenEvent {
  /** The message id. */
  readonly id: string
  readonly step: string
  readonly atMs: number
  readonly end?: 'committed' | 'rolled-back'
}

export interface ChoreographyState {
  readonly format: 1
  readonly name: string
  readonly id: string
  /** Wall time: `timeoutMs` after the first event was seen. */
  readonly deadlineMs: number
  /** The latest events, up to `eventsMax`. */
  readonly events: readonly SeenEvent[]
  /** Set once the transaction is overdue. */
  readonly parked?: { readonly isHandled: boolean; readonly error?: string }
}

export interface Watchdog {
  readonly node: HoldfastNode
  readonly deadlines: Deadlines
  readonly behindMs: BehindMs
  readonly timeoutMs: number
  readonly overdue: (id: string, context: { readonly signal: AbortSignal }) => unknown
}

const eventsMax = 100
const overdueTimeoutMs = 30_000
const overdueRetryMs = 10_000
const backlogRecheckMs = 5_000

/**
 * One turn of the owner. It applies the new events, and then does the first of these that fits: settle if an event is
 * an end, wait until the deadline, wait while consumers have a backlog that may hold the missing event, or park the
 * transaction and call `overdue` until that succeeds.
 */
export async function runWatchdog(
  watchdog: Watchdog,
  ownership: Ownership<ChoreographyState, End>,
): Promise<void> {
  const { node } = watchdog
  const { clock } = node.runtime
  const handledRequestIds = ownership.requests.map(({ id }) => id)
  const state = withEvents(ownership.state, ownership.requests)
  const { name, id, events, parked } = state
  const last = events.find(({ end }) => end !== undefined)
  if (last !== undefined) {
    const end: End =
      last.end === 'committed'
        ? { status: 'committed', results: undefined }
        : { status: 'rolled-back', reason: last.step }
    await ownership.settle(end, state)
    return
  }
  /** Stores the state and releases it, until the next event or until `dueInMs` is over. */
  const release = (next: ChoreographyState, dueInMs?: number) =>
    ownership.giveUp({
      state: next,
      answered: handledRequestIds,
      ...(dueInMs !== undefined && { dueInMs }),
    })
  if (parked?.isHandled) return release(state)
  if (parked === undefined) {
    const remainingMs = clampRemainingMs(state.deadlineMs - clock.wallMs(), watchdog.timeoutMs)
    if (remainingMs > 0) return release(state, remainingMs)
    const behindMs = await watchdog.behindMs(state.deadlineMs)
    if (behindMs > 0)
      return release(state, Math.ceil(Math.min(backlogRecheckMs, 200 + behindMs / 10)))
    // The write picks up any events that have arrived since this check began.
    await ownership.save(state, handledRequestIds)
    if (ownership.requests.length > 0) return runWatchdog(watchdog, ownership)
    await ownership.save({ ...state, parked: { isHandled: false } }, handledRequestIds)
  }
  // The timeout is reported at least once. A crash can repeat it.
  if (parked?.error === undefined) {
    node.observer.event('choreographyTimedOut', { choreography: name, id })
    node.emit('transactionParked', { name, id, step: events.at(-1)?.step ?? '' })
  }
  const ending = await callOverdue(watchdog, ownership, id)
  if (ending.kind === 'done') return release({ ...state, parked: { isHandled: true } })
  const reason = ending.kind === 'refused' ? ending.reason : ending.kind
  const error = ending.kind === 'failed' ? ending.error.message : reason
  const unhandled = { ...state, parked: { isHandled: false, error } }
  // An attempt that a stop has cut short is no failure, and the next owner repeats it at once.
  if (ending.kind === 'cut') return release(unhandled, 0)
  const fields = ending.kind === 'failed' ? stepErrorFields(ending.error) : { error }
  node.observer.event('transactionStepFailed', { name, id, step: 'overdue', ...fields })
  await release(unhandled, overdueRetryMs)
}

function callOverdue(
  { node, deadlines, overdue }: Watchdog,
  ownership: Ownership<ChoreographyState, End>,
  id: string,
) {
  const { clock } = node.runtime
  return attemptStep(async ({ signal }) => discardResult(await overdue(id, { signal })), {
    clock,
    deadlines,
    ownership,
    timeoutMs: overdueTimeoutMs,
    isCancelled: () => false,
  })
}

function withEvents(
  state: ChoreographyState,
  requests: Decision<ChoreographyState, End>['requests'],
): ChoreographyState {
  const fresh = requests
    .map(({ body }) => body as SeenEvent | null)
    .filter((event): event is SeenEvent => event?.atMs !== undefined)
    .filter((event) => !state.events.some(({ id }) => id === event.id))
  return { ...state, events: [...state.events, ...fresh].slice(-eventsMax) }
}

export function toChoreographyView({
  state,
  requests,
  outcome,
}: Decision<ChoreographyState, End>): DurableView<End> {
  const { name, id, events, parked } = withEvents(state, requests)
  const steps: DurableView<End>['steps'][number][] = events.map(({ step, atMs }) => ({
    name: step,
    status: 'done',
    attempts: 1,
    endedAtMs: atMs,
  }))
  if (parked?.error !== undefined)
    steps.push({ name: 'overdue', status: 'failed', attempts: 1, error: parked.error })
  if (outcome !== undefined) return { name, id, status: 'ended', steps, end: outcome }
  return { name, id, status: parked ? 'parked' : 'running', steps }
}

export function choreographyListing({
  state,
  outcome,
}: Listable<ChoreographyState, End>): TransactionListing {
  const { events, parked, deadlineMs } = state
  if (outcome !== undefined) {
    const status = isDiscarded({ outcome }) ? 'discarded' : outcome.status
    return { status, atMs: events.at(-1)?.atMs ?? deadlineMs }
  }
  return parked
    ? parkedSince(deadlineMs)
    : { status: 'running', atMs: events[0]?.atMs ?? deadlineMs }
}
