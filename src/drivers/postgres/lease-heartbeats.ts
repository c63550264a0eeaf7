/**
 * The heartbeats of lease waiters in Postgres, following the rules of `waiterHeartbeats`. Each process has one row for each
 * name that it waits for, with its wait queue entry in `told`, its deadline in `told_until` and its description in `holder`. All
 * other code sees that row as a free lease. The sweep therefore removes it, and a role that cannot migrate needs
 * no new table.
 *
 * A wait queue is the array `line` in the row of the lease. An entry begins with `f` (fair) or `u` (unfair), then `s`
 * (shared) or `x` (exclusive) and the attempt id. After a space comes the channel that wakes the waiter, and after
 * another the time at which it began to wait.
 */
import type { LeaseRequest, PlaceInLine } from '../../core/ports/lease-store.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import { reportSweep } from '../shared/connection/outages.ts'
import type { LeaseWakes } from '../shared/lease-wakes.ts'
import { waiterHeartbeats } from '../shared/polling/waiter-heartbeats.ts'
import type { PostgresConnection } from './client.ts'
import { turnMs } from './lease-statements.ts'

const { fairMs, perWaiterMs, unfairMs, graceMs, newcomerGraceMs } = waiterHeartbeats
/** A shorter wait writes no heartbeat. */
const deferMs = 25
/** A waiter that polls faster writes no more heartbeats than one in this time. */
const spacingMs = graceMs / 4

const waiterRowName = (entry: string): string =>
  `$2::text || encode(sha256(convert_to($1::text || left(${entry}, 2) || split_part(${entry}, ' ', 2), 'UTF8')), 'hex')`
const isRowOf = (entry: string): string =>
  `name = ${waiterRowName(entry)} and split_part(told, ' ', 1) = split_part(${entry}, ' ', 1)`
const deadlineOf = (entry: string): string =>
  `(select told_until from holdfast_lease where ${isRowOf(entry)})`
const isOverdue = (entry: string): string =>
  `${deadlineOf(entry)} < case when left(${entry}, 1) = 'u' then now_ms else fair_ms end`

/**
 * Arguments: name, prefix of the rows, own entry or '', time to its deadline, whether the name is about to be free,
 * holder.
 *
 * - `cutoff` decides who is overdue. Unfair waiters are compared with `now_ms`, and fair ones with `fair_ms`. That is
 *   0, which spares them all, unless the name is about to be free and the sender is not late itself.
 * - `beat` writes the sender's deadline. Two heartbeats of a waiter can arrive in either order, so it never moves back.
 * - `pruned` removes the overdue waiters other than the sender, but only once the first in the queue is overdue.
 */
const heartbeatStatement = `
with cutoff as (
  select now_ms, case when not $5::boolean or own_ms < now_ms then 0
    when own_ms is null then now_ms - ${newcomerGraceMs} else now_ms end as fair_ms
  from (select holdfast_lease_ms() as now_ms, ${deadlineOf('$3::text')} as own_ms) as times),
beat as (
  insert into holdfast_lease (name, token, holder, until, told, told_until)
  select ${waiterRowName('$3::text')}, 0, $6::text, clock_timestamp(), $3, now_ms + $4::float8 from cutoff where $3 <> ''
  on conflict (name) do update set holder = excluded.holder, until = excluded.until, told = excluded.told,
    told_until = greatest(excluded.told_until, holdfast_lease.told_until)),
pruned as (
  update holdfast_lease l set line = array(
    select entry from unnest(l.line) with ordinality as places (entry, i)
    where split_part(entry, ' ', 1) = split_part($3, ' ', 1) or (${isOverdue('entry')}) is not true order by i)
  from cutoff where l.name = $1 and ${isOverdue('l.line[1]')})
select cardinality(line) as waiters from holdfast_lease where name = $1`

/** Arguments: name, prefix of the rows. Returns the waiters that are not overdue, with null for what was not recorded. */
export const waitersStatement: string = `
select nullif(holder, '') as holder, holdfast_lease_ms() - nullif(split_part(entry, ' ', 3), '')::float8 as waited_ms
from unnest((select line from holdfast_lease where name = $1)) with ordinality as places (entry, i)
  left join holdfast_lease on ${isRowOf('entry')}
where (told_until < holdfast_lease_ms()) is not true order by i`

/**
 * Returns a function to call after each refusal. It sends the heartbeat in the background, and returns the delay before the
 * next try.
 */
export function createWaiterHeartbeats(
  connection: PostgresConnection,
  timers: Timers,
  wakes: LeaseWakes,
  keyOf: (name: string) => string,
): (request: LeaseRequest, retryAfterMs: number) => number {
  const queueLengths = new WeakMap<PlaceInLine, number>()
  /** The polling waiters with a recent heartbeat, and the pause that it has announced. */
  const recent = new Map<string, number>()
  return ({ name, attemptId, line, shared, holder = '' }, retryAfterMs) => {
    const isSoonFree = retryAfterMs <= turnMs + deferMs
    const isFair = line?.fair || shared !== undefined
    const entry = line
      ? `${isFair ? 'f' : 'u'}${shared ? 's' : 'x'}${attemptId} ${wakes.channel}`
      : ''
    const waiters = (line && queueLengths.get(line)) ?? 0
    const pauseMs = Math.min(
      retryAfterMs,
      isFair ? Math.max(fairMs, perWaiterMs * waiters) : unfairMs,
    )

    async function send(): Promise<void> {
      if (line && !wakes.isWaiting(attemptId)) return
      const values = [keyOf(name), keyOf('waiter:'), entry, pauseMs + graceMs, isSoonFree, holder]
      const rows = await reportSweep(
        connection.outages('the heartbeats of lease waiters in Postgres'),
        connection.query<{ waiters: number }>(heartbeatStatement, values),
      )
      if (line && rows?.[0]) queueLengths.set(line, rows[0].waiters)
    }

    if (line && !connection.isListening()) {
      const announcedMs = recent.get(attemptId)
      if (announcedMs !== undefined) return Math.min(pauseMs, announcedMs)
      if (pauseMs > spacingMs) {
        recent.set(attemptId, pauseMs)
        timers.schedule(spacingMs, () => recent.delete(attemptId), { background: true })
      }
    }
    if (line || isSoonFree) timers.schedule(deferMs, () => void send(), { background: true })
    return line ? pauseMs : retryAfterMs
  }
}
