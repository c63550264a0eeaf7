/**
 * A flow call that the workflow function has made.
 */
import type { Database, Isolation } from '../../../ports/transaction.ts'
import type { Backoff } from '../../../runtime/backoff.ts'
import type { Continuation } from '../../../runtime/lifecycle/continuation.ts'
import type { Target } from '../../core/internal-types.ts'
import type { BeginOptions } from '../../core/types.ts'
import type { WorkflowStepContext } from '../flow-contract.ts'
import type { CallRecord } from './call-record.ts'
import type { CallKind } from './entries.ts'

/** The arguments of a call. */
export interface CallPlan {
  readonly signal?: AbortSignal | undefined
  readonly work?: (context: WorkflowStepContext) => unknown
  readonly transaction?: {
    readonly database: Database<unknown>
    readonly isolation: Isolation | undefined
    readonly work: (tx: unknown, context: WorkflowStepContext) => unknown
  }
  readonly compensate?: ((result: unknown, context: WorkflowStepContext) => unknown) | undefined
  readonly isPivot?: boolean
  readonly attemptsMax?: number | undefined
  readonly backoff?: Backoff
  readonly timeoutMs?: number | undefined
  /** The step is one call of Holdfast, so the outcome of its error is that of the whole attempt. */
  readonly isSignal?: boolean
  /** Of a sleep, or until a wait times out. */
  readonly durationMs?: number | undefined
  /** Of a wait: it takes the oldest message of these. See `inboxOf`. */
  readonly inboxes?: readonly string[]
  readonly child?: {
    readonly target: Target
    /** Encoded. */
    readonly input: string
    readonly options: BeginOptions
    readonly isDetached: boolean
  }
  /** Of a child: `flow.begin` has made it, so the function need not await it. */
  readonly hasHandle?: boolean
  /** Of a `begin` call: the key of its `child` call. */
  readonly childKey?: string
  /** What the function gets, if that is not just the stored result. */
  readonly resultOf?: (record: CallRecord) => unknown
}

export interface Call {
  readonly key: string
  readonly kind: CallKind
  readonly name: string
  plan: CallPlan
  /** `settled`: the function has got its result or error. */
  state: 'pending' | 'settled' | 'aborted'
  /** Enters the async context in which the function made the call. Only for calls that run user code. */
  inContext: Continuation | undefined
  resolve(value: unknown): void
  reject(error: unknown): void
  unlisten: (() => void) | undefined
}

const noPlan: CallPlan = {}
const ignore = (): void => {}

/** Gives the function its result. The call lasts as long as the execution, so it lets go of the result and of code that will not run again. */
export function resolveCall(call: Call, result: unknown): void {
  call.resolve(result)
  call.resolve = call.reject = ignore
  if (call.kind !== 'step' || call.plan.compensate !== undefined || call.plan.isPivot) return
  call.plan = noPlan
  call.inContext = undefined
}

export type FunctionEnd =
  | { readonly kind: 'returned'; readonly result: unknown }
  | { readonly kind: 'threw'; readonly error: unknown }
  | { readonly kind: 'continued'; readonly input: unknown }
