/**
 * The state machine of a rollout: what its decision stores, and how measurements and operators move it. Pure.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { shorten } from '../../../core/errors/shorten.ts'
import type { DurableView, End } from '../../../core/ports/durable.ts'
import type { Sample, Samples } from './call-samples.ts'
import {
  type AnalysisRules,
  analyse,
  canarySample,
  estimateHealth,
  type Health,
  type Verdict,
} from './canary-analysis.ts'

export interface RolloutState {
  readonly format: 1
  readonly release: string
  /** As it was defined when it began. Absent in records of 0.3. */
  readonly service?: string
  /** The release before it, once one was seen. */
  readonly present?: string
  /** Random: keeps its measurements apart from all others. */
  readonly token: string
  /** As they were defined when it began. Blue-green begins with 0, to measure the present release. */
  readonly percents: readonly number[]
  readonly step: number
  /** The time in this step since the canary's first call, counted only while a controller was running. */
  readonly elapsedMs: number
  /** An operator has stopped it from advancing. It can still roll back. */
  readonly isHeld: boolean
  /** Why it is still at this step. */
  readonly waiting: Exclude<Verdict, 'failed'> | 'no-process'
  readonly measured?: { readonly next: Health; readonly present: Health } | undefined
  /** The present release in the last step in which it had users. */
  readonly baseline?: Sample
}

export type OperatorRequest =
  | { readonly action: 'hold' | 'resume' }
  /** It names the step that the operator saw, so that two clicks are one step. */
  | { readonly action: 'promote'; readonly step: number }

export interface Observation {
  readonly samples: Samples
  readonly passedMs: number
  /** Whether a process of the new release takes calls. */
  readonly isListed: boolean
  readonly requests: readonly OperatorRequest[]
}

export interface Transition {
  readonly state: RolloutState
  readonly end?: End
}

export const committed: End = { status: 'committed', results: undefined }

export function initialState(
  release: string,
  percents: readonly number[],
  token: string,
): RolloutState {
  const steps = percents.length === 1 ? [0, ...percents] : percents
  const start = { step: 0, elapsedMs: 0, isHeld: false, waiting: 'no-process' } as const
  return { format: 1, release, token, percents: steps, ...start }
}

/** Judges the current step by the latest samples. The rollout then rolls back, stays, advances a step, or commits. */
export function nextTransition(
  rules: AnalysisRules,
  before: RolloutState,
  observation: Observation,
): Transition {
  const { step, percents } = before
  const { next } = observation.samples
  // At 100 % the present release has no users, so the canary is compared with its last sample.
  const present = (percents[step] === 100 && before.baseline) || observation.samples.present
  const elapsedMs = next.calls === 0 ? 0 : Math.round(before.elapsedMs + observation.passedMs)
  const measured = {
    next: estimateHealth(canarySample({ next, present })),
    present: estimateHealth(present),
  }
  const order = observation.requests.findLast(({ action }) => action !== 'promote')
  const isHeld = order === undefined ? before.isHeld : order.action === 'hold'
  // The step of 0 % only measures the present release, and passes once it has enough calls.
  const hasBaseline = percents[step] === 0 && present.calls >= rules.callsMin
  const state = { ...before, elapsedMs, measured, isHeld }
  let verdict: Verdict
  try {
    verdict = hasBaseline ? 'passed' : analyse(rules, { next, present }, elapsedMs)
  } catch (error) {
    // Without a working rule, a broken canary would keep its users.
    return { state, end: { status: 'rolled-back', reason: shorten(errorMessage(error), 1_000) } }
  }
  if (verdict === 'failed') {
    const reason = `at ${percents[step]} % of the users ${before.release} had ${formatHealth(measured.next)}; the present release had ${formatHealth(measured.present)}`
    return { state, end: { status: 'rolled-back', reason } }
  }
  if (!observation.isListed) return { state: { ...state, waiting: 'no-process' } }
  // Old measurements promote nothing: the callers may have lost the store since.
  const isFresh = hasBaseline || measured.next.calls > (before.measured?.next.calls ?? 0)
  const isPromoted = observation.requests.some(
    (request) => request.action === 'promote' && request.step === step,
  )
  const advances = isPromoted || (verdict === 'passed' && isFresh && !isHeld)
  if (!advances) return { state: { ...state, waiting: verdict } }
  if (step === percents.length - 1) return { state, end: committed }
  const start = { elapsedMs: 0, measured: undefined, waiting: 'too-few-calls' } as const
  return { state: { ...state, ...start, step: step + 1, baseline: present } }
}

function formatHealth({ calls, errorShare, p99Ms }: Health): string {
  return `${(errorShare * 100).toFixed(1)} % errors and a p99 of ${p99Ms.toFixed(1)} ms in ${calls} calls`
}

export function stepsOf(
  { percents, step }: RolloutState,
  end: End | undefined,
): DurableView<End>['steps'] {
  function statusOf(index: number) {
    if (index < step) return 'done'
    if (index > step) return 'pending'
    if (end === undefined) return 'running'
    return end.status === 'committed' ? 'done' : 'undone'
  }
  return percents.map((percent, index) => ({
    name: `${percent} %`,
    status: statusOf(index),
    attempts: index <= step ? 1 : 0,
  }))
}
