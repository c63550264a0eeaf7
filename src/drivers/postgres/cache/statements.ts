/**
 * The statements of the cache on Postgres. To avoid deadlocks, a change locks the row of its space first, as
 * `holdfast_cache_write` does, and every statement locks the rows of keys in the order of its sorted arrays.
 */
import { deletesMax, surplusMax } from '../../shared/cache/bulk-deletes.ts'

const after = (ms: string): string => `clock_timestamp() + ${ms} * interval '1 ms'`
const leftMs = (ends: string): string =>
  `extract(epoch from greatest(${ends}, now()) - clock_timestamp())::float8 * 1000`

/** A subquery with a limit is one index lookup for each key, also in a plan that was made while the table was small. */
export const readStatement: string = `
select c.value, extract(epoch from c.ends - now())::float8 * 1000 as left_ms
from unnest($1::text[], $2::text[]) with ordinality as asked (space, key, place)
left join lateral (
  select value, ends from holdfast_cache where space = asked.space and key = asked.key and ends > now() limit 1) c on true
order by asked.place`

/** A granted key has the value that it held under the lock, and any other that of the snapshot. */
export const claimStatement: string = `
with asked as (
  select * from unnest($1::text[], $2::text[], $3::text[], $4::float8[]) with ordinality as a (space, key, token, ttl_ms, place)),
given as (
  insert into holdfast_cache as c (space, key, token, token_ends) select space, key, token, ${after('ttl_ms')} from asked
  on conflict (space, key) do update set token = excluded.token, token_ends = excluded.token_ends
    where c.token_ends <= clock_timestamp()
      and c.ends <= ${after('($5::float8[])[array_position($3::text[], excluded.token)]')}
  returning token, value, ends)
select coalesce(g.value, c.value) as value, ${leftMs('coalesce(g.ends, c.ends)')} as left_ms, g.token
from asked left join given g on g.token = asked.token
left join lateral (
  select value, ends from holdfast_cache where g.token is null and space = asked.space and key = asked.key limit 1) c on true
order by asked.place`

/** These rows are locked, so their insert always conflicts. Unlike a join, that uses the index in every plan. */
const leased = `lateral (
  select 1 from holdfast_cache where space = asked.space and key = asked.key and token = asked.token for update) held`
const endLease = `on conflict (space, key) do update set token = null, token_ends = '-infinity'`
const replaceValue = `${endLease}, value = excluded.value, ends = excluded.ends`
export const fillStatement: string = `
insert into holdfast_cache (space, key, value, ends) select space, key, value, ${after('retain_ms')}
from unnest($1::text[], $2::text[], $3::text[], $4::text[], $5::float8[]) as asked (space, key, token, value, retain_ms), ${leased}
${replaceValue} returning space, key`
export const releaseStatement: string = `
insert into holdfast_cache (space, key) select space, key
from unnest($1::text[], $2::text[], $3::text[]) as asked (space, key, token), ${leased} ${endLease}`

export const positionsStatement = `
select (select position::text from holdfast_cache_space where space = asked.space) as position
from unnest($1::text[]) with ordinality as asked (space, place) order by asked.place`
export const changesStatement: string = `
select coalesce((select position from holdfast_cache_space where space = $1), 0)::text as position,
  (select coalesce(json_agg(keys order by position), '[]')::text from holdfast_cache_change
    where space = $1 and position > $2::bigint) as changes`

const advanceLog = (by: number): string => `
insert into holdfast_cache_space as s (space, position) values ($1, floor(extract(epoch from clock_timestamp()) * 1000000))
on conflict (space) do update set position = s.position + ${by}`
export const startLogStatement: string = `${advanceLog(0)} returning position::text`
export const resetLogStatement: string = `with locked as (${advanceLog(1)} returning position)
delete from holdfast_cache_change where space = $1 and position < (select position from locked)`

const lockSpace = `with locked as (${advanceLog(0)} where false returning 1)`
const afterLock = '(select count(*) from locked) >= 0'
const lockKeys = `${lockSpace}, held as (select c.* from unnest($2::text[]) as asked (key), lateral (
  select key, value, ends from holdfast_cache where ${afterLock} and space = $1 and key = asked.key for update) c)`

/** The function logs all keys, and stores the value under the first. */
export const putStatement: string =
  'select holdfast_cache_write($1, $2::text[], $3, $4::float8)::text'
/** Stores the values of the other keys before that. */
export const putManyStatement: string = `${lockSpace}, others as (
  insert into holdfast_cache (space, key, value, ends) select $1, key, value, ${after('retain_ms')}
  from unnest(($2::text[])[2:], $5::text[], $6::float8[]) as asked (key, value, retain_ms) where ${afterLock}
  ${replaceValue} returning 1)
${putStatement} from (select count(*) from others) done where done.count >= 0`
/** Returns what the keys in $3 held. */
const dropHeld = `logged as materialized (
  select holdfast_cache_write($1, $2::text[], null, null)::text from (select count(*) from held) done where done.count >= 0)
select key, value, ${leftMs('ends')} as left_ms from logged left join held on key = any($3::text[])`
export const dropStatement: string = `${lockKeys}, ${dropHeld}`
/** Inserts the absent keys to lock them. A row that a claim adds meanwhile would otherwise be locked out of order. */
export const dropManyStatement: string = `${lockSpace}, held as (
  insert into holdfast_cache (space, key) select $1, key from unnest($2::text[]) as asked (key) where ${afterLock}
  ${endLease} returning key, value, ends), ${dropHeld}`
export const removeStatement: string = `${lockKeys}
delete from holdfast_cache where (select count(*) from held) >= 0 and space = $1 and key = any($2::text[])`

export const keysAfterStatement: string = `
select key from holdfast_cache where space = $1 and key > $2 order by key limit ${deletesMax}`
export const surplusStatement: string = `
select key from holdfast_cache where space = $1 and value is not null and starts_with(key, $2)::int = $3::int
order by ends desc limit ${surplusMax} offset $4::int`
export const sweepStatement: string = `
with gone as (delete from holdfast_cache where ctid = any(array(
  select ctid from holdfast_cache where greatest(ends, token_ends) <= now()
  order by greatest(ends, token_ends) limit ${deletesMax} for update skip locked)) returning 1)
select 1 from gone having count(*) = ${deletesMax}`
