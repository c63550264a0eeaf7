/**
 * The statements for leases in Postgres. The first two handle many uncontended locks in one statement and one commit. Each
 * locks its rows in name order, so that two processes cannot deadlock.
 */
import { withIndexScans, withLockTimeout } from './connection/local-settings.ts'

/** How long a free lock is reserved for the first waiter. Must agree with `routines/leases.sql`. */
export const turnMs = 1_000

/** Tokens are derived from the clock, so that those of a new store start above those of its predecessor. */
export const clockToken = 'floor(extract(epoch from clock_timestamp()) * 1024000)::bigint'

const leaseName = withIndexScans('$1::text')

/** Arguments: names, attempts, holders, times to live, lock timeout. Returns the acquired names with their tokens. */
export const acquireLocksStatement: string = `
insert into holdfast_lease as l (name, token, attempt, holder, until)
  select n, ${clockToken}, a, h, clock_timestamp() + ttl * interval '1 ms'
  from unnest(${withLockTimeout('$1::text[]', '$5')}, $2::text[], $3::text[], $4::float8[]) as asked (n, a, h, ttl)
  order by n collate "C"
on conflict (name) do update set token = greatest(l.token + 1, excluded.token), attempt = excluded.attempt,
  holder = excluded.holder, until = excluded.until, turn = false, holders = null
where (l.until <= clock_timestamp() or l.attempt is null and l.holders is null) and l.line = '{}'
returning l.name, l.token::text`

/**
 * Arguments: names, attempts, tokens. Returns the released names, and leaves a locked row to the caller. It also releases the
 * locks that have waiters, which saves their handover a round trip.
 */
export const releaseLocksStatement: string = `
with mine as (
  select l.name, a, t, l.line = '{}' as is_alone from holdfast_lease l
    join unnest($1::text[], $2::text[], $3::bigint[]) as asked (n, a, t)
    on l.name = n and l.attempt = a and l.token = t
  where l.until > clock_timestamp() and not l.turn
  order by l.name for update of l skip locked),
freed as (
  update holdfast_lease l set attempt = null, until = clock_timestamp() from mine where l.name = mine.name and is_alone)
select name from mine where case when is_alone then true else (holdfast_lease_release(name, a, t)).held end`

/** Variants of both statements for use while an open transaction keeps the old versions of each row. */
export const acquireNewestLocksStatement: string = `select * from holdfast_lease_take_locks(
  ${withLockTimeout('$1::text[]', '$5')}, $2::text[], $3::text[], $4::float8[])`
export const releaseNewestLocksStatement =
  'select * from holdfast_lease_free_locks($1::text[], $2::text[], $3::bigint[])'

type LeaseCalls = Readonly<
  Record<'acquire' | 'share' | 'release' | 'renew' | 'withdraw' | 'evict', string>
>

/** `acquire` and `share` take the time waited as their seventh argument. */
export const leaseCalls: LeaseCalls = {
  acquire: `select token::text, ms, poll_ms
  from holdfast_lease_acquire(${leaseName}, $2, $3::float8, $4, $5, $6, $7::float8)`,
  share: `select token::text, ms, poll_ms
  from holdfast_lease_share(${leaseName}, $2, $3::float8, $4, $5, $6, $7::float8, $8, $9::int)`,
  release: `select held, token::text, ms, poll_ms
  from holdfast_lease_release(${leaseName}, $2, $3::bigint, $4, $5::float8, $6, $7, $8, $9, $10::int)`,
  renew: `select holdfast_lease_renew(${leaseName}, $2, $3::bigint, $4::float8) as ms`,
  withdraw: `select holdfast_lease_withdraw(${leaseName}, $2)`,
  evict: `select holdfast_lease_evict(${leaseName}) as held`,
}

export const readStatement: string = `
with one as (select * from holdfast_lease where name = $1 and until > clock_timestamp())
select token::text, holder, extract(epoch from until - clock_timestamp())::float8 * 1000 as ms, holdfast_lease_ms() as now_ms
  from one where attempt is not null and not turn
union all
select value->>0, value->>3, (value->>1)::float8 - holdfast_lease_ms(), holdfast_lease_ms()
  from one, jsonb_each(holders) where (value->>1)::float8 > holdfast_lease_ms()
order by 1 desc`

/** The number of names in one page of `listStatement`. */
export const listMax = 1_000
/** Arguments: prefix, the last name of the page before. */
export const listStatement: string = `
select name from holdfast_lease
where name > $2 and name >= $1 and name < $1 || chr(1114111) and until > clock_timestamp() and not turn
  and (attempt is not null or holders is not null)
order by name limit ${listMax}`

/**
 * Deletes the names that have been unused for an hour, among the next thousand after `$1`. Their tokens start from the clock
 * again, so they still grow unless it was set back by more than that. A shared lease without holders has no end time, so its
 * last turn counts too. Returns the next cursor, or null to start over.
 */
export const sweepStatement: string = `
with page as (select name from holdfast_lease where name > $1 order by name limit 1000),
old as (select name from holdfast_lease where name in (select name from page)
  and greatest(until, to_timestamp(told_until / 1000)) < clock_timestamp() - interval '1 hour' for update skip locked),
gone as (delete from holdfast_lease where name in (select name from old))
select max(name) as last from page`
