/**
 * The functions that add jobs of any names. They return those that were not added, as `[place, id of the debounced job]`,
 * `[place, null, input, meta]` if the id exists, or `[place]` if another transaction holds the row.
 */
import { lockTimeouts, nowMs, planned } from './tables.ts'

const givenJobs = `json_to_recordset(p_jobs) as (
  scope text, id text, input text, meta text, grp text, priority int, delay bigint, child boolean, debounce text, latest bigint,
  value text, name text, tags text)`
const stateOf = (job: string): string =>
  `case when ${job}.delay = 0 then 'waiting' else 'delayed' end`

/** Plain jobs are inserted in one statement, the others one by one. Rows are locked in the order of debounce key or id. */
const insertFunction = `
create or replace function holdfast_job_insert(p_jobs json) returns json[]
language plpgsql ${planned} set plan_cache_mode = force_generic_plan as $insert$
declare
  v_now bigint := ${nowMs};
  v_results json[] := '{}';
  j record;
  r record;
begin
  for j in
    with given as materialized (
      select *, nextval('holdfast_job_seq') as seq from rows from (${givenJobs}) with ordinality),
    inserted as (
      insert into holdfast_job (seq, created, changed, due, priority, child, key, scope, id, grp, state, status, meta, input, tags)
      select seq, v_now, v_now, v_now + delay, priority, child, scope || id, scope, id, grp, ${stateOf('given')}, ${stateOf('given')}, meta, input, tags
      from given where debounce is null and value is null order by (scope || id) collate "C"
      on conflict do nothing returning seq)
    select * from given where seq not in (select seq from inserted)
    order by debounce is not null, (scope || coalesce(debounce, id)) collate "C"
  loop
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
          (seq, created, changed, due, latest, priority, entries, child, key, scope, id, grp, state, status, debounce, meta, input, tags)
        values (j.seq, v_now, v_now, v_now + j.delay, v_now + j.latest, j.priority, (j.value is not null)::int, j.child,
          j.scope || j.id, j.scope, j.id, j.grp, ${stateOf('j')}, ${stateOf('j')}, j.debounce, j.meta, j.input, j.tags)
        on conflict do nothing;
        if found and j.value is not null then
          insert into holdfast_job_entry (job, position, name, value) values (j.seq, 1, j.seq || ':' || j.name, j.value);
        end if;
        exit when found;
      elsif r.state = 'ended' and r.due <= v_now then
        delete from holdfast_job where key = j.scope || j.id and seq = r.seq and state = 'ended' and due <= v_now;
        if found then delete from holdfast_job_entry where job = r.seq; end if;
      else
        v_results := v_results || json_build_array(j.ordinality, null, r.input, r.meta);
        exit;
      end if;
      if round = 100 then raise exception 'a job keeps changing while it is added' using errcode = '55P03'; end if;
    end loop;
  end loop;
  return v_results;
end $insert$;
`

/** An insert cannot skip a locked row. So if the batch meets one, it is rolled back, and each job is tried by itself. */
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

export const addFunctions: string = insertFunction + addBatchFunction
