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
  lockWaitLong: warn(
    '{name}: the {kind} key {key} has been awaited for over 15 s, by {waiting} calls of this process[, and is held by {holder}]; if its holder waits for one of them, that is a deadlock',
  ),
  lockDeadlockDetected: warn('{name}: a wait was ended to break a deadlock: {cycle}'),
  transactionBlocked: warn('{name}: a transaction is blocked by {blocker}; {remedy}'),
  staleTransactionEnded: warn(
    '{name}: {blocker} kept its transaction open after its lease had ended; the session was ended, which rolls it back',
  ),
  partiesDiffer: warn(
    '{name}: at the key {key} this process expects {parties} parties, and another {other}; use one value in all processes',
  ),
  partiesMissing: warn(
    '{name}: after a minute, {arrived} of {parties} parties have arrived at the key {key}; the wait goes on',
  ),
  redlockServerShared: warn(
    'clients {first} and {second} of redlock() lead to the same Redis server, whose failure then costs both votes; use independent servers',
  ),
  redlockWarmingUp: warn('{message}'),
  leaderElected: info('{name}: this process is now the leader[, token {token}]'),
  leaderResigned: info('{name}: this process is no longer the leader[, token {token}]'),
  leaderFailed: error(
    '{name}: the function of the leader failed[: {error}]; the process resigns and becomes a candidate again',
  ),
  scheduleNeverDue: warn(
    '{name}: the schedule[ {key}] has no due time left, because its endAtMs is {end}',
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
  scheduleClockRecovered: warn(
    '{name}: a clock has moved the schedule[ {key}] on to {through}, which is in the future here; the due times that it skipped will run',
  ),
  scheduleAheadOfClock: warn(
    '{name}: the schedule[ {key}] has run up to {through}, which is in the future here; this process begins nothing until then, so check the clocks',
  ),
  scheduleDelayed: warn('{name}: the schedule could not be read or written[: {error}]; retrying'),
  candidacyFailed: warn('{name}: could not take part in the election[: {error}]; retrying'),
}
