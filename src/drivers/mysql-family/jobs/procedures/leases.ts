/**
 * The storage of lease expiry times.
 *
 * With `binlog_row_image = FULL`, each update of a job logs its whole row twice. The exact expiry of a large job's lease is
 * therefore kept in `holdfast_job_lease`, where heartbeats update it. The job's own `due` is later, and rarely changes.
 * Release 0.3 knows only `due`, so it reclaims such a job late, but never early.
 *
 * The table also stores the renewals of a job whose row another transaction has locked. A row is valid only while the job has
 * that lease.
 */
import { idText, scopeText } from '../sql.ts'

export const leaseTable: string = `create table if not exists holdfast_job_lease (
    job_scope ${scopeText} not null,
    job_id ${idText} not null,
    job_lease ${idText} not null,
    expires bigint not null,
    primary key (job_scope, job_id),
    key holdfast_job_lease_expires (job_scope, expires)
  ) engine = InnoDB row_format = dynamic`

/** A condition on a row of `holdfast_job`. */
export const isLarge = 'length(input) + length(meta) + coalesce(length(progress), 0) > 2000'

/** How far `due` is set beyond the expiry. It grows with the time for which a job has run. */
export const slackMs = { min: 300_000, max: 3_600_000 } as const

/** An expression on a row of `holdfast_job`. It is null if `due` is exact. */
export const leaseExpiry =
  '(select expires from holdfast_job_lease where job_scope = scope and job_id = id and job_lease = lease)'
export const exactDue: string = `if(state = 'running', coalesce(${leaseExpiry}, due), due)`

export const runningJobs =
  "holdfast_job force index (holdfast_job_due) where scope = ? and state = 'running'"

/** The columns that `toStoredJob` reads. */
export const storedJobColumns: string = `id, state, status, input, meta, grp, priority, attempt, lease, entries, progress, result,
    tags, receipt, created, started, changed, ${exactDue} as due`

export const storeExpiry = (scope: string, id: string, lease: string, expires: string): string =>
  `insert into holdfast_job_lease (job_scope, job_id, job_lease, expires) values (${scope}, ${id}, ${lease}, ${expires})
    on duplicate key update job_lease = ${lease}, expires = ${expires};`
