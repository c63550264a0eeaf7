/**
 * The events of jobs, and those that workflows share with them.
 */
import { error, info, type Section, warn } from './description.ts'

export const jobs: Section = {
  jobAttemptFailed: warn(
    'job {name}: {id} failed on attempt {attempt} of {attemptsMax}[: {error}][; {next}]',
  ),
  jobGivenUp: {
    ...error(
      'job {name}: {id} {ending|failed}[ on attempt {attempt}][: {error}]; it is not retried',
    ),
    except: { field: 'ending', value: 'refused', level: 'info' },
  },
  jobUnreadable: warn('job {name}: {id} is left to another process[, because {reason}][; {next}]'),
  jobLeaseLost: warn(
    '{kind} {name}: lost the lease on {id}, because the event loop was blocked, or the store was locked or did not answer; another worker may run it',
  ),
  jobInterrupted: warn('{kind} {name}: work on {id} was interrupted[: {error}][; {next}]'),
  jobQuotaReached: info(
    'job {name}: jobs wait for the limiter {limiter}; this is reported at most once a minute',
  ),
  jobQuotaUnavailable: warn(
    'job {name}: could not ask the limiter {limiter}[: {error}]; its jobs wait, and are tried again',
  ),
  jobRetrySkipped: warn(
    '{kind} {name}: a bulk command skipped {id}, because another holds its unique key',
  ),
  jobRowLocked: warn(
    '{name}: {id} waits for a row that another transaction holds; other jobs are not affected',
  ),
  jobWriteRefused: error('{kind} {name}: the store has refused a value of {id}[: {error}]'),
  jobProgressDropped: warn(
    '{kind} {name}: progress of {id} was dropped[: {error}]; the work goes on',
  ),
  jobHandlerAbandoned: warn(
    '{kind} {name}: the work on {id} has ignored its aborted signal for {afterMs}; its slot goes to the next job',
  ),
  jobBackoffFailed: warn(
    'job {name}: the backoff function has failed for {id}[: {error}]; the default backoff applies',
  ),
  jobRetentionFailed: warn(
    '{kind} {name}: could not update the retention of ended jobs[: {error}]; retrying later',
  ),
  scheduleFailureNotStored: warn(
    '{name}: could not record that the scheduled job {id} failed[: {error}]; the console may show its schedule as active',
  ),
  jobHistoryNotStored: warn(
    'the counts of jobs and runs could not be added to their history[: {error}]; retrying while this process runs',
  ),
  jobHistoryLost: warn(
    'the history of jobs and runs may lack some counts of this process[: {error}]; the jobs themselves are not affected',
  ),
  jobWorkerMissing: warn(
    '{kind} {name}: a caller has waited {waitedMs} for {id}, and no live worker is known; check that a process defines a worker on this store and namespace, and has called node.start()',
  ),
  jobWorkersNotAnnounced: warn(
    'the workers of this process could not be announced[: {error}], so workers() does not list them',
  ),
  jobSequenceAdvanced: warn(
    'the sequence of jobs in Postgres was behind their table, as after a move by logical replication, and has been advanced',
  ),
  jobAliasNotStored: warn(
    '{name}: {id} was debounced into {into}, but cannot be found by its own id; give the node an engine for the port records',
  ),
  jobAliasesNotPurged: warn(
    'could not delete old aliases of debounced jobs[: {error}]; retrying later',
  ),
  jobParentNotTold: warn(
    '{name}: could not tell the parent workflow that {id} has ended[: {error}]; a worker will try again',
  ),
  jobThreadFailed: warn(
    'job {name}: an idle worker thread has ended[: {error}]; the next job starts another',
  ),
  jobThreadStuck: warn(
    'job {name}: a worker thread is in a native call and cannot be terminated; it ends when that call returns',
  ),
  scheduleReplaceTimedOut: warn(
    'schedules {name}: {id} did not stop within {waitedMs} and is cancelled; its handler may overlap the next job of {key}',
  ),
  scheduleUnreadable: warn('schedules {name}: {key} is left out of a list[: {error}]'),
  scheduleBlocked: warn(
    'schedules {name}: {key} is overdue, because its previous job {id} has not ended',
  ),
  scheduleSkipped: error(
    'schedules {name}: {key} could not begin {id}[: {error}]; this due time is skipped',
  ),
  jobsPaused: info('{kind} {name} is paused in all processes'),
  jobsPausedTemporarily: info('{kind} {name} is paused in all processes for at least {forMs}'),
  jobsResumed: info('{kind} {name} is resumed'),
}
