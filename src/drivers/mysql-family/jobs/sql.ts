/**
 * SQL fragments and constants that the statements of jobs share. They must agree with the procedures in `../routines/jobs.sql`.
 */
import { nowUs, varchar } from '../sql.ts'

export const nowMs: string = `(${nowUs} div 1000)`
/** A job whose retention is over is absent, although its row may still be there. */
export const isRetained: string = `(state <> 'ended' or due > ${nowMs})`
/** An id, a group, a debounce key, a lease or a receipt. */
export const idText: string = varchar(200)

/** An expression on a row of `holdfast_job`. It is null if `due` is exact. */
const leaseExpiry =
  '(select expires from holdfast_job_lease where job_scope = scope and job_id = id and job_lease = lease)'
export const exactDue: string = `if(state = 'running', coalesce(${leaseExpiry}, due), due)`

export const runningJobs =
  "holdfast_job force index (holdfast_job_due) where scope = ? and state = 'running'"

/** The number of a job's entries without their padding: see `migrations/003-byte-limits.sql`. */
export const journalLength =
  'coalesce((select used from holdfast_job_padding as p where p.job = seq and job_lease = lease and job_entries = entries), entries)'

const jobColumns = (
  entries: string,
): string => `id, state, status, input, meta, grp, priority, attempt, lease, ${entries}, progress, result,
    tags, receipt, created, started, changed, ${exactDue} as due`
/** The columns that `toStoredJob` reads. */
export const visibleJobColumns: string = jobColumns(`${journalLength} as entries`)
/** For `holdfast move`, which copies the padding of a crashed run as ordinary entries. */
export const storedJobColumns: string = jobColumns('entries')

/**
 * A key is kept after its last job's delay, until InnoDB has purged the delete-marked entries of the column.
 * Must agree with `../routines/jobs.sql`.
 */
export const keyRetentionMs = 3_600_000

/** The procedures that work by sets parse their JSON once for each statement. With longer values, that costs more than a loop. */
export const plainLengthMax = 16_000

/** Holds a JSON object, with a member for each call whose job was not added, until the caller has read that. */
export const outcomesVariable = '@holdfast_job_outcomes'

/** The end of a timed pause, or null. */
export const pausedUntil = (scope: string): string =>
  `(select expires from holdfast_job_pause as p where p.scope = ${scope} and expires > ${nowMs})`

export const extendPauseSql = (
  untilMs: string,
): string => `insert into holdfast_job_pause (scope, expires) values (?, ${untilMs})
  on duplicate key update expires = greatest(expires, values(expires))`
