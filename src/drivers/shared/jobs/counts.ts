/**
 * What the SQL engines share for stored counts. They store the number of jobs whose status changed before a watermark, and count
 * only the newer ones in the index of statuses.
 */
import type { StoredStatus } from '../../../core/ports/jobs/stored-job.ts'

/**
 * How far a watermark stays behind the clock. A job has the time at which its statement began, and is committed later.
 * Must agree with the released SQL of Postgres, MariaDB and MySQL.
 */
export const watermarkLagMs = 60_000

/** Must agree with the released SQL of Postgres. */
export const unfinishedStatuses: readonly StoredStatus[] = [
  'delayed',
  'waiting',
  'running',
  'compensating',
  'parked',
]
