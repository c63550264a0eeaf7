/**
 * The part of an exchange that leases waiting jobs. `offered` picks the groups of each take and locks their first jobs, `ranked`
 * interleaves the groups and sums the input sizes, and `leased` updates the jobs that fit in the response.
 *
 * | in SQL | meaning |
 * | --- | --- |
 * | `t` | a `Take`, as `encodeTake` sends it |
 * | `scope` | the namespace and job name. It ends with `:`, so the same text ending with `;` is the upper bound of its keys |
 * | `most` | `limit`. It is null for a take with permits or rate limits, which has `groups` and `counts` instead |
 * | `counted` | `countedAttemptsMax` |
 * | `place`, `turn` | the position of a group within its take, and of a job within its group |
 */
import { takeLengthMax } from '../../../../ports/jobs/job-exchange.ts'
import { newestVersion } from '../../positions/newest-version.ts'
import { waitingJobsByGroup } from '../shared-functions.ts'
import { lockTimeouts } from '../tables.ts'
import { candidateColumns } from './position-functions.ts'

const selectNameColumn = (column: string): string =>
  `(select n.${column} from holdfast_job_name n where ${newestVersion('n.scope', 't.scope')})`

/**
 * Admits the takes with limits whose limiter version (`gate`) is unchanged, and stores their rate state. A locked version is
 * about to change, so no take waits for it. A take also waits only briefly for a rate row that another call's maintenance is
 * deleting, because that could deadlock.
 */
const admitFunction = `
create or replace function holdfast_job_admit(p_takes json, p_now bigint) returns bigint[]
language plpgsql set lock_timeout = ${lockTimeouts.row} as $admit$
declare
  v_admitted bigint[] := '{}';
  t record;
begin
  for t in select * from rows from (json_to_recordset(p_takes) as (scope text, gate bigint, rate text, rates json, "rateMs" bigint))
    with ordinality where gate is not null
  loop
    begin
      update holdfast_job_name set gate = gate + 1, rate = t.rate where ctid = (
        select ctid from holdfast_job_name where ctid = ${selectNameColumn('ctid')}
          and gate = t.gate and not paused for no key update skip locked);
      continue when not found;
      if t.rates is not null then
        insert into holdfast_job_rate (name, scope, rate, expires)
        select t.scope || (one ->> 0), t.scope, one ->> 1, p_now + t."rateMs" from json_array_elements(t.rates) as one
        on conflict (name) do update set rate = excluded.rate, expires = excluded.expires;
      end if;
      v_admitted := v_admitted || t.ordinality;
    exception when lock_not_available or deadlock_detected then null;
    end;
  end loop;
  return v_admitted;
end $admit$;
`

interface JobSearch {
  readonly name: string
  /** Selects the groups for the take `t`, if it has no limits. */
  readonly groups: string
  /** Selects and locks the jobs of a `share`. */
  readonly jobs: string
}

const shareCount =
  'coalesce(t.counts[share.place], (t.most - share.place + cardinality(found_in.groups)) / cardinality(found_in.groups))'

const lastWaitingJob = (scope: string): string =>
  `${waitingJobsByGroup} >= ${scope} and scope || grp < left(${scope}, -1) || ';' order by scope || grp desc limit 1`
export const probeWaiting = (scope: string): string => `perform from ${lastWaitingJob(scope)}`

/** The empty group sorts first. If it is the last group with waiting jobs, it is the only one. */
const fromIndexStart: JobSearch = {
  name: 'holdfast_job_lease',
  groups: `(
    select case when ${selectNameColumn('paused')} then null when grp = '' then array[''] else holdfast_job_groups(t.scope, t.after, t.most) end
    from (select grp from ${lastWaitingJob('t.scope')}) last)`,
  jobs: `
    select ${candidateColumns} from ${waitingJobsByGroup} = t.scope || share.name order by priority desc, seq
    limit ${shareCount} for no key update skip locked`,
}

const ranges = "p_positions -> t.scope -> 'ranges'"
/** Starts at remembered index positions, to skip the dead rows that a long transaction keeps from being vacuumed. */
const fromPositions: JobSearch = {
  name: 'holdfast_job_lease_from',
  groups: `case when ${selectNameColumn('paused')} then null else holdfast_job_groups_in(t.scope, t.after, t.most, ${ranges}) end`,
  jobs: `
    select * from holdfast_job_offer(t.scope, share.name, ${shareCount}, ${ranges}) as (key text, attempt int, due bigint, size int)`,
}

/**
 * Returns the leased jobs in order, each as a `LeasedRow`: the position of its take, its fields, the running total of input
 * sizes, and the time when it became ready. A take with limits has already been charged to the rate limit. It therefore gets
 * one job even above the size limit, so that its worker knows to correct the charge.
 */
const leaseFunction = ({ name, groups, jobs }: JobSearch): string => `
create or replace function ${name}(p_takes json, p_admitted bigint[], p_now bigint, p_positions jsonb) returns json
language plpgsql as $lease$
declare
  v_result json;
begin
  with offered as (
    select t.ordinality as take, t.lease, t.ttl, t.pins, t.counted, t.most, job.*, share.place
    from rows from (json_to_recordset(p_takes) as (
        scope text, lease text, ttl bigint, pins boolean, counted int, most int, after text, groups text[], counts int[]))
      with ordinality as t,
      lateral (
        select case
          when t.most is null then case when t.ordinality = any(p_admitted) then t.groups end
          else ${groups}
          end as groups offset 0) found_in,
      unnest(found_in.groups) with ordinality as share (name, place),
      lateral (
        select *, row_number() over () as turn from (${jobs}) head) job),
  ranked as (
    select *, row_number() over turns as rank, sum(size) over turns as total from offered window turns as (order by turn, take, place)),
  leased as (
    update holdfast_job j set state = 'running', lease = o.lease, due = p_now + o.ttl, started = coalesce(started, greatest(changed, p_now)),
      attempt = case when j.attempt >= coalesce(o.counted, ${2 ** 31 - 1}) then j.attempt else j.attempt + 1 end,
      status = case when pinned then status else 'running' end, changed = case when pinned then changed else greatest(changed, p_now) end,
      pinned = pinned or o.pins
    from ranked o where j.key = o.key and (o.total - o.size < ${takeLengthMax} or (o.most is null and o.turn = 1 and o.place = 1))
    returning o.rank, json_build_array(
      o.take, id, status, input, meta, grp, priority, o.attempt + 1::bigint, entries, progress, created, started, changed, j.due, o.total,
      o.due, tags, receipt) as job)
  select json_agg(job order by rank) into v_result from leased;
  return v_result;
end $lease$;
`

export const takeFunctions: string =
  admitFunction + leaseFunction(fromIndexStart) + leaseFunction(fromPositions)
