-- | Log positions that keep growing after a failover or a restore.
-- |
-- | A position starts with a transaction id. A promoted standby reuses the ids that it never received, and a server
-- | that loaded a dump has its own. Each log therefore has an offset that is added to every id. It is 0 until the log
-- | finds itself on another server or timeline. It then jumps, so that positions continue from the clock in
-- | microseconds, far above any that the lost timeline can have issued.

-- | `server_start` and `history` (system identifier and timeline) identify the server on which the offset was last
-- | checked.
alter table holdfast_log add column if not exists xid_offset bigint not null default 0,
  add column if not exists server_start timestamptz,
  add column if not exists history text
;

-- | Returns the offset. The first caller after a start of the server checks it, and all others wait for that. A stored
-- | member without the suffix `+` cannot read beyond a jump, so while there is one, only a restore causes it.
-- |
-- | The trigger of `010-topic-search-path.sql` calls this function, so its name is fixed. `../routines/logs.sql`
-- | explains the settings.
create or replace function holdfast_log_offset(in_log int) returns bigint
language plpgsql set enable_seqscan = off set jit = off as $offset$
declare
  own holdfast_log;
  here text;
  stored numeric;
  next_xid numeric;
begin
  select * into own from holdfast_log l where l.id = in_log;
  if own.server_start is distinct from pg_postmaster_start_time() then
    select * into own from holdfast_log l where l.id = in_log for update;
  end if;
  if own.server_start is distinct from pg_postmaster_start_time() then
    begin
      select s.system_identifier || ' ' || left(pg_walfile_name(pg_current_wal_lsn()), 8) into here
        from pg_control_system() s;
    exception when others then
      -- | A managed service may lack these functions. Then every restart counts.
      here := extract(epoch from pg_postmaster_start_time());
    end;

    select pg_snapshot_xmax(pg_current_snapshot())::text::numeric + own.xid_offset,
      greatest(
        (
          select max(e.xid::text::numeric)
          from generate_series(0, own.partitions - 1) p,
            lateral (
              select o.xid from holdfast_log_entry o
              where o.log = in_log and o.partition = p
              order by o.xid desc limit 1
            ) e
        ),
        (
          select max(greatest(p.counted::text::numeric - 1, p.removed_xid::text::numeric))
          from holdfast_log_partition p
          where p.log = in_log
        ),
        (
          select max(split_part(c.position, '-', 1)::numeric) - 1
          from holdfast_log_claim c
          join holdfast_log_group g on g.id = c.group_id
          where g.log = in_log
        )
      )
      into next_xid, stored;

    if stored >= next_xid
      or own.history <> here
        and not exists (
          select from holdfast_log_member m
          join holdfast_log_group g on g.id = m.group_id
          where g.log = in_log and m.name not like '%+' and m.until > clock_timestamp() - interval '1 hour'
        )
    then
      own.xid_offset := greatest(
        stored + 2, next_xid, floor(extract(epoch from clock_timestamp()) * 1000000)::numeric
      ) - pg_snapshot_xmin(pg_current_snapshot())::text::numeric;
    end if;

    update holdfast_log l
      set xid_offset = own.xid_offset, server_start = pg_postmaster_start_time(), history = here
      where l.id = in_log;
  end if;

  perform set_config('holdfast.has_offset', 'on', true);
  return own.xid_offset;
end $offset$
;

-- | In a store of release 0.2, every heartbeat has used up an id.
if pg_sequence_last_value(pg_get_serial_sequence('holdfast_log_group', 'id')) > 1000000000 then
  lock table holdfast_log_group in exclusive mode;
  perform setval(pg_get_serial_sequence('holdfast_log_group', 'id'), min(free)) from (
    select id as free, lead(id::bigint, 1, 2147483647::bigint) over (order by id) - id as room
    from (select id from holdfast_log_group union select 1) used order by room desc limit 1) widest;
end if
;
