/**
 * One round trip to a `JobStore`. Its parts take effect in this order: `writes`, `tends`, `take`, `survey`.
 *
 * Without limits a worker takes jobs round-robin. With limits it asks for a `survey`, decides how many jobs of each group may
 * start, and takes those `shares` on the condition that no other worker has done so since. So no engine knows about permits
 * or rate limits.
 */
import type {
  EndStatus,
  JobState,
  JobTags,
  JournalEntry,
  StoredJob,
  StoredStatus,
} from './stored-job.ts'

export interface Exchange {
  /** Up to 200, applied in order. Several may name the same job. One that renews changes nothing else. */
  readonly writes: readonly JobWrite[]
  /**
   * Does what is due, up to `tendedMax` jobs of each state, earliest first: makes `delayed` and `running` jobs `waiting`,
   * deletes `ended` ones, and returns `reporting` ones, which are due again after `reportWithinMs`. Also deletes expired rates.
   */
  readonly tends?: boolean | undefined
  readonly take?: Take | undefined
  readonly survey?: Survey | undefined
}

export const tendedMax = 1_000
/** A call leases no further job once the inputs of those that it has leased are this long, in characters or bytes. */
export const takeLengthMax = 4_000_000
/** How long the process that ended a child has to tell the parent, before a worker is asked to. */
export const reportWithinMs = 10_000

export interface ExchangeResult {
  /** In the order of `writes`. */
  readonly written: readonly WriteResult[]
  /** Each group's jobs in their order: the first of every group, then the second of every group, and so on. */
  readonly taken: readonly StoredJob[]
  /** With `tends`. */
  readonly unreported: readonly StoredJob[]
  /** With `tends`, and before `take`: when the next job that is not `waiting` is due, 0 if one is due already. Absent if none ever is. For a busy name it may be earlier. */
  readonly nextInMs?: number | undefined
  /** With `tends`: a limit on one call has left `delayed` jobs that are due, so not all groups with work are visible yet. */
  readonly hasMoreDue?: boolean | undefined
  /** With `take`: it stopped at `takeLengthMax`, so more jobs may be waiting. */
  readonly isTruncated?: boolean | undefined
  /** With `survey`, unless the name is paused. */
  readonly surveyed?: SurveyResult | undefined
}

/** Changes one job, wholly or not at all; without a move, only one that has not ended. `WriteResult` lists the conditions in the order in which they are checked. */
export interface JobWrite {
  readonly id: string

  /** The job must be `running` under this lease. A lease that has expired holds until the job is tended. */
  readonly lease?: string | undefined
  /** Makes a write under a lease idempotent: the job remembers the last receipt. Unique for each write. */
  readonly receipt?: string | undefined
  /** The job must have one of these statuses. */
  readonly from?: readonly StoredStatus[] | undefined
  /** The journal must have exactly this many entries. */
  readonly seen?: number | undefined

  /** Empties the journal before `entries` are appended. */
  readonly clears?: boolean | undefined
  /**
   * With `clears` and `seen`: the journal may be longer than `seen`. Only the first `seen` entries are removed, and `entries` go
   * before the later ones, whose keys they do not repeat. A store that ignores this option answers `behind`.
   */
  readonly keepsLater?: boolean | undefined
  /** Only the first may have a key that is in the journal already. */
  readonly entries?: readonly JournalEntry[] | undefined
  /** Under a lease: appended to the job's output. See `JobStore.output`. */
  readonly output?: readonly string[] | undefined
  /** Under a lease: replaces all tags of the job. */
  readonly tags?: JobTags | undefined
  readonly progress?: string | undefined
  readonly attempt?: number | undefined
  /** Sets the status and pins it. */
  readonly status?: 'running' | 'compensating' | 'parked' | undefined
  readonly move?: JobMove | undefined
}

export type JobMove =
  /** Under a lease: it now expires `inMs` from now. With `isProbe` only the answer is wanted, and the store may write nothing. */
  | { readonly to: 'renew'; readonly inMs: number; readonly isProbe?: boolean | undefined }
  /**
   * Under a lease, which ends: the job is `waiting` if `inMs` is 0, else `delayed`. `neverMs` means until it is woken. With
   * `requeue` it goes behind the other jobs of its group and priority, as if it were added now.
   */
  | { readonly to: 'release'; readonly inMs: number; readonly requeue?: boolean | undefined }
  /** Makes a `delayed` job `waiting` if its status is pinned. Leaves any other where it is. */
  | { readonly to: 'wake' }
  /** Only from `delayed`, and with `from: ['delayed']`: the job is `waiting` now. */
  | { readonly to: 'promote' }
  /**
   * Only with `from: ['delayed', 'waiting']`. What is absent stays as it is. With a time in the future the job is `delayed` until
   * then. With another it is `waiting`, and has lost its debounce key. It keeps its number among the jobs of its group.
   */
  | {
      readonly to: 'reschedule'
      readonly inMs?: number | undefined
      /** Not together with `inMs`. */
      readonly atMs?: number | undefined
      readonly priority?: number | undefined
      /** Both or neither. */
      readonly input?: string | undefined
      readonly meta?: string | undefined
    }
  /** Ends the job and its lease. It is kept for `inMs`, from the time when its parent has been told if it has one. */
  | {
      readonly to: 'end'
      readonly inMs: number
      readonly status: EndStatus
      readonly result: string
    }
  /** Only from `reporting`: the parent has been told. */
  | { readonly to: 'reported' }
  /** Only from `ended`: the job is `waiting` again, without result, progress or pin. */
  | { readonly to: 'retry' }
  /** Only from `ended`. */
  | { readonly to: 'delete' }

export type WriteResult =
  | { readonly outcome: 'absent' }
  | {
      /**
       * `repeated`: the receipt is the job's last, or the key of the first entry is in the journal (unless the write `clears` it).
       * `refused`: `lease` or `from` does not hold, or the move is not possible from this state. `behind`: `seen` does not
       * hold. Only `applied` has changed anything.
       */
      readonly outcome: 'repeated' | 'refused' | 'behind' | 'applied'
      /** These three are as they are after the write. */
      readonly state: JobState
      readonly status: StoredStatus
      readonly entries: number
    }

export type Take = TakeRoundRobin | TakeShares

interface Lease {
  /** Unique for each take, up to 100 characters. */
  readonly lease: string
  readonly ttlMs: number
  /** Pins the status, which becomes `running` if it was not pinned. */
  readonly pins: boolean
  /**
   * A job whose stored `attempt` has reached this number keeps it, although the job in `taken` has the next one. The worker
   * stores that itself before it calls the handler, so a take whose answer is lost cannot use up a job's last attempt.
   */
  readonly countedAttemptsMax?: number | undefined
}

/**
 * Finds the first `limit` groups with `waiting` jobs after `after`, going on from the first group at the end. `limit` is
 * divided evenly among them, and the first ones get the remainder. So a take can be short although more jobs wait.
 */
export interface TakeRoundRobin extends Lease {
  /** 1 to 1_000. */
  readonly limit: number
  /** The group of the job that this worker took last. */
  readonly after: string
}

/** Leases nothing and stores no rate unless `gate` is still that of the survey. Otherwise the gate moves on. */
export interface TakeShares extends Lease {
  readonly gate: number
  /** The state of the name's rate limit. */
  readonly rate?: string | undefined
  /** Of different groups, 1_000 jobs at most. */
  readonly shares: readonly Share[]
  /** How long the rates of groups are kept. */
  readonly rateMs: number
}

export interface Share {
  readonly group: string
  /** 0 only stores the rate. */
  readonly count: number
  /** The state of the group's rate limit. */
  readonly rate?: string | undefined
}

export interface Survey {
  /** Groups are found as in `TakeRoundRobin`. */
  readonly after: string
  /** 1 to 1_000. */
  readonly groupsMax: number
  /** `waiting` is counted no further. */
  readonly waitingMax: number
}

/** The gate is read first, or all in one snapshot, so that the counts include every take up to that gate. */
export interface SurveyResult {
  readonly gate: number
  readonly nowMs: number
  /** Jobs in the state `running`. */
  readonly running: number
  readonly rate: string | undefined
  readonly groups: readonly GroupCounts[]
}

export interface GroupCounts {
  readonly group: string
  readonly waiting: number
  readonly running: number
  readonly rate: string | undefined
}

/** @deprecated Use `ExchangeResult`. */
export type Exchanged = ExchangeResult
/** @deprecated Use `WriteResult`. */
export type Written = WriteResult
/** @deprecated Use `SurveyResult`. */
export type Surveyed = SurveyResult
