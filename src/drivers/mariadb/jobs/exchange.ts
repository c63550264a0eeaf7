/**
 * An exchange as one call of a procedure, and one transaction.
 */
import {
  type Exchange,
  type ExchangeResult,
  reportWithinMs,
  type SurveyResult,
} from '../../../ports/jobs/job-exchange.ts'
import { neverMs, type StoredJob } from '../../../ports/jobs/stored-job.ts'
import { jobColumns, storedJobOf, textOrAbsent } from '../../shared/jobs/job-rows.ts'
import type { MariadbValue } from '../client.ts'
import { type Definition, longText, nowUs, procedure, signalReset } from '../procedure.ts'
import type { Rows } from '../server/mysql2.ts'
import { idText, jsonRows, scopeText } from './tables.ts'
import { waitingJobs } from './take.ts'
import { writesJson, writtenOf } from './write.ts'

const surveyed = jsonRows('found_groups', { grp: idText })

const marked = (state: string, dueInMs: string): string =>
  `select ${jobColumns} from holdfast_job force index (holdfast_job_due)
    where scope = in_scope and state = '${state}' and due = t + ${dueInMs} and mark = t_us`
const terms = 'in_scope, t, t_us, in_lease, in_ttl_ms, in_pins'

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
    call holdfast_job_take_shares(${terms}, in_gate, in_rate, in_shares, in_rate_ms);
  elseif in_lease is not null and not is_paused then
    call holdfast_job_take(${terms}, in_after, in_limit, found_groups);
  end if;`,
  answer: `
  select written, t, next_due, found_groups, is_paused;
  if in_tends then ${marked('reporting', String(reportWithinMs))}; end if;
  if in_lease is not null then ${marked('running', 'in_ttl_ms')} and lease = in_lease order by negated, seq; end if;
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

/** The arguments after the scope. */
export function exchangeValues({ writes, tends, take, survey }: Exchange): MariadbValue[] {
  const roundRobin = take !== undefined && !('shares' in take) ? take : undefined
  const gated = take !== undefined && 'shares' in take ? take : undefined
  const shares = gated?.shares.map(({ group, count, rate }) => ({ grp: group, share: count, rate }))
  return [
    ...[writes.length > 0 ? writesJson(writes) : null, Number(tends === true)],
    ...[
      take?.lease,
      take?.ttlMs,
      Number(take?.pins === true),
      roundRobin?.after,
      roundRobin?.limit,
    ],
    ...[gated?.gate, gated?.rate, shares && JSON.stringify(shares), gated?.rateMs],
    ...[survey?.after, survey?.groupsMax, survey?.waitingMax],
  ].map((value) => value ?? null)
}

export function exchangedOf({ tends, take, survey }: Exchange, selects: Rows[]): ExchangeResult {
  const [call = {}] = selects.shift() ?? []
  const unreported = tends ? (selects.shift() ?? []).map(storedJobOf) : []
  const taken = take ? (selects.shift() ?? []).map(storedJobOf) : []
  const groups =
    take !== undefined && 'shares' in take
      ? take.shares.map(({ group }) => group)
      : (JSON.parse(String(call.found_groups ?? '[]')) as { grp: string }[]).map(({ grp }) => grp)
  const [nowMs, dueMs] = [Number(call.t), Number(call.next_due ?? neverMs)]
  return {
    written: writtenOf(String(call.written)),
    unreported,
    nextInMs: dueMs >= neverMs ? undefined : Math.max(0, dueMs - nowMs),
    taken: inTurns(taken, groups),
    surveyed: survey && Number(call.is_paused) === 0 ? surveyedOf(selects, nowMs) : undefined,
  }
}

/** The first job of every group, then the second of every group, and so on. */
function inTurns(jobs: readonly StoredJob[], groups: readonly string[]): readonly StoredJob[] {
  if (groups.length <= 1) return jobs
  const nextPlace = new Map(groups.map((group, place) => [group, place]))
  const placed = jobs.map((job) => {
    const place = nextPlace.get(job.group) ?? 0
    nextPlace.set(job.group, place + groups.length)
    return { job, place }
  })
  return placed.sort((a, b) => a.place - b.place).map(({ job }) => job)
}

function surveyedOf([[name = {}] = [], busy = [], ...groups]: Rows[], nowMs: number): SurveyResult {
  const running = new Map(busy.map((row) => [row.grp, Number(row.running)]))
  return {
    gate: Number(name.gate),
    nowMs,
    running: [...running.values()].reduce((sum, count) => sum + count, 0),
    rate: textOrAbsent(name.rate),
    groups: groups.flat().map((row) => ({
      group: String(row.grp),
      waiting: Number(row.waiting),
      running: running.get(row.grp) ?? 0,
      rate: textOrAbsent(row.rate),
    })),
  }
}
