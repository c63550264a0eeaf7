/**
 * The maintenance procedures for one name. They reclaim expired leases, claim unreported children, promote due jobs and delete
 * expired rows. Each skips locked rows, subtracts from `io_budget`, and sets `out_is_cut` if it had to leave a row.
 */
import { lingerMs } from '../../../../ports/jobs/job-admin.ts'
import { reportWithinMs, tendedMax } from '../../../../ports/jobs/job-exchange.ts'
import { watermarkLagMs } from '../../../shared/jobs/counts.ts'
import { type Definition, innerProcedure } from '../../procedure.ts'
import { deleteJob, idText, listText, nowMs, scopeText, updateJob, wordText } from '../sql.ts'
import { deletedValuesMax, deleteTags } from './attachments.ts'
import { floorToSecond, logRemoval } from './counts.ts'
import { deleteUniqueKey } from './unique-keys.ts'

/** The status follows the state unless it is pinned. `in_now` is the start of the call, and the row can be newer. */
export const moveTo = (state: string): string =>
  `state = '${state}', status = if(pinned, status, '${state}'), changed = if(pinned, changed, greatest(changed, in_now))`

/** Sets `linger_ms`: how long after the end of their retention the jobs of a name are deleted. */
export const readLinger = (scope: string): string =>
  `select if(max(lingers_until) > t, ${lingerMs}, 0) into linger_ms from holdfast_job_name where scope = ${scope};`

export interface MaintenanceTask {
  readonly name: string
  /** Extra parameters, each preceded by a comma. */
  readonly parameters?: string
  /** The columns of `query`, with their types. */
  readonly columns: string
  /** A `select` of the rows that are due, earliest first. */
  readonly query: string
  /** A table and a condition: the row `one` by its primary key, if it is still due. */
  readonly row: string
  /** Statements for the row `one`. */
  readonly each: string
  /** Statements after the last row. */
  readonly after?: string
  readonly locals?: string
}

/** How many locked rows a task can pass over. */
const skippedMax = 2_000

/**
 * It scans without locks, and locks each row by its primary key. A locking scan would keep its locks on the index entries of
 * skipped rows and of the first row that is not due, and deadlock with the transactions that change those.
 */
export const maintenanceProcedure = ({
  name,
  parameters = '',
  columns,
  query,
  row,
  each,
  after = '',
  locals = '',
}: MaintenanceTask): Definition =>
  innerProcedure({
    name,
    parameters: `in_scope ${scopeText}, in_now bigint, inout io_budget int, inout out_is_cut boolean, inout out_seqs ${listText}${parameters}`,
    loops: [columns],
    locals: `
  declare rows_left int default greatest(0, least(io_budget, ${tendedMax}));
  declare rows_max int default rows_left + ${skippedMax};
  declare has_lock, is_cut boolean default false;${locals}`,
    body: `
  for one in (${query} limit rows_max) do
    if not is_cut then
      select count(*) into has_lock from ${row} for update skip locked;
      if has_lock and rows_left = 0 then
        set is_cut = true, out_is_cut = true;
      elseif has_lock then
        set rows_left = rows_left - 1, io_budget = io_budget - 1;${each}
      end if;
    end if;
  end for;${after}`,
  })

const whereJob = 'where scope = in_scope and id = one.id'
const whereLease = 'where job_scope = in_scope and job_id = one.id'

const dueJobs = (state: string): Pick<MaintenanceTask, 'columns' | 'query' | 'row'> => ({
  columns: `id ${idText}, seq bigint, lease ${idText}, has_tags boolean, output_id bigint, unique_key ${idText}, created bigint,
    status ${wordText}, changed bigint`,
  query: `select id, seq, lease, tags is not null as has_tags, output_id, unique_key, created, status, changed
    from holdfast_job force index (holdfast_job_due)
    where scope = in_scope and state = '${state}' and due <= in_now order by due`,
  row: `holdfast_job force index (primary) ${whereJob}
        and state = '${state}' and due <= in_now and seq = one.seq and lease <=> one.lease`,
})

const reclaimJobs = maintenanceProcedure({
  name: 'holdfast_job_reclaim',
  ...dueJobs('running'),
  locals: 'declare its_expiry bigint;',
  each: `
      select max(expires) into its_expiry from holdfast_job_lease ${whereLease} and job_lease = one.lease for update;
      if its_expiry > in_now then
        ${updateJob} set due = its_expiry ${whereJob};
      else
        ${updateJob} set ${moveTo('waiting')}, receipt = one.lease, lease = null ${whereJob};
        if its_expiry is not null then delete from holdfast_job_lease ${whereLease}; end if;
      end if;`,
})

/** Reclaims the jobs that have expired by `holdfast_job_lease`, and deletes the rows of leases that have ended otherwise. */
const reclaimLargeJobs = maintenanceProcedure({
  name: 'holdfast_job_reclaim_large',
  columns: `id ${idText}, lease ${idText}, expires bigint`,
  query: `select job_id as id, job_lease as lease, expires from holdfast_job_lease force index (holdfast_job_lease_expires)
    where job_scope = in_scope and expires <= in_now order by expires`,
  row: `holdfast_job_lease force index (primary) ${whereLease} and job_lease = one.lease and expires <= in_now`,
  locals: 'declare leased int;',
  each: `
      select count(*) into leased from holdfast_job ${whereJob} and lease = one.lease for update skip locked;
      if leased > 0 then
        ${updateJob} set ${moveTo('waiting')}, receipt = one.lease, lease = null, due = one.expires ${whereJob};
      end if;
      select count(*) into leased from holdfast_job ${whereJob} and lease = one.lease;
      if leased = 0 then delete from holdfast_job_lease ${whereLease}; end if;`,
})

/** Appends their `seq` to `out_seqs`. */
const claimUnreported = maintenanceProcedure({
  name: 'holdfast_job_claim_unreported',
  ...dueJobs('reporting'),
  each: `
      ${updateJob} set due = in_now + ${reportWithinMs} ${whereJob};
      set out_seqs = concat(out_seqs, ',', one.seq);`,
})

const promoteDue = maintenanceProcedure({
  name: 'holdfast_job_promote',
  ...dueJobs('delayed'),
  each: `
      ${updateJob} set ${moveTo('waiting')}, debounce = null ${whereJob};`,
})

/** How many values of output count as one row of the budget. */
const valuesPerRow = deletedValuesMax / tendedMax

/** Consecutive jobs of one status and second share a row. */
const logRun = logRemoval({
  ...{ scope: 'in_scope', seq: 'run_seq', status: 'run_status' },
  ...{ changed: 'run_second', jobs: 'run_jobs' },
})

/** A job stays until its output is gone, which can take several calls. */
const deleteExpired = maintenanceProcedure({
  name: 'holdfast_job_delete_expired',
  ...dueJobs('ended'),
  locals: `
  declare values_left, run_jobs int;
  declare run_seq, run_second bigint;
  declare run_status ${wordText};`,
  after: `${logRun}
  if run_second < ${nowMs} - ${watermarkLagMs / 2} then
    set values_left = ${tendedMax};
    call holdfast_job_delete_removals(in_scope, ${nowMs}, values_left, is_cut, out_seqs);
  end if;`,
  each: `
      if one.output_id is not null then
        set values_left = (rows_left + 1) * ${valuesPerRow};
        call holdfast_job_delete_output(one.output_id, values_left);
        set io_budget = io_budget - rows_left, rows_left = least(rows_left, values_left div ${valuesPerRow}),
          io_budget = io_budget + rows_left, is_cut = values_left = 0, out_is_cut = out_is_cut or is_cut;
      end if;
      if not is_cut then
        if not (run_status <=> one.status and run_second <=> ${floorToSecond('one.changed')}) then${logRun}
          set run_seq = one.seq, run_status = one.status, run_second = ${floorToSecond('one.changed')}, run_jobs = 0;
        end if;
        set run_jobs = run_jobs + 1;
        ${deleteJob('in_scope', 'one.id', 'one.seq')}
        if one.has_tags then ${deleteTags('one.seq')} end if;
        ${deleteUniqueKey('in_scope', 'one.id', 'one.unique_key', 'one.created')}
      end if;`,
})

const deleteExpiredRows = (name: string, table: string, key: string): Definition =>
  maintenanceProcedure({
    name,
    columns: `${key} ${idText}`,
    query: `select ${key} from ${table} force index (${table}_expires) where scope = in_scope and expires <= in_now`,
    row: `${table} force index (primary) where scope = in_scope and ${key} = one.${key} and expires <= in_now`,
    each: `
      delete from ${table} where scope = in_scope and ${key} = one.${key};`,
  })

export const maintenanceProcedures: readonly Definition[] = [
  reclaimJobs,
  reclaimLargeJobs,
  claimUnreported,
  promoteDue,
  deleteExpired,
  deleteExpiredRows('holdfast_job_delete_rates', 'holdfast_job_rate', 'grp'),
  deleteExpiredRows('holdfast_job_delete_keys', 'holdfast_job_debounce', 'name'),
  deleteExpiredRows('holdfast_job_delete_removals', 'holdfast_job_removal', 'name'),
]
