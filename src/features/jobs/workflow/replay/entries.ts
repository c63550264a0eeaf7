/**
 * The entries of a run's journal. This is a stored format: it only gains optional fields and new types. A process that meets an
 * unknown type leaves the run to a newer one.
 */
import type { JobTags, JournalEntry } from '../../../../core/ports/jobs/stored-job.ts'
import type { JobError } from '../../core/types.ts'
import type { ChildEntry } from '../../core/values.ts'
import type { TicketEntry } from '../exclusive/tickets.ts'
import type { ParkCause, WorkflowCall } from '../types.ts'

/** `begin` is the part of `flow.begin` that gives the handle. The child's result is a `child` call of the same name. */
export type CallKind = WorkflowCall['kind'] | 'begin'

/** `step:2:charge` is the second step named `charge`. Its compensation is `undo:step:2:charge`. */
export const callKey = (kind: string, name: string, number: number): string =>
  `${kind}:${number}:${name}`

export const undoKey = (key: string): string => `undo:${key}`

/** Precedes the keys of the calls that `onCancel` handlers make. */
export const cleanupPrefix = 'cleanup:'

export interface KeyParts {
  readonly kind: CallKind
  readonly name: string
  readonly number: number
  readonly isUndo: boolean
  readonly isCleanup: boolean
}

export function parseCallKey(key: string): KeyParts {
  const isUndo = key.startsWith('undo:')
  const isCleanup = key.startsWith(cleanupPrefix)
  const from = isUndo || isCleanup ? key.indexOf(':') + 1 : 0
  const first = key.indexOf(':', from)
  const second = key.indexOf(':', first + 1)
  return {
    kind: key.slice(from, first) as CallKind,
    number: Number(key.slice(first + 1, second)),
    name: key.slice(second + 1),
    isUndo,
    isCleanup,
  }
}

/** The key of the reply to the request that is stored under this key. */
export const replyKey = (requestKey: string): string => `reply:${requestKey}`

/**
 * A turn (see `turns.ts`) is numbered by the journal position of the completion that it delivers. The first turn delivers
 * none, and `beforeFirstTurn` means that the function has not run at all.
 */
export const firstTurn = -1
export const beforeFirstTurn = -2

interface CallEntry {
  readonly key: string
  readonly atMs: number
  /** The call has a compensation. */
  readonly undo?: true
  /** The turn in which the function made the call. It shows `fork` which steps ran concurrently. */
  readonly turn?: number
  /** In a fork, the reference by which the `Ledger` names this copied call. */
  readonly shared?: string
  /** In a fork, the id of a copied step that a repair may run again. */
  readonly originalId?: string
}

export interface ChildAddress {
  readonly name: string
  readonly id: string
}

/** Stored before a timer, a child, a pivot or a step with a compensation starts, and for another step at the latest after a second. */
export interface StartedEntry extends CallEntry {
  readonly type: 'started'
  readonly dueAtMs?: number
  readonly child?: ChildAddress
  readonly pivot?: true
  /** In a fork, the id under which the original may have executed this step. */
  readonly id?: string
}

/** An attempt that may have taken effect, and is not the last. Without `retryAtMs` a crash interrupted it. */
export interface FailedEntry extends CallEntry {
  readonly type: 'failed'
  readonly startedAtMs?: number
  readonly error: JobError
  readonly retryAtMs?: number
  /** The attempt ended because the run was parked or the node was stopping, so it does not count against `attemptsMax`. */
  readonly uncounted?: true
}

export type CallEnd = 'completed' | 'failed' | 'timed-out' | 'cancelled' | 'skipped'

export interface EndedEntry extends CallEntry {
  readonly type: 'ended'
  readonly status: CallEnd
  readonly startedAtMs?: number
  readonly result?: unknown
  readonly error?: JobError
  /** The position of the signal or request that a wait has consumed. */
  readonly signal?: number
  /** The entry is void if a call has ended at or after this position, because the wait may then have lost a race. */
  readonly seen?: number
  /** That signal has no payload, and the wait gives `null`, because `undefined` would mean its timeout. */
  readonly empty?: true
  /** The wait had lost a race, and all that its callback was seen to do is to return a value. */
  readonly lost?: true
  /** It is proven that no attempt took effect. */
  readonly clean?: true
  /** The step is a transaction or a signal, which takes effect once for each id. */
  readonly once?: true
}

export interface SignalEntry {
  readonly type: 'signal'
  readonly name: string
  readonly payload?: unknown
  /** Of the payload as the sender gave it, if the sender has chosen an id. */
  readonly digest?: string
  readonly atMs: number
  /** It was sent to a run that has been replaced. No wait reads it, and it is listed at least until then. */
  readonly listedUntilMs?: number
  /** Set by `signalOrBegin`: the run to begin if this one returns without having read the signal. */
  readonly orBegin?: {
    readonly input: unknown
    readonly version: number
    readonly timeoutMs?: number
  }
}

/** It always has a key, which contains the id of the request. */
export interface RequestEntry {
  readonly type: 'request'
  /** The caller has chosen the id, so it may repeat the request much later. */
  readonly hasOwnId?: true
  readonly digest?: string
  readonly name: string
  readonly payload?: unknown
  readonly atMs: number
}

/** Stored under the `replyKey` of its request. */
export interface ReplyEntry {
  readonly type: 'reply'
  readonly value?: unknown
  readonly error?: JobError
  /** The run had stopped without reading the request, and has been resumed. A repeat is stored under the next key. */
  readonly isWithdrawn?: true
  readonly atMs: number
}

/**
 * Marks which calls of `flow.emit` and `flow.tag` are stored: all those of earlier turns, and the first `count` of this turn.
 * Without `count`, the whole turn is stored.
 */
export interface EffectsEntry {
  readonly type: 'effects'
  readonly turn: number
  readonly count?: number
}

/** Which runs rely on the steps that forks have copied. See `shared-steps.ts`. */
export interface Ledger {
  readonly version: number
  readonly continuations: number
  /** The original, and then its direct and indirect forks. It only grows. */
  readonly members: readonly LedgerMember[]
}

/** A step has the reference `MEMBER:POSITION:NUMBER:GENERATION`, all as in the run that executed it. */
export interface LedgerMember {
  readonly id: string
  readonly createdAtMs: number
  readonly salt?: string
  readonly copied: readonly string[]
  /** It no longer relies on its own or copied steps. */
  readonly isReleased: boolean
  /** The shared steps that it has given up although it completes. */
  readonly aborted?: readonly string[]
  /** The shared steps that it compensates. */
  readonly claimed: readonly string[]
}

/** Follows the entries that `fork` has copied from another run. */
export interface ForkedEntry {
  readonly type: 'forked'
  readonly id: string
  readonly parentId?: string | undefined
  /** The fork must not run until it has a `Ledger`. */
  readonly sharesSteps?: true
  /** How much later than its original the fork continues from the copied history. */
  readonly lagMs?: number
  /** By key, the original's timers whose durations were computed from a copied `flow.now()`. */
  readonly timers?: Readonly<Record<string, Record<'durationMs' | 'dueAtMs', number>>> | undefined
  readonly isStrict: boolean
  readonly deadlineAtMs?: number | undefined
}

/** The entries before `at` were copied from another run. */
export interface ForkPoint extends ForkedEntry {
  readonly at: number
  readonly previous: ForkPoint | undefined
}

export interface ParkedEntry {
  readonly type: 'parked'
  readonly cause: ParkCause
  /** The calls that `retry` and `skip` act on. The run is parked at the first. */
  readonly keys: readonly string[]
  readonly reason: string
  readonly error?: JobError
  /** No call has caused the error. Without this, empty `keys` may be those of release 0.4. */
  readonly isOwnError?: true
  /** With the cause `code`: the call that the history has, and what the function did instead. */
  readonly expected?: string
  readonly got?: string
  /** The last turn that counts as executed, if the function failed in a later one. */
  readonly passedTo?: number
  /** The length of the journal that the worker had read, if the write did not depend on it. */
  readonly seen?: number
  readonly atMs: number
  /** Reverses the `skip` of `keys` that came before. */
  readonly refusesSkip?: true
  /** A `retry` replaces the records of `keys`. */
  readonly replacesOnRetry?: true
}

export type CommandEntry =
  | { readonly type: 'retry' | 'skip'; readonly atMs: number }
  | { readonly type: 'rollBack'; readonly error: JobError; readonly atMs: number }

/** Continues a run that had ended. Unless it is a follow-up, no wait reads the requests before it. */
export interface ResumeEntry {
  readonly type: 'resume'
  /** The calls that run again with their ids. */
  readonly keys: readonly string[]
  /** The calls that were compensated, and run again with new ids. */
  readonly undone: readonly string[]
  /** A worker has added these calls to the latest repair. */
  readonly isFollowUp?: true
  /** Replaces the input of a child, whose parent now passes another. */
  readonly input?: { readonly value: unknown }
  /** The child moves to another version, which need not make the stored calls. */
  readonly isNewVersion?: true
  readonly isStrict: boolean
  readonly deadlineAtMs?: number | undefined
  readonly atMs: number
}

/** Entries that accompany an operator's command. */
export type RepairEntry =
  /** The function made further calls while the error of this one was propagating. A worker finds out which run again. */
  | { readonly type: 'unwound'; readonly key: string }
  /** Each of these finished steps runs again with its id, if the function calls it after a later result. */
  | {
      readonly type: 'repeatable'
      readonly keys: readonly string[]
      /** The `unwound` entry that this resolves, and from which it applies. */
      readonly unwoundAt?: number
    }
  /** The function has called such a step, or a wait that the failure aborted is open again. */
  | { readonly type: 'repeated'; readonly key: string }
  /** The key now belongs to another call than the one that followed the failure. See `reused-names.ts`. */
  | { readonly type: 'replaced'; readonly key: string; readonly atMs: number }
  /** A reopened call keeps its child, and waits for another end than `endId`. See `endIdOf`. */
  | {
      readonly type: 'reattached'
      readonly key: string
      readonly child: ChildAddress
      readonly endId: string
      /** The child has finished nothing, so a call of another job or workflow may replace it. */
      readonly isReplaceable?: true
    }

export type Entry =
  | ResumeEntry
  | RepairEntry
  | StartedEntry
  | FailedEntry
  | EndedEntry
  | SignalEntry
  | RequestEntry
  | ReplyEntry
  | EffectsEntry
  | ForkedEntry
  | ChildEntry
  | ParkedEntry
  | CommandEntry
  | TicketEntry
  /** The recorded value of `now`, `random`, `uuid`, `patched`, `onCancel` or the input's schema. */
  | {
      readonly type: 'value'
      readonly key: string
      readonly value: unknown
      readonly turn?: number
    }
  | { readonly type: 'cancel'; readonly atMs: number }
  /** The workflow function has failed, and compensation begins. `keys` are the calls that `resume` reopens. */
  | {
      readonly type: 'failing'
      readonly error: JobError
      readonly keys?: readonly string[] | undefined
      readonly atMs: number
    }
  /** A run that was parked because of its code continues by itself. */
  | { readonly type: 'resumed'; readonly atMs: number }
  /** The first entry after `continueAsNew`. */
  | {
      readonly type: 'continued'
      readonly count: number
      readonly input?: unknown
      /** Absent if release 0.3 wrote it. */
      readonly isStrict?: true
      readonly deadlineAtMs?: number | undefined
      /** The input is that of a `signalOrBegin`. */
      readonly isRestart?: true
    }
  /** Follows `continued` if the run is on another version than its job. */
  | { readonly type: 'version'; readonly version: number }
  /**
   * With a key, it deduplicates a message that was read before `continueAsNew`. Without one, it marks that the function has
   * received every earlier completion.
   */
  | {
      readonly type: 'read'
      readonly sentAtMs?: number
      readonly digest?: string
      /** The end of the key's retention. */
      readonly untilMs?: number
      /** Messages that waits have consumed, but that the function returned without taking. */
      readonly untaken?: readonly number[]
    }
  /** The run shares steps with a fork or its original. Without a ledger, the entry has no effect. */
  | { readonly type: 'shared'; readonly ledger?: Ledger }
  /** The tags have changed. A fork from before this point gets the previous ones. */
  | { readonly type: 'tagged'; readonly previous: JobTags }
  /** Facts about the run. Without any, the entry has no effect. */
  | {
      readonly type: 'extended'
      readonly hasOutput?: true
      /** The run has been forked. No run compensates the calls at these first positions, which the fork has copied without sharing them. */
      readonly pinned?: { readonly continuations: number; readonly positions: readonly number[] }
    }

/** Entries that a worker writes only after it has run the function up to them. */
export const progressEntryTypes: ReadonlySet<string> = new Set([
  'started',
  'failed',
  'ended',
  'failing',
  'effects',
])

/** What waits to be stored for a run, in order. `effects` is stored with it. */
export type PendingWrite =
  | { readonly entry: Entry; readonly stored?: JournalEntry; readonly isStandIn?: true }
  | { readonly output: string; readonly effects?: EffectsEntry | undefined }
  | {
      /** `undefined` removes a tag. */
      readonly tags: Partial<JobTags>
      readonly effects?: EffectsEntry | undefined
    }

/** One value of a stream, as it is stored in the run's output. */
export interface StreamRecord {
  readonly name: string
  readonly value?: unknown
  readonly continuation?: number
  readonly step?: string
  readonly number?: number
  readonly attempt?: number
}

export const inputKey: string = callKey('input', '', 1)
