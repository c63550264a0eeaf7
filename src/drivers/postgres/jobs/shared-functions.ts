/**
 * The single-name functions of the baseline schema that current exchanges still call. They apply writes of any kind, find
 * groups with waiting jobs, and count the jobs of each group.
 */
import { reportWithinMs, tendedMax } from '../../../ports/jobs/job-exchange.ts'
import { neverMs } from '../../../ports/jobs/stored-job.ts'

/** Returns `[outcome, state, status, entries]` for each write. `states` lists the states in which the write is allowed. */
export const writeFunction: string = `
create or replace function holdfast_job_write(p_scope text, p_writes json, p_now bigint) returns json
language plpgsql as $write$
declare
  v_answers json[] := '{}';
  v_outcome text;
  v_state text;
  v_status text;
  w record;
  j record;
begin
  for w in select * from json_to_recordset(p_writes) as (
    id text, lease text, receipt text, statuses text, states text, seen int, key text, clears boolean, entries json,
    progress text, attempt int, pin text, move text, ms bigint, ending text, result text)
  loop
    select seq, state, status, pinned, child, lease, receipt, entries, due, retain into j
    from holdfast_job where key = p_scope || w.id for no key update;
    if not found or (j.state = 'ended' and j.due <= p_now) then
      v_answers := v_answers || '["absent"]'::json;
      continue;
    end if;
    v_outcome := case
      when w.receipt = j.receipt then 'repeated'
      when w.lease is not null and w.lease is distinct from j.lease then 'refused'
      when strpos(w.statuses, j.status) = 0 or strpos(w.states, j.state) = 0 then 'refused'
      when w.seen <> j.entries then 'behind'
      else 'applied' end;
    if w.key is not null then
      if exists (select from holdfast_job_entry where name = j.seq || ':' || w.key) then v_outcome := 'repeated'; end if;
    end if;
    v_state := j.state;
    v_status := j.status;
    if v_outcome = 'applied' then
      if w.clears or w.move = 'delete' then
        delete from holdfast_job_entry where job = j.seq;
        j.entries := 0;
      end if;
      if w.entries is not null then
        insert into holdfast_job_entry (job, position, name, value)
        select j.seq, j.entries + place, j.seq || ':' || (one ->> 1), one ->> 0
        from json_array_elements(w.entries) with ordinality as e (one, place);
        j.entries := j.entries + json_array_length(w.entries);
      end if;
      if w.move = 'renew' then j.due := p_now + w.ms;
      elsif w.move = 'release' then
        v_state := case when w.ms = 0 then 'waiting' else 'delayed' end;
        j.due := least(${neverMs}, p_now + w.ms);
      elsif w.move in ('retry', 'promote') or (w.move = 'wake' and j.state = 'delayed' and j.pinned) then
        v_state := 'waiting';
        j.due := p_now;
      elsif w.move = 'end' then
        v_state := case when j.child then 'reporting' else 'ended' end;
        j.due := p_now + case when j.child then ${reportWithinMs} else w.ms end;
        j.retain := w.ms;
      elsif w.move = 'reported' then
        v_state := 'ended';
        j.due := p_now + j.retain;
      end if;
      j.pinned := w.pin is not null or (j.pinned and w.move is distinct from 'retry');
      v_status := coalesce(w.ending, w.pin, case when j.pinned or v_state = 'ended' then j.status else v_state end);
      if w.move = 'delete' then delete from holdfast_job where key = p_scope || w.id;
      else
        update holdfast_job set
          state = v_state, status = v_status, changed = case when status = v_status then changed else p_now end,
          due = j.due, retain = j.retain, pinned = j.pinned, entries = j.entries, attempt = coalesce(w.attempt, attempt),
          lease = case when v_state = 'running' then lease end, receipt = coalesce(w.receipt, receipt),
          debounce = case when v_state = 'delayed' then debounce end,
          progress = case when w.move = 'retry' then w.progress else coalesce(w.progress, progress) end,
          result = case when w.move = 'retry' then null else coalesce(w.result, result) end
        where key = p_scope || w.id;
      end if;
    end if;
    v_answers := v_answers || json_build_array(v_outcome, v_state, v_status, j.entries);
  end loop;
  return array_to_json(v_answers);
end $write$;
`

/** Selects these columns of the due jobs in `v_state`. */
export const dueJobs = (columns: string, dueBy = 'p_now'): string => `
  select ${columns} from holdfast_job where scope || state = p_scope || v_state and due <= ${dueBy}
  order by due limit ${tendedMax} for no key update skip locked`
export const isDue: string = `key = any(array(${dueJobs('key')}))`

export const waitingJobsByGroup = "holdfast_job where state = 'waiting' and scope || grp"
const firstGroup = (from: string, to: string): string =>
  `select grp into v_group from ${waitingJobsByGroup} ${from} and scope || grp ${to} order by scope || grp limit 1;`

/** A skip scan over the index of waiting jobs. A scope ends with ":", so the next character, ";", is its upper bound. */
export const groupsFunction: string = `
create or replace function holdfast_job_groups(p_scope text, p_after text, p_count int) returns text[]
language plpgsql as $groups$
declare
  v_groups text[] := '{}';
  v_group text := p_after;
begin
  while cardinality(v_groups) < p_count loop
    ${firstGroup('> p_scope || v_group', "< left(p_scope, -1) || ';'")}
    exit when not found;
    v_groups := v_groups || v_group;
  end loop;
  if cardinality(v_groups) < p_count then
    ${firstGroup('>= p_scope', '<= p_scope || p_after')}
    while v_group is not null loop
      v_groups := v_groups || v_group;
      exit when cardinality(v_groups) = p_count or v_group = p_after;
      ${firstGroup('> p_scope || v_group', '<= p_scope || p_after')}
    end loop;
  end if;
  return v_groups;
end $groups$;
`

export const surveyFunction: string = `
create or replace function holdfast_job_survey(p_scope text, p_survey json, p_now bigint) returns json
language plpgsql as $survey$
declare
  v_most int := p_survey ->> 'waitingMax';
  v_groups text[];
  n record;
begin
  select gate, rate, paused into n from holdfast_job_name where scope = p_scope;
  if not found then return '"undeclared"'; elsif n.paused then return null; end if;
  v_groups := holdfast_job_groups(p_scope, p_survey ->> 'after', (p_survey ->> 'groupsMax')::int);
  return (
    with busy as materialized (
      select grp, count(*) as running from holdfast_job where scope || state = p_scope || 'running' group by grp)
    select json_build_object('gate', n.gate, 'nowMs', p_now, 'rate', n.rate, 'running', (select coalesce(sum(running), 0) from busy),
      'groups', coalesce(json_agg(json_build_array(
        one.name, (select count(*) from (select from ${waitingJobsByGroup} = p_scope || one.name limit v_most) some_of),
        coalesce(busy.running, 0), (select rate from holdfast_job_rate r where r.name = p_scope || one.name)) order by place), '[]'))
    from unnest(v_groups) with ordinality as one (name, place) left join busy on busy.grp = one.name);
end $survey$;
`
