/**
 * The procedures of `JobAdmin`, and the one that prepares a name for `holdfast move`.
 */
import { tendedMax } from '../../../../ports/jobs/job-exchange.ts'
import { type Definition, longText, procedure, varchar } from '../../procedure.ts'
import { batchProcedure, idText, listText, nowMs, scopeText, updateJob, wordText } from '../sql.ts'
import { maintenanceProcedure, readLinger } from './maintenance.ts'
import { drawSeq } from './write.ts'

const announcementTable = `create table if not exists holdfast_job_announcement (
    namespace ${varchar(100)} not null,
    id ${idText} not null,
    announced bigint not null,
    expires bigint not null,
    value ${longText} not null,
    primary key (namespace, id)
  ) engine = InnoDB row_format = dynamic`

const expired = 'where namespace = in_namespace and expires <= t'

const announce = procedure({
  name: 'holdfast_job_announce',
  parameters: `in_namespace ${varchar(100)}, in_id ${idText}, in_value ${longText}, in_ttl_ms bigint`,
  loops: [`id ${idText}`],
  locals: `
  declare t bigint default ${nowMs};
  declare has_lock boolean;`,
  body: `
  if in_ttl_ms = 0 then
    delete from holdfast_job_announcement where namespace = in_namespace and id = in_id;
  else
    insert into holdfast_job_announcement (namespace, id, announced, expires, value) values (in_namespace, in_id, t, t + in_ttl_ms, in_value)
      on duplicate key update announced = t, expires = t + in_ttl_ms, value = in_value;
  end if;
  for one in (select id from holdfast_job_announcement ${expired} limit ${tendedMax}) do
    select count(*) into has_lock from holdfast_job_announcement ${expired} and id = one.id for update skip locked;
    if has_lock then delete from holdfast_job_announcement ${expired} and id = one.id; end if;
  end for;`,
})

const jobsWithStatus =
  'holdfast_job force index (holdfast_job_listed) where scope = in_scope and status = in_status'
const upToCutoff = '(changed < in_changed or (changed = in_changed and id <= in_id))'

/** Ends the retention of the jobs up to this position, oldest first. */
const expireOldest = maintenanceProcedure({
  name: 'holdfast_job_expire_oldest',
  parameters: `, in_status ${wordText}, in_changed bigint, in_id ${idText}`,
  columns: `id ${idText}, changed bigint`,
  query: `select id, changed from ${jobsWithStatus} and ${upToCutoff} and state = 'ended' and due > in_now order by changed, id`,
  row: `holdfast_job force index (primary) where scope = in_scope and id = one.id
        and state = 'ended' and due > in_now and changed = one.changed`,
  each: `
      ${updateJob} set due = in_now where scope = in_scope and id = one.id;`,
})

const findCutoff = (filter: string): string => `
    set cut_id = null;
    select changed, id into cut_changed, cut_id from ${jobsWithStatus} ${filter} order by changed desc, id desc limit 1 offset in_keep;`

/**
 * The newest jobs are counted in the index alone. Their rows are read only if one of them has expired, and so does not count.
 * It deletes what it can at once, so that the next call need not pass over those rows.
 */
const trim = batchProcedure('read committed', {
  name: 'holdfast_job_trim',
  parameters: `in_scope ${scopeText}, in_status ${wordText}, in_keep bigint`,
  locals: `
  declare t bigint default ${nowMs};
  declare cut_changed, linger_ms bigint;
  declare cut_id ${idText};
  declare budget int default ${2 * tendedMax};
  declare has_expired, has_more, is_cut boolean default false;
  declare seqs ${listText} default '';`,
  body: `${findCutoff('')}
  if cut_id is not null then
    select true into has_expired from holdfast_job force index (holdfast_job_due)
      where scope = in_scope and state = 'ended' and due <= t and status = in_status
        and (changed > cut_changed or (changed = cut_changed and id > cut_id)) limit 1;
  end if;
  if has_expired then${findCutoff("and (state <> 'ended' or due > t)")}
  end if;
  if cut_id is not null then
    call holdfast_job_expire_oldest(in_scope, t, budget, has_more, seqs, in_status, cut_changed, cut_id);
    ${readLinger('in_scope')}
    call holdfast_job_delete_expired(in_scope, t - linger_ms, budget, is_cut, seqs);
  end if;`,
  afterCommit: 'select has_more;',
})

/** More jobs than other namespaces can add between two statements, each of which waits for a second at most. */
const seqMargin = 1_000_000

/**
 * Deletes expired jobs, whose ids a moved job may have. Once none is left, it reserves `in_count` values of `seq` and selects
 * the first. The first `drawSeq` only takes a lock, which serializes concurrent moves.
 */
const reserve = batchProcedure('read committed', {
  name: 'holdfast_job_reserve',
  parameters: `in_scope ${scopeText}, in_count bigint`,
  locals: `
  declare first_seq bigint;
  declare budget int default ${tendedMax};
  declare is_cut boolean default false;
  declare seqs ${listText} default '';`,
  body: `
  call holdfast_job_delete_expired(in_scope, ${nowMs}, budget, is_cut, seqs);
  if not is_cut then${drawSeq("'lock'")}${drawSeq("'first'")}
    set first_seq = last_insert_id() + ${seqMargin};${drawSeq("'last'", 'first_seq + in_count')}
  end if;`,
  afterCommit: 'select first_seq;',
})

export const adminDefinitions: readonly Definition[] = [
  announcementTable,
  announce,
  expireOldest,
  trim,
  reserve,
]
