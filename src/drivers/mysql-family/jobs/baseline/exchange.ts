/**
 * Frozen: the procedures of a worker, as release 0.3 created them. Processes of 0.3 call these
 * procedures on the same rows. The text must keep its digest in `tests/migrations/released.json`.
 */

import { neverMs } from '../../../../ports/jobs/stored-job.ts'
import {
  type Definition,
  innerProcedure,
  longText,
  nowUs,
  procedure,
  signalReset,
} from '../../procedure.ts'
import { idText, jsonRows, scopeText, wordText } from '../sql.ts'
import { deleteJob, jobColumns, reportWithinMs, tendedMax } from './tables.ts'

export const waitingJobs =
  "holdfast_job force index (holdfast_job_ready) where scope = in_scope and state = 'waiting'"

/** Unless the status is pinned, it follows the state. */
const moveTo = (status: string): string =>
  `state = '${status}', status = if(pinned, status, '${status}'), changed = if(pinned, changed, in_now)`

/** Does the maintenance of one name, and marks the jobs to report. `out_due` is when the next job is due. */
const maintenance = innerProcedure({
  name: 'holdfast_job_tend',
  parameters: `in_scope ${scopeText}, in_now bigint, in_mark bigint, out out_due bigint`,
  loops: [`id ${idText}, seq bigint`, `grp ${idText}`],
  locals: `declare its_state ${wordText}; declare soonest bigint;`,
  body: `
  set out_due = ${neverMs};
  for place in 1 .. 4 do
    set its_state = elt(place, 'delayed', 'running', 'reporting', 'ended');
    select min(due) into soonest from holdfast_job where scope = in_scope and state = its_state;
    if soonest <= in_now then
      for one in (select id, seq from holdfast_job force index (holdfast_job_due)
        where scope = in_scope and state = its_state and due <= in_now order by due limit ${tendedMax} for update skip locked)
      do
        if its_state = 'ended' then
          ${deleteJob('one.id', 'one.seq')}
        elseif its_state = 'reporting' then
          update holdfast_job set due = in_now + ${reportWithinMs}, mark = in_mark where scope = in_scope and id = one.id;
        else
          update holdfast_job set ${moveTo('waiting')}, lease = null, debounce = null where scope = in_scope and id = one.id;
        end if;
      end for;
      select min(due) into soonest from holdfast_job where scope = in_scope and state = its_state;
    end if;
    set out_due = least(out_due, coalesce(soonest, out_due));
  end for;
  for expired in (select grp from holdfast_job_rate force index (holdfast_job_rate_expires)
    where scope = in_scope and expires <= in_now limit ${tendedMax} for update skip locked)
  do
    delete from holdfast_job_rate where scope = in_scope and grp = expired.grp;
  end for;`,
})

/** Finds the first groups with waiting jobs after `in_after`, wrapping around at the end, as `[{ grp }]`. */
const findGroups = innerProcedure({
  name: 'holdfast_job_groups',
  parameters: `in_scope ${scopeText}, in_after ${idText}, in_max int, out out_groups ${longText}, out out_count int`,
  locals: `
  declare previous_group, next_group ${idText} default in_after;
  declare element ${longText};
  declare has_wrapped, is_over boolean default false;`,
  body: `
  set out_groups = '', out_count = 0;
  while out_count < in_max and not is_over do
    select min(grp) into next_group from ${waitingJobs} and grp > previous_group;
    if next_group is null and not has_wrapped then
      select min(grp) into next_group from ${waitingJobs};
      set has_wrapped = true;
    end if;
    set is_over = next_group is null or (has_wrapped and next_group > in_after);
    if not is_over then
      set previous_group = next_group, out_count = out_count + 1;
      set element = json_object('grp', next_group); -- MySQL 9 cannot concatenate JSON with a text of our collation
      set out_groups = concat(out_groups, if(out_count = 1, '', ','), element);
    end if;
  end while;
  set out_groups = concat('[', out_groups, ']');`,
})

const leaseParameters = `in_now bigint, in_mark bigint, in_lease ${idText}, in_ttl_ms bigint, in_pins boolean`
const callLease = (count: string): string =>
  `call holdfast_job_lease(in_scope, in_now, in_mark, in_lease, in_ttl_ms, in_pins, one.grp, ${count}, taken);`

const lease = innerProcedure({
  name: 'holdfast_job_lease',
  parameters: `in_scope ${scopeText}, ${leaseParameters}, in_group ${idText}, in_count int, inout out_taken int`,
  loops: [`id ${idText}`],
  body: `
  for one in (select id from ${waitingJobs} and grp = in_group
    order by negated, seq limit in_count for update skip locked)
  do
    update holdfast_job set ${moveTo('running')}, pinned = pinned or in_pins, lease = in_lease, mark = in_mark,
      due = in_now + in_ttl_ms, attempt = attempt + 1, started = coalesce(started, in_now)
      where scope = in_scope and id = one.id;
    set out_taken = out_taken + 1;
  end for;`,
})

const groups = jsonRows('out_groups', { grp: idText })

/** Every group gets an equal share of the limit, and then the first groups get one more job each until it is reached. */
const roundRobin = innerProcedure({
  name: 'holdfast_job_take',
  parameters: `in_scope ${scopeText}, ${leaseParameters}, in_after ${idText}, in_limit int, out out_groups ${longText}`,
  loops: [groups.columns, groups.columns],
  locals: 'declare group_count, taken int default 0;',
  body: `
  call holdfast_job_groups(in_scope, in_after, in_limit, out_groups, group_count);
  if group_count > 0 then
    for one in (${groups.query}) do
      ${callLease('in_limit div group_count')}
    end for;
    if in_limit % group_count > 0 then
      for one in (${groups.query}) do
        if taken < in_limit then ${callLease('1')} end if;
      end for;
    end if;
  end if;`,
})

const shares = jsonRows('in_shares', { grp: idText, share: 'int', rate: longText })

const takeShares = innerProcedure({
  name: 'holdfast_job_take_shares',
  parameters: `in_scope ${scopeText}, ${leaseParameters}, in_gate bigint, in_rate ${longText}, in_shares ${longText}, in_rate_ms bigint`,
  loops: [shares.columns],
  locals: 'declare taken int default 0;',
  body: `
  update holdfast_job_name set gate = gate + 1, rate = in_rate where scope = in_scope and gate = in_gate and not paused;
  if row_count() > 0 then
    for one in (${shares.query}) do
      if one.rate is not null then
        insert into holdfast_job_rate (scope, grp, rate, expires) values (in_scope, one.grp, one.rate, in_now + in_rate_ms)
          on duplicate key update rate = one.rate, expires = in_now + in_rate_ms;
      end if;
      ${callLease('one.share')}
    end for;
  end if;`,
})

export const takeProcedures: readonly Definition[] = [
  maintenance,
  findGroups,
  lease,
  roundRobin,
  takeShares,
]

const surveyed = jsonRows('found_groups', { grp: idText })

const selectMarked = (state: string, dueInMs: string): string =>
  `select ${jobColumns} from holdfast_job force index (holdfast_job_due)
    where scope = in_scope and state = '${state}' and due = t + ${dueInMs} and mark = t_us`
const leaseArguments = 'in_scope, t, t_us, in_lease, in_ttl_ms, in_pins'

/**
 * Its selects: one row about the call; with `in_tends`, the jobs to report; with `in_lease`, the jobs that were taken. A
 * survey adds the name, the running jobs by group, and one select for each group.
 */
export const exchangeProcedure: Definition = procedure({
  name: 'holdfast_job_exchange',
  parameters: `in_scope ${scopeText}, in_writes ${longText}, in_tends boolean,
    in_lease ${idText}, in_ttl_ms bigint, in_pins boolean, in_after ${idText}, in_limit int,
    in_gate bigint, in_rate ${longText}, in_shares ${longText}, in_rate_ms bigint,
    in_survey_after ${idText}, in_groups_max int, in_waiting_max int`,
  loops: [surveyed.columns],
  locals: `
  declare t_us bigint default ${nowUs};
  declare t bigint default t_us div 1000;
  declare next_due bigint;
  declare is_paused boolean;
  declare group_count, waiting int;
  declare written text character set ascii default '';
  declare found_groups ${longText};`,
  body: `
  select paused into is_paused from holdfast_job_name where scope = in_scope;
  if is_paused is null then ${signalReset} end if;
  if in_writes is not null then call holdfast_job_write(in_scope, t, in_writes, written); end if;
  if in_tends then call holdfast_job_tend(in_scope, t, t_us, next_due); end if;
  if in_shares is not null then
    call holdfast_job_take_shares(${leaseArguments}, in_gate, in_rate, in_shares, in_rate_ms);
  elseif in_lease is not null and not is_paused then
    call holdfast_job_take(${leaseArguments}, in_after, in_limit, found_groups);
  end if;`,
  afterCommit: `
  select written, t, next_due, found_groups, is_paused;
  if in_tends then ${selectMarked('reporting', String(reportWithinMs))}; end if;
  if in_lease is not null then ${selectMarked('running', 'in_ttl_ms')} and lease = in_lease order by negated, seq; end if;
  if in_groups_max is not null and not is_paused then
    select gate, rate from holdfast_job_name where scope = in_scope;
    select grp, count(*) as running from holdfast_job where scope = in_scope and state = 'running' group by grp;
    call holdfast_job_groups(in_scope, in_survey_after, in_groups_max, found_groups, group_count);
    for one in (${surveyed.query}) do
      select count(*) into waiting from (select 1 from ${waitingJobs} and grp = one.grp limit in_waiting_max) as counted;
      select one.grp as grp, waiting, (select rate from holdfast_job_rate where scope = in_scope and grp = one.grp) as rate;
    end for;
  end if;`,
})
