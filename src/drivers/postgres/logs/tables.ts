/**
 * The tables for logs in Postgres, and the functions that read and delete entries.
 *
 * Transactions do not commit in the order in which they begin, so a reader that went by entry number alone would skip late
 * commits. Entries are therefore ordered by transaction id, and a reader sees only those older than every transaction that is
 * still open on the server.
 */
import { plannerSettings } from '../queue/tables.ts'

const tables = `
create table if not exists holdfast_log (
  id int generated always as identity primary key,
  name text collate "C" unique not null,
  partitions int not null,
  retain_ms bigint not null,
  length_max int not null
);
create table if not exists holdfast_log_entry (
  log int not null,
  partition int not null,
  xid xid8 not null default pg_current_xact_id(),
  number bigint generated always as identity,
  horizon xid8 not null default pg_snapshot_xmin(pg_current_snapshot()), -- what was open when it was appended
  appended timestamptz not null default clock_timestamp(),
  id text collate "C" not null,
  key text collate "C",
  headers text,
  body text not null,
  primary key (log, partition, xid, number)
);
create index if not exists holdfast_log_entry_appended
  on holdfast_log_entry (log, partition, appended);
create table if not exists holdfast_log_partition (
  log int not null,
  partition int not null,
  counted xid8 not null default '0', -- entries of older transactions are in the length
  length bigint not null default 0,
  removed_xid xid8 not null default '0', -- the last entry that was removed
  removed_number bigint not null default 0,
  primary key (log, partition)
);
`

/** In the JSON, `n` is the request's index, `p` the partition, and `x` and `m` the transaction and number after which to read. */
const readFunctions = `
create or replace function holdfast_log_read(in_log int, questions json) returns table (
  question int, is_held_back boolean, missed boolean, xid text, number text, appended_ms float8,
  id text, key text, headers text, body text
) language plpgsql stable ${plannerSettings} as $read$
#variable_conflict use_column
declare
  seen xid8 := pg_snapshot_xmin(pg_current_snapshot());
begin
  return query select q.n,
    exists (select from holdfast_log_entry h where h.log = in_log and h.partition = q.p
      and h.xid >= seen and (h.xid, h.number) > (q.x::xid8, q.m)),
    coalesce((r.removed_xid, r.removed_number) > (q.x::xid8, q.m), false),
    e.xid::text, e.number::text, extract(epoch from e.appended)::float8 * 1000,
    e.id, e.key, e.headers, e.body
  from json_to_recordset(questions) as q (n int, p int, x text, m bigint, l int)
  left join holdfast_log_partition r on r.log = in_log and r.partition = q.p
  left join lateral (
    select * from holdfast_log_entry o where o.log = in_log and o.partition = q.p
      and (o.xid, o.number) > (q.x::xid8, q.m) and o.xid < seen
    order by o.xid, o.number limit q.l) e on true
  order by q.n, e.xid, e.number;
end $read$;

-- Whoever appends later than another entry has begun at that entry's horizon or later. So the search begins there.
create or replace function holdfast_log_at(in_log int, in_partition int, time_ms float8)
returns table (xid text, number text) language plpgsql stable ${plannerSettings} as $at$
declare
  seen xid8 := pg_snapshot_xmin(pg_current_snapshot());
  wanted timestamptz := to_timestamp(time_ms / 1000);
  begins xid8;
begin
  select e.horizon into begins from holdfast_log_entry e
    where e.log = in_log and e.partition = in_partition and e.appended < wanted
    order by e.appended desc limit 1;
  return query select e.xid::text, (e.number - 1)::text from holdfast_log_entry e
    where e.log = in_log and e.partition = in_partition and e.xid >= coalesce(begins, '0')
      and e.xid < seen and e.appended >= wanted
    order by e.xid, e.number limit 1;
  if not found then return query select seen::text, '0'::text; end if;
end $at$;
`

/** Deletes only entries that have been counted, so that the stored length stays correct. */
const sweepFunction = `
create or replace function holdfast_log_sweep(in_log int) returns void
language plpgsql ${plannerSettings} as $sweep$
declare
  shape holdfast_log;
  part holdfast_log_partition;
  seen xid8 := pg_snapshot_xmin(pg_current_snapshot());
  added bigint;
  excess bigint;
begin
  select * into shape from holdfast_log l where l.id = in_log;
  insert into holdfast_log_partition (log, partition)
    select in_log, p from generate_series(0, shape.partitions - 1) p order by p on conflict do nothing;
  for part in
    select * from holdfast_log_partition p where p.log = in_log for update skip locked
  loop
    continue when part.counted > seen;
    select count(*) into added from holdfast_log_entry e
      where e.log = in_log and e.partition = part.partition and e.xid >= part.counted and e.xid < seen;
    excess := least(10000, greatest(0, part.length + added - shape.length_max));
    with old as (
      (select e.xid, e.number from holdfast_log_entry e
        where e.log = in_log and e.partition = part.partition and e.xid < seen
        order by e.xid, e.number limit excess)
      union
      (select e.xid, e.number from holdfast_log_entry e
        where e.log = in_log and e.partition = part.partition and e.xid < seen
          and e.appended < statement_timestamp() - shape.retain_ms * interval '1 ms'
        order by e.appended limit 10000)
    ), removed as (
      delete from holdfast_log_entry e using old
      where e.log = in_log and e.partition = part.partition and e.xid = old.xid and e.number = old.number
      returning e.xid, e.number
    ), last as (select r.xid, r.number from removed r order by r.xid desc, r.number desc limit 1)
    update holdfast_log_partition p set counted = seen,
      length = part.length + added - (select count(*) from removed),
      removed_xid = case when (last.xid, last.number) > (p.removed_xid, p.removed_number)
        then last.xid else p.removed_xid end,
      removed_number = case when (last.xid, last.number) > (p.removed_xid, p.removed_number)
        then last.number else p.removed_number end
    from (select 1) one left join last on true
    where p.log = in_log and p.partition = part.partition;
  end loop;
end $sweep$;
`

export const entryTables: string = tables + readFunctions + sweepFunction
