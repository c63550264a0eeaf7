-- | The triggers of jobs. They and `holdfast_begin_job` are independent of the caller's `search_path`, which `pg_dump`
-- | empties.
-- |
-- | A trigger looks beside its table first, so that it survives a new name for the schema, and then where this
-- | migration found the tables. The `set` clause restores the caller's path when the function returns.
do $paths$
declare
  v_path text := current_setting('search_path');
begin
-- | `from current` would store "$user", which names another schema for each caller.
perform set_config('search_path',
  array_to_string(array(select quote_ident(s) from unnest(current_schemas(false)) s) || 'pg_temp'::text, ','), true);
alter function holdfast_begin_job set search_path from current;
-- | Keeps the tags, output and unique key of a job consistent with its row. A job that has none of these fires no
-- | trigger.
create or replace function holdfast_job_sync_v2() returns trigger
language plpgsql set search_path from current as $sync$
begin
  perform set_config('search_path', quote_ident(tg_table_schema) || ',' || current_setting('search_path'), true);
  if old.tags = new.tags and old.status = new.status and old.changed = new.changed then return null; end if;
  if old.tags is not null then
    delete from holdfast_job_tag
      where tag = any(array(
        select substr(sha256(convert_to(old.scope || length(key) || ':' || key || value, 'UTF8')), 1, 16) as tag
        from json_each_text(old.tags::json)
      ))
        and status = old.status and changed = old.changed and id = old.id;
  end if;

  if new.tags is not null then
    insert into holdfast_job_tag (tag, status, changed, id)
      select tag, new.status, new.changed, new.id
      from (
        select substr(sha256(convert_to(new.scope || length(key) || ':' || key || value, 'UTF8')), 1, 16) as tag
        from json_each_text(new.tags::json)
      ) keys
      on conflict do nothing;
  end if;

  if tg_op = 'DELETE' and old.outputs is not null then delete from holdfast_job_output where job = old.key; end if;
  if tg_op = 'DELETE' and old.unique_key is not null then
    -- | A locked key is about to get another job.
    delete from holdfast_job_unique
      where key = (
        select key from holdfast_job_unique
        where key = old.scope || old.unique_key and id = old.id
        for update skip locked
      );
  end if;

  return null;
end $sync$;
-- | Appends corrections to the stored counts. The inserts of one transaction share a row. The trigger merges without
-- | advancing a watermark, because other triggers may still have to fire.
create or replace function holdfast_job_correct_v2() returns trigger
language plpgsql set search_path from current as $correct$
begin
  perform set_config('search_path', quote_ident(tg_table_schema) || ',' || current_setting('search_path'), true);
  if tg_op = 'DELETE' then
    insert into holdfast_job_correction (scope, status, changed, removed)
      select scope, status, (changed) / 1000 * 1000, count(*)
      from deleted
      where status = any('{completed,failed,cancelled}'::text[])
      group by 1, 2, 3;

    -- | One deletion in a hundred also merges the corrections. This bounds their number when nothing else merges them.
    if found and random() < 0.01 and current_setting('transaction_isolation') = 'read committed' then
      perform holdfast_job_merge_counts(scope, 0, null) from (select distinct scope from deleted) scopes;
    end if;
  elsif tg_op = 'UPDATE' then
    if old.status = new.status and old.changed = new.changed then return null; end if;
    insert into holdfast_job_correction (scope, status, changed, removed)
      select old.scope, old.status, old.changed, 1
      union all
      select new.scope, new.status, new.changed, -1 where new.status = any('{completed,failed,cancelled}'::text[]);
  elsif tg_op = 'INSERT' then
    insert into holdfast_job_correction (scope, status, id)
      values (new.scope, new.status, md5(txid_current() || ' ' || now())::uuid)
      on conflict do nothing;
  else
    delete from holdfast_job_count;
  end if;

  return null;
end $correct$;
-- | A restore of only the data inserts each tag twice: through the job's trigger, and from the dump. If the jobs have
-- | not arrived, their trigger is left to do it, because a parallel restore could otherwise deadlock.
create or replace function holdfast_job_restore_tag() returns trigger
language plpgsql set search_path from current as $restore$
begin
  perform set_config('search_path', quote_ident(tg_table_schema) || ',' || current_setting('search_path'), true);
  insert into holdfast_job_tag select new.* where exists (select from holdfast_job) on conflict do nothing;
  return null;
end $restore$;
perform set_config('search_path', v_path, true);
end $paths$;
drop trigger if exists holdfast_job_added on holdfast_job;
create trigger holdfast_job_added after insert on holdfast_job
  for each row when (new.tags is not null) execute function holdfast_job_sync_v2();
drop trigger if exists holdfast_job_moved on holdfast_job;
create trigger holdfast_job_moved after update of tags, status, changed on holdfast_job
  for each row when (old.tags is not null or new.tags is not null) execute function holdfast_job_sync_v2();
drop trigger if exists holdfast_job_removed on holdfast_job;
create trigger holdfast_job_removed after delete on holdfast_job
  for each row when (old.tags is not null or old.outputs is not null or old.unique_key is not null)
  execute function holdfast_job_sync_v2();
drop trigger if exists holdfast_job_count_insert on holdfast_job;
create trigger holdfast_job_count_insert after insert on holdfast_job
  for each row when (new.status = any('{completed,failed,cancelled}'::text[]))
  execute function holdfast_job_correct_v2();
drop trigger if exists holdfast_job_count_update on holdfast_job;
create trigger holdfast_job_count_update after update of status, changed on holdfast_job
  for each row when (old.status = any('{completed,failed,cancelled}'::text[]))
  execute function holdfast_job_correct_v2();
drop trigger if exists holdfast_job_count_delete on holdfast_job;
create trigger holdfast_job_count_delete after delete on holdfast_job
  referencing old table as deleted
  execute function holdfast_job_correct_v2();
drop trigger if exists holdfast_job_count_truncate on holdfast_job;
create trigger holdfast_job_count_truncate after truncate on holdfast_job
  execute function holdfast_job_correct_v2();
drop trigger if exists holdfast_job_tag_restored on holdfast_job_tag;
create trigger holdfast_job_tag_restored before insert on holdfast_job_tag
  for each row when (pg_trigger_depth() = 0) execute function holdfast_job_restore_tag();
;
