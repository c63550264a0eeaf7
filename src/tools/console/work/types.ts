/**
 * The operator's view of one kind of stored work. A source needs only a node with the application's engines and namespace, and
 * neither definitions nor running workers. All results are plain JSON, and reads have no side effects.
 *
 * User data appears only in a `WorkValue` or in `logs`, so that it can be redacted for viewers.
 */

import type { CommandFailure } from '../../../core/observability/publications.ts'
import type { JobTags } from '../../../core/ports/jobs/stored-job.ts'
import type { StepFailure } from '../../../core/primitives/decision/attention/attention.ts'
import type { TransactionView } from '../../../features/transactions/find-transactions/find-transactions.ts'
import type { WorkHealth } from './health/types.ts'
import type { HistoryQuery, WorkHistory } from './history.ts'
import type { ForkPoint, RunActivity, RunDifference, RunStreams } from './runs/types.ts'
import type { SearchReport } from './search/report.ts'
import type { TaggedWork } from './search/tag-text.ts'

export type WorkKind =
  | 'job'
  | 'workflow'
  | 'schedule'
  | 'message'
  | 'saga'
  | 'webhook'
  | 'outbox'
  | 'half-message'
  | 'branch'

/** `skip`, `roll-back` and `force` release parked work. */
export type WorkAction =
  | 'retry'
  | 'cancel'
  | 'discard'
  | 'signal'
  | 'pause'
  | 'resume'
  | 'run-now'
  | 'reschedule'
  | 'run-again'
  | 'skip'
  | 'roll-back'
  | 'force'

export interface WorkSource {
  /** In the order of the page's tabs. */
  readonly statuses: readonly WorkStatus[]
  /** Its `list` applies every field of a filter, and accepts `anyStatus`. Otherwise `searchPage` applies `text` and `error`. */
  readonly isSearchable?: true
  /** A broker, which can list neither its queues nor anything but dead letters. */
  readonly isBroker?: boolean
  /** Empty if the store has none, or if the node has no engine for this kind. */
  names(): Promise<readonly WorkName[]>
  list(name: string, query: WorkQuery): Promise<WorkPage>
  /** The entries of every name that have exactly this id. Transactions are also found by the value of a tag. */
  find(id: string): Promise<readonly WorkEntry[]>
  findTagged?(tags: Readonly<Record<string, string>>): Promise<readonly TaggedWork[]>
  /** @param revision chooses among entries that share the id. */
  show(name: string, id: string, revision?: string): Promise<WorkDetail | undefined>
  /** Only jobs and workflows have this. */
  history?(query: HistoryQuery): Promise<readonly WorkHistory[]>
  /** Throws only if nothing was changed. A partial failure is reported in the result. */
  act(name: string, action: WorkAction, target: WorkTarget): Promise<WorkActResult>
}

export interface WorkStatus {
  readonly status: string
  /** `bad` needs an operator: the overview links to it, and a name's page opens on it. */
  readonly tone: 'good' | 'busy' | 'idle' | 'warn' | 'bad'
  /** The bulk actions for entries with this status. */
  readonly actions: readonly WorkAction[]
}

export interface WorkName {
  readonly name: string
  /** By status. A status that is absent was not counted. */
  readonly counts: Readonly<Record<string, number>>
  /** Counting stopped at a bound, so there may be more. */
  readonly isPartial?: boolean | undefined
  /** How many jobs or runs are past their time, although their status does not show it. No worker has taken them. */
  readonly overdue?: number | undefined
  readonly isPaused?: boolean | undefined
  /** When the pause ends, if it ends by itself. */
  readonly pausedUntilMs?: number | undefined
  /** The actions on the whole name, which take neither ids nor a filter. */
  readonly actions: readonly WorkAction[]
  readonly facts?: readonly WorkFact[] | undefined
  /** The oldest entry of some statuses that need an operator. */
  readonly examples?: readonly WorkEntry[] | undefined
  /** Only jobs and workflows have this. */
  readonly health?: WorkHealth | undefined
}

export interface WorkFilter {
  readonly status: string
  /** Bounds of `atMs`, both included. */
  readonly fromMs?: number | undefined
  readonly toMs?: number | undefined
  /** Only entries whose id, summary or error contains this text, by the rule of `textMatcher`. */
  readonly text?: string | undefined
  /** Only jobs, runs or transactions that have all of these. Other kinds refuse it. */
  readonly tags?: JobTags | undefined
  /** Only jobs or runs of exactly this group. */
  readonly group?: string | undefined
  /** Only jobs or runs whose input contains this text. It is user data, and so is whether it matches. */
  readonly input?: string | undefined
  /** Only entries whose error has this `errorPattern`. */
  readonly error?: string | undefined
  /** Waits for a scan of the store, where an index may lack entries. */
  readonly isExhaustive?: boolean | undefined
}

export interface WorkQuery extends WorkFilter {
  /** Gives each entry its `preview`. */
  readonly hasPreviews?: boolean | undefined
  /** Counts the entries in place of returning them, and with `errors` groups them. `limit` does not apply. */
  readonly tally?: 'count' | 'errors' | undefined
  /** Gives the tally its `digests`. */
  readonly hasDigests?: boolean | undefined
  /** The `next` cursor of the previous page. It stays valid when that page's entries are changed or deleted. */
  readonly after?: string | undefined
  /** 1 to 1_000. */
  readonly limit: number
}

export interface WorkPage extends SearchReport {
  /** Newest first where the store's index allows it. May be fewer than `limit`, or none, although more follow. */
  readonly entries: readonly WorkEntry[]
  /** Absent at the end. */
  readonly next?: string | undefined
  /** Not all of the store was checked, so entries may be missing. */
  readonly isPartial?: boolean | undefined
}

export interface WorkEntry {
  readonly kind: WorkKind
  readonly name: string
  readonly id: string
  readonly status: string
  /** `STATUS@…`. It changes with the stored status, and differs among entries that share an id. */
  readonly revision?: string | undefined
  /** What the status does not tell, such as `paused`, `overdue`, `forced` or `cancel-requested`. */
  readonly flags?: readonly string[] | undefined
  /** When it got its status, or the nearest time that the store keeps. */
  readonly atMs?: number | undefined
  /** Set if the stored status is `running` but the lease has expired. */
  readonly leaseExpiredAtMs?: number | undefined
  /** When it runs next. */
  readonly dueAtMs?: number | undefined
  readonly attempts?: number | undefined
  readonly tags?: JobTags | undefined
  readonly group?: string | undefined
  /** The start of the input, as a string. */
  readonly preview?: WorkValue | undefined
  /** One line without user data, such as the current step. */
  readonly summary?: string | undefined
  /** The last error, in one line. */
  readonly error?: string | undefined
  readonly activity?: RunActivity | undefined
}

export interface WorkDetail extends WorkEntry {
  readonly actions: readonly WorkAction[]
  readonly facts: readonly WorkFact[]
  /** Input, result, progress, body, headers. */
  readonly values: readonly LabelledValue[]
  /** Oldest first. */
  readonly attemptList?: readonly WorkAttempt[] | undefined
  /** Oldest first. */
  readonly timeline?: readonly WorkStep[] | undefined
  readonly logs?: readonly WorkLogLine[] | undefined
  readonly difference?: RunDifference | undefined
  readonly streams?: RunStreams<WorkValue> | undefined
  /** A transaction as `find` gives it. It has the results, so it is user data. */
  readonly transaction?: (TransactionView & { readonly failure?: StepFailure }) | undefined
  /** The step of a transaction that `skip` would skip. */
  readonly parkedStep?: string | undefined
  /** The signals that it waits for now, to suggest to the operator. */
  readonly signals?: readonly string[] | undefined
  /** What the operator should know, such as why it is parked, or that a list was cut. */
  readonly notes?: readonly string[] | undefined
}

export interface WorkRef {
  readonly kind: WorkKind
  readonly name: string
  /** Without an id, it refers to the name's list. */
  readonly id?: string | undefined
  readonly revision?: string | undefined
}

/** A label with a text, a time or a duration. It is never user data. */
export interface WorkFact {
  readonly label: string
  readonly text?: string | undefined
  readonly atMs?: number | undefined
  readonly durationMs?: number | undefined
  readonly link?: WorkRef | undefined
  readonly traceId?: string | undefined
}

/** User data, or the reason why it is not shown. */
export type WorkValue = { readonly json: unknown } | { readonly hidden: string }

export interface LabelledValue {
  readonly label: string
  readonly value: WorkValue
}

export interface WorkAttempt {
  /** The attempt number, starting at 1, if the store records it. */
  readonly attempt?: number | undefined
  readonly status: string
  /** The process that ran it. */
  readonly process?: string | undefined
  readonly startedAtMs?: number | undefined
  readonly endedAtMs?: number | undefined
  /** One line. */
  readonly error?: string | undefined
  /** The stack trace, with the message and causes. */
  readonly stack?: string | undefined
}

export interface WorkStep {
  /** `step`, `sleep`, `wait` (for a signal or request), `signal`, `request`, `child`, `exclusive`, `compensation`. */
  readonly type: string
  readonly label: string
  readonly status: string
  readonly startedAtMs?: number | undefined
  readonly endedAtMs?: number | undefined
  readonly dueAtMs?: number | undefined
  /** Set if the step has not ended. If it is absent, the status decides. */
  readonly isOpen?: true | undefined
  readonly fork?: ForkPoint | undefined
  /** Shown to viewers too, so they hold no payloads. */
  readonly facts?: readonly WorkFact[] | undefined
  /** The reply, if the step is a request. */
  readonly reply?: WorkValue | undefined
  readonly value?: WorkValue | undefined
  readonly attemptList?: readonly WorkAttempt[] | undefined
  readonly link?: WorkRef | undefined
}

export interface WorkLogLine {
  readonly atMs?: number | undefined
  readonly attempt?: number | undefined
  readonly text: string
}

/** `ids`, or `filter`, or neither for the name as a whole. */
export interface WorkTarget {
  /** 1 to 1_000. */
  readonly ids?: readonly string[] | undefined
  /** For each of the `ids`, the `revision` or the status that was shown. An entry that has another now is skipped. */
  readonly revisions?: readonly string[] | undefined
  readonly filter?: WorkFilter | undefined
  /** With `filter`, the `digests` of the tally that was confirmed. Other matches are left out. */
  readonly digests?: readonly string[] | undefined
  /** With `filter`, the `next` cursor of the previous call. */
  readonly after?: string | undefined
  /** With `filter`, the maximum number of entries to apply or skip. */
  readonly countMax?: number | undefined
  /** For `roll-back` and `force`: 1 to 500 characters. */
  readonly reason?: string | undefined
  /** For `skip` of a transaction: only if it is still parked at this step. */
  readonly step?: string | undefined
  /** For `run-again` of one id: replaces its input. */
  readonly input?: unknown
  /** For `reschedule`: at least one of the two. */
  readonly dueAtMs?: number | undefined
  readonly priority?: number | undefined
  /** For `signal`. */
  readonly signal?: { readonly name: string; readonly payload?: unknown } | undefined
}

/** An entry as an action names it. Without a revision, it is whatever has the id now. */
export type Selected = Pick<WorkEntry, 'id' | 'revision'>

export interface ActionReason {
  readonly outcome: 'requested' | 'skipped'
  /** A clause about one entry, such as "it is past its pivot". */
  readonly text: string
  readonly count: number
  /** The first entry that it applies to. */
  readonly id: string
}

export interface WorkActResult {
  /** The entries that were changed. */
  readonly applied: number
  /** How many of those only hold a request, which a process has yet to carry out. */
  readonly requested?: number | undefined
  readonly skipped: number
  /** Further messages of the same keys, which a retry has returned to the queue with the chosen ones. */
  readonly followers?: number | undefined
  /** Why entries were skipped, or why their requests wait. */
  readonly reasons?: readonly ActionReason[] | undefined
  /** Entries that were left alone because their input could not be searched. Absent if there are none. */
  readonly unsearched?: number | undefined
  /** More entries match the filter: call again with this as `after`. */
  readonly next?: string | undefined
  /** The failure that stopped the action. The counts cover the work before it, and its `outcome` refers to the failed batch. */
  readonly failure?: CommandFailure | undefined
}
