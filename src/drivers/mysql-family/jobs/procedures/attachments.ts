/**
 * A job's attachments: its rows in the tag index, and its output. A job without them has two null columns.
 *
 * The rows belong to a `seq`, which is never reused, so a later job with the same id cannot see them. A worker deletes them
 * with their job. They are orphaned if release 0.3 deletes the job, or if a new job replaces an expired one, and a sweep then
 * deletes them. A foreign key would lock gaps until a user's commit, and a trigger needs `SUPER`.
 */
import { type Definition, innerProcedure, longText } from '../../procedure.ts'
import { idText, scopeText } from '../sql.ts'

/** A printed migration must be safe to repeat, and MySQL has no `add column if not exists`. */
const addColumns = innerProcedure({
  name: 'holdfast_job_add_columns',
  parameters: '',
  locals: 'declare continue handler for 1060 begin end;',
  body: `
  alter table holdfast_job add column tags ${longText}, add column output_id bigint, add column unique_key ${idText}, algorithm = instant;
  alter table holdfast_job_name add column lingers_until bigint, algorithm = instant;`,
})

/** The job's column `tags` is authoritative. This index may also list a job under tags that it had earlier. */
const tagTable = `create table if not exists holdfast_job_tag (
    job bigint not null,        -- its seq
    digest binary(16) not null, -- of the scope, the name and the value
    primary key (job, digest),
    key holdfast_job_tag_digest (digest)
  ) engine = InnoDB`

/** `output_id` is the job's `seq` at its first output, so requeueing the job moves no output. */
const outputTables = [
  `create table if not exists holdfast_job_output (
    output_id bigint not null primary key,
    job_scope ${scopeText} not null,
    job_id ${idText} not null
  ) engine = InnoDB row_format = dynamic`,
  `create table if not exists holdfast_job_output_value (
    output_id bigint not null,
    position bigint not null,
    value ${longText} not null,
    primary key (output_id, position)
  ) engine = InnoDB row_format = dynamic`,
]

/** A single row with the cursors of the sweep. */
const sweepTable = `create table if not exists holdfast_job_sweep (
    id int not null primary key,
    next_job bigint,         -- below these two, or from the highest
    next_output bigint,
    next_scope ${scopeText}, -- after this unique key
    next_name ${idText}
  ) engine = InnoDB row_format = dynamic`

/** A list of digests in hex, as JSON. */
export const digestsText = 'varchar(400) character set ascii'

/** It reads no row, so it takes no gap lock at any isolation level, and works with a snapshot that is older than the table. */
export const insertTags = (seq: string, digestsVariable: string): string =>
  `insert ignore into holdfast_job_tag (job, digest) select ${seq}, unhex(d.in_hex)
        from json_table(${digestsVariable}, '$[*]' columns (in_hex char(32) character set ascii path '$')) as d;`

/**
 * Do not use this at REPEATABLE READ, where it would lock gaps. The index is forced, because a scan of a small table would
 * wait for the uncommitted rows of others.
 */
export const deleteTags = (seq: string): string =>
  `delete holdfast_job_tag from holdfast_job_tag force index (primary) where job = ${seq};`

/** How many values of output one step deletes. */
export const deletedValuesMax = 10_000

/** Deletes up to `io_values` values, and subtracts them. If that leaves more than 0, the whole output is gone. */
const deleteOutput = innerProcedure({
  name: 'holdfast_job_delete_output',
  parameters: 'in_output bigint, inout io_values int',
  body: `
  delete from holdfast_job_output_value where output_id = in_output order by position limit io_values;
  set io_values = io_values - row_count();
  if io_values > 0 then delete from holdfast_job_output where output_id = in_output; end if;`,
})

const sweptRowsMax = 1_000

/** Finds the next page of keys in descending order, so that new rows cannot keep a pass from ending. */
const page = (table: string, key: string, below: string): string => `
    set ${below} = coalesce(${below}, ~0 >> 1);
    select min(${key}), count(*) = ${sweptRowsMax} into lowest, is_full from (select ${key} from ${table} force index (primary)
      where ${key} < ${below} order by ${key} desc limit ${sweptRowsMax}) as page_rows;`

/**
 * Deletes the tags, output and unique keys of jobs that are gone, from one page of each table and for all names. Each search reads one
 * snapshot, in which a job and its rows appear together. `out_has_more`: the next sweep is likely to find more.
 */
const sweep = innerProcedure({
  name: 'holdfast_job_sweep_orphans',
  parameters: 'inout out_has_more boolean',
  loops: ['job bigint', 'output_id bigint'],
  locals: `
  declare job_below, output_below, lowest bigint;
  declare has_row, is_full boolean;
  declare scope_after ${scopeText};
  declare name_after ${idText};
  declare values_left int default ${deletedValuesMax};`,
  body: `
  select count(*) into has_row from holdfast_job_sweep;
  if not has_row then insert ignore into holdfast_job_sweep (id) values (1); end if;
  select count(*), max(next_job), max(next_output), coalesce(max(next_scope), ''), coalesce(max(next_name), '')
    into has_row, job_below, output_below, scope_after, name_after
    from holdfast_job_sweep where id = 1 for update skip locked;
  if has_row then${page('holdfast_job_tag', 'job', 'job_below')}
    for one in (select distinct job from holdfast_job_tag force index (primary) where job >= lowest and job < job_below
      and (select seq from holdfast_job force index (holdfast_job_seq) where seq = job limit 1) is null)
    do
      ${deleteTags('one.job')}
      set out_has_more = is_full;
    end for;
    set job_below = if(is_full, lowest, null);${page('holdfast_job_output', 'output_id', 'output_below')}
    for one in (select output_id from holdfast_job_output as o where output_id >= lowest and output_id < output_below
      and not (output_id <=> (select j.output_id from holdfast_job as j where scope = o.job_scope and id = o.job_id)))
    do
      if values_left > 0 then call holdfast_job_delete_output(one.output_id, values_left); end if;
      set out_has_more = out_has_more or is_full or values_left = 0;
    end for;
    if values_left > 0 then set output_below = if(is_full, lowest, null); end if;
    call holdfast_job_sweep_unique(scope_after, name_after, out_has_more);
    update holdfast_job_sweep set next_job = job_below, next_output = output_below, next_scope = scope_after, next_name = name_after
      where id = 1;
  end if;`,
})

export const attachmentDefinitions: readonly Definition[] = [
  ...[addColumns, 'call holdfast_job_add_columns()'],
  ...[tagTable, ...outputTables, sweepTable, deleteOutput, sweep],
]
