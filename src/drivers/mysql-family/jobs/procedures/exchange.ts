/**
 * The procedure that runs the exchanges of many job names in one transaction: all writes, and then the maintenance and take of
 * each name.
 *
 * Without `in_waits` it skips every locked job and name. With it, the caller sorts the writes and the names, so that it locks
 * jobs in order, and then names in order. A name's rates are changed only under the lock on its row.
 */
import { takeLengthMax } from '../../../../ports/jobs/job-exchange.ts'
import { neverMs } from '../../../../ports/jobs/stored-job.ts'
import { type Definition, longText, signalReset } from '../../procedure.ts'
import { batchProcedure, idText, jsonRows, listText, nowMs, scopeText } from '../sql.ts'
import { storedJobColumns } from './leases.ts'
import { readLinger } from './maintenance.ts'
import { waitingJobs } from './take.ts'

/** The most rows that maintenance changes in one call. Half are reserved in equal parts, so that no name starves. */
const maintainedMax = 2_000
/** When a due job that is locked is tried again. */
const lockedRetryMs = 100

const requests = jsonRows('in_requests', {
  ...{ scope: scopeText, maintains: 'int', lease: idText, ttl_ms: 'bigint', pins: 'int' },
  ...{ counted_max: 'int', after_group: idText, take_max: 'int' },
  ...{ gate: 'bigint', rate: longText, shares: longText, rate_ms: 'bigint' },
})
const surveys = jsonRows('in_surveys', {
  ...{ request: 'int', scope: scopeText, after_group: idText },
  ...{ groups_max: 'int', waiting_max: 'int' },
})
const groups = jsonRows('found_groups', { grp: idText })

const firstDue = (state: string) => (scope: string) =>
  `(select due from holdfast_job force index (holdfast_job_due) where scope = ${scope} and state = '${state}' order by scope, state, due limit 1)`
const firstExpiry =
  (table: string, column = 'scope') =>
  (scope: string) =>
    `(select expires from ${table} force index (${table}_expires) where ${column} = ${scope} order by ${column}, expires limit 1)`

/** When something is next due for a name. Each is one seek in an index. */
const jobTimes = {
  running_due: firstDue('running'),
  lease_due: firstExpiry('holdfast_job_lease', 'job_scope'),
  reporting_due: firstDue('reporting'),
  delayed_due: firstDue('delayed'),
  ended_due: firstDue('ended'),
}
const times = {
  ...jobTimes,
  rate_due: firstExpiry('holdfast_job_rate'),
  key_due: firstExpiry('holdfast_job_debounce'),
}
const earliest = (list: readonly string[]): string =>
  `least(${list.map((time) => `coalesce(${time}, ${neverMs})`).join(', ')})`

/** One statement reads all that an idle name needs. */
const requestsQuery = `select j.*, (select paused from holdfast_job_name where scope = j.scope) as paused,
    ${Object.entries(times)
      .map(([name, query]) => `if(j.maintains, ${query('j.scope')}, null) as ${name}`)
      .join(',\n    ')},
    if(j.lease is null, null, (select 1 from ${waitingJobs('j.scope')} limit 1)) as has_waiting
    from ${requests.table} order by n`
const requestColumns = [
  `${requests.columns}, paused boolean`,
  ...Object.keys(times).map((name) => `${name} bigint`),
  'has_waiting boolean',
].join(', ')

const ifDue = (time: keyof typeof times, task: string, isCut = 'is_cut'): string =>
  `if one.${time} <= t then call ${task}(one.scope, t, budget, ${isCut}, seqs); end if;`
const lockName =
  'select count(*) into has_name from holdfast_job_name where scope = one.scope for update'

const nextTimes = Object.entries(jobTimes).map(
  ([name, query]) => `${query('one.scope')}${name === 'ended_due' ? ' + linger_ms' : ''}`,
)

const maintain = `
      set reserved = (request_count - one.n) * (${maintainedMax / 2} div request_count);
      set budget = budget - reserved, linger_ms = 0;
      ${ifDue('running_due', 'holdfast_job_reclaim')}
      ${ifDue('lease_due', 'holdfast_job_reclaim_large')}
      ${ifDue('reporting_due', 'holdfast_job_claim_unreported')}
      ${ifDue('delayed_due', 'holdfast_job_promote', 'has_more_due')}
      if one.ended_due <= t then
        ${readLinger('one.scope')}
        call holdfast_job_delete_expired(one.scope, t - linger_ms, budget, is_cut, seqs);
      end if;
      ${ifDue('key_due', 'holdfast_job_delete_keys')}
      if one.rate_due <= t then
        ${lockName} skip locked;
        if has_name then call holdfast_job_delete_rates(one.scope, t, budget, is_cut, seqs); end if;
      end if;
      set budget = budget + reserved;
      select ${earliest(nextTimes)} into next_due;
      set next_due = case when is_cut or has_more_due then t when next_due <= t then t + ${lockedRetryMs} else next_due end;`

const leaseArguments =
  'one.scope, t, one.lease, one.ttl_ms, one.pins, one.counted_max, room, is_truncated, seqs'

/** If the call has reached its size limit, a take with limits leaves the limiter state unchanged. */
const take = `
    if one.shares is null then
      if (one.has_waiting or is_due) and one.lease is not null and not one.paused then
        call holdfast_job_lease_round_robin(${leaseArguments}, one.after_group, one.take_max);
      end if;
    elseif room <= 0 and one.take_max > 0 then
      set is_truncated = true;
    else
      if in_waits then ${lockName}; else ${lockName} skip locked; end if;
      if has_name then call holdfast_job_lease_shares(${leaseArguments}, one.gate, one.rate, one.shares, one.rate_ms); end if;
    end if;`

/** The limiter version (`gate`) is read before the counts. */
const survey = `
    for one in (${surveys.query}) do
      select 'gate' as part, one.request as request, gate, rate from holdfast_job_name where scope = one.scope and not paused;
      select 'running' as part, one.request as request, grp, count(*) as running
        from holdfast_job force index (holdfast_job_ready) where scope = one.scope and state = 'running' group by grp;
      call holdfast_job_groups(one.scope, one.after_group, one.groups_max, found_groups, group_count);
      if group_count > 0 then
        set waiting_max = one.waiting_max;
        for busy in (${groups.query}) do
          select count(*) into waiting from (select 1 from ${waitingJobs('one.scope')} and grp = busy.grp limit waiting_max) as counted;
          select 'group' as part, one.request as request, busy.grp as grp, waiting,
            (select rate from holdfast_job_rate where scope = one.scope and grp = busy.grp) as rate;
        end for;
      end if;
    end for;`

/**
 * Each selected row names its `part`. The part `call` has `results`: for each request, when its next job is due, whether more
 * are due, whether its take was truncated, and the `seq` of the jobs that it leased or must report. The rows of those jobs are sent
 * after the commit, so that a client that does not read them holds no lock.
 */
export const exchangeProcedure: Definition = batchProcedure('read committed', {
  name: 'holdfast_job_exchange_batch',
  parameters: `in_writes ${longText}, in_requests ${longText}, in_surveys ${longText}, in_waits boolean, in_sweeps boolean`,
  loops: [requestColumns, surveys.columns, groups.columns],
  locals: `
  declare t bigint default ${nowMs};
  declare request_count int default json_length(in_requests);
  declare budget int default ${maintainedMax};
  declare room bigint default ${takeLengthMax};
  declare next_due, linger_ms bigint;
  declare reserved, group_count, waiting, waiting_max int;
  declare is_due, is_cut, has_more_due, is_truncated, has_name boolean;
  declare has_more_orphans boolean default false;
  declare written, results, seqs, all_seqs ${listText} default '';
  declare found_groups, seqs_json ${longText};`,
  body: `
  if in_writes is not null then call holdfast_job_apply_writes(t, in_writes, in_waits, written); end if;
  for one in (${requestsQuery}) do
    if one.paused is null then ${signalReset} end if;
    set seqs = '', is_cut = false, has_more_due = false, is_truncated = false,
      next_due = ${earliest(Object.keys(jobTimes).map((name) => `one.${name}`))};
    set is_due = ${earliest(['next_due', 'one.rate_due', 'one.key_due'])} <= t;
    if is_due then${maintain}
    end if;${take}
    set results = concat(results, ',[', next_due, ',', has_more_due, ',', is_truncated, seqs, ']'), all_seqs = concat(all_seqs, seqs);
  end for;
  if in_sweeps then call holdfast_job_sweep_orphans(has_more_orphans); end if;`,
  afterCommit: `
  select 'call' as part, t, written, has_more_orphans, substring(results, 2) as results;
  if all_seqs <> '' then
    set seqs_json = concat('[', substring(replace(all_seqs, '-', ''), 2), ']');
    select 'job' as part, seq, if(state = 'running', mark, null) as ready, ${storedJobColumns}
      from json_table(seqs_json, '$[*]' columns (wanted bigint path '$')) as seqs
      straight_join holdfast_job force index (holdfast_job_seq) on seq = wanted;
  end if;
  if in_surveys is not null then${survey}
  end if;`,
})
