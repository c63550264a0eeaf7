/**
 * Stored sagas, commits and choreographies as entries and details. Each of the three families reduces its own state to a
 * `Description`, and `toEntry` and `toDetail` are the same for all.
 */

import type { End } from '../../../../core/ports/durable.ts'
import type { Decision } from '../../../../core/primitives/decision/types.ts'
import {
  type ChoreographyState,
  choreographyListing,
  choreographyPrefix,
  toChoreographyView,
} from '../../../../features/transactions/choreography/watchdog.ts'
import {
  commitListing,
  commitPrefix,
  isBlocked,
  listBranches,
  type StoredCommit,
  withRegistrations,
} from '../../../../features/transactions/coordinator/state.ts'
import {
  type TransactionView,
  toTransactionView,
} from '../../../../features/transactions/find-transactions/find-transactions.ts'
import { progressOf } from '../../../../features/transactions/find-transactions/progress.ts'
import { isDeferred } from '../../../../features/transactions/saga/progress/partial-results.ts'
import { parkedOf } from '../../../../features/transactions/saga/state.ts'
import { isParkedAtPivot } from '../../../../features/transactions/saga/transitions.ts'
import {
  listSteps,
  type StoredSaga,
  sagaListing,
  sagaPrefix,
} from '../../../../features/transactions/saga/view.ts'
import type { DecisionFamily } from '../decisions/entries.ts'
import type { WorkAction, WorkDetail, WorkEntry, WorkFact, WorkStep } from '../types.ts'
import { commitTimeline, sagaTimeline } from './timeline.ts'

type StoredDecision = Decision<never, never>

interface Description {
  readonly protocol: string
  readonly timeline: readonly WorkStep[]
  /** The actions that are allowed while it is parked. */
  readonly parkedActions: readonly WorkAction[]
  readonly canCancel: boolean
  /** Whether it can be forced while it is running. */
  readonly canForce?: boolean
}

interface TransactionFamily extends DecisionFamily {
  describe(stored: StoredDecision): Description
}

function describeSaga({ state, epoch, outcome }: StoredSaga): Description {
  const parked = parkedOf(state, epoch)
  const isOver = outcome !== undefined || state?.direction === 'back'
  // The shape has a letter for each step, and `p` marks the pivot.
  const pivot = state?.steps[state.shape?.indexOf('p') ?? -1]
  const rollBack = state !== null && isParkedAtPivot(state) ? (['roll-back'] as const) : []
  return {
    protocol: 'saga',
    timeline: sagaTimeline(listSteps(state?.steps ?? []), {
      isOver,
      parkedAt: parked?.step,
      cause: state?.cause,
    }),
    // With a changed definition no executor acts on a request.
    parkedActions: parked === state?.parked ? ['retry', 'skip', ...rollBack, 'force'] : ['force'],
    canCancel: !isOver && (pivot?.attempts ?? 0) === 0,
    canForce: state !== null && isDeferred(state),
  }
}

function parkedActionsOfCommit(stored: StoredCommit): readonly WorkAction[] {
  if (isBlocked(stored)) return ['force']
  return stored.outcome ? ['retry', 'skip', 'force'] : ['retry', 'force']
}

function describeCommit(stored: StoredCommit): Description {
  const { state, outcome } = stored
  const context = { isOver: outcome !== undefined, parkedAt: state?.parked?.step }
  return {
    protocol: state?.way ?? 'commit',
    timeline: commitTimeline(
      state ? listBranches(withRegistrations(state, stored.requests).steps) : [],
      context,
      stored.status === 'settled',
    ),
    parkedActions: parkedActionsOfCommit(stored),
    canCancel: outcome === undefined && state?.arbiter === undefined && !state?.isVoteOver,
    canForce: state?.isDeferred === true,
  }
}

function describeChoreography(stored: Decision<ChoreographyState, End>): Description {
  const timeline = toChoreographyView(stored).steps.map(({ name, endedAtMs, error }) => ({
    type: 'event',
    label: name,
    endedAtMs,
    status: error === undefined ? 'received' : 'failed',
    attemptList: error === undefined ? [] : [{ status: 'failed', error }],
  }))
  return { protocol: 'choreography', timeline, parkedActions: ['force'], canCancel: false }
}

export const transactionFamilies: readonly TransactionFamily[] = [
  {
    prefix: sagaPrefix,
    listingOf: sagaListing,
    describe: describeSaga,
  },
  {
    prefix: commitPrefix,
    listingOf: commitListing,
    describe: describeCommit,
  },
  {
    prefix: choreographyPrefix,
    listingOf: choreographyListing,
    describe: describeChoreography,
  },
]

const familyOf = ({ key }: StoredDecision): TransactionFamily =>
  transactionFamilies.find(({ prefix }) => key.startsWith(prefix)) as TransactionFamily

function reasonOf({ end, reason, steps }: TransactionView): string | undefined {
  if (end !== undefined) return end.status === 'committed' ? undefined : end.reason
  return reason ?? steps.findLast(({ error }) => error !== undefined)?.error
}

const operatorRequests = ['cancel', 'retry', 'skip', 'roll-back', 'force']

/** Other requests are registrations of branches, and events of a choreography. */
function listRequested({ requests }: StoredDecision): string[] {
  const kinds = new Set(requests.map(({ body }) => Object(body).kind))
  return operatorRequests.filter((kind) => kinds.has(kind))
}

function flagsOf(stored: StoredDecision): string[] {
  const isForced = Object(stored.outcome).outcome?.status === 'forced'
  return isForced ? ['forced'] : listRequested(stored).map((kind) => `${kind}-requested`)
}

/** The step that best explains where a transaction is, or why it has rolled back. */
function findCurrentStep(timeline: readonly WorkStep[], parkedStep?: string): WorkStep | undefined {
  return (
    timeline.findLast(({ label }) => label === parkedStep) ??
    timeline.findLast(({ status }) => status === 'retrying') ??
    timeline.findLast(({ status }) => ['running', 'waiting', 'failed', 'refused'].includes(status))
  )
}

function summarize(status: string, view: TransactionView, current?: WorkStep): string | undefined {
  if (status === 'discarded') return `was ${view.end?.status}`
  if (status === 'committed') return undefined
  const parts: string[] = []
  if (view.status !== 'ended' && view.decision) parts.push(`decision: ${view.decision}`)
  if (current !== undefined) parts.push(`at ${current.type} ${current.label}`)
  return parts.join(', ') || undefined
}

export function toEntry(stored: StoredDecision): WorkEntry {
  const family = familyOf(stored)
  const view = toTransactionView(stored)
  const { status, atMs } = family.listingOf(stored)
  const { timeline } = family.describe(stored)
  const parkedStep = status === 'parked' ? Object(stored.state).parked?.step : undefined
  const summary = summarize(status, view, findCurrentStep(timeline, parkedStep))
  const error = status === 'discarded' ? undefined : reasonOf(view)?.split('\n')[0]
  return {
    kind: 'saga',
    name: view.name,
    id: view.id,
    status,
    revision: `${status}@${Math.floor(atMs)}`,
    flags: flagsOf(stored),
    tags: view.tags,
    atMs: atMs || undefined,
    summary,
    error,
  }
}

const hasEnded = ({ status }: WorkEntry): boolean => status !== 'running' && status !== 'parked'

/** Without the input, which may be in a record of its own. */
export function toDetail(stored: StoredDecision): Omit<WorkDetail, 'values'> {
  const entry = toEntry(stored)
  const description = familyOf(stored).describe(stored)
  const failure = hasEnded(entry) ? undefined : progressOf(stored)?.failure
  const view = toTransactionView(stored)
  const transaction = { ...view, ...(failure && { failure }) }
  const actions = allowedActions(stored, entry, description)
  return {
    ...entry,
    actions,
    parkedStep: actions.includes('skip') ? Object(stored.state).parked?.step : undefined,
    transaction,
    facts: [
      ...progressFacts(stored, description, view, failure),
      ...executionFacts(stored, description, entry),
    ],
    timeline: description.timeline,
    notes: listNotes(stored, entry, view),
  }
}

function allowedActions(
  stored: StoredDecision,
  { status }: WorkEntry,
  { parkedActions, canCancel, canForce }: Description,
): readonly WorkAction[] {
  if (status === 'parked') return parkedActions
  if (status === 'running') {
    if (canForce) return ['force']
    return canCancel ? ['cancel'] : []
  }
  const mayDiscard = stored.status === 'settled' && status !== 'discarded'
  return mayDiscard ? ['discard'] : []
}

function progressFacts(
  stored: StoredDecision,
  { protocol }: Description,
  { decision, tags = {} }: TransactionView,
  failure: { readonly step: string; readonly attempts: number } | undefined,
): WorkFact[] {
  const { version } = Object(stored.state)
  const kind = version === undefined ? protocol : `${protocol}, version ${version}`
  const facts: WorkFact[] = [{ label: 'Kind', text: kind }]
  if (decision !== undefined) facts.push({ label: 'Decision', text: decision })
  if (failure !== undefined)
    facts.push({ label: 'Failing step', text: `${failure.step}, attempt ${failure.attempts}` })
  for (const [name, text] of Object.entries(tags)) facts.push({ label: `Tag ${name}`, text })
  return facts
}

/** When and where it has run. */
function executionFacts(
  { state, epoch, owner }: StoredDecision,
  { protocol }: Description,
  entry: WorkEntry,
): WorkFact[] {
  const { startedAtMs, traceparent } = Object(state)
  const { status, atMs } = entry
  const facts: WorkFact[] = []
  if (startedAtMs !== undefined) facts.push({ label: 'Started', atMs: startedAtMs })
  if (status === 'parked' && atMs !== undefined) facts.push({ label: 'Parked', atMs })
  if (hasEnded(entry) && atMs !== undefined) {
    facts.push({ label: 'Ended', atMs })
    if (startedAtMs !== undefined) facts.push({ label: 'Duration', durationMs: atMs - startedAtMs })
  }
  if (owner !== undefined) facts.push({ label: 'Running in', text: owner })
  // The first owner has epoch 1. A later one may be the same process, after a backoff or a retry.
  if (epoch > 1 && protocol !== 'choreography')
    facts.push({ label: 'Resumed', text: epoch === 2 ? 'once' : `${epoch - 1} times` })
  if (typeof traceparent === 'string')
    facts.push({ label: 'Trace', traceId: traceparent.split('-')[1] })
  return facts
}

function listNotes(stored: StoredDecision, { status }: WorkEntry, view: TransactionView): string[] {
  const notes: string[] = []
  const reason = status === 'discarded' ? discardedNote : reasonOf(view)
  if (reason !== undefined) notes.push(`${reasonLabels[status]}: ${reason}`)
  const steps: readonly { name: string; status: string; doubt?: boolean }[] =
    Object(stored.state).steps ?? []
  for (const step of steps) {
    const isInDoubt = step.doubt && ['failed', 'waiting'].includes(step.status)
    if (isInDoubt) notes.push(`An attempt of "${step.name}" may have taken effect.`)
  }
  for (const kind of listRequested(stored)) {
    notes.push(
      `A ${kind} is requested. A process that defines this transaction has yet to carry it out.`,
    )
  }
  return notes
}

const discardedNote = 'only its outcome is kept, so that its id cannot run again.'

const reasonLabels: Readonly<Record<string, string>> = {
  running: 'Last error',
  parked: 'Parked',
  'rolled-back': 'Rolled back',
  mixed: 'Ended with partial effects',
  discarded: 'Discarded',
}
