/**
 * A flow call that the workflow function has made.
 */
import type { Database, Isolation } from '../../../../core/ports/transaction.ts'
import type { Backoff } from '../../../../core/runtime/backoff.ts'
import type { Continuation } from '../../../../core/runtime/lifecycle/continuation.ts'
import type { Target } from '../../core/internal-types.ts'
import type { BeginOptions } from '../../core/types.ts'
import type { Section } from '../exclusive/sections.ts'
import type { ContinueOptions, WorkflowStepContext } from '../flow-types.ts'
import type { CallRecord } from './call-record.ts'
import { type CallKind, firstTurn, parseCallKey } from './entries.ts'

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
  /** Set for `flow.signal`. That step is a single Holdfast call, so the outcome of its error applies to the whole attempt. */
  readonly isSignal?: boolean
  /** The length of a sleep, or the timeout of a wait. */
  readonly durationMs?: number | undefined
  /** A wait consumes the oldest message in these inboxes. See `inboxOf`. */
  readonly inboxes?: readonly string[]
  readonly child?: {
    readonly target: Target
    /** The child's input, encoded. */
    readonly input: string
    readonly options: BeginOptions
    readonly isDetached: boolean
  }
  /** Set for a child from `flow.begin`, which the function need not await. */
  readonly hasHandle?: boolean
  /** For a `begin` call, the key of its `child` call. */
  readonly childKey?: string
  /** What the function gets, if that is not just the stored result. */
  readonly resultOf?: (record: CallRecord) => unknown
}

export interface Call {
  readonly key: string
  readonly kind: CallKind
  readonly name: string
  /** The turn in which the function made it. */
  readonly turn: number
  /** The innermost `flow.exclusive` whose function made it. */
  readonly section: Section | undefined
  plan: CallPlan
  /** `settled`: the function has got its result or error. */
  state: 'pending' | 'settled' | 'aborted'
  /** Enters the async context in which the function made the call. Only for calls that run user code. */
  inContext: Continuation | undefined
  resolve(value: unknown): void
  reject(error: unknown): void
  unlisten: (() => void) | undefined
}

/** Whether a finished step must run again. Transactions and signals take effect once for each id, so they never do. */
export const mustRepeat = (
  { turn, plan }: Pick<Call, 'turn' | 'plan'>,
  record: CallRecord,
): boolean => turn > (record.repeatsAfter ?? Infinity) && plan.work !== undefined && !plan.isPivot

const noPlan: CallPlan = {}
const ignore = (): void => {}

/** The function has given up this call, so it is compensated even if the run completes. */
export const isAbortedWithUndo = ({ state, plan }: Call): boolean =>
  state === 'aborted' && plan.compensate !== undefined

/** Represents a stored child that the function no longer calls, so that it is cancelled like the others. */
export const toOrphanCall = (key: string): Call => ({
  key,
  kind: 'child',
  name: parseCallKey(key).name,
  turn: firstTurn,
  section: undefined,
  plan: noPlan,
  state: 'pending',
  inContext: undefined,
  resolve: ignore,
  reject: ignore,
  unlisten: undefined,
})

/**
 * Resolves the call's promise. The call lives as long as the execution, so this drops its references to the result and to
 * closures that will not run again.
 */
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
  | { readonly kind: 'continued'; readonly input: unknown; readonly options?: ContinueOptions }

/** The remedy for a call whose name repeats while its earlier call is pending. */
export function adviceForRepeat(kind: CallKind): string {
  if (kind === 'signal' || kind === 'request')
    return 'await the earlier wait, or abort it with its option "signal"'
  const rename = 'give concurrent calls different names'
  const abort = 'if the earlier one has lost a race, abort it with its option "signal"'
  return kind === 'sleep'
    ? `${abort}, or replace the race by waitForSignal() or waitForAny() with "timeoutMs"; otherwise ${rename}`
    : `${abort}; otherwise ${rename}`
}
