/**
 * The scan positions of jobs, and the searches that use them. Without `p_ranges`, a search starts at the front of the index.
 */
import {
  buildLocateFunction,
  openRange,
  rangesIn,
  rangesMax,
} from '../../positions/locate-function.ts'
import { newestVersion } from '../../positions/newest-version.ts'
import { waitingJobsByGroup } from '../shared-functions.ts'

/**
 * A new epoch invalidates the scan positions of a name. A waiting job whose priority changes keeps its due time, so no
 * existing position would find it.
 */
const epochTable = `
create table if not exists holdfast_job_epoch (scope text collate "C" primary key, epoch bigint not null);`

export const invalidatePositions = (scope: string): string =>
  `insert into holdfast_job_epoch as e (scope, epoch) values (${scope}, 1) on conflict (scope) do update set epoch = e.epoch + 1`

const nextHead = (condition: string): string =>
  `select grp, priority, seq into v_next from ${waitingJobsByGroup} ${condition} order by scope || grp, priority desc, seq limit 1;`
const inScope = "and scope || grp < left(p_scope, -1) || ';'"

/** Finds the range of each group and priority with a skip scan over the index of waiting jobs. */
const allRangesFunction = `
create or replace function holdfast_job_ranges(p_scope text) returns jsonb
language plpgsql stable as $ranges$
declare
  v_ranges jsonb := '[]';
  v_head record;
  v_next record;
begin
  ${nextHead(`>= p_scope ${inScope}`)}
  while found and jsonb_array_length(v_ranges) <= ${rangesMax} loop
    v_head := v_next;
    v_ranges := v_ranges || ${openRange('v_head.grp', 'v_head.priority', 'v_head.seq')};
    ${nextHead('= p_scope || v_head.grp and priority < v_head.priority')}
    if not found then ${nextHead(`> p_scope || v_head.grp ${inScope}`)} end if;
  end loop;
  return v_ranges;
end $ranges$;
`

const inRange = (range: string): string =>
  `holdfast_job j where j.state = 'waiting' and j.scope || j.grp = p_scope || ${range}.grp and j.priority = ${range}.priority
    and j.seq between ${range}.low and ${range}.high order by j.seq`

function earliestDue(states: readonly string[], fromMs: string, toMs: string): string {
  const subqueries = states.map(
    (state) => `
    (select due from holdfast_job where scope || state = p_scope || '${state}' and due >= ${fromMs} and due < ${toMs} order by due limit 1)`,
  )
  return `least(${subqueries.join(',')})`
}

const locateOneFunction = buildLocateFunction({
  name: 'holdfast_job_locate',
  owner: 'p_scope text',
  epoch: `(select epoch from holdfast_job_epoch where ${newestVersion('scope', 'p_scope')})`,
  allRanges: 'holdfast_job_ranges(p_scope)',
  firstInRange: `select j.seq from ${inRange('r')}`,
  arrivals:
    "select grp, priority, seq from holdfast_job where scope || state = p_scope || 'waiting' and due >= v_ready",
  floors: {
    ready: (fromMs, toMs) => earliestDue(['delayed', 'running'], fromMs, toMs),
    ended: (fromMs, toMs) => earliestDue(['reporting', 'ended'], fromMs, toMs),
  },
})

/** A lower bound for the due times of the jobs in this state. Both arguments are SQL expressions. */
export const dueFloor = (position: string, state: string): string =>
  `coalesce((${position} ->> case when ${state} in ('delayed', 'running') then 'ready' else 'ended' end)::bigint, 0)`

/** Both arguments and the result are keyed by scope. `p_newer` holds positions that this exchange has already computed. */
const locateAllFunction = `
create or replace function holdfast_job_locate_all(p_scans jsonb, p_newer jsonb) returns jsonb
language plpgsql as $locate_all$
begin
  return (
    select jsonb_object_agg(key, holdfast_job_locate(key, coalesce(jsonb_set(value, '{position}', p_newer -> key), value)))
    from jsonb_each(p_scans));
end $locate_all$;
`

const groupsFunction = `
create or replace function holdfast_job_groups_in(p_scope text, p_after text, p_count int, p_ranges jsonb) returns text[]
language plpgsql as $groups$
begin
  if p_ranges is null then return holdfast_job_groups(p_scope, p_after, p_count); end if;
  if p_ranges = '[]' then return '{}'; end if;
  return array(select grp from ${rangesIn('p_ranges')} group by grp order by grp <= p_after, grp limit p_count);
end $groups$;
`

export const candidateColumns = 'key, attempt, due, octet_length(input) as size'

/** Locks the first jobs of a group, and returns their `candidateColumns`. */
const lockCandidatesFunction = `
create or replace function holdfast_job_offer(p_scope text, p_group text, p_count bigint, p_ranges jsonb) returns setof record
language plpgsql rows 10 as $offer$
declare
  v_range record;
  v_count int;
begin
  if p_ranges is null then
    return query select ${candidateColumns} from ${waitingJobsByGroup} = p_scope || p_group order by priority desc, seq
      limit p_count for no key update skip locked;
  end if;
  for v_range in select * from ${rangesIn('p_ranges')} where grp = p_group order by priority desc loop
    return query select ${candidateColumns} from ${inRange('v_range')} limit p_count for no key update skip locked;
    get diagnostics v_count = row_count;
    p_count := p_count - v_count;
    exit when p_count = 0;
  end loop;
end $offer$;
`

/**
 * The limiter version (`gate`) is read after the position was computed. If one of the position's `writers` has committed a
 * take in between, its leases may be below the position's floor. The count of running jobs therefore starts at the earliest of
 * those writers.
 */
const surveyFunction = `
create or replace function holdfast_job_survey_from(p_scope text, p_survey json, p_now bigint, p_position jsonb) returns json
language plpgsql as $survey$
declare
  v_most int := p_survey ->> 'waitingMax';
  v_ranges jsonb := p_position -> 'ranges';
  v_floor bigint;
  v_groups text[];
  n record;
begin
  if v_ranges is null then return holdfast_job_survey(p_scope, p_survey, p_now); end if;
  select gate, rate, paused into n from holdfast_job_name where ${newestVersion('scope', 'p_scope')};
  if not found then return '"undeclared"'; elsif n.paused then return null; end if;
  select least(${dueFloor('p_position', "'running'")}, min(value::bigint)) into v_floor from jsonb_each_text(p_position -> 'writers');
  v_groups := holdfast_job_groups_in(p_scope, p_survey ->> 'after', (p_survey ->> 'groupsMax')::int, v_ranges);
  return (
    with busy as materialized (
      select grp, count(*) as running from holdfast_job
      where scope || state = p_scope || 'running' and due >= v_floor group by grp)
    select json_build_object('gate', n.gate, 'nowMs', p_now, 'rate', n.rate, 'running', (select coalesce(sum(running), 0) from busy),
      'groups', coalesce(json_agg(json_build_array(
        one.name, (select count(*) from (
          select from ${rangesIn('v_ranges')}, lateral (select from ${inRange('r')} limit v_most) job
          where r.grp = one.name limit v_most) some_of),
        coalesce(busy.running, 0),
        (select rate from holdfast_job_rate own where ${newestVersion('own.name', 'p_scope || one.name')})) order by place), '[]'))
    from unnest(v_groups) with ordinality as one (name, place) left join busy on busy.grp = one.name);
end $survey$;
`

export const positionFunctions: string = [
  epochTable,
  allRangesFunction,
  locateOneFunction,
  locateAllFunction,
  groupsFunction,
  lockCandidatesFunction,
  surveyFunction,
].join('')
