/**
 * Unique keys. A row of `holdfast_job_unique` names the last job that was added with its key, and its lock serializes the adds
 * of that key. Whether the job still holds the key is read from the job itself, because release 0.3 changes jobs without
 * knowing keys. The row is deleted with its job, or else by the sweep.
 *
 * The statements for adding work on a row `one` of `drivers/mysql-family/jobs/procedures/add.ts`.
 */
import { type Definition, innerProcedure } from '../../procedure.ts'
import { idText, scopeText } from '../sql.ts'

const keyTable = `create table if not exists holdfast_job_unique (
    scope ${scopeText} not null,
    name ${idText} not null,
    job_id ${idText},
    job_created bigint, -- tells the job from others that have had its id
    primary key (scope, name)
  ) engine = InnoDB row_format = dynamic`

const whereKey = 'where scope = one.scope and name = one.unique_key'

/** Unlike a failed insert, an upsert locks the row exclusively, so two transactions do not deadlock over it. */
export const lockUniqueKey = (row: string): string =>
  `insert into holdfast_job_unique (scope, name) values (${row}.scope, ${row}.unique_key) on duplicate key update job_id = job_id;`

/** The outcome is `locked` if another transaction holds the key. */
export const readUniqueKey: string = `
      set outcome = 'locked', last_id = null;
      select null, job_id, job_created into outcome, last_id, last_created from holdfast_job_unique ${whereKey} for update skip locked;`

export const updateUniqueKey: string = `update holdfast_job_unique set job_id = one.id, job_created = t ${whereKey};`

export const lastJob =
  'holdfast_job force index (primary) where scope = one.scope and id = last_id and created = last_created and unique_key = one.unique_key'
export const hasEnded = "state in ('reporting', 'ended')"
export const isTooLate = '(one.until_started and started is not null)'

export const joinLastJob: string = `
      select if(${hasEnded} or ${isTooLate}, null, 'joined'), id into outcome, other_id from ${lastJob} for update;`

/** A row that is locked is left to the sweep. */
const deleteKey = innerProcedure({
  name: 'holdfast_job_delete_unique',
  parameters: `in_scope ${scopeText}, in_key ${idText}, in_id ${idText}, in_created bigint`,
  locals: 'declare has_lock boolean;',
  body: `
  select count(*) into has_lock from holdfast_job_unique
    where scope = in_scope and name = in_key and job_id <=> in_id and job_created <=> in_created for update skip locked;
  if has_lock then delete from holdfast_job_unique where scope = in_scope and name = in_key; end if;`,
})

export const deleteUniqueKey = (scope: string, id: string, key: string, created: string): string =>
  `if ${key} is not null then call holdfast_job_delete_unique(${scope}, ${key}, ${id}, ${created}); end if;`

const sweptKeysMax = 1_000
const laterKeys = `holdfast_job_unique force index (primary)
      where scope > io_scope or (scope = io_scope and name > io_name) order by scope, name`

/**
 * Deletes the keys without a job from the page after the cursor, and advances the cursor. No scope is empty, so `''` restarts
 * it.
 */
const sweepKeys = innerProcedure({
  name: 'holdfast_job_sweep_unique',
  parameters: `inout io_scope ${scopeText}, inout io_name ${idText}, inout out_has_more boolean`,
  loops: [`scope ${scopeText}, name ${idText}, job_id ${idText}, job_created bigint`],
  locals: `
  declare end_scope ${scopeText} default '';
  declare end_name ${idText} default '';`,
  body: `
  select scope, name into end_scope, end_name from ${laterKeys} limit 1 offset ${sweptKeysMax - 1};
  for one in (select * from (select scope, name, job_id, job_created from ${laterKeys} limit ${sweptKeysMax}) as k
    where (select true from holdfast_job as j force index (primary)
      where j.scope = k.scope and j.id = k.job_id and j.created = k.job_created and j.unique_key = k.name) is null)
  do
    call holdfast_job_delete_unique(one.scope, one.name, one.job_id, one.job_created);
    set out_has_more = out_has_more or end_scope <> '';
  end for;
  set io_scope = end_scope, io_name = end_name;`,
})

export const uniqueKeyDefinitions: readonly Definition[] = [keyTable, deleteKey, sweepKeys]
