/**
 * Stored sagas, commits and choreographies as entries and details.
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
  readonly way: string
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
  const pivot = state?.steps[state.shape?.indexOf('p') ?? -1]
  const rollBack = state !== null && isParkedAtPivot(state) ? (['roll-back'] as const) : []
  return {
    way: 'saga',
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

function describeCommit(stored: StoredCommit): Description {
  const { state, outcome } = stored
  const context = { isOver: outcome !== undefined, parkedAt: state?.parked?.step }
  return {
    way: state?.way ?? 'commit',
    timeline: commitTimeline(
      state ? listBranches(withRegistrations(state, stored.requests).steps) : [],
      context,
      stored.status === 'settled',
    ),
    parkedActions: isBlocked(stored)
      ? ['force']
      : outcome
        ? ['retry', 'skip', 'force']
        : ['retry', 'force'],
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
  return { way: 'choreography', timeline, parkedActions: ['force'], canCancel: false }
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

export function toEntry(stored: StoredDecision): WorkEntry {
  const family = familyOf(stored)
  const view = toTransactionView(stored)
  const { status, atMs } = family.listingOf(stored)
  const { timeline } = family.describe(stored)
  const parkedStep = status === 'parked' && Object(stored.state).parked?.step
  const current =
    timeline.findLast(({ label }) => label === parkedStep) ??
    timeline.findLast((step) => step.status === 'retrying') ??
    timeline.findLast((step) => ['running', 'waiting', 'failed', 'refused'].includes(step.status))
  const at = current && `at ${current.type} ${current.label}`
  const isDiscarded = status === 'discarded'
  const decision = view.status !== 'ended' && view.decision && `decision: ${view.decision}`
  const progress = status === 'committed' ? '' : [decision, at].filter(Boolean).join(', ')
  const summary = isDiscarded ? `was ${view.end?.status}` : progress || undefined
  const error = isDiscarded ? undefined : reasonOf(view)?.split('\n')[0]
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

/** Without the input, which may be in a record of its own. */
export function toDetail(stored: StoredDecision): Omit<WorkDetail, 'values'> {
  const family = familyOf(stored)
  const entry = toEntry(stored)
  const { way: protocol, timeline, parkedActions, canCancel, canForce } = family.describe(stored)
  const { status, atMs } = entry
  const { epoch, owner } = stored
  const { version, startedAtMs, traceparent, parked, steps = [] } = Object(stored.state)
  const view = toTransactionView(stored)
  const reason = status === 'discarded' ? discardedNote : reasonOf(view)
  const hasEnded = status !== 'running' && status !== 'parked'
  const { decision } = view
  const failure = hasEnded ? undefined : progressOf(stored)?.failure
  const facts: (WorkFact | false)[] = [
    { label: 'Kind', text: version === undefined ? protocol : `${protocol}, version ${version}` },
    decision !== undefined && { label: 'Decision', text: decision },
    failure !== undefined && {
      label: 'Failing step',
      text: `${failure.step}, attempt ${failure.attempts}`,
    },
    ...Object.entries(view.tags ?? {}).map(([name, text]) => ({ label: `Tag ${name}`, text })),
    startedAtMs !== undefined && { label: 'Started', atMs: startedAtMs },
    status !== 'running' && atMs !== undefined && { label: hasEnded ? 'Ended' : 'Parked', atMs },
    hasEnded &&
      atMs !== undefined &&
      startedAtMs !== undefined && { label: 'Duration', durationMs: atMs - startedAtMs },
    owner !== undefined && { label: 'Running in', text: owner },
    // The first owner has epoch 1. A later one may be the same process, after a backoff or a retry.
    epoch > 1 &&
      protocol !== 'choreography' && {
        label: 'Resumed',
        text: epoch === 2 ? 'once' : `${epoch - 1} times`,
      },
    typeof traceparent === 'string' && { label: 'Trace', traceId: traceparent.split('-')[1] },
  ]
  const inDoubt = (steps as readonly { name: string; status: string; doubt?: boolean }[]).filter(
    (step) => step.doubt && ['failed', 'waiting'].includes(step.status),
  )
  const notes = [
    ...(reason === undefined ? [] : [`${reasonLabels[status]}: ${reason}`]),
    ...inDoubt.map(({ name }) => `An attempt of "${name}" may have taken effect.`),
    ...listRequested(stored).map(
      (kind) =>
        `A ${kind} is requested. A process that defines this transaction has yet to carry it out.`,
    ),
  ]
  const runningActions: WorkAction[] = canForce ? ['force'] : canCancel ? ['cancel'] : []
  const mayDiscard = stored.status === 'settled' && status !== 'discarded'
  const endedActions: WorkAction[] = mayDiscard ? ['discard'] : []
  const actions = status === 'parked' ? parkedActions : hasEnded ? endedActions : runningActions
  const parkedStep = actions.includes('skip') ? parked?.step : undefined
  return {
    ...entry,
    actions,
    parkedStep,
    transaction: { ...view, ...(failure && { failure }) },
    facts: facts.filter((fact) => fact !== false),
    timeline,
    notes,
  }
}

const discardedNote = 'only its outcome is kept, so that its id cannot run again.'

const reasonLabels: Readonly<Record<string, string>> = {
  running: 'Last error',
  parked: 'Parked',
  'rolled-back': 'Rolled back',
  mixed: 'Ended with partial effects',
  discarded: 'Discarded',
}
