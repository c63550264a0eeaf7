/**
 * The maintenance step of an exchange: it promotes due jobs, reclaims expired leases and deletes expired jobs.
 */
import { lingerMs } from '../../../../ports/jobs/job-admin.ts'
import { reportWithinMs, tendedMax } from '../../../../ports/jobs/job-exchange.ts'
import { neverMs } from '../../../../ports/jobs/stored-job.ts'
import { readJobColumns } from '../read-functions.ts'
import { dueJobs } from '../shared-functions.ts'
import { lockTimeouts, nowMs } from '../tables.ts'
import { dueFloor } from './position-functions.ts'

const states = ['reporting', 'delayed', 'running', 'ended']

/**
 * A finished lease leaves a dead index entry with a future due time. While Postgres must keep those entries, the search for a
 * busy name's next due time stops early, and the worker polls again at that time.
 */
const searchEnd = `case when p_scans -> name.scope ->> 'isBusy' = 'true' then p_now + 250 else ${neverMs} end`

interface DueSearch {
  readonly name: string
  readonly until: string
  range(state: string): string
}

const fromIndexStart: DueSearch = {
  name: 'holdfast_job_maintain',
  until: `${neverMs}`,
  range: () => '',
}
const fromPositions: DueSearch = {
  name: 'holdfast_job_maintain_from',
  until: searchEnd,
  range: (state) =>
    `and due between ${dueFloor('p_positions -> name.scope', `'${state}'`)} and ${searchEnd}`,
}

const firstDue = (state: string, range: string): string => `
      (select due from holdfast_job where scope || state = name.scope || '${state}' ${range} order by due limit 1)`

const isDue = `key = any(array(${dueJobs('key', 'p_now and due >= v_due')}))`

/** A call stops deleting jobs after this many output values. Otherwise the statement could time out on every attempt. */
const deletedOutputsMax = 100_000

const isDeletable = `key = any(array(select key from (
    select key, sum(outputs) over (rows between unbounded preceding and 1 preceding) as ahead
    from (${dueJobs('key, outputs', 'p_now - v_linger and due >= v_due')}) due_jobs
  ) counted where coalesce(ahead, 0) < ${deletedOutputsMax}))`

const deletionDelay = (scope: string): string =>
  `coalesce((select ${lingerMs} from holdfast_job_linger l where l.scope = ${scope} and l.expires > p_now), 0)`

/** Returns `[unreported jobs, next due time]`. It skips a state whose earliest job is not yet due. */
const maintainOneFunction = `
create or replace function holdfast_job_maintain_one(p_scope text, p_now bigint, p_dues bigint[], p_until bigint) returns json
language plpgsql as $maintain_one$
declare
  v_unreported json;
  v_next bigint := p_until;
  v_due bigint;
  v_state text;
  v_linger bigint := 0;
begin
  for place in 1..4 loop
    v_state := ('{${states.join()}}'::text[])[place];
    v_due := p_dues[place];
    if v_state = 'ended' and v_due <= p_now then v_linger := ${deletionDelay('p_scope')}; end if;
    if v_due + v_linger <= p_now then
      if v_state = 'reporting' then
        with asked as (
          update holdfast_job set due = p_now + ${reportWithinMs} where ${isDue} returning ${readJobColumns})
        select json_agg(asked) into v_unreported from asked;
      elsif v_state = 'ended' then
        with gone as (delete from holdfast_job where ${isDeletable} returning seq, entries)
        delete from holdfast_job_entry where job = any(array(select seq from gone where entries > 0));
      else
        update holdfast_job set state = 'waiting', receipt = coalesce(lease, receipt), lease = null, debounce = null,
          status = case when pinned then status else 'waiting' end, changed = case when pinned then changed else greatest(changed, p_now) end
        where ${isDue};
      end if;
      select due into v_due from holdfast_job where scope || state = p_scope || v_state and due between v_due and greatest(v_next, p_now)
      order by due limit 1;
    end if;
    v_next := least(v_next, v_due + v_linger);
  end loop;
  return json_build_array(v_unreported, v_next);
end $maintain_one$;
`

/** After this time, the remaining names are left for the next call. */
const maintenanceBudgetMs = 100

/** Returns `[next due time, unreported jobs, has more due]` for each name. Only names with something due are changed. */
const maintainFunction = ({ name, until, range }: DueSearch): string => `
create or replace function ${name}(p_scopes text[], p_now bigint, p_scans jsonb, inout p_positions jsonb, out o_results json)
language plpgsql set lock_timeout = ${lockTimeouts.row} as $maintain$
declare
  v_results json[] := '{}';
  v_done json;
  v_more boolean;
  v_due bigint;
  one record;
begin
  for one in
    select name.scope, ${until} as until, array[${states.map((state) => firstDue(state, range(state))).join()}] as dues,
      (select expires from holdfast_job_rate r where r.scope = name.scope order by expires limit 1) as expires
    from unnest(p_scopes) as name (scope)
  loop
    v_done := null;
    v_due := least(one.until, one.dues[1], one.dues[2], one.dues[3], one.dues[4]);
    v_more := false;
    if least(v_due, one.expires) <= p_now then
      if ${nowMs} < p_now + ${maintenanceBudgetMs} or cardinality(v_results) = 0 then
        begin
          if one.expires <= p_now then
            delete from holdfast_job_rate where name = any(array(
              select name from holdfast_job_rate where scope = one.scope and expires <= p_now
              order by expires limit ${tendedMax} for update skip locked));
          end if;
          v_done := holdfast_job_maintain_one(one.scope, p_now, one.dues, one.until);
          v_due := v_done ->> 1;
        exception when lock_not_available or deadlock_detected then null;
        end;
      end if;
      if p_scans is not null then
        p_positions := p_positions || holdfast_job_locate_all(jsonb_build_object(one.scope, p_scans -> one.scope), p_positions);
      end if;
      if v_due <= p_now then
        perform from holdfast_job where scope || state = one.scope || 'delayed' and due between v_due and p_now
        limit 1 for no key update skip locked;
        v_more := found;
      end if;
    end if;
    v_results := array_append(v_results, json_build_array(nullif(v_due, ${neverMs}), v_done -> 0, v_more));
  end loop;
  o_results := array_to_json(v_results);
end $maintain$;
`

export const maintenanceFunctions: string =
  maintainOneFunction + maintainFunction(fromIndexStart) + maintainFunction(fromPositions)
