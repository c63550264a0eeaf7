/**
 * The events of locks, elections and schedules.
 */
import { debug, error, info, type Section, warn } from './description.ts'

export const leases: Section = {
  leaseAcquired: debug('{name}: lease acquired[ by {holder}][ for {ttlMs}][, token {token}]'),
  leaseReleased: debug('{name}: lease released[ by {holder}][, token {token}]'),
  leaseReleaseFailed: warn(
    '{name}: lease could not be released[: {error}]; others get it when it expires',
  ),
  leaseLost: warn(
    '{name}: lease lost[ by {holder}][: {error}]; its signal aborts, and its token is refused from now on',
  ),
  leaseEvicted: warn(
    '{name}: an operator evicted the lease; its holder notices at the next renewal',
  ),
  leaderElected: info('{name}: this process is now the leader[, token {token}]'),
  leaderResigned: info('{name}: this process is no longer the leader[, token {token}]'),
  leaderFailed: error(
    '{name}: the function of the leader failed[: {error}]; the process resigns and becomes a candidate again',
  ),
  scheduledRunEnded: debug('{name}: the run of {due} ended'),
  scheduledRunRepeated: warn(
    '{name}: the run of {due} was interrupted; this process repeats it with the same id',
  ),
  scheduledRunFailed: error('{name}: the run {id} failed[: {error}]; it is not retried'),
  scheduledRunGivenUp: error(
    '{name}: the run {id} is given up after {crashes} crashes; later due times run',
  ),
  scheduledRunSkipped: warn(
    '{name}: {due} does not run, because an earlier release may have had another cron line',
  ),
  scheduleChanged: info(
    '{name}: the schedule is {cron} in {timeZone} from now on; it was {before}',
  ),
  scheduleDelayed: warn('{name}: the schedule could not be read or written[: {error}]; retrying'),
  candidacyFailed: warn('{name}: could not take part in the election[: {error}]; retrying'),
}
