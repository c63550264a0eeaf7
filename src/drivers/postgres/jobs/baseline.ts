/**
 * The functions of the baseline schema. Only release 0.3 calls the ones defined in this file. Released SQL never changes.
 */
import { reportWithinMs, tendedMax } from '../../../ports/jobs/job-exchange.ts'
import { jobColumns } from '../../shared/jobs/job-rows.ts'
import {
  groupsFunction,
  isDue,
  surveyFunction,
  waitingJobsByGroup,
  writeFunction,
} from './shared-functions.ts'
import { nowMs, plannerSettings } from './tables.ts'

const jobRecordset = `json_to_recordset(p_jobs) as (
  id text, input text, meta text, grp text, priority int, delay bigint, child boolean, debounce text, latest bigint,
  value text, name text)`
const initialState = (job: string): string =>
  `case when ${job}.delay = 0 then 'waiting' else 'delayed' end`

const addFunction = `
create or replace function holdfast_job_add(p_scope text, p_jobs json) returns text
language plpgsql ${plannerSettings} as $add$
declare
  v_now bigint := ${nowMs};
  v_answers json[] := '{}';
  j record;
  r record;
begin
  for j in
    with asked as materialized (
      select *, nextval('holdfast_job_seq') as seq from rows from (${jobRecordset}) with ordinality),
    inserted as (
      insert into holdfast_job (seq, created, changed, due, priority, child, key, scope, id, grp, state, status, meta, input)
      select seq, v_now, v_now, v_now + delay, priority, child, p_scope || id, p_scope, id, grp, ${initialState('asked')}, ${initialState('asked')}, meta, input
      from asked where debounce is null and value is null order by id collate "C"
      on conflict do nothing returning seq)
    select * from asked where seq not in (select seq from inserted) order by id collate "C"
  loop
    for round in 1..100 loop
      if j.debounce is not null then
        update holdfast_job set
          debounce = case when due > v_now then debounce end,
          input = case when due > v_now then j.input else input end,
          meta = case when due > v_now then j.meta else meta end,
          due = case when due > v_now then least(latest, v_now + j.delay) else due end
        where debounce is not null and scope || debounce = p_scope || j.debounce returning id, debounce into r;
        if r.debounce is not null then
          v_answers := v_answers || json_build_array(j.ordinality, r.id);
          exit;
        end if;
      end if;
      select seq, state, due, input, meta into r from holdfast_job where key = p_scope || j.id;
      if not found then
        insert into holdfast_job
          (seq, created, changed, due, latest, priority, entries, child, key, scope, id, grp, state, status, debounce, meta, input)
        values (j.seq, v_now, v_now, v_now + j.delay, v_now + j.latest, j.priority, (j.value is not null)::int, j.child,
          p_scope || j.id, p_scope, j.id, j.grp, ${initialState('j')}, ${initialState('j')}, j.debounce, j.meta, j.input)
        on conflict do nothing;
        if found then
          insert into holdfast_job_entry (job, position, name, value)
          select j.seq, 1, j.seq || ':' || j.name, j.value where j.value is not null;
          exit;
        end if;
      elsif r.state = 'ended' and r.due <= v_now then
        delete from holdfast_job where key = p_scope || j.id and seq = r.seq and state = 'ended' and due <= v_now;
        if found then delete from holdfast_job_entry where job = r.seq; end if;
      else
        v_answers := v_answers || json_build_array(j.ordinality, null, r.input, r.meta);
        exit;
      end if;
      if round = 100 then raise exception 'a job keeps changing while it is added' using errcode = '55P03'; end if;
    end loop;
  end loop;
  return array_to_json(v_answers)::text;
end $add$;
`

const isEnd = "w.move = 'end'"

const advanceFunction = `
create or replace function holdfast_job_advance(p_scope text, p_writes json, p_now bigint) returns json
language plpgsql as $advance$
declare
  v_answers json;
begin
  with applied as (
    update holdfast_job j set
      state = case when ${isEnd} then case when child then 'reporting' else 'ended' end else state end,
      status = coalesce(w.ending, status), changed = case when ${isEnd} then p_now else changed end,
      due = coalesce(p_now + case when ${isEnd} and child then ${reportWithinMs} else w.ms end, due),
      retain = case when ${isEnd} then w.ms end, lease = case when ${isEnd} then null else j.lease end,
      entries = j.entries + coalesce(json_array_length(w.entries), 0), attempt = coalesce(w.attempt, j.attempt),
      receipt = coalesce(w.receipt, j.receipt), progress = coalesce(w.progress, j.progress), result = w.result
    from rows from (json_to_recordset(p_writes) as (
      id text, lease text, receipt text, seen int, entries json, progress text, attempt int, move text, ms bigint, ending text,
      result text)) with ordinality as w
    where j.key = p_scope || w.id and j.lease = w.lease and (w.receipt = j.receipt) is not true and (w.seen <> j.entries) is not true
    returning w.ordinality as place, j.seq, j.state, j.status, j.entries, w.entries as appended),
  appended as (
    insert into holdfast_job_entry (job, position, name, value)
    select seq, entries - json_array_length(appended) + e.place, seq || ':' || (one ->> 1), one ->> 0
    from applied, json_array_elements(appended) with ordinality as e (one, place))
  select json_agg(json_build_array(place, state, status, entries) order by place) into v_answers from applied;
  return v_answers;
end $advance$;
`

/** Returns `[unreported jobs, next due time]`. It skips a state whose earliest job is not yet due. */
const maintenanceFunction = `
create or replace function holdfast_job_tend(p_scope text, p_now bigint) returns json
language plpgsql as $tend$
declare
  v_unreported json;
  v_next bigint;
  v_due bigint;
  v_state text;
begin
  foreach v_state in array array['reporting', 'delayed', 'running', 'ended'] loop
    select due into v_due from holdfast_job where scope || state = p_scope || v_state order by due limit 1;
    if v_due <= p_now then
      if v_state = 'reporting' then
        with asked as (
          update holdfast_job set due = p_now + ${reportWithinMs} where ${isDue} returning ${jobColumns})
        select json_agg(asked) into v_unreported from asked;
      elsif v_state = 'ended' then
        with gone as (delete from holdfast_job where ${isDue} returning seq, entries)
        delete from holdfast_job_entry where job = any(array(select seq from gone where entries > 0));
      else
        update holdfast_job set state = 'waiting', lease = null, debounce = null,
          status = case when pinned then status else 'waiting' end, changed = case when pinned then changed else p_now end
        where ${isDue};
      end if;
      select due into v_due from holdfast_job where scope || state = p_scope || v_state order by due limit 1;
    end if;
    v_next := least(v_next, v_due);
  end loop;
  delete from holdfast_job_rate where name = any(array(
    select name from holdfast_job_rate where scope = p_scope and expires <= p_now
    order by expires limit ${tendedMax} for update skip locked));
  return json_build_array(v_unreported, v_next);
end $tend$;
`

const takeFunction = `
create or replace function holdfast_job_take(p_scope text, p_take json, p_now bigint) returns json
language plpgsql as $take$
declare
  v_groups text[];
  v_counts int[];
  v_keys text[];
  v_limit int := p_take ->> 'limit';
  v_lease text := p_take ->> 'lease';
  v_due bigint := p_now + (p_take ->> 'ttlMs')::bigint;
  v_pins boolean := p_take ->> 'pins';
  v_taken json;
begin
  if v_limit is not null then
    if exists (select from holdfast_job_name where scope = p_scope and paused) then return null; end if;
    v_groups := holdfast_job_groups(p_scope, p_take ->> 'after', v_limit);
    if cardinality(v_groups) = 0 then return null; end if;
    for place in 1..cardinality(v_groups) loop
      v_counts[place] := (v_limit - place + cardinality(v_groups)) / cardinality(v_groups);
    end loop;
  else
    update holdfast_job_name set gate = gate + 1, rate = p_take ->> 'rate'
    where scope = p_scope and gate = (p_take ->> 'gate')::bigint and not paused;
    if not found then return null; end if;
    with shares as (
      select * from rows from (json_to_recordset(p_take -> 'shares') as ("group" text, count int, rate text)) with ordinality),
    rates as (
      insert into holdfast_job_rate (name, scope, rate, expires)
      select p_scope || "group", p_scope, rate, p_now + (p_take ->> 'rateMs')::bigint from shares where rate is not null
      on conflict (name) do update set rate = excluded.rate, expires = excluded.expires)
    select array_agg("group" order by ordinality), array_agg(count order by ordinality) into v_groups, v_counts from shares;
  end if;
  select array_agg(key order by turn, place) into v_keys from (
    select key, place, row_number() over (partition by place order by priority desc, seq) as turn
    from unnest(v_groups, v_counts) with ordinality as share (name, count, place), lateral (
      select key, seq, priority from ${waitingJobsByGroup} = p_scope || share.name
      order by priority desc, seq limit share.count for no key update skip locked) job) offered;
  if v_keys is null then return null; end if;
  with leased as (
    update holdfast_job set state = 'running', lease = v_lease, due = v_due, attempt = attempt + 1, started = coalesce(started, p_now),
      status = case when pinned then status else 'running' end, changed = case when pinned then changed else p_now end,
      pinned = pinned or v_pins
    where key = any(v_keys) returning array_position(v_keys, key) as place, ${jobColumns})
  select json_agg(leased order by place) into v_taken from leased;
  return v_taken;
end $take$;
`

export const baselineFunctions: string = `${addFunction}${writeFunction}${advanceFunction}${maintenanceFunction}${groupsFunction}${takeFunction}${surveyFunction}
create or replace function holdfast_job_exchange(
  p_scope text, p_writes json, p_ordinary int, p_tends boolean, p_take json, p_survey json) returns text
language plpgsql ${plannerSettings} set plan_cache_mode = force_generic_plan as $exchange$
declare
  v_now bigint := ${nowMs};
  v_advanced json;
  v_written json;
  v_tended json;
  v_taken json;
  v_surveyed json;
begin
  if p_ordinary > 0 then
    v_advanced := holdfast_job_advance(p_scope, p_writes, v_now);
    if json_array_length(v_advanced) = p_ordinary then p_writes := null;
    else
      select json_agg(one order by place) into p_writes from json_array_elements(p_writes) with ordinality as w (one, place)
      where place not in (select (done ->> 0)::bigint from json_array_elements(v_advanced) as done);
    end if;
  end if;
  if p_writes is not null then v_written := holdfast_job_write(p_scope, p_writes, v_now); end if;
  if p_tends then v_tended := holdfast_job_tend(p_scope, v_now); end if;
  if p_take is not null then v_taken := holdfast_job_take(p_scope, p_take, v_now); end if;
  if p_survey is not null then v_surveyed := holdfast_job_survey(p_scope, p_survey, v_now); end if;
  return json_build_array(v_now, v_advanced, v_written, v_tended, v_taken, v_surveyed)::text;
end $exchange$;
`
