/**
 * `JobSearch` on the SQL engines. Each call is one statement, and so reads one snapshot.
 */
import type { JobSearch, StoredJobFilter } from '../../../core/ports/jobs/job-search.ts'
import type { JobTags } from '../../../core/ports/jobs/stored-job.ts'

type Value = string | number
/** Adds a parameter and returns its placeholder. Calls must follow the order of the text. */
export type Bind = (value: Value) => string

export interface SearchDialect {
  readonly now: string
  scopeOf(name: string): string
  /** @param position from 1. */
  placeholder(position: number, value: Value): string
  /** A table with the columns of `holdfast_job`, of the jobs that have all these tags. */
  tagged(bind: Bind, scope: string, tags: JobTags): string
  /** A table and a `where` clause that find the jobs in the state `ended` through the index of due times. */
  ended(bind: Bind, scope: string): string
  query(
    text: string,
    values: readonly Value[],
  ): Promise<readonly Readonly<Record<string, unknown>>[]>
}

const inRange = (bind: Bind, { statuses, fromMs, toMs }: StoredJobFilter): string =>
  `status in (${statuses.map(bind).join(', ')}) and changed between ${bind(fromMs)} and ${bind(toMs)}`

export function sqlJobSearch(dialect: SearchDialect): JobSearch {
  const { now, scopeOf } = dialect

  function query(build: (bind: Bind) => string) {
    const values: Value[] = []
    return dialect.query(
      build((value) => dialect.placeholder(values.push(value), value)),
      values,
    )
  }

  function matching(bind: Bind, scope: string, filter: StoredJobFilter): string {
    const { tags, group } = filter
    return `${tags === undefined ? 'holdfast_job' : dialect.tagged(bind, scope, tags)}
      where scope = ${bind(scope)} and ${inRange(bind, filter)} and (state <> 'ended' or due > ${now})
      ${group === undefined ? '' : `and grp = ${bind(group)}`}`
  }

  return {
    async count(name, filter) {
      const scope = scopeOf(name)
      // Subtracting the few expired jobs lets the others be counted in the index alone.
      const [row] = await query((bind) =>
        (filter.tags ?? filter.group) === undefined
          ? `select (select count(*) from holdfast_job where scope = ${bind(scope)} and ${inRange(bind, filter)})
            - (select count(*) from ${dialect.ended(bind, scope)} and due <= ${now} and ${inRange(bind, filter)}) as jobs`
          : `select count(*) as jobs from ${matching(bind, scope, filter)}`,
      )
      return Number(row?.jobs)
    },
    async byCreation(name, page) {
      const { start, limit } = page
      const [sign, order] = page.isNewestFirst ? ['<=', 'desc'] : ['>=', 'asc']
      const rows = await query(
        (bind) => `select created, id from ${matching(bind, scopeOf(name), page)}
          ${start === undefined ? '' : `and (created, id) ${sign} (${bind(start.createdAtMs)}, ${bind(start.id)})`}
          order by created ${order}, id ${order} limit ${bind(limit)}`,
      )
      return rows.map(({ created, id }) => ({ createdAtMs: Number(created), id: String(id) }))
    },
  }
}
