-- Logs and their consumer groups.
--
-- Transactions do not commit in the order in which they begin, so a reader that went by entry number alone would skip
-- late commits. Entries are therefore ordered by transaction id, and a reader sees only those older than every
-- transaction that is still open on the server (`seen`). `shift` is the log's offset, which is added to every
-- transaction id: see `holdfast_log_offset` in `../migrations/002-topic-positions.sql`.
--
-- The `set` clauses fix the plans. A plan made for an empty table would scan all of it, and be kept when it is full.
-- With sequential scans disabled, a query without an index looks so expensive that Postgres JIT-compiles it, at 100 ms
-- a statement, so JIT is off too.

-- Reads each page with one range scan of the primary key. The order admits no other plan: with stale statistics,
-- Postgres could otherwise use the index on time, and visit the whole partition.
--
-- In the JSON, `n` is the request's index, `p` the partition, `x` and `m` the transaction and number after which to
-- read, `l` the limit and `s` the size at which the page ends. A request gets a row without an entry if its page is
-- empty, or stops at an entry that is held back. `octet_length` does not read a value that is stored out of line.
create or replace function holdfast_log_read(in_log int, questions json, shift bigint)
returns table (
  question int, is_held_back boolean, missed boolean, xid text, number text, appended_ms float8, id text, key text,
  headers text, body text
)
language plpgsql stable set enable_seqscan = off set jit = off set enable_bitmapscan = off set enable_sort = off
set plan_cache_mode = force_generic_plan as $read$
#variable_conflict use_column
declare
  seen xid8 := ((pg_snapshot_xmin(pg_current_snapshot()))::text::bigint + shift)::text::xid8;
begin
  return query
    select q.n, coalesce(e.xid >= seen, false), coalesce((r.removed_xid, r.removed_number) > (q.x, q.m), false),
      visible.*
    from json_to_recordset(questions) as q (n int, p int, x xid8, m bigint, l int, s int)
    left join lateral (select * from holdfast_log_partition r where r.log = in_log and r.partition = q.p limit 1) r
      on true
    left join lateral (
      select o.*, lag(o.xid) over earlier as previous,
        sum(octet_length(o.body) + coalesce(octet_length(o.headers), 0)) over earlier as size_before
      from holdfast_log_entry o
      where o.log = in_log and o.partition = q.p and (o.xid, o.number) > (q.x, q.m)
      window earlier as (order by o.xid, o.number rows between unbounded preceding and 1 preceding)
      order by o.xid, o.number limit q.l
    ) e on e.previous is null
      or (e.previous < seen and e.size_before < q.s)
    left join lateral (
      select e.xid::text, e.number::text, date_part('epoch', e.appended) * 1000, e.id, e.key, e.headers, e.body
      where e.xid < seen
    ) visible on true;
end $read$
;

-- Returns the position before the first entry that was appended at this time or later. A transaction that appends after
-- another entry began at that entry's horizon or later, so the search begins there.
create or replace function holdfast_log_at(in_log int, in_partition int, time_ms float8, shift bigint)
returns table (xid text, number text)
language plpgsql stable set enable_seqscan = off set jit = off as $at$
declare
  seen xid8 := ((pg_snapshot_xmin(pg_current_snapshot()))::text::bigint + shift)::text::xid8;
  wanted timestamptz := to_timestamp(time_ms / 1000);
  begins xid8;
begin
  select e.horizon into begins
    from holdfast_log_entry e
    where e.log = in_log and e.partition = in_partition and e.appended < wanted
    order by e.appended desc limit 1;
  return query
    select e.xid::text, (e.number - 1)::text from holdfast_log_entry e
    where e.log = in_log and e.partition = in_partition and e.xid >= coalesce(begins, '0') and e.xid < seen
      and e.appended >= wanted
    order by e.xid, e.number limit 1;
  if not found then return query select seen::text, '0'::text; end if;
end $at$
;

-- Applies the limits on length and age. It deletes only entries that have been counted, so that the stored length stays
-- correct. Age spares what a holder has not read: a group whose name has a second row under the negated id of the log.
create or replace function holdfast_log_sweep(in_log int, shift bigint) returns void
language plpgsql set enable_seqscan = off set jit = off as $sweep$
declare
  shape holdfast_log;
  part holdfast_log_partition;
  seen xid8 := ((pg_snapshot_xmin(pg_current_snapshot()))::text::bigint + shift)::text::xid8;
  added bigint;
  excess bigint;
  read_to text;
begin
  select * into shape from holdfast_log l where l.id = in_log;
  insert into holdfast_log_partition (log, partition)
    select in_log, p
    from generate_series(0, shape.partitions - 1) p
    order by p
    on conflict do nothing;
  for part in select * from holdfast_log_partition p where p.log = in_log for update skip locked loop
    continue when part.counted > seen;
    select count(*) into added
      from holdfast_log_entry e
      where e.log = in_log and e.partition = part.partition and e.xid >= part.counted and e.xid < seen;
    excess := least(10000, greatest(0, part.length + added - shape.length_max));
    select min(coalesce(c.position, '0-0')) into read_to
      from holdfast_log_group h
      join holdfast_log_group g on g.log = in_log and g.name = h.name
      join holdfast_log_claim c on c.group_id = g.id and c.partition = part.partition
      where h.log = -in_log;
    with old as (
      (
        select e.xid, e.number from holdfast_log_entry e
        where e.log = in_log and e.partition = part.partition and e.xid < seen
        order by e.xid, e.number limit excess
      )
      union
      (
        select aged.xid, aged.number
        from (
          select e.xid, e.number from holdfast_log_entry e
          where e.log = in_log and e.partition = part.partition and e.xid < seen
            and e.appended < statement_timestamp() - shape.retain_ms * interval '1 ms'
          order by e.appended limit 10000
        ) aged
        where read_to is null
          or lpad(aged.xid::text, 20, '0') || '-' || lpad(aged.number::text, 19, '0') <= read_to collate "C"
      )
    ), removed as (
      delete from holdfast_log_entry e using old
      where e.log = in_log and e.partition = part.partition and e.xid = old.xid and e.number = old.number
      returning e.xid, e.number
    ), last as (
      select r.xid, r.number from removed r order by r.xid desc, r.number desc limit 1
    )
    update holdfast_log_partition p
    set counted = seen,
      length = part.length + added - (select count(*) from removed),
      removed_xid = case
        when (last.xid, last.number) > (p.removed_xid, p.removed_number) then last.xid
        else p.removed_xid
      end,
      removed_number = case
        when (last.xid, last.number) > (p.removed_xid, p.removed_number) then last.number
        else p.removed_number
      end
    from (select 1) one
    left join last on true
    where p.log = in_log and p.partition = part.partition;
  end loop;
end $sweep$
;

-- # Consumer groups
--
-- The group's row is locked while a member claims partitions. Claims and checkpoints are committed asynchronously, so a
-- server crash can lose the latest ones, and entries are then read again. In the JSON, `p` is the partition and `e` the
-- epoch of its claim.

-- A member's heartbeat: it renews the claims in `keeps`, and claims free partitions up to the member's share. `ends`
-- lists those that it is giving up. Returns the share, the numbers of the partitions that it keeps, and `[number,
-- epoch, position]` for each new one. If `starts` is an array, a new group begins at its positions, or else at the end.
create or replace function holdfast_log_attend(
  in_log int, in_group text, me text, ttl_ms float8, starts json, keeps json, ends json, channel text, shift bigint
) returns json
language plpgsql set enable_seqscan = off set jit = off as $attend$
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
  select * into own from holdfast_log_group g where g.log = in_log and g.name = in_group for update;
  if not found then -- even an insert that does nothing uses up an id
    insert into holdfast_log_group (log, name) values (in_log, in_group) on conflict do nothing;
    select * into own from holdfast_log_group g where g.log = in_log and g.name = in_group for update;
  end if;
  if not exists (select from holdfast_log_claim c where c.group_id = own.id) then
    insert into holdfast_log_claim (group_id, partition, position)
      select own.id, p,
        case
          when json_typeof(starts) = 'array' then coalesce(
            starts ->> p,
            lpad(((pg_snapshot_xmin(pg_current_snapshot()))::text::bigint + shift)::text::xid8::text, 20, '0')
              || '-' || repeat('0', 19))
        end
      from generate_series(0, partitions - 1) p;
  end if;

  delete from holdfast_log_member m where m.group_id = own.id and m.until <= began;
  insert into holdfast_log_member (group_id, name, until)
    values (own.id, me, ending)
    on conflict (group_id, name) do update set until = excluded.until
    returning xmax = 0 into is_new;
  select count(*), count(*) filter (where m.name < me) into members, rank
    from holdfast_log_member m
    where m.group_id = own.id;
  share := partitions / members + case when rank < partitions % members then 1 else 0 end;
  with renewed as (
    update holdfast_log_claim c
    set until = ending
    from json_to_recordset(keeps) as k (p int, e int)
    -- A crash can undo an epoch, which another member then gets again.
    where c.group_id = own.id and c.partition = k.p and c.epoch = k.e and c.member = me
    returning c.partition
  )
  select coalesce(array_agg(r.partition), '{}') into kept from renewed r;

  with mine as (
    select k.p, k.e from json_to_recordset(keeps) as k (p int, e int)
    union all
    select k.p, k.e from json_to_recordset(ends) as k (p int, e int)
  ), free as (
    select c.partition from holdfast_log_claim c
    where c.group_id = own.id and (c.until <= began or c.member = me)
      and not exists (select from mine where mine.p = c.partition and mine.e = c.epoch)
    order by c.partition limit greatest(0, share - cardinality(kept))
  ), claimed as (
    update holdfast_log_claim c
    set epoch = c.epoch % 2000000000 + 1, member = me, until = ending
    from free
    where c.group_id = own.id and c.partition = free.partition
    returning c.partition, c.epoch, c.position
  )
  select coalesce(json_agg(json_build_array(c.partition, c.epoch, c.position)), '[]') into taken from claimed c;
  if is_new then perform pg_notify(channel, 'm ' || in_group); end if;
  return json_build_array(share, kept, taken);
end $attend$
;

-- Stores the checkpoints (`q`), which never move back. Returns the partitions whose epoch is still current.
create or replace function holdfast_log_commit(in_log int, in_group text, checkpoints json) returns int[]
language plpgsql set enable_seqscan = off set jit = off as $commit$
declare
  moved int[];
begin
  perform set_config('synchronous_commit', 'off', true);
  with done as (
    update holdfast_log_claim c
    set position = greatest(c.position, k.q collate "C")
    from json_to_recordset(checkpoints) as k (p int, e int, q text), holdfast_log_group g
    where g.log = in_log and g.name = in_group and c.group_id = g.id and c.partition = k.p and c.epoch = k.e
    returning c.partition
  )
  select coalesce(array_agg(d.partition), '{}') into moved from done d;
  return moved;
end $commit$
;

-- Gives up claims. The new epoch fences off late commits, and the other members are told to claim the partitions.
create or replace function holdfast_log_release(in_log int, in_group text, holdings json, channel text) returns void
language plpgsql set enable_seqscan = off set jit = off as $release$
begin
  perform set_config('synchronous_commit', 'off', true);
  update holdfast_log_claim c
    set epoch = c.epoch + 1, member = null, until = '-infinity'
    from json_to_recordset(holdings) as k (p int, e int), holdfast_log_group g
    where g.log = in_log and g.name = in_group and c.group_id = g.id and c.partition = k.p and c.epoch = k.e;
  perform pg_notify(channel, 'm ' || in_group);
end $release$
;

-- Removes a member, and tells the others that their shares have changed.
create or replace function holdfast_log_leave(in_log int, in_group text, me text, channel text) returns void
language plpgsql set enable_seqscan = off set jit = off as $leave$
begin
  delete from holdfast_log_member m using holdfast_log_group g
    where g.log = in_log and g.name = in_group and m.group_id = g.id and m.name = me;
  perform pg_notify(channel, 'm ' || in_group);
end $leave$
;

-- The group's backlog and its live members. A position is read as `numeric` first, because `xid8` would take a number
-- with leading zeros for octal.
create or replace function holdfast_log_stats(in_log int, in_group text)
returns table (waiting int, oldest_ms float8, members int)
language plpgsql stable set enable_seqscan = off set jit = off as $stats$
begin
  return query
    with parts as (
      select p as partition, coalesce(split_part(c.position, '-', 1)::numeric::text, '0')::xid8 as xid,
        coalesce(nullif(split_part(c.position, '-', 2), ''), '0')::bigint as number
      from holdfast_log l
      cross join generate_series(0, l.partitions - 1) p
      left join holdfast_log_group g on g.log = l.id and g.name = in_group
      left join holdfast_log_claim c on c.group_id = g.id and c.partition = p
      where l.id = in_log
    ), behind as (
      select counted.* from parts
      cross join lateral (
        select count(*) as length, min(e.appended) as oldest
        from holdfast_log_entry e
        where e.log = in_log and e.partition = parts.partition and (e.xid, e.number) > (parts.xid, parts.number)
      ) counted
    )
    select sum(b.length)::int,
      coalesce(greatest(0, extract(epoch from clock_timestamp() - min(b.oldest)) * 1000), 0)::float8,
      (
        select count(*)::int from holdfast_log_member m
        join holdfast_log_group g on g.id = m.group_id
        where g.log = in_log and g.name = in_group and m.until > clock_timestamp()
      )
    from behind b;
end $stats$
;
