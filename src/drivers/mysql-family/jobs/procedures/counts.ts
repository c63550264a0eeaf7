/**
 * The tables of stored counts, and the statements that log the removal of ended jobs. Triggers would need privileges that
 * ordinary accounts lack. `../counts.ts` reads the tables.
 */
import { endStatuses } from '../../../../ports/jobs/stored-job.ts'
import { watermarkLagMs } from '../../../shared/jobs/counts.ts'
import { type Definition, procedure } from '../../procedure.ts'
import { idText, listText, nowMs, scopeText, wordText } from '../sql.ts'

/** A stored count is used for at most this long after all jobs were counted. */
export const recountMaxMs = 600_000
export const removalKeptMs: number = 2 * recountMaxMs

export const sqlList = (statuses: readonly string[]): string =>
  statuses.map((status) => `'${status}'`).join(', ')

/** Watermarks are whole seconds, so the jobs of one second can share a row. */
export const floorToSecond = (ms: string): string => `(${ms} div 1000 * 1000)`

interface Removal {
  readonly scope: string
  /** The `seq` of any one of the removed jobs. */
  readonly seq: string
  readonly status: string
  readonly changed: string
  readonly jobs?: string
}

/** This is only an insert, so it never blocks. A job that has just ended is not logged, because no watermark has reached it. */
export const logRemoval = ({ scope, seq, status, changed, jobs = '1' }: Removal): string => `
        if ${status} in (${sqlList(endStatuses)}) and ${changed} < ${nowMs} - ${watermarkLagMs / 2} then
          insert into holdfast_job_removal (scope, name, status, changed, jobs, expires)
            values (${scope}, concat(${seq}, ':', ${changed}, ':', ${nowMs}), ${status}, ${changed}, ${jobs}, ${nowMs} + ${removalKeptMs});
        end if;`

/** `version` changes when `holdfast move` inserts jobs, which voids what was counted before. */
const countTable = `create table if not exists holdfast_job_count (
    scope ${scopeText} not null primary key,
    version bigint not null default 0,
    recount_at bigint not null default 0,
    watermark bigint not null default 0,
    ${endStatuses.map((status) => `${status} bigint not null default 0`).join(',\n    ')}
  ) engine = InnoDB row_format = dynamic`

const removalTable = `create table if not exists holdfast_job_removal (
    scope ${scopeText} not null,
    name ${idText} not null,
    status ${wordText} not null,
    changed bigint not null,
    jobs int not null,
    expires bigint not null,
    primary key (scope, name),
    key holdfast_job_removal_expires (scope, expires)
  ) engine = InnoDB row_format = dynamic`

const storedColumns = ['recount_at', 'watermark', ...endStatuses]

const storeCount = procedure({
  name: 'holdfast_job_store_count',
  parameters: `in_scope ${scopeText}, in_version bigint, ${storedColumns.map((column) => `in_${column} bigint`).join(', ')}`,
  locals: `
  declare budget int default 1000;
  declare is_cut boolean default false;
  declare seqs ${listText} default '';`,
  body: `
  insert into holdfast_job_count (scope) values (in_scope) on duplicate key update version = version;
  update holdfast_job_count set ${storedColumns.map((column) => `${column} = in_${column}`).join(', ')}
    where scope = in_scope and version = in_version;
  call holdfast_job_delete_removals(in_scope, ${nowMs}, budget, is_cut, seqs);`,
})

export const countDefinitions: readonly Definition[] = [countTable, removalTable, storeCount]
