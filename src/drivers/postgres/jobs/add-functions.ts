/**
 * The SQL functions that add jobs, which may have different names. They return a tuple for each job that was not added,
 * starting with its position in the batch:
 * - `[position, id]` if it was debounced into, or joined, the job with that id;
 * - `[position, null, input, meta]` if its id exists;
 * - `[position]` if another transaction has locked the row.
 */
import { lockTimeouts, nowMs, plannerSettings } from './tables.ts'

const plainColumns =
  'scope text, id text, input text, meta text, grp text, priority int, delay bigint, child boolean, tags text, at bigint'
const jobRecordset = `json_to_recordset(p_jobs) as (
  ${plainColumns},
  debounce text, latest bigint, value text, name text, unique_key text, until text, holds boolean)`
const initialState = (job: string): string =>
  `case when ${job}.due = v_now then 'waiting' else 'delayed' end`

/** The lock comes first, so that no scan position moves past a job that is still being added. */
const lockThenReadClock = `lock table holdfast_job in row exclusive mode; v_now := ${nowMs};`

const canJoin = `
  select state not in ('reporting', 'ended') and (p_until = 'ended' or started is null) into v_joins
  from holdfast_job where key = p_scope || v_id and unique_key = p_key`

/**
 * Returns the id of the job that a duplicate with this unique key joins, or null. With `p_holds`, that job stays locked so
 * that no worker takes it. Otherwise a rollback of the inner block releases the lock, which would block the job's heartbeats.
 * Above `read committed`, the lock causes a serialization failure if the job has changed since the snapshot.
 */
const findHolderFunction = `
create or replace function holdfast_job_find_holder(p_scope text, p_key text, p_until text, p_holds boolean) returns text
language plpgsql as $holder$
declare
  v_id text := (select id from holdfast_job_unique where key = p_scope || p_key);
  v_joins boolean;
begin
  if v_id is null then return null; end if;
  ${canJoin};
  if (v_joins and p_holds) or current_setting('transaction_isolation') in ('repeatable read', 'serializable') then
    begin
      ${canJoin} for share;
      if (v_joins and p_holds) is not true then raise sqlstate 'HF001'; end if;
    exception when sqlstate 'HF001' then null;
    end;
  end if;
  return case when v_joins then v_id end;
end $holder$;
`

const findHolder = 'holdfast_job_find_holder(j.scope, j.unique_key, j.until, j.holds)'
const upsertKey = `insert into holdfast_job_unique as u (key, id) values (j.scope || j.unique_key, j.id)
          on conflict (key) do update set id = excluded.id`

/**
 * Inserts plain jobs in one statement, and the others one by one. Rows are locked in the order of debounce key, unique key or
 * id. If a unique job finds no job to join, the function locks its unique key and checks again.
 */
const insertFunction = `
create or replace function holdfast_job_insert(p_jobs json) returns json[]
language plpgsql ${plannerSettings} set plan_cache_mode = force_generic_plan as $insert$
declare
  v_now bigint;
  v_results json[] := '{}';
  v_holder text;
  v_is_new_key boolean;
  j record;
  r record;
begin
  ${lockThenReadClock}
  for j in
    with given as materialized (
      select *, nextval('holdfast_job_seq') as seq, greatest(v_now, coalesce(at, v_now + delay)) as due
      from rows from (${jobRecordset}) with ordinality),
    inserted as (
      insert into holdfast_job (seq, created, changed, due, priority, child, key, scope, id, grp, state, status, meta, input, tags)
      select seq, v_now, v_now, due, priority, child, scope || id, scope, id, grp, ${initialState('given')}, ${initialState('given')}, meta, input, tags
      from given where debounce is null and value is null and unique_key is null order by (scope || id) collate "C"
      on conflict do nothing returning seq)
    select * from given where seq not in (select seq from inserted)
    order by debounce is not null, unique_key is not null, (scope || coalesce(debounce, unique_key, id)) collate "C"
  loop
    v_is_new_key := false;
    if j.unique_key is not null then
      v_holder := ${findHolder};
      if v_holder is null then
        ${upsertKey} where false;
        v_is_new_key := found;
        if not v_is_new_key then v_holder := ${findHolder}; end if;
      end if;
      if v_holder is not null then
        v_results := v_results || json_build_array(j.ordinality, v_holder);
        continue;
      end if;
    end if;
    for round in 1..100 loop
      if j.debounce is not null then
        update holdfast_job set
          debounce = case when due > v_now then debounce end,
          input = case when due > v_now then j.input else input end,
          meta = case when due > v_now then j.meta else meta end,
          tags = case when due > v_now then j.tags else tags end,
          due = case when due > v_now then least(latest, v_now + j.delay) else due end
        where debounce is not null and scope || debounce = j.scope || j.debounce returning id, debounce into r;
        if r.debounce is not null then
          v_results := v_results || json_build_array(j.ordinality, r.id);
          exit;
        end if;
      end if;
      select seq, state, due, input, meta into r from holdfast_job where key = j.scope || j.id;
      if not found then
        insert into holdfast_job
          (seq, created, changed, due, latest, priority, entries, child, key, scope, id, grp, state, status, debounce, meta, input, tags,
            unique_key)
        values (j.seq, v_now, v_now, j.due, v_now + j.latest, j.priority, (j.value is not null)::int, j.child,
          j.scope || j.id, j.scope, j.id, j.grp, ${initialState('j')}, ${initialState('j')}, j.debounce, j.meta, j.input, j.tags, j.unique_key)
        on conflict do nothing;
        if found and j.value is not null then
          insert into holdfast_job_entry (job, position, name, value) values (j.seq, 1, j.seq || ':' || j.name, j.value);
        elsif found and j.unique_key is not null then
          ${upsertKey} where u.id <> j.id;
          exit;
        end if;
        exit when found;
      elsif r.state = 'ended' and r.due <= v_now then
        delete from holdfast_job where key = j.scope || j.id and seq = r.seq and state = 'ended' and due <= v_now;
        if found then delete from holdfast_job_entry where job = r.seq; end if;
      else
        if v_is_new_key then delete from holdfast_job_unique where key = j.scope || j.unique_key; end if;
        v_results := v_results || json_build_array(j.ordinality, null, r.input, r.meta);
        exit;
      end if;
      if round = 100 then raise exception 'a job keeps changing while it is added' using errcode = '55P03'; end if;
    end loop;
  end loop;
  return v_results;
end $insert$;
`

/** An insert cannot skip a locked row. If the batch hits one, it is rolled back and each job is tried separately. */
const addBatchFunction = `
create or replace function holdfast_job_add_batch(p_jobs json, p_waits boolean) returns text
language plpgsql set lock_timeout = ${lockTimeouts.table} as $add$
declare
  v_results json[] := '{}';
  v_one json;
  j record;
begin
  lock table holdfast_job in row exclusive mode;
  perform set_config('lock_timeout', case when p_waits then ${lockTimeouts.rowAlone} else ${lockTimeouts.row} end, true);
  begin
    return array_to_json(holdfast_job_insert(p_jobs))::text;
  exception when lock_not_available or deadlock_detected then
    perform set_config('lock_timeout', ${lockTimeouts.none}, true);
  end;
  for j in select * from json_array_elements(p_jobs) with ordinality as given (job, place) loop
    begin
      v_one := (holdfast_job_insert(json_build_array(j.job)))[1];
      if v_one is not null then v_results := v_results || json_build_array(j.place, v_one -> 1, v_one -> 2, v_one -> 3); end if;
    exception when lock_not_available or deadlock_detected then
      v_results := v_results || json_build_array(j.place);
    end;
  end loop;
  return array_to_json(v_results)::text;
end $add$;
`

/**
 * A fast path for jobs without a debounce key, unique key or journal entry. It assumes that their ids are new, which saves the
 * conflict check, and falls back to `holdfast_job_add_batch` if one is not.
 */
const addNewFunction = `
create or replace function holdfast_job_add_new(p_jobs json) returns text
language plpgsql set lock_timeout = ${lockTimeouts.row} set plan_cache_mode = force_generic_plan as $add_new$
declare
  v_now bigint;
begin
  ${lockThenReadClock}
  insert into holdfast_job (seq, created, changed, due, priority, child, key, scope, id, grp, state, status, meta, input, tags)
  select nextval('holdfast_job_seq'), v_now, v_now, due, priority, child, scope || id, scope, id, grp,
    ${initialState('given')}, ${initialState('given')}, meta, input, tags
  from (select *, greatest(v_now, coalesce(at, v_now + delay)) as due from json_to_recordset(p_jobs) as (${plainColumns})) given;
  return '[]';
exception when unique_violation or lock_not_available or deadlock_detected then
  return holdfast_job_add_batch(p_jobs, false);
end $add_new$;
`

export const addFunctions: string =
  findHolderFunction + insertFunction + addBatchFunction + addNewFunction
