/**
 * Stored counts of ended jobs. For each name and status, one row has the number of jobs that ended before a watermark, so only
 * newer jobs are counted in the index. Ending a job writes nothing here.
 *
 * Triggers append a correction when ended jobs are deleted or retried, also by release 0.3. They do not read the watermark, which
 * may be moving. A reader sees both in one snapshot, applies the corrections before the watermark, and ignores the others.
 */
import { endStatuses } from '../../../../ports/jobs/stored-job.ts'
import { unfinishedStatuses, watermarkLagMs } from '../../../shared/jobs/counts.ts'
import { vacuumSettings } from '../../queue/tables.ts'
import { nowMs, plannerSettings } from '../tables.ts'

const toSqlArray = (statuses: readonly string[]): string => `'{${statuses.join(',')}}'::text[]`
const endStatusArray = toSqlArray(endStatuses)
/** Watermarks are whole seconds, so the jobs of one second share a correction. */
const floorToSecond = (ms: string): string => `(${ms}) / 1000 * 1000`

/** The fraction of deletions that also merge the corrections. This bounds their number when nothing else merges them. */
const mergeProbability = 0.01

/**
 * All jobs are recounted after this time, because a job that commits behind the watermark is missed. That can happen after the
 * clock was set back, or after a slow commit by a role whose transactions the reader may not see.
 */
const recountMs = 6 * 3_600_000

const tables = `
create table if not exists holdfast_job_count (
  watermark bigint not null, jobs bigint not null, counted bigint not null default ${nowMs},
  scope text collate "C" not null, status text collate "C" not null,
  primary key (scope, status)
) with (${vacuumSettings});
-- removed: null if ended jobs were inserted, which voids the stored count
create table if not exists holdfast_job_correction (
  changed bigint, removed bigint, id uuid not null default gen_random_uuid(),
  scope text collate "C" not null, status text collate "C" not null, primary key (scope, status, id)
) with (${vacuumSettings});`

/** The triggers run with the privileges of the role that changes a job, which may have only the grants for release 0.3. */
const grants = `
do $grants$
declare
  v_role text;
begin
  for v_role in
    select distinct case when grantee = 0 then 'public' else grantee::regrole::text end
    from pg_class, aclexplode(relacl) where oid = 'holdfast_job'::regclass and privilege_type in ('INSERT', 'UPDATE', 'DELETE')
  loop
    execute format('grant select, insert, update, delete on %s, %s to %s',
      'holdfast_job_count'::regclass, 'holdfast_job_correction'::regclass, v_role);
    execute format('grant execute on function %s to %s', to_regproc('holdfast_job_merge_counts'), v_role);
  end loop;
end $grants$;`

const whereStatus = 'where scope = p_scope and status = v_status'

/**
 * Merges the corrections and advances each watermark towards `p_until`, by about `p_most` jobs if that is set. It does nothing
 * if another call is merging, or if the caller may not write.
 */
const mergeFunction = `
create or replace function holdfast_job_merge_counts(p_scope text, p_until bigint, p_most int) returns void
language plpgsql ${plannerSettings} set enable_sort = off as $merge$
declare
  v_status text;
  v_from bigint;
  v_to bigint;
  v_added bigint;
  v_removed bigint;
  v_is_void boolean;
  v_is_old boolean;
begin
  if not pg_try_advisory_xact_lock(hashtextextended('holdfast_job_count ' || p_scope, 0)) then return; end if;
  foreach v_status in array ${endStatusArray} loop
    for round in 1..2 loop
      select coalesce(max(watermark), 0), bool_or(counted < ${nowMs} - ${recountMs}) into v_from, v_is_old
      from holdfast_job_count ${whereStatus};
      v_to := greatest(v_from, ${floorToSecond('p_until')});
      if p_most is not null then
        v_to := least(v_to, (select ${floorToSecond('changed')} + 1000 from holdfast_job ${whereStatus} and changed >= v_from and changed < v_to
          order by changed offset p_most limit 1));
      end if;
      with merged as (delete from holdfast_job_correction ${whereStatus} returning changed, removed)
      select bool_or(removed is null), coalesce(sum(removed) filter (where changed < v_from), 0),
        (select count(*) from holdfast_job ${whereStatus} and changed >= v_from and changed < v_to)
      into v_is_void, v_removed, v_added from merged;
      -- A watermark in the future means that the clock was set back.
      if v_from > 0 and (v_is_void or (v_is_old and p_until > 0) or v_from > ${nowMs}) then
        delete from holdfast_job_count ${whereStatus};
        continue;
      end if;
      if v_added > 0 or v_removed > 0 then
        insert into holdfast_job_count as stored (scope, status, watermark, jobs) values (p_scope, v_status, v_to, v_added - v_removed)
        on conflict (scope, status) do update set watermark = v_to, jobs = stored.jobs + excluded.jobs;
      end if;
      exit;
    end loop;
  end loop;
exception when read_only_sql_transaction or insufficient_privilege or serialization_failure then null;
end $merge$;`

/** A watermark also stays behind the open transactions that write jobs, such as one that waits for a standby. */
const advanceFunction = `
create or replace function holdfast_job_advance_counts(p_scopes text[], p_most int) returns void
language plpgsql as $advance$
declare
  v_until bigint;
begin
  v_until := least(${nowMs}, (
    select floor(extract(epoch from min(xact_start)) * 1000)::bigint from pg_stat_activity
    where datname = current_database() and backend_xid is not null
      and pid in (select pid from pg_locks where relation = 'holdfast_job'::regclass and mode = 'RowExclusiveLock'))) - ${watermarkLagMs};
  perform holdfast_job_merge_counts(scope, v_until, p_most) from unnest(p_scopes) as given (scope);
exception when insufficient_privilege then null;
end $advance$;`

/** The function is `stable`, so it shares its caller's snapshot. */
const readFunction = `
create or replace function holdfast_job_count_statuses(p_scope text) returns setof record
language plpgsql stable ${plannerSettings} as $count$
declare
  v_status text;
  v_from bigint;
  v_jobs bigint;
begin
  foreach v_status in array ${toSqlArray([...unfinishedStatuses, ...endStatuses])} loop
    select watermark, jobs - (select coalesce(sum(removed), 0) from holdfast_job_correction ${whereStatus} and changed < watermark)
    into v_from, v_jobs from holdfast_job_count ${whereStatus}
      and not exists (select from holdfast_job_correction ${whereStatus} and removed is null);
    return query select v_status, coalesce(v_jobs, 0) + count(*) from holdfast_job ${whereStatus} and changed >= coalesce(v_from, 0);
  end loop;
end $count$;`

/**
 * The inserts of one transaction share a correction row. The trigger merges without advancing a watermark, because other
 * triggers may still have to fire.
 */
const triggerFunction = `
create or replace function holdfast_job_correct() returns trigger
language plpgsql as $correct$
begin
  if tg_op = 'DELETE' then
    insert into holdfast_job_correction (scope, status, changed, removed)
    select scope, status, ${floorToSecond('changed')}, count(*) from deleted where status = any(${endStatusArray}) group by 1, 2, 3;
    if found and random() < ${mergeProbability} and current_setting('transaction_isolation') = 'read committed' then
      perform holdfast_job_merge_counts(scope, 0, null) from (select distinct scope from deleted) scopes;
    end if;
  elsif tg_op = 'UPDATE' then
    if old.status = new.status and old.changed = new.changed then return null; end if;
    insert into holdfast_job_correction (scope, status, changed, removed)
    select old.scope, old.status, old.changed, 1
    union all select new.scope, new.status, new.changed, -1 where new.status = any(${endStatusArray});
  elsif tg_op = 'INSERT' then
    insert into holdfast_job_correction (scope, status, id)
    values (new.scope, new.status, md5(txid_current() || ' ' || now())::uuid) on conflict do nothing;
  else
    delete from holdfast_job_count;
  end if;
  return null;
end $correct$;`

const createTrigger = (name: string, event: string, level: string): string => `
drop trigger if exists ${name} on holdfast_job;
create trigger ${name} after ${event} on holdfast_job ${level} execute function holdfast_job_correct();`
const ifEnded = (job: 'old' | 'new'): string =>
  `for each row when (${job}.status = any(${endStatusArray}))`

/**
 * This SQL locks `holdfast_job` until the commit, but reads none of its rows. It clears the counts, which would be wrong if
 * that table was recreated.
 */
export const storedCounts: string = [
  ...[tables, mergeFunction, advanceFunction, readFunction, triggerFunction, grants],
  createTrigger('holdfast_job_count_insert', 'insert', ifEnded('new')),
  createTrigger('holdfast_job_count_update', 'update of status, changed', ifEnded('old')),
  createTrigger('holdfast_job_count_delete', 'delete', 'referencing old table as deleted'),
  createTrigger('holdfast_job_count_truncate', 'truncate', ''),
  '\ndelete from holdfast_job_count;\n',
].join('')
