/**
 * The statements for records in Postgres. Writes are batched, with one array parameter for each column.
 */
import { withIndexScans, withLockTimeout } from './connection/local-settings.ts'

/** Must agree with `routines/records.sql`. */
export const wakeChannel = 'holdfast_records'

/** The next version is derived from the clock, so that those of a new store start above those of its predecessor. */
export const versionAfter = (old: string): string =>
  `greatest(${old} + 1, floor(extract(epoch from clock_timestamp()) * 1024000)::bigint)`

/** The last parameter of a batch is its lock timeout. */
const spaces = withIndexScans(withLockTimeout('$1::text[]', '$8'))
const isLive = 'value is not null and (expires is null or expires > now())'
const fromNow = (ms: string): string => `now() + ${ms}::float8 * interval '1 ms'`

export const getStatement: string = `select value, version::text as version from holdfast_record
  where space = $1 and key = $2 and ${isLive}`

/**
 * Each row is looked up by itself, because a join could scan a whole space that the statistics do not know yet. The arrays are in
 * subqueries, which hides their length, so that Postgres keeps one plan. A value of over `$3` bytes comes as the empty string.
 */
export const getManyStatement: string = `select place::int as place, found.*
  from unnest((select $1::text[]), (select $2::text[])) with ordinality as asked (space, key, place), lateral (
    select case when octet_length(value) > $3::int then '' else value end as value, version::text
    from holdfast_record where space = asked.space and key = asked.key and ${isLive} limit 1) as found`

export const listStatement: string = `select key, value, version::text as version from holdfast_record
  where space = $1 and key > $2 and ${isLive} order by key limit $3`

/** The prefix is not a range of keys, so that the planner takes the index of due times. */
export const listDueStatement: string = `select key, value, version::text as version,
    (extract(epoch from due - now()) * 1000)::float8 as due_in
  from holdfast_record
  where space = $1 and due is not null and left(key, length($2::text)) = $2::text and ${isLive}
  order by due limit $3`

/**
 * Applies many writes in one commit, in key order so that two processes cannot deadlock. Arrays: space, key, expected version
 * or null, value, due in ms (-1 for never), expires in ms, 1 to notify watchers.
 */
export const putStatement: string = `select place::int as place,
    holdfast_record_put(space, key, expected, value, due, expires, wakes = 1)::text as answer
  from (
    select * from unnest(
      ${spaces}, $2::text[], $3::bigint[], $4::text[], $5::float8[], $6::float8[], $7::int[]
    ) with ordinality as asked (space, key, expected, value, due, expires, wakes, place)
    order by space, key, place) as asked`

/** As `putStatement`, for one write. A long value is not escaped, as it is in an array. */
export const putOneStatement: string = `select holdfast_record_put(
    ${withIndexScans(withLockTimeout('$1::text', '$8'))}, $2::text, $3::bigint, $4::text, $5::float8, $6::float8, $7::int = 1
  )::text as answer`

/**
 * `$2` is the limit and `$3` the hold time in ms. The query uses `now()` because a volatile clock cannot bound an index scan,
 * which would then read all later records. It is materialized because running the inner query twice would exceed the limit.
 */
export const takeStatement: string = `with picked as materialized (
    select key from holdfast_record where space = $1 and due <= now() and ${isLive}
      order by due limit $2 for update skip locked),
  taken as (
    update holdfast_record r set version = ${versionAfter('r.version')}, due = ${fromNow('$3')}
      from picked where r.space = $1 and r.key = picked.key
      returning r.key, r.value, r.version::text as version)
  select key, value, version, null::float8 as next from taken
  union all
  select null, null, null, (extract(epoch from min(due) - now()) * 1000)::float8
    from holdfast_record where space = $1 and due > now()`

/** Many additions in one commit. Arrays: space, key, addend, minimum, maximum, id, how long to remember it in ms. */
export const addStatement: string = `select place::int as place,
    holdfast_record_add(space, key, addend, low, high, id, retain * interval '1 ms') as answer
  from (
    select * from unnest(
      ${spaces}, $2::text[], $3::bigint[], $4::bigint[], $5::bigint[], $6::text[], $7::float8[]
    ) with ordinality as asked (space, key, addend, low, high, id, retain, place)
    order by space, key, place) as asked`

const sweepMax = 1_000

/** Deletes a batch of records that expired over an hour ago, and of expired addition ids. Returns whether more are left. */
export const sweepStatement: string = `with old as (
    select space, key from holdfast_record where expires < now() - interval '1 hour'
      order by expires limit ${sweepMax} for update skip locked),
  forgotten as (
    select space, key, id from holdfast_record_addition where forget < now()
      order by forget limit ${sweepMax} for update skip locked),
  records as (delete from holdfast_record r using old
    where r.space = old.space and r.key = old.key returning 1),
  additions as (delete from holdfast_record_addition a using forgotten f
    where a.space = f.space and a.key = f.key and a.id = f.id returning 1)
  select greatest((select count(*) from records), (select count(*) from additions)) = ${sweepMax}
    as more`
