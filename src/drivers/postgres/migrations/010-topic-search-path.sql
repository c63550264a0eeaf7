-- | A trigger that adds the log's offset to an entry that is inserted without it. It is independent of the caller's
-- | `search_path`, as `../jobs/migrations/003-search-paths.sql` explains.
do $paths$
declare
  v_path text := current_setting('search_path');
begin
-- | `from current` would store "$user", which names another schema for each caller.
perform set_config('search_path',
  array_to_string(array(select quote_ident(s) from unnest(current_schemas(false)) s) || 'pg_temp'::text, ','), true);
create or replace function holdfast_log_shift_v2() returns trigger
language plpgsql set search_path from current as $shift$
declare
  shift bigint;
begin
  perform set_config('search_path', quote_ident(tg_table_schema) || ',' || current_setting('search_path'), true);
  shift := coalesce(holdfast_log_offset(new.log), 0);

  -- | The next row needs it, too.
  perform set_config('holdfast.has_offset', '', true);
  new.xid := ((new.xid)::text::bigint + shift)::text::xid8;
  new.horizon := ((pg_snapshot_xmin(pg_current_snapshot()))::text::bigint + shift)::text::xid8;
  return new;
end $shift$;
perform set_config('search_path', v_path, true);
end $paths$;
-- | The transaction of a restore can have the same id as a dumped entry, which must keep its position. A restore has an
-- | empty path.
drop trigger if exists holdfast_log_shift on holdfast_log_entry;
create trigger holdfast_log_shift before insert on holdfast_log_entry
  for each row when (
    coalesce(current_setting('holdfast.has_offset', true), '') = '' and new.xid = pg_current_xact_id()
    and current_setting('search_path') <> ''
  )
  execute function holdfast_log_shift_v2();
;
