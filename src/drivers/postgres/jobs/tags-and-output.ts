/**
 * The tables for the tags, output and unique keys of jobs. Triggers keep them consistent, even when release 0.3 changes or
 * deletes a job. A job that uses none of these fires no trigger.
 */
import { vacuumSettings } from '../queue/tables.ts'

/** The key is a digest, because the longest scope, tag and id would not fit in an index entry. */
export const tagKey = (scope: string, name: string, value: string): string =>
  `substr(sha256(convert_to(${scope} || length(${name}) || ':' || ${name} || ${value}, 'UTF8')), 1, 16)`

const selectTagKeys = (job: 'old' | 'new'): string =>
  `select ${tagKey(`${job}.scope`, 'key', 'value')} as tag from json_each_text(${job}.tags::json)`

const createTrigger = (name: string, event: string, condition: string): string => `
drop trigger if exists ${name} on holdfast_job;
create trigger ${name} after ${event} on holdfast_job
  for each row when (${condition}) execute function holdfast_job_sync();`

/** This SQL reads no rows, but locks `holdfast_job` until the commit, so it comes at the end of its migration. */
export const tagsAndOutput: string = `
create table if not exists holdfast_job_tag (
  changed bigint not null, tag bytea not null, status text collate "C" not null, id text collate "C" not null,
  primary key (tag, status, changed, id)
) with (${vacuumSettings});
-- job: its key, which unlike its seq never changes
create table if not exists holdfast_job_output (
  position int not null, job text collate "C" not null, value text not null, primary key (job, position)
) with (${vacuumSettings});
-- key: scope and unique key; id: the last job that was added with it, if that job's unique_key is still this one
create table if not exists holdfast_job_unique (key text collate "C" primary key, id text collate "C" not null) with (${vacuumSettings});
create or replace function holdfast_job_sync() returns trigger
language plpgsql as $sync$
begin
  if old.tags = new.tags and old.status = new.status and old.changed = new.changed then return null; end if;
  if old.tags is not null then
    delete from holdfast_job_tag
    where tag = any(array(${selectTagKeys('old')})) and status = old.status and changed = old.changed and id = old.id;
  end if;
  if new.tags is not null then
    insert into holdfast_job_tag (tag, status, changed, id)
    select tag, new.status, new.changed, new.id from (${selectTagKeys('new')}) keys on conflict do nothing;
  end if;
  if tg_op = 'DELETE' and old.outputs is not null then delete from holdfast_job_output where job = old.key; end if;
  if tg_op = 'DELETE' and old.unique_key is not null then
    -- A key that is locked is about to get another job.
    delete from holdfast_job_unique where key = (
      select key from holdfast_job_unique where key = old.scope || old.unique_key and id = old.id for update skip locked);
  end if;
  return null;
end $sync$;
-- tags: a JSON object; outputs: the number of its values
alter table holdfast_job add column if not exists tags text, add column if not exists outputs int,
  add column if not exists unique_key text collate "C";${[
    createTrigger('holdfast_job_added', 'insert', 'new.tags is not null'),
    createTrigger(
      'holdfast_job_moved',
      'update of tags, status, changed',
      'old.tags is not null or new.tags is not null',
    ),
    createTrigger(
      'holdfast_job_removed',
      'delete',
      'old.tags is not null or old.outputs is not null or old.unique_key is not null',
    ),
  ].join('')}
`
