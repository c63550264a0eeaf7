/**
 * Frozen: the tables of jobs as release 0.3 created them. The text must keep its digest in `tests/migrations/released.json`.
 */
import { longText, varchar } from '../../procedure.ts'
import { entryKeyText, idText, scopeText, wordText } from '../sql.ts'

export const jobTables: readonly string[] = [
  `create table if not exists holdfast_job_name (
    scope ${scopeText} not null primary key,
    namespace ${varchar(100)} not null,
    name ${idText} not null,
    kind ${wordText} not null,
    paused boolean not null default false,
    gate bigint not null default 0,
    rate ${longText}
  ) engine = InnoDB row_format = dynamic`,
  `create table if not exists holdfast_job (
    scope ${scopeText} not null,
    id ${idText} not null,
    seq bigint not null auto_increment,
    state ${wordText} not null,
    status ${wordText} not null,
    pinned boolean not null default false,
    grp ${idText} not null,
    priority int not null,
    negated int not null, -- the negative priority, because MariaDB 10.6 has no descending index
    attempt int not null default 0,
    lease ${idText},
    receipt ${idText},
    mark bigint,          -- lets a call find the rows that it has just changed
    entries int not null,
    child boolean not null,
    retain_ms bigint,
    debounce ${idText},
    latest bigint,        -- a debounced job is due by then
    created bigint not null,
    started bigint,
    changed bigint not null,
    due bigint not null,
    meta ${longText} not null,
    progress ${longText},
    result ${longText},
    input ${longText} not null,
    primary key (scope, id),
    key holdfast_job_seq (seq),
    key holdfast_job_ready (scope, state, grp, negated, seq),
    key holdfast_job_due (scope, state, due),
    key holdfast_job_listed (scope, status, changed, id),
    unique key holdfast_job_debounce (scope, debounce)
  ) engine = InnoDB row_format = dynamic`,
  `create table if not exists holdfast_job_entry (
    job bigint not null, -- its seq
    position int not null,
    name ${entryKeyText},
    value ${longText} not null,
    primary key (job, position),
    key holdfast_job_entry_name (job, name)
  ) engine = InnoDB row_format = dynamic`,
  `create table if not exists holdfast_job_rate (
    scope ${scopeText} not null,
    grp ${idText} not null,
    rate ${longText} not null,
    expires bigint not null,
    primary key (scope, grp),
    key holdfast_job_rate_expires (scope, expires)
  ) engine = InnoDB row_format = dynamic`,
]

/** Statements of a procedure that has `in_scope`. */
export const deleteJob = (id: string, seq: string): string =>
  `delete from holdfast_job where scope = in_scope and id = ${id};
  delete from holdfast_job_entry where job = ${seq};`

/** The values that the procedures of 0.3 contain. */
export const jobColumns =
  'id, state, status, input, meta, grp, priority, attempt, lease, entries, progress, result, created, started, changed, due'
export const reportWithinMs = 10_000
export const tendedMax = 1_000
