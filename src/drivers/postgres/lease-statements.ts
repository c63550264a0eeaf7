/**
 * Statements of leases in Postgres. The first two are for locks that nobody waits for, many in one statement and one
 * commit; each decides on rows that it has locked, in the order of their names, so that two processes never block
 * each other.
 */
import { withIndexScans, withLockTimeout } from './connection/local-settings.ts'
import { clockToken } from './lease-tables.ts'

const leaseName = withIndexScans('$1::text')

/** Arguments: names, attempts, holders, times to live, lock timeout. Gives the names that were free, with their tokens. */
export const takeLocksStatement: string = `
insert into holdfast_lease as l (name, token, attempt, holder, until)
  select n, ${clockToken}, a, h, clock_timestamp() + ttl * interval '1 ms'
  from unnest(${withLockTimeout('$1::text[]', '$5')}, $2::text[], $3::text[], $4::float8[]) as asked (n, a, h, ttl)
  order by n collate "C"
on conflict (name) do update set token = greatest(l.token + 1, excluded.token), attempt = excluded.attempt,
  holder = excluded.holder, until = excluded.until, turn = false, holders = null
where (l.until <= clock_timestamp() or l.attempt is null and l.holders is null) and l.line = '{}'
returning l.name, l.token::text`

/** Arguments: names, attempts, tokens. Gives the names that were held and are free now. A locked row is left to the function. */
export const freeLocksStatement: string = `
with mine as (
  select l.name from holdfast_lease l
    join unnest($1::text[], $2::text[], $3::bigint[]) as asked (n, a, t)
    on l.name = n and l.attempt = a and l.token = t
  where l.until > clock_timestamp() and not l.turn and l.line = '{}'
  order by l.name for update of l skip locked)
update holdfast_lease l set attempt = null, until = clock_timestamp() from mine where l.name = mine.name
returning l.name`

/** The same two for the time of an open transaction, which keeps the old versions of each row. */
export const takeNewestLocksStatement: string = `select * from holdfast_lease_take_locks(
  ${withLockTimeout('$1::text[]', '$5')}, $2::text[], $3::text[], $4::float8[])`
export const freeNewestLocksStatement =
  'select * from holdfast_lease_free_locks($1::text[], $2::text[], $3::bigint[])'

type LeaseCalls = Readonly<Record<'acquire' | 'share' | 'release' | 'renew' | 'withdraw', string>>

export const leaseCalls = (version: '' | '_v2'): LeaseCalls => ({
  acquire: `select token::text, ms from holdfast_lease_acquire${version}(${leaseName}, $2, $3::float8, $4, $5, $6)`,
  share: `select token::text, ms from holdfast_lease_share${version}(${leaseName}, $2, $3::float8, $4, $5, $6, $7, $8::int)`,
  release: `select held, token::text, ms
  from holdfast_lease_release${version}(${leaseName}, $2, $3::bigint, $4, $5::float8, $6, $7, $8, $9, $10::int)`,
  renew: `select holdfast_lease_renew${version}(${leaseName}, $2, $3::bigint, $4::float8) as ms`,
  withdraw: `select holdfast_lease_withdraw${version}(${leaseName}, $2)`,
})
export const evictStatement: string = `select holdfast_lease_evict(${leaseName}) as held`

export const readStatement: string = `
with one as (select * from holdfast_lease where name = $1 and until > clock_timestamp())
select token::text, holder, extract(epoch from until - clock_timestamp())::float8 * 1000 as ms
  from one where attempt is not null and not turn
union all
select value->>0, value->>3, (value->>1)::float8 - holdfast_lease_ms()
  from one, jsonb_each(holders) where (value->>1)::float8 > holdfast_lease_ms()
order by 1 desc`

/** Names in a page of the list. */
export const listMax = 1_000
/** Arguments: prefix, the last name of the page before. */
export const listStatement: string = `
select name from holdfast_lease
where name > $2 and name >= $1 and name < $1 || chr(1114111) and until > clock_timestamp() and not turn
  and (attempt is not null or holders is not null)
order by name limit ${listMax}`

/**
 * Forgets names that nobody has used for an hour, among the next thousand after `$1`. Their tokens start at the clock
 * again, so they grow unless that was set back by more. Gives where to go on; null: from the start.
 */
export const sweepStatement: string = `
with page as (select name from holdfast_lease where name > $1 order by name limit 1000),
old as (select name from holdfast_lease where name in (select name from page)
  and until < clock_timestamp() - interval '1 hour' for update skip locked),
gone as (delete from holdfast_lease where name in (select name from old))
select max(name) as last from page`
