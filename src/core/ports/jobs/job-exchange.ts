/**
 * An exchange is a worker's round trip to a `JobStore`. Its parts take effect in this order: `writes` changes jobs, `tends`
 * runs maintenance, `take` leases jobs, and `survey` reads the counts that limits need.
 *
 * Without limits, a worker takes jobs round-robin among groups. With limits, it requests a survey, decides how many jobs of
 * each group may start, and takes those `shares` on the condition that no other worker has done so since. Drivers therefore
 * know nothing about permits or rate limits.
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
  /** Up to 200 writes, applied in order. Several may name the same job. A renewal without a `receipt` changes nothing else. */
  readonly writes: readonly JobWrite[]
  /**
   * Runs maintenance on up to `maintenanceBatchMax` due jobs of each state, within `maintenanceBytesMax`, earliest first:
   * - Promotes `delayed` jobs to `waiting`.
   * - Reclaims `running` jobs whose lease has expired, which become `waiting`.
   * - Deletes `ended` jobs whose retention is over, and expired rate limiter states.
   * - Returns `reporting` jobs in `unreported`, and makes them due again after `reportWithinMs`.
   */
  readonly tends?: boolean | undefined
  readonly take?: Take | undefined
  readonly survey?: Survey | undefined
}

/** Must agree with the released SQL of Postgres, MariaDB and MySQL. */
export const maintenanceBatchMax = 1_000
/**
 * Maintenance takes no further job of a state once it has rewritten, deleted or returned this many bytes.
 * On MariaDB and MySQL, a quarter of it must be `takeLengthMax`.
 */
export const maintenanceBytesMax = 16_000_000
/**
 * A call leases no further job once the inputs of those that it has leased are this long, in characters or bytes.
 * Must agree with the released SQL of Postgres, MariaDB and MySQL.
 */
export const takeLengthMax = 4_000_000
/**
 * How long the process that ended a child has to notify the parent, before maintenance hands that task to a worker.
 * Must agree with the released SQL of Postgres, MariaDB and MySQL.
 */
export const reportWithinMs = 10_000

export interface ExchangeResult {
  /** In the order of `writes`. */
  readonly written: readonly WriteResult[]
  /** The leased jobs, interleaved by group: the first of every group, then the second of every group, and so on. */
  readonly taken: readonly StoredJob[]
  /** With `tends`: ended children whose parents the worker must notify. */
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

/**
 * Changes one job atomically. A write without a `move` applies only to a job that has not ended. `WriteResult` lists the
 * conditions in the order in which they are checked.
 */
export interface JobWrite {
  readonly id: string

  /** The job must be `running` under this lease. An expired lease stays valid until maintenance reclaims it. */
  readonly lease?: string | undefined
  /** The idempotency key of a write under a lease, unique for each write. The store keeps the job's last receipt. */
  readonly receipt?: string | undefined
  /** The job must have one of these statuses. */
  readonly from?: readonly StoredStatus[] | undefined
  /** The expected length of the journal, for optimistic concurrency control. */
  readonly seen?: number | undefined
  /** The length of the journal as the worker last saw it. It is no condition: a store may use it to shorten its response. */
  readonly knownLength?: number | undefined
  /** For a write that only appends `entries`: it also applies to a job that has ended, whose retention stays as it is. */
  readonly evenIfEnded?: boolean | undefined

  /** Empties the journal before `entries` are appended. */
  readonly clears?: boolean | undefined
  /**
   * With `clears` and `seen`: the journal may be longer than `seen`. Only the first `seen` entries are removed, and `entries` go
   * before the later ones, whose keys they do not repeat. A store that ignores this option returns `behind`.
   */
  readonly keepsLater?: boolean | undefined
  /** Only the first may have a key that is in the journal already. */
  readonly entries?: readonly JournalEntry[] | undefined
  /**
   * Under a lease, without a move: the value of an entry that has no effect at the end of this journal. A store may append
   * copies of it, to make later appends cheaper. It hides them.
   */
  readonly padding?: string | undefined
  /** Under a lease: appended to the job's output. See `JobStore.output`. */
  readonly output?: readonly string[] | undefined
  /** Under a lease: replaces all tags of the job. */
  readonly tags?: JobTags | undefined
  readonly progress?: string | undefined
  readonly attempt?: number | undefined
  /** Sets the status and pins it, so that it no longer follows the state. See `StoredStatus`. */
  readonly status?: 'running' | 'compensating' | 'parked' | undefined
  readonly move?: JobMove | undefined
}

export type JobMove =
  /** Extends the lease to `inMs` from now. With `isProbe`, the caller needs only the result, and the store may skip the write. */
  | { readonly to: 'renew'; readonly inMs: number; readonly isProbe?: boolean | undefined }
  /**
   * Ends the lease. The job becomes `waiting` if `inMs` is 0, and otherwise `delayed`; with `neverMs`, until it is woken. With
   * `requeue`, it moves behind the other jobs of its group and priority, as if it were added now.
   */
  | { readonly to: 'release'; readonly inMs: number; readonly requeue?: boolean | undefined }
  /** Makes a `delayed` job `waiting` if its status is pinned. Leaves any other where it is. */
  | { readonly to: 'wake' }
  /** Only from `delayed`, and with `from: ['delayed']`: the job is `waiting` now. */
  | { readonly to: 'promote' }
  /**
   * Requires `from: ['delayed', 'waiting']`. Absent fields stay unchanged. A future time makes the job `delayed` until then.
   * Any other time makes it `waiting` and removes its debounce key. The job keeps its sequence number within its group.
   */
  | {
      readonly to: 'reschedule'
      readonly inMs?: number | undefined
      /** Not together with `inMs`. */
      readonly atMs?: number | undefined
      readonly priority?: number | undefined
      /** `input` and `meta` are given together or not at all. */
      readonly input?: string | undefined
      readonly meta?: string | undefined
    }
  /** Ends the job and its lease. The job is retained for `inMs`, which for a child counts from when its parent is notified. */
  | {
      readonly to: 'end'
      readonly inMs: number
      readonly status: EndStatus
      readonly result: string
    }
  /** Only from `reporting`: the parent has been notified. */
  | { readonly to: 'reported' }
  /** Only from `ended`: the job is `waiting` again, without result, progress or pin. */
  | {
      readonly to: 'retry'
      /**
       * The job becomes the last job of its unique key again. The write is `refused` if that is another job, which has not ended.
       * Without `key`, this applies to the key that the store remembers for the job, if any.
       */
      readonly unique?: { readonly key?: string | undefined } | undefined
    }
  /** Only from `ended`. The result describes the `successor`, so it has the state `ended` if a store ignores that option. */
  | { readonly to: 'delete'; readonly successor?: JobSuccessor | undefined }

/** A job that is added under the id of a deleted one, in the same write. The fields are those of `NewJob`. */
export interface JobSuccessor {
  /** The write is `refused` unless the deleted job has these times. The successor gets a later `createdAtMs`. */
  readonly replaces: Pick<StoredJob, 'createdAtMs' | 'changedAtMs'>
  readonly input: string
  readonly meta: string
  readonly group: string
  readonly priority: number
  readonly delayMs: number
  readonly dueAtMs?: number | undefined
  readonly tags?: JobTags | undefined
  readonly entries: readonly JournalEntry[]
}

export type WriteResult =
  | { readonly outcome: 'absent' }
  | {
      /**
       * Only `applied` has changed anything.
       * - `repeated`: the receipt is the job's last, or the first entry's key is in the journal (unless the write `clears`
       *   it).
       * - `refused`: `lease` or `from` does not match, or the move is not possible from this state.
       * - `behind`: the journal's length does not match `seen`.
       */
      readonly outcome: 'repeated' | 'refused' | 'behind' | 'applied'
      /** The job's state, status and journal length after the write. */
      readonly state: JobState
      readonly status: StoredStatus
      readonly entries: number
    }

export type Take = TakeRoundRobin | TakeShares

export interface LeaseTerms {
  /** Unique for each take, up to 100 characters. */
  readonly lease: string
  readonly ttlMs: number
  /** Pins the status, which becomes `running` if it was not pinned. */
  readonly pins: boolean
  /**
   * The take does not increment a stored `attempt` that has reached this number, although the job in `taken` has the next
   * number. The worker stores that before it calls the handler, so a take whose response is lost cannot use up a job's last
   * attempt.
   */
  readonly countedAttemptsMax?: number | undefined
}

/**
 * Leases from the first `limit` groups after `after` that have `waiting` jobs, wrapping around at the end. `limit` is divided
 * evenly among them, and the first groups get the remainder. A take can therefore return fewer than `limit` jobs although more
 * are waiting.
 */
export interface TakeRoundRobin extends LeaseTerms {
  /** 1 to 1_000. */
  readonly limit: number
  /** The group of the job that this worker took last. */
  readonly after: string
}

/**
 * A conditional take. `gate` is the version of the name's limiter state. If it still equals the survey's, the store leases the
 * shares, stores the rates and increments the version. Otherwise it does nothing.
 */
export interface TakeShares extends LeaseTerms {
  readonly gate: number
  /** The state of the name's rate limit. */
  readonly rate?: string | undefined
  /** At most one share for each group, and 1_000 jobs in total. */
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
  /** The store stops counting a group's waiting jobs at this number. */
  readonly waitingMax: number
}

/**
 * The store reads the version (`gate`) first, or everything in one snapshot, so that the counts include every take up to that
 * version.
 */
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
