/**
 * The tables and functions for consumer groups in Postgres: partition ownership and checkpoints.
 *
 * The group's row is locked while a member claims partitions. Claims and checkpoints are committed asynchronously, so a server
 * crash can lose the latest ones, and entries are then read again.
 */
import { plannerSettings } from '../queue/tables.ts'

const tables = `
create table if not exists holdfast_log_group (
  id int generated always as identity primary key,
  log int not null,
  name text collate "C" not null,
  unique (log, name)
);
create table if not exists holdfast_log_member (
  group_id int not null,
  name text collate "C" not null,
  until timestamptz not null,
  primary key (group_id, name)
) with (fillfactor = 50);
create table if not exists holdfast_log_claim (
  group_id int not null,
  partition int not null,
  epoch int not null default 0, -- grows with every holder, and when one gives it back
  member text collate "C",
  until timestamptz not null default '-infinity',
  position text collate "C",
  primary key (group_id, partition)
) with (fillfactor = 50);
`

/**
 * In the JSON, `p` is the partition and `e` the epoch.
 * @returns the member's share, the numbers of the partitions it keeps, and `[number, epoch, position]` for each new one.
 */
const heartbeatFunction = `
create or replace function holdfast_log_attend(
  in_log int, in_group text, me text, ttl_ms float8, is_newest boolean, keeps json, ends json, channel text
) returns json language plpgsql ${plannerSettings} as $attend$
declare
  own holdfast_log_group;
  partitions int := (select l.partitions from holdfast_log l where l.id = in_log);
  began timestamptz := clock_timestamp();
  ending timestamptz := began + ttl_ms * interval '1 ms';
  is_new boolean;
  members int;
  rank int;
  share int;
  kept int[];
  taken json;
begin
  perform set_config('synchronous_commit', 'off', true);
  insert into holdfast_log_group (log, name) values (in_log, in_group) on conflict do nothing;
  select * into own from holdfast_log_group g where g.log = in_log and g.name = in_group for update;
  if not exists (select from holdfast_log_claim c where c.group_id = own.id) then
    insert into holdfast_log_claim (group_id, partition, position)
      select own.id, p, case when is_newest then
        lpad(pg_snapshot_xmin(pg_current_snapshot())::text, 20, '0') || '-' || repeat('0', 19) end
      from generate_series(0, partitions - 1) p;
  end if;
  delete from holdfast_log_member m where m.group_id = own.id and m.until <= began;
  insert into holdfast_log_member (group_id, name, until) values (own.id, me, ending)
    on conflict (group_id, name) do update set until = excluded.until returning xmax = 0 into is_new;
  select count(*), count(*) filter (where m.name < me) into members, rank
    from holdfast_log_member m where m.group_id = own.id;
  share := partitions / members + case when rank < partitions % members then 1 else 0 end;

  with renewed as (
    update holdfast_log_claim c set until = ending
    from json_to_recordset(keeps) as k (p int, e int)
    where c.group_id = own.id and c.partition = k.p and c.epoch = k.e
      and c.member = me -- a crash can take an epoch back, and then another member gets the same
    returning c.partition
  ) select coalesce(array_agg(r.partition), '{}') into kept from renewed r;

  with mine as (
    select k.p, k.e from json_to_recordset(keeps) as k (p int, e int)
    union all select k.p, k.e from json_to_recordset(ends) as k (p int, e int)
  ), free as (
    select c.partition from holdfast_log_claim c
    where c.group_id = own.id and (c.until <= began or c.member = me)
      and not exists (select from mine where mine.p = c.partition and mine.e = c.epoch)
    order by c.partition limit greatest(0, share - cardinality(kept))
  ), claimed as (
    update holdfast_log_claim c set epoch = c.epoch + 1, member = me, until = ending
    from free where c.group_id = own.id and c.partition = free.partition
    returning c.partition, c.epoch, c.position
  ) select coalesce(json_agg(json_build_array(c.partition, c.epoch, c.position)), '[]') into taken
    from claimed c;
  if is_new then perform pg_notify(channel, 'm ' || in_group); end if;
  return json_build_array(share, kept, taken);
end $attend$;
`

const otherFunctions = `
-- Returns the partitions whose epoch is not over. 'q': the position.
create or replace function holdfast_log_commit(in_log int, in_group text, checkpoints json)
returns int[] language plpgsql ${plannerSettings} as $commit$
declare
  moved int[];
begin
  perform set_config('synchronous_commit', 'off', true);
  with done as (
    update holdfast_log_claim c set position = greatest(c.position, k.q collate "C")
    from json_to_recordset(checkpoints) as k (p int, e int, q text), holdfast_log_group g
    where g.log = in_log and g.name = in_group and c.group_id = g.id
      and c.partition = k.p and c.epoch = k.e
    returning c.partition
  ) select coalesce(array_agg(d.partition), '{}') into moved from done d;
  return moved;
end $commit$;

create or replace function holdfast_log_release(in_log int, in_group text, holdings json, channel text)
returns void language plpgsql ${plannerSettings} as $release$
begin
  perform set_config('synchronous_commit', 'off', true);
  update holdfast_log_claim c set epoch = c.epoch + 1, member = null, until = '-infinity'
    from json_to_recordset(holdings) as k (p int, e int), holdfast_log_group g
    where g.log = in_log and g.name = in_group and c.group_id = g.id
      and c.partition = k.p and c.epoch = k.e;
  perform pg_notify(channel, 'm ' || in_group);
end $release$;

create or replace function holdfast_log_leave(in_log int, in_group text, me text, channel text)
returns void language plpgsql ${plannerSettings} as $leave$
begin
  delete from holdfast_log_member m using holdfast_log_group g
    where g.log = in_log and g.name = in_group and m.group_id = g.id and m.name = me;
  perform pg_notify(channel, 'm ' || in_group);
end $leave$;

-- A number with zeros in front would be read as octal.
create or replace function holdfast_log_stats(in_log int, in_group text)
returns table (waiting int, oldest_ms float8, members int) language plpgsql stable ${plannerSettings} as $stats$
begin
  return query with parts as (
    select p as partition,
      coalesce(split_part(c.position, '-', 1)::numeric::text, '0')::xid8 as xid,
      coalesce(nullif(split_part(c.position, '-', 2), ''), '0')::bigint as number
    from holdfast_log l cross join generate_series(0, l.partitions - 1) p
    left join holdfast_log_group g on g.log = l.id and g.name = in_group
    left join holdfast_log_claim c on c.group_id = g.id and c.partition = p
    where l.id = in_log
  ), behind as (
    select counted.* from parts cross join lateral (
      select count(*) as length, min(e.appended) as oldest from holdfast_log_entry e
      where e.log = in_log and e.partition = parts.partition
        and (e.xid, e.number) > (parts.xid, parts.number)) counted
  ) select sum(b.length)::int,
    coalesce(greatest(0, extract(epoch from clock_timestamp() - min(b.oldest)) * 1000), 0)::float8,
    (select count(*)::int from holdfast_log_member m join holdfast_log_group g on g.id = m.group_id
      where g.log = in_log and g.name = in_group and m.until > clock_timestamp())
  from behind b;
end $stats$;
`

export const groupTables: string = tables + heartbeatFunction + otherFunctions
