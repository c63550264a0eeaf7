/**
 * The coordinator's log: what is stored of one TCC, two-phase or three-phase commit, and its views.
 */

import { shorten } from '../../../core/errors/shorten.ts'
import type { BranchOutcome } from '../../../core/ports/database-store.ts'
import type { DurableView, End } from '../../../core/ports/durable.ts'
import type { JobTags } from '../../../core/ports/jobs/stored-job.ts'
import type { Listable } from '../../../core/primitives/decision/status-index/format.ts'
import type { Decision } from '../../../core/primitives/decision/types.ts'
import { jsonOf, recordBytes } from '../../../core/values/json/embedded.ts'
import { isDiscarded, parkedSince, type TransactionListing } from '../host/listing.ts'
import type { CheckedInput } from '../steps/checked-input.ts'
import type { FailedAttempt, ResultReader, StepError } from '../steps/step-record.ts'
import { toStepView } from '../steps/step-record.ts'

export type ProtocolName = 'TCC' | 'two-phase commit' | 'three-phase commit'

/** The stored state. The owner changes a copy, and writes that. */
export interface CommitState {
  /** 2 has a `gid`. */
  readonly format: 1 | 2
  /** The global transaction id. */
  readonly gid?: string
  /** Authorizes the registration of branches. Present only with the option `joins`. */
  readonly secret?: string | undefined
  /** The protocol. The names of fields are part of the stored format. */
  readonly way: ProtocolName
  readonly name: string
  readonly version: number
  readonly tags?: JobTags | undefined
  readonly input: unknown
  /** Absent without an input schema, and in records of 0.2: then the schema runs before each call. */
  readonly checked?: CheckedInput | undefined
  readonly startedAtMs: number
  readonly traceparent?: string | undefined
  readonly tracestate?: string | undefined
  /** The steps of the definition, followed by the branches that were added at run time. */
  steps: BranchState[]
  /** The id of the transaction's only vote. It is stored before any participant is called. */
  xid?: string | undefined
  /** Set when all have voted yes. It identifies the databases that make the decision, so an abort is no longer presumed. */
  arbiter?: string
  /** The vote has ended, but the decision waits for a database that may have committed. */
  isVoteOver?: true
  /** The number of consecutive rounds that failed to finish the transaction. */
  failures?: number
  /** A branch has responded to the decision that it is in progress. That never parks, so `force` is allowed from then on. */
  isDeferred?: true
  parked?:
    | {
        readonly step: string
        readonly reason: string
        readonly sinceMs: number
        /** It gets no periodic attempts. */
        readonly needsOperator?: true
      }
    | undefined
  /** The wall time of the next attempt while it is parked. Absent in records of 0.4. */
  retryAtMs?: number
  /** Its definition was changed without a new version. As in a saga, it holds only while `epoch` is that of the record. */
  blocked?: { readonly step: string; readonly reason: string; readonly epoch: number } | undefined
  /** Why it did not end as decided everywhere. */
  mixed?: string
  /** Set when it is settled, or forced: its remote XA branches then still get the decision. */
  endedAtMs?: number
}

export interface BranchState {
  readonly name: string
  /**
   * `prepared` means that it voted yes, `done` and `undone` that it applied the decision, and `skipped` that an operator
   * resolved it.
   */
  status: 'waiting' | 'running' | 'prepared' | 'failed' | 'done' | 'undone' | 'skipped'
  /** The attempts of the second phase. */
  attempts: number
  /**
   * The branch is in doubt: it may hold a reservation or locks, and must receive the decision. It begins as `false` for a
   * step with an `input` function, which is not called before its `input` is stored.
   */
  doubt?: boolean | undefined
  startedAtMs?: number
  endedAtMs?: number
  result?: unknown
  error?: StepError
  /** Its last failed calls, oldest first. Absent in records of 0.2. */
  failed?: readonly FailedAttempt[]
  /** The target of a remote step. Items have that of their parent. */
  address?: string
  /** For a remote XA step: see `RemoteBranch.hashXaTarget`. */
  readonly targetHash?: string
  /** For a step that prepares: the `identify()` of the database in which it votes. */
  databaseId?: string | undefined
  /** For a remote step: what `RemoteBranch.reportsState` returned when the transaction began. */
  reportsState?: boolean
  /** For a remote branch: every attempt of its first phase was rejected, the last one with this status. */
  rejectedWith?: number | undefined
  /** What the branch gets in place of the transaction's input. */
  input?: unknown
  /** A step of `each`. It is never called itself, and is `prepared` once its items are known. */
  isList?: true
  /** For an item: the index of its step, and its own index in the list. */
  readonly parent?: number
  readonly item?: number
  /** For a branch that a callee registered. Its `name` is its branch id, and `data` is the body of its calls. */
  readonly joined?: {
    readonly urls: Readonly<Record<string, string | undefined>>
    readonly data: string
  }
}

export const isDeclared = ({ parent, joined }: BranchState): boolean =>
  parent === undefined && joined === undefined

/** A step of the definition that runs in this process. */
export const isLocal = (step: BranchState): boolean =>
  isDeclared(step) && step.address === undefined

/** Whether a branch has yet to get the decision. */
export const hasBranchInDoubt = ({ steps }: CommitState): boolean =>
  steps.some(({ doubt }) => doubt)

/** One request holds all registrations until the owner has moved them into the state, after the decision. */
export const joinsRequestId: string = 'joins'

export const registrationsOf = (requests: StoredCommit['requests']): readonly BranchState[] =>
  Object(requests.find(({ id }) => id === joinsRequestId)?.body).branches ?? []

/** Returns the state with its registered branches. A registration without `joined` names an existing branch. */
export function withRegistrations(
  state: CommitState,
  requests: StoredCommit['requests'],
): CommitState {
  const registered = registrationsOf(requests)
  if (registered.length === 0) return state
  // Only before its first attempt, because a branch that has had the decision is no longer in doubt.
  const existing = new Set(registered.filter(({ joined }) => !joined).map(({ name }) => name))
  const steps = state.steps.map((step) =>
    existing.has(step.name) && step.attempts === 0 ? { ...step, doubt: true } : step,
  )
  const areInState = steps.some(({ joined }) => joined)
  if (!areInState)
    steps.push(...registered.filter(({ joined }) => joined).map((branch) => ({ ...branch })))
  return { ...state, steps }
}

/** Includes room for the fields that a branch gains when it is called. */
export const branchBytes = (branches: readonly BranchState[]): number =>
  recordBytes(branches) + 80 * branches.length

/** The branches as views show them: items take the place of their step. */
export function listBranches(steps: readonly BranchState[]): BranchState[] {
  return steps.flatMap((step, index) => {
    if (step.parent !== undefined) return []
    if (!step.isList || step.status !== 'prepared') return [step]
    const items = steps.filter(({ parent }) => parent === index)
    const { address } = step
    return address === undefined ? items : items.map((item) => ({ ...item, address }))
  })
}

export interface CommitDecision {
  readonly status: BranchOutcome
  /** Set for a rollback. */
  readonly reason?: string
}

export type CommitRequest =
  | { readonly kind: 'cancel' | 'force'; readonly reason: string }
  | { readonly kind: 'retry' }
  | { readonly kind: 'skip'; readonly step: string }

/** Without a state if it was cancelled before it began. */
export type StoredCommit = Decision<CommitState | null, CommitDecision>

/** The three protocols share their keys, so that an id takes effect once even if a new version changes the protocol. */
export const commitPrefix: string = 'commit/'

export const commitKey = (name: string, id: string): string => `${commitPrefix}${name}/${id}`

export const idOf = (key: string): string => key.slice(key.indexOf('/', commitPrefix.length) + 1)

export const rollbackDecision = (reason: string): CommitDecision => ({
  status: 'rolled-back',
  reason: shorten(reason, 700),
})

export const isBlocked = (stored: Pick<StoredCommit, 'state' | 'epoch'> | undefined): boolean =>
  stored?.state?.blocked !== undefined && stored.state.blocked.epoch === stored.epoch

/** Whether neither the log nor a database can have decided yet. */
export const isUndecided = ({ outcome, state }: Pick<StoredCommit, 'outcome' | 'state'>): boolean =>
  outcome === undefined && state?.arbiter === undefined && !state?.isVoteOver

/** For callers that have no definition. Each reads the record again, so nothing is shared. */
export function collectResults(
  steps: readonly BranchState[],
  read: ResultReader,
): Record<string, unknown> {
  const results: Record<string, unknown> = {}
  for (const [index, step] of steps.entries()) {
    const { name, parent } = step
    const result = 'result' in step ? read(step.result, name, parent ?? index) : undefined
    if (step.isList) {
      if (step.status === 'prepared') results[name] = []
    } else if (parent !== undefined) {
      const list = results[(steps[parent] as BranchState).name]
      if (Array.isArray(list)) list.push(result)
    } else if ('result' in step) results[name] = result
  }
  return results
}

export const hasEnded = (state: CommitState | null): boolean =>
  state === null || state.endedAtMs !== undefined

/** The branches that have yet to apply the decision. */
export function pendingBranches(state: CommitState | null): string[] {
  if (state === null || hasEnded(state)) return []
  return listBranches(state.steps)
    .filter(({ doubt }) => doubt)
    .map(({ name }) => name)
}

export function toEnd(
  state: CommitState | null,
  decision: CommitDecision,
  read: ResultReader,
): End<unknown> {
  if (state?.mixed !== undefined) return { status: 'mixed', reason: state.mixed }
  const { status, reason = '' } = decision
  return status === 'committed'
    ? { status, results: collectResults(state?.steps ?? [], read) }
    : { status, reason }
}

export function toCommitView(
  stored: StoredCommit,
  read: ResultReader = jsonOf,
): DurableView<End<unknown>> {
  const { key, state, outcome } = stored
  const [, name = ''] = key.split('/')
  const branches = state ? withRegistrations(state, stored.requests).steps : []
  const steps = listBranches(branches).map(toStepView)
  const end = outcome && hasEnded(state) ? toEnd(state, outcome, read) : undefined
  const decision = outcome && outcome.status !== end?.status && { decision: outcome.status }
  const common = {
    name,
    id: idOf(key),
    ...(state?.tags && { tags: state.tags }),
    steps,
    ...decision,
  }
  if (end !== undefined) return { ...common, status: 'ended', end }
  const parked = isBlocked(stored) ? state?.blocked : state?.parked
  if (parked === undefined) return { ...common, status: 'running' }
  return { ...common, status: 'parked', reason: parked.reason }
}

export function commitListing(
  stored: Listable<CommitState | null, CommitDecision>,
): TransactionListing {
  const { state, outcome } = stored
  const { startedAtMs = 0, endedAtMs, parked, mixed } = state ?? {}
  if (isDiscarded(stored)) return { status: 'discarded', atMs: endedAtMs ?? 0 }
  if (outcome !== undefined && (state === null || endedAtMs !== undefined))
    return { status: mixed === undefined ? outcome.status : 'mixed', atMs: endedAtMs ?? 0 }
  if (parked !== undefined || isBlocked(stored)) return parkedSince(parked?.sinceMs ?? startedAtMs)
  return { status: 'running', atMs: startedAtMs }
}
