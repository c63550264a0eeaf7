/**
 * The stored state of a saga: its direction, the progress of each step, and which outcomes are unknown. Operators also see it
 * as the saga's history, so each step keeps its times and its last error.
 */

import type { JobTags } from '../../../core/ports/jobs/stored-job.ts'
import type { Ownership } from '../../../core/primitives/decision/types.ts'
import type { CheckedInput } from '../steps/checked-input.ts'
import type { FailedAttempt, ResultReader, StepError } from '../steps/step-record.ts'

export interface SagaState {
  /** 2 has a `gid`. */
  readonly format: 1 | 2
  /** The global transaction id. */
  readonly gid?: string
  readonly saga: string
  readonly version: number
  readonly tags?: JobTags
  /** Absent if it is large: then it is kept apart, and `inputLength` says how long it is as JSON. */
  readonly input?: unknown
  readonly inputLength?: number
  /** Absent without an input schema, and in records of 0.2: then the schema runs before each call. */
  readonly checked?: CheckedInput
  /** The same for nested sagas, by their whole names. */
  readonly nested?: Readonly<Record<string, CheckedInput>>
  /**
   * A letter for each step: `c` has a compensation, `n` needs none, `p` is the pivot, `r` comes after it. Absent in
   * records of 0.2.
   */
  readonly shape?: string
  /**
   * Its definition was changed without a new version. Not `parked`, so that a process with the original definition
   * goes on by itself. It holds only while `epoch` is that of the record.
   */
  readonly blocked?: ParkedInfo & { readonly epoch: number }
  /** Wall time of the process that opened it. */
  readonly startedAtMs: number
  readonly direction: 'forward' | 'back'
  /** Why the saga is rolling back. Set if and only if `direction` is `back`. */
  readonly cause?: RollbackCause
  readonly steps: readonly StepState[]
  /** Set while the saga is parked, also during its periodic attempts. */
  readonly parked?: ParkedInfo
  /** W3C trace context of the call that began it. Absent if tracing was off, and in older records. */
  readonly traceparent?: string
  readonly tracestate?: string
}

/** Fields with default values are omitted, because the document is rewritten with every step. */
export interface StepState {
  readonly name: string
  readonly status: StepStatus
  /** Attempts begun, crashed ones included; never reset. */
  readonly attempts: number
  /** Attempts that ended in failure, since the last success or operator's retry. */
  readonly failures?: number
  /** Times the executor was lost while the step ran, since then. */
  readonly crashes?: number
  /** An attempt had an unknown outcome: it may have taken effect, or still may. It is never cleared. */
  readonly doubt?: true
  readonly startedAtMs?: number
  readonly endedAtMs?: number
  readonly undoAttempts?: number
  readonly undoStartedAtMs?: number
  readonly undoEndedAtMs?: number
  /** The number of the last attempt of the compensation that ended without finishing it. */
  readonly undoEnded?: number
  /** The target of a remote step. */
  readonly address?: string
  /** How often a remote step or its compensation has responded that it is still in progress. */
  readonly ongoing?: number
  /** Every attempt of a remote step up to `attempt` was rejected, throttled or never sent. It holds only while that is the last one. */
  readonly rejected?: { readonly status: number | undefined; readonly attempt: number }
  /** An item, or the derived input of a remote step. */
  readonly input?: unknown
  /** Marks an `each` step: how many items one intent covers, or 0 before they are computed. */
  readonly batchSize?: number
  /** Their names are `step/<index>`. */
  readonly items?: readonly StepState[]
  readonly result?: unknown
  /** The last failure. */
  readonly error?: StepError
  /** Its last failed attempts, oldest first. They stay after a success. Absent in records of 0.2. */
  readonly failed?: readonly FailedAttempt[]
}

/** A `failed` step is not run again, and is compensated only if it has `doubt`. An operator has resolved a `skipped` one. */
export type StepStatus =
  'waiting' | 'running' | 'done' | 'failed' | 'undoing' | 'undone' | 'skipped'

export type RollbackCause =
  | { readonly kind: 'refused'; readonly step: string; readonly reason: string }
  | { readonly kind: 'failed'; readonly step: string; readonly error: StepError }
  | { readonly kind: 'cancelled'; readonly reason: string }
  | { readonly kind: 'timeout'; readonly afterMs: number }

export interface ParkedInfo {
  readonly step: string
  readonly direction: 'forward' | 'back'
  readonly reason: string
  readonly sinceMs: number
  /** Whether a later attempt may succeed without an operator. Absent in records of 0.4. */
  readonly isTransient?: boolean
  /** The wall time of that attempt. */
  readonly retryAtMs?: number
}

/** How it ended. The tombstone keeps the last state beside it, or none if it was cancelled before it was ever started. */
export interface SagaEnd {
  readonly outcome: StoredOutcome
  /** Wall time of the process that ended it. */
  readonly endedAtMs: number
}

export type StoredOutcome =
  | { readonly status: 'completed' }
  | { readonly status: 'compensated'; readonly cause: RollbackCause }
  /** Cancelled before it was started: a later start does nothing. */
  | { readonly status: 'cancelled'; readonly reason: string }
  /** Ended by an operator, who is responsible for any inconsistency. */
  | { readonly status: 'forced'; readonly reason: string }

export type SagaOwnership = Ownership<SagaState, SagaEnd>

/** A request to the saga's owner. `applyRequest` in `executor.ts` has the effect of each. */
export type SagaRequest =
  | { readonly kind: 'cancel'; readonly reason: string }
  | { readonly kind: 'roll-back'; readonly reason: string }
  | { readonly kind: 'retry' }
  /** Makes the owner release the saga briefly, so that `force` finds no attempt running. */
  | { readonly kind: 'release' }
  | { readonly kind: 'skip'; readonly step: string }

/** Returns why the saga is parked or blocked, if it is. */
export function parkedOf(state: SagaState | null, epoch: number): ParkedInfo | undefined {
  return state?.blocked?.epoch === epoch ? state.blocked : state?.parked
}

export function withStep(
  state: SagaState,
  index: number,
  change: (step: StepState) => StepState,
): SagaState {
  const steps = state.steps.slice()
  const step = steps[index]
  if (step !== undefined) steps[index] = change(step)
  return { ...state, steps }
}

const withResult: readonly StepStatus[] = ['done', 'undoing', 'undone', 'skipped']

/** Returns the results of the steps that have finished. */
export function collectResults({ steps }: SagaState, read: ResultReader): Record<string, unknown> {
  const all: Record<string, unknown> = {}
  for (const [index, step] of steps.entries()) {
    const { name, status, address, items } = step
    if (!withResult.includes(status)) continue
    const absent = address === undefined ? null : undefined
    const resultOf = ({ result = null }: StepState): unknown =>
      result === null ? absent : read(result, name, index)
    setNested(
      all,
      name,
      step.batchSize === undefined ? resultOf(step) : (items ?? []).map(resultOf),
    )
  }
  return all
}

/** The result of `parcel:label`, a step of a nested saga, is `parcel.label`. */
function setNested(into: Record<string, unknown>, name: string, result: unknown): void {
  const colon = name.indexOf(':')
  if (colon === -1) {
    into[name] = result
    return
  }
  const outer = name.slice(0, colon)
  if (!Object.hasOwn(into, outer)) into[outer] = {}
  setNested(into[outer] as Record<string, unknown>, name.slice(colon + 1), result)
}
