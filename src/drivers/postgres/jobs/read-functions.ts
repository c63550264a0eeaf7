/**
 * Lookups as functions, because only those can forbid a sequential scan. A prepared statement keeps the scan that was right for
 * a table of one page until the next `ANALYZE`.
 */
import { jobColumns } from '../../shared/jobs/job-rows.ts'
import { nowMs, planned } from './tables.ts'

/** The callers name the columns. With the table's row type as their result, the table could not be dropped. */
export const typedJobColumns = `id text, state text, status text, input text, meta text, grp text, priority int, attempt int,
  lease text, entries int, progress text, result text, created bigint, started bigint, changed bigint, due bigint`

const isRetained = "not (state = 'ended' and due <= v_now)"

const reader = (signature: string, body: string): string => `
create or replace function ${signature} returns setof record
language plpgsql ${planned} as $read$
declare
  v_now bigint := ${nowMs};
begin
  ${body}
end $read$;
`

const page = (beyond: string, within: string, order: string): string => `return query
    select ${jobColumns} from holdfast_job
    where scope = p_scope and status = p_status and (p_group is null or grp = p_group) and ${isRetained}
      and (changed, id) ${beyond} (p_changed, p_id) and changed ${within} p_last
    order by changed ${order}, id ${order} limit p_limit;`

export const readFunctions: string = [
  reader(
    'holdfast_job_get(p_scope text, p_ids text[])',
    `return query select job.* from unnest(p_ids) as given (wanted), lateral (
    select ${jobColumns} from holdfast_job where key = p_scope || wanted and ${isRetained} limit 1) job;`,
  ),
  reader(
    'holdfast_job_journal(p_scope text, p_id text, p_after int, p_limit int)',
    `return query select substr(name, strpos(name, ':') + 1), value from holdfast_job_entry
    where job = (select seq from holdfast_job where key = p_scope || p_id and ${isRetained}) and position > p_after
    order by position limit p_limit;`,
  ),
  reader(
    `holdfast_job_list(
  p_scope text, p_status text, p_group text, p_changed bigint, p_id text, p_last bigint, p_limit int, p_newest boolean)`,
    `if p_newest then ${page('<', '>=', 'desc')}
  else ${page('>', '<=', 'asc')}
  end if;`,
  ),
].join('')
