/**
 * How far an unfinished saga, commit or choreography has come, from its stored state.
 */
import type { End } from '../../../core/ports/durable.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type {
  Progress,
  WatchedFamily,
} from '../../../core/primitives/decision/attention/attention.ts'
import { publishOpenDecisions } from '../../../core/primitives/decision/attention/gauges.ts'
import type { Decision } from '../../../core/primitives/decision/types.ts'
import { type ChoreographyState, choreographyPrefix } from '../choreography/watchdog.ts'
import {
  type BranchState,
  commitListing,
  commitPrefix,
  listBranches,
  type StoredCommit,
} from '../coordinator/state.ts'
import type { StepState } from '../saga/state.ts'
import { listSteps, type StoredSaga, sagaDecision, sagaListing, sagaPrefix } from '../saga/view.ts'

type Timed = Pick<StepState, 'startedAtMs' | 'endedAtMs' | 'undoStartedAtMs' | 'undoEndedAtMs'>

const lastActiveMs = (startedAtMs: number, steps: readonly Timed[]): number =>
  steps.reduce(
    (latestMs, { startedAtMs = 0, endedAtMs = 0, undoStartedAtMs = 0, undoEndedAtMs = 0 }) =>
      Math.max(latestMs, startedAtMs, endedAtMs, undoStartedAtMs, undoEndedAtMs),
    startedAtMs,
  )

/** A step keeps its forward error until the first attempt of its compensation has ended. */
export const isFailingStep = ({ status, error, undoEndedAtMs }: StepState): boolean =>
  error !== undefined &&
  (status === 'undoing'
    ? undoEndedAtMs !== undefined
    : status === 'waiting' || status === 'running')

/** Before its first attempt of the second phase, a branch has the error of its vote. */
export const isFailingBranch = ({ doubt, error, attempts }: BranchState): boolean =>
  doubt === true && error !== undefined && attempts > 0

function sagaProgress(stored: StoredSaga): Progress {
  const { state } = stored
  const isParked = sagaListing(stored).status === 'parked'
  if (state === null) return { isParked, activeAtMs: 0 }
  const { version, startedAtMs, direction } = state
  const steps = listSteps(state.steps)
  const isBack = direction === 'back'
  const failing = steps.findLast(
    (step) => isFailingStep(step) && isBack === (step.status === 'undoing'),
  )
  return {
    isParked,
    version,
    sinceMs: startedAtMs,
    activeAtMs: lastActiveMs(startedAtMs, steps),
    decision: sagaDecision(state),
    failure: failing?.error && {
      step: failing.name,
      attempts: failing.undoAttempts ?? failing.attempts,
      error: failing.error.message,
    },
  }
}

function commitProgress(stored: StoredCommit): Progress {
  const { state, outcome } = stored
  const common = { isParked: commitListing(stored).status === 'parked', decision: outcome?.status }
  if (state === null) return { ...common, activeAtMs: 0 }
  const { version, startedAtMs, failures = 0 } = state
  const steps = listBranches(state.steps)
  // Without a decision, only the database that holds it can fail repeatedly.
  const failing = outcome
    ? steps.find(isFailingBranch)
    : steps.findLast(({ error }) => failures > 0 && error)
  return {
    ...common,
    version,
    sinceMs: startedAtMs,
    activeAtMs: lastActiveMs(startedAtMs, steps),
    failure: failing?.error && {
      step: failing.name,
      attempts: failing.attempts || failures,
      error: failing.error.message,
    },
  }
}

/** It waits for events until its deadline, and is then parked. */
function choreographyProgress({ state }: Decision<ChoreographyState, End>): Progress {
  const { parked, deadlineMs } = state
  return { isParked: parked !== undefined, sinceMs: deadlineMs, activeAtMs: deadlineMs }
}

export const watchedTransactions: readonly WatchedFamily[] = [
  { prefix: sagaPrefix, progressOf: sagaProgress },
  { prefix: commitPrefix, progressOf: commitProgress },
  { prefix: choreographyPrefix, progressOf: choreographyProgress },
]

/** Call it only for a transaction that has not ended. */
export const progressOf = (stored: Decision<never, never>): Progress | undefined =>
  watchedTransactions.find(({ prefix }) => stored.key.startsWith(prefix))?.progressOf(stored)

/** A process that runs any kind of transaction reports those of all kinds. */
export const publishOpenTransactions = (node: HoldfastNode): void =>
  publishOpenDecisions(node, 'transactions', watchedTransactions)
