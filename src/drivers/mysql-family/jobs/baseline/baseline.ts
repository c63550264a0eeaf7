/**
 * Frozen: the tables and procedures of jobs, as release 0.3 created them. Processes of 0.3 call these
 * procedures on the same rows. The text must keep its digest in `tests/migrations/released.json`.
 */

import { type Definition, innerProcedure, longText, procedure, varchar } from '../../procedure.ts'
import { idText, isRetained, scopeText, wordText } from '../sql.ts'
import { addProcedure, writeProcedure } from './changes.ts'
import { exchangeProcedure, takeProcedures } from './exchange.ts'
import { jobColumns, jobTables } from './tables.ts'

/** A null `in_paused` leaves the flag unchanged. */
const declare = procedure({
  name: 'holdfast_job_declare',
  parameters: `in_scope ${scopeText}, in_namespace ${varchar(100)}, in_name ${idText}, in_kind ${wordText}, in_paused boolean`,
  body: `
  insert into holdfast_job_name (scope, namespace, name, kind, paused)
    values (in_scope, in_namespace, in_name, in_kind, coalesce(in_paused, false))
    on duplicate key update paused = coalesce(in_paused, paused);`,
  afterCommit: 'select kind from holdfast_job_name where scope = in_scope;',
})

const get = innerProcedure({
  name: 'holdfast_job_get',
  parameters: `in_scope ${scopeText}, in_ids ${longText}`,
  body: `select ${jobColumns} from json_table(in_ids, '$[*]' columns (wanted ${idText} path '$')) as ids
    straight_join holdfast_job force index (primary) on scope = in_scope and id = wanted where ${isRetained};`,
})

export const baseline: readonly Definition[] = [
  ...jobTables,
  ...[declare, get, addProcedure, writeProcedure],
  ...takeProcedures,
  exchangeProcedure,
]
