/**
 * The SQL functions that run the exchanges of many job names in one call. They apply writes, do maintenance, lease jobs and
 * count the jobs of each group. The common cases use one statement for all names, so an extra name costs a few index lookups.
 */
import { reportWithinMs } from '../../../ports/jobs/job-exchange.ts'
import { neverMs } from '../../../ports/jobs/stored-job.ts'
import { appendStepFunction } from './exchange/append-step.ts'
import { maintenanceFunctions } from './exchange/maintenance-functions.ts'
import { invalidatePositions, positionFunctions } from './exchange/position-functions.ts'
import { probeWaiting, takeFunctions } from './exchange/take-functions.ts'
import { lockTimeouts, nowMs, plannerSettings } from './tables.ts'

const isEnd = "w.move = 'end'"
const writeRecordset = (columns: string): string =>
  `rows from (json_to_recordset(p_writes) as (route text, scope text, id text, lease text${columns})) with ordinality as w`

/** Handles the route `extended`: a write with output or tags, one that clears only the entries it has seen, or a `reschedule`. */
const writeExtendedFunction = `
create or replace function holdfast_job_write_extended(p_write json, p_now bigint) returns json
language plpgsql as $extended$
declare
  v_result json;
  v_outputs int;
  v_due bigint;
  v_state text;
  w record;
  j record;
begin
  select *, scope || id as key into w
  from json_to_record(p_write) as (scope text, id text, seen int, keeps boolean, entries jsonb, output json, tags text,
    move text, ms bigint, at bigint, priority int, input text, meta text);
  if w.keeps then
    select seq, entries into j from holdfast_job where key = w.key for no key update;
    if j.entries > w.seen then
      p_write := p_write::jsonb || jsonb_build_object('seen', j.entries, 'entries', coalesce(w.entries, '[]') || (
        select jsonb_agg(jsonb_build_array(value, substr(name, strpos(name, ':') + 1)) order by position)
        from holdfast_job_entry where job = j.seq and position > w.seen));
    end if;
  end if;
  v_result := holdfast_job_write(w.scope, json_build_array(p_write), p_now) -> 0;
  if v_result ->> 0 = 'applied' and (w.output is not null or w.tags is not null) then
    update holdfast_job set
      tags = nullif(coalesce(w.tags, tags), '{}'), outputs = coalesce(coalesce(outputs, 0) + json_array_length(w.output), outputs)
    where key = w.key returning outputs - json_array_length(w.output) into v_outputs;
    if v_outputs is not null then
      insert into holdfast_job_output (job, position, value)
      select w.key, v_outputs + place, value from json_array_elements_text(w.output) with ordinality as given (value, place)
      on conflict (job, position) do update set value = excluded.value;
    end if;
  end if;
  if v_result ->> 0 = 'applied' and w.move = 'reschedule' then
    v_due := coalesce(p_now + w.ms, w.at);
    v_state := case when v_due > p_now then 'delayed' when v_due <= p_now then 'waiting' else v_result ->> 1 end;
    update holdfast_job set state = v_state, status = v_state, changed = case when status = v_state then changed else p_now end,
      due = case when v_due is null then due else least(${neverMs}, greatest(p_now, v_due)) end,
      debounce = case when v_state = 'delayed' then debounce end,
      priority = coalesce(w.priority, priority), input = coalesce(w.input, input), meta = coalesce(w.meta, meta)
    where key = w.key;
    if v_due is null and v_state = 'waiting' and w.priority is not null then
      ${invalidatePositions('w.scope')};
    end if;
    return json_build_array('applied', v_state, v_state, v_result -> 3);
  end if;
  return v_result;
end $extended$;
`

/**
 * Applies one write of any kind. A job that is requeued at the back of its group gets a new `seq`, which is also the key of
 * its journal.
 */
const writeOneFunction = `
create or replace function holdfast_job_write_one(p_write json, p_place bigint, p_now bigint) returns json
language plpgsql as $one$
declare
  v_result json := case when p_write ->> 'route' = 'extended' then holdfast_job_write_extended(p_write, p_now)
    else holdfast_job_write(p_write ->> 'scope', json_build_array(p_write), p_now) -> 0 end;
  v_key text;
  v_old bigint;
  v_new bigint;
begin
  if p_write ->> 'requeue' is not null and v_result ->> 0 = 'applied' then
    v_key := (p_write ->> 'scope') || (p_write ->> 'id');
    select seq into v_old from holdfast_job where key = v_key;
    update holdfast_job set seq = nextval('holdfast_job_seq') where key = v_key returning seq into v_new;
    update holdfast_job_entry set job = v_new, name = v_new || substr(name, strpos(name, ':')) where job = v_old;
  end if;
  return json_build_array(p_place, v_result -> 0, v_result -> 1, v_result -> 2, v_result -> 3);
end $one$;
`

const updateLeased = `
  update holdfast_job j set
    state = case when ${isEnd} then case when child then 'reporting' else 'ended' end else state end,
    status = coalesce(w.ending, status), changed = case when ${isEnd} then p_now else changed end,
    due = coalesce(p_now + case when ${isEnd} and child then ${reportWithinMs} else w.ms end, due),
    retain = case when ${isEnd} then w.ms end, lease = case when ${isEnd} then null else j.lease end,
    entries = j.entries + coalesce(json_array_length(w.entries), 0), attempt = coalesce(w.attempt, j.attempt),
    receipt = coalesce(w.receipt, j.receipt), progress = coalesce(w.progress, j.progress), result = w.result
  from ${writeRecordset(', receipt text, seen int, entries json, progress text, attempt int, move text, ms bigint, ending text, result text')}
  where w.route = 'bulk' and j.key = w.scope || w.id and j.lease = w.lease
    and (w.receipt = j.receipt) is not true and (w.seen <> j.entries) is not true`

/**
 * Returns `[position, outcome, state, status, entries]` for each write. The routes `probe` and `bulk` (steps, renewals and
 * results under a valid lease) each use one statement for all their writes. Other writes are applied one by one. If the batch
 * hits a locked row, it is rolled back and each write is tried separately.
 */
const writeBatchFunction = `
create or replace function holdfast_job_write_batch(
  p_writes json, p_count int, p_routes text, p_waits boolean, p_now bigint) returns json
language plpgsql set lock_timeout = ${lockTimeouts.row} as $write$
declare
  v_results json[];
  v_places bigint[];
  v_locked text[] := '{}';
  one record;
begin
  if p_waits then perform set_config('lock_timeout', ${lockTimeouts.rowAlone}, true); end if;
  begin
    if p_count = 1 and p_routes = 'bulk' and p_writes -> 0 -> 'entries' is null then${updateLeased}
      returning array[json_build_array(1, 'applied', j.state, j.status, j.entries)] into v_results;
      if found then return array_to_json(v_results); end if;
    elsif strpos(p_routes, 'bulk') > 0 then
      with applied as (${updateLeased}
        returning w.ordinality as place, j.seq, j.state, j.status, j.entries, w.entries as appended),
      appended as (
        insert into holdfast_job_entry (job, position, name, value)
        select seq, entries - json_array_length(appended) + e.place, seq || ':' || (e.entry ->> 1), e.entry ->> 0
        from applied, json_array_elements(appended) with ordinality as e (entry, place))
      select array_agg(json_build_array(place, 'applied', state, status, entries)), array_agg(place)
      into v_results, v_places from applied;
    end if;
    if strpos(p_routes, 'probe') > 0 then
      select v_results || array_agg(json_build_array(w.ordinality, 'applied', state, status, entries)), v_places || array_agg(w.ordinality)
      into v_results, v_places
      from ${writeRecordset('')}, lateral (
        select state, status, entries from holdfast_job j where j.key = w.scope || w.id and j.lease = w.lease limit 1) job
      where w.route = 'probe';
    end if;
    if cardinality(v_places) is distinct from p_count then
      for one in select * from json_array_elements(p_writes) with ordinality as w (write, place) where (place = any(v_places)) is not true loop
        v_results := v_results || holdfast_job_write_one(one.write, one.place, p_now);
      end loop;
    end if;
    return array_to_json(v_results);
  exception when lock_not_available or deadlock_detected then
    perform set_config('lock_timeout', ${lockTimeouts.none}, true);
  end;
  v_results := '{}';
  for one in select *, (write ->> 'scope') || (write ->> 'id') as key from json_array_elements(p_writes) with ordinality as w (write, place) loop
    begin
      if one.key <> all(v_locked) then
        v_results := v_results || holdfast_job_write_one(one.write, one.place, p_now);
        continue;
      end if;
    exception when lock_not_available or deadlock_detected then
      v_locked := v_locked || one.key;
    end;
    v_results := v_results || json_build_array(one.place, 'locked');
  end loop;
  return array_to_json(v_results);
end $write$;
`

const exchangeBatchFunction = `
create or replace function holdfast_job_exchange_batch(
  p_writes json, p_count int, p_routes text, p_waits boolean, p_maintained text[], p_takes json, p_gated boolean, p_surveys json,
  p_scans jsonb)
returns text language plpgsql ${plannerSettings} set plan_cache_mode = force_generic_plan set lock_timeout = ${lockTimeouts.table} as $exchange$
declare
  v_now bigint;
  v_written json;
  v_maintained json;
  v_taken json;
  v_surveyed json;
  v_positions jsonb;
  v_admitted bigint[];
  v_outcome record;
begin
  if p_routes <> 'probe' or p_maintained is not null or p_takes is not null then lock table holdfast_job in row exclusive mode; end if;
  v_now := ${nowMs};
  if p_writes is not null then v_written := holdfast_job_write_batch(p_writes, p_count, p_routes, p_waits, v_now); end if;
  if p_scans is not null then v_positions := holdfast_job_locate_all(p_scans, null); end if;
  if p_maintained is not null then
    if p_scans is null then v_outcome := holdfast_job_maintain(p_maintained, v_now, null, null);
    else v_outcome := holdfast_job_maintain_from(p_maintained, v_now, p_scans, v_positions);
    end if;
    v_maintained := v_outcome.o_results;
    v_positions := v_outcome.p_positions;
  end if;
  if p_gated then v_admitted := holdfast_job_admit(p_takes, v_now); end if;
  if p_takes is not null and p_scans is null then
    if p_count <= 1 and json_array_length(p_takes) = 1 then ${probeWaiting("(p_takes -> 0 ->> 'scope')")};
      if not found then p_takes := null; end if;
    end if;
    if p_takes is not null then v_taken := holdfast_job_lease(p_takes, v_admitted, v_now, null); end if;
  elsif p_takes is not null then v_taken := holdfast_job_lease_from(p_takes, v_admitted, v_now, v_positions);
  end if;
  if p_surveys is not null then
    if p_scans is not null and v_taken is not null then v_positions := holdfast_job_locate_all(p_scans, v_positions); end if;
    select json_agg(holdfast_job_survey_from(one ->> 'scope', one, v_now, v_positions -> (one ->> 'scope')) order by place) into v_surveyed
    from json_array_elements(p_surveys) with ordinality as survey (one, place);
  end if;
  return json_build_array(v_now, v_written, v_maintained, v_taken, v_surveyed, v_positions)::text;
end $exchange$;
`

export const exchangeFunctions: string = [
  positionFunctions,
  writeExtendedFunction,
  writeOneFunction,
  appendStepFunction,
  writeBatchFunction,
  maintenanceFunctions,
  takeFunctions,
  exchangeBatchFunction,
].join('')
