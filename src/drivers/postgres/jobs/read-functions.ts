/**
 * Reads are SQL functions, because a function can disable sequential scans. A prepared statement would keep the plan that
 * suited a one-page table until the next `ANALYZE`.
 */
import { jobColumns } from '../../shared/jobs/job-rows.ts'
import { nowMs, plannerSettings } from './tables.ts'
import { tagKey } from './tags-and-output.ts'

export const readJobColumns: string = `${jobColumns}, tags, receipt`

/** Callers list the result columns. If the functions returned the table's row type, the table could not be dropped. */
export const typedJobColumns = `id text, state text, status text, input text, meta text, grp text, priority int, attempt int,
  lease text, entries int, progress text, result text, created bigint, started bigint, changed bigint, due bigint,
  tags text, receipt text`

export const isRetained = "not (state = 'ended' and due <= v_now)"

export const defineReadFunction = (signature: string, body: string): string => `
create or replace function ${signature} returns setof record
language plpgsql ${plannerSettings} set enable_sort = off as $read$
declare
  v_now bigint := ${nowMs};
begin
  ${body}
end $read$;
`

interface Direction {
  readonly beyond: string
  readonly within: string
  readonly order: string
}

const inDirection = (query: (direction: Direction) => string): string =>
  `if p_newest then return query ${query({ beyond: '<', within: '>=', order: 'desc' })};
  else return query ${query({ beyond: '>', within: '<=', order: 'asc' })};
  end if;`

const selectPage = ({ beyond, within, order }: Direction): string => `
    select ${readJobColumns} from holdfast_job
    where scope = p_scope and status = p_status and (p_group is null or grp = p_group) and (p_expired or ${isRetained})
      and (changed, id) ${beyond} (p_changed, p_id) and changed ${within} p_last
    order by changed ${order}, id ${order} limit p_limit`

const tagRangeParameters =
  'p_scope text, p_name text, p_value text, p_status text, p_newest boolean, p_changed bigint, p_id text, p_last bigint'
const inTagRange = ({ beyond, within }: Direction): string => `
    t.tag = ${tagKey('p_scope', 'p_name', 'p_value')} and t.status = p_status
      and (t.changed, t.id) ${beyond} (p_changed, p_id) and t.changed ${within} p_last`

const selectTagEntry = (direction: Direction): string => `
    select changed, id from holdfast_job_tag t where ${inTagRange(direction)}
    order by changed ${direction.order}, id ${direction.order} offset p_skipped limit 1`

/** With `offset 0` the job is looked up by its key alone. */
const selectTaggedPage = (direction: Direction): string => `
    select job.* from holdfast_job_tag t, lateral (
      select ${readJobColumns} from holdfast_job where key = p_scope || t.id offset 0) job
    where ${inTagRange(direction)} and (t.changed, t.id) ${direction.within} (p_last, p_last_id)
      and job.status = t.status and job.changed = t.changed and job.tags::jsonb @> p_tags
      and (p_group is null or grp = p_group) and ${isRetained}
    order by t.changed ${direction.order}, t.id ${direction.order} limit p_limit`

export const readFunctions: string = [
  defineReadFunction(
    'holdfast_job_get(p_scope text, p_ids text[], p_expired boolean)',
    `return query select job.* from unnest(p_ids) as given (wanted), lateral (
    select ${readJobColumns} from holdfast_job where key = p_scope || wanted and (p_expired or ${isRetained}) limit 1) job;`,
  ),
  defineReadFunction(
    'holdfast_job_journal(p_scope text, p_id text, p_after int, p_limit int)',
    `return query select substr(name, strpos(name, ':') + 1), value from holdfast_job_entry
    where job = (select seq from holdfast_job where key = p_scope || p_id and ${isRetained}) and position > p_after
    order by position limit p_limit;`,
  ),
  defineReadFunction(
    `holdfast_job_list(
  p_scope text, p_status text, p_group text, p_changed bigint, p_id text, p_last bigint, p_limit int, p_newest boolean,
  p_expired boolean)`,
    inDirection(selectPage),
  ),
  defineReadFunction(
    'holdfast_job_read_output(p_scope text, p_id text, p_after int, p_limit int)',
    `return query select value from holdfast_job_output
    where job = p_scope || p_id and position > p_after
      and position <= (select outputs from holdfast_job where key = p_scope || p_id and ${isRetained})
    order by position limit p_limit;`,
  ),
  defineReadFunction(
    `holdfast_job_tag_entry(${tagRangeParameters}, p_skipped int)`,
    inDirection(selectTagEntry),
  ),
  defineReadFunction(
    `holdfast_job_list_tagged(${tagRangeParameters}, p_last_id text, p_group text, p_tags jsonb, p_limit int)`,
    inDirection(selectTaggedPage),
  ),
].join('')
