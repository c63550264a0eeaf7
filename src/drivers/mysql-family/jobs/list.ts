/**
 * `JobStore.list` on MySQL and MariaDB.
 *
 * The tag index has neither status nor time, so a job's changes need not update it. A page with tags therefore either
 * sorts all jobs of the rarest tag, or filters the jobs of the status in order. The first is cheap for a rare tag, and the
 * second for a common one. Both are tried with a growing limit on the rows they read, until one fits.
 */
import type { JobListing, JobPage, JobPosition } from '../../../core/ports/jobs/job-store.ts'
import type { JobTags, StoredJob } from '../../../core/ports/jobs/stored-job.ts'
import { pageStart, toJobListing } from '../../shared/jobs/job-rows.ts'
import type { MysqlStatements, MysqlValue } from '../client.ts'
import type { Rows } from '../server/mysql2.ts'
import { isRetained, visibleJobColumns } from './sql.ts'

export interface ListSource {
  readonly statements: MysqlStatements
  readonly scope: string
  digestsOf(tags: JobTags): readonly string[]
  get(ids: readonly string[]): Promise<readonly StoredJob[]>
}

type Clause = readonly [text: string, ...values: MysqlValue[]]

/** A text that may be empty. MariaDB's mode `EMPTY_STRING_IS_NULL` turns such a value, and the literal, into null. */
const maybeEmpty = 'coalesce(?, space(0))'
const byStatus = 'holdfast_job force index (holdfast_job_listed)'
const byDigest = 'holdfast_job_tag force index (holdfast_job_tag_digest)'
const scanLimits = { first: 1_000, growth: 4, max: 16_000 } as const

const query = ({ statements }: ListSource, ...clauses: readonly Clause[]): Promise<Rows> =>
  statements.query<Rows[number]>(
    clauses.map(([text]) => text).join(' '),
    clauses.flatMap(([, ...values]) => values),
  )

/** The servers use no index for a comparison of rows, so it is written out. */
const afterCursor = (
  sign: '<' | '>',
  changedAtMs: number,
  id: string,
  orEqual: '' | '=' = '',
): Clause => [
  `(changed ${sign} ? or (changed = ? and id ${sign}${orEqual} ${maybeEmpty}))`,
  changedAtMs,
  changedAtMs,
  id,
]

/** The conditions that `holdfast_job_listed` answers by itself. */
function rangeClauses(scope: string, page: JobPage): readonly Clause[] {
  const { status, isNewestFirst, fromMs, toMs } = page
  return [
    ['where scope = ? and status = ? and', scope, status],
    afterCursor(isNewestFirst ? '<' : '>', ...pageStart(page)),
    isNewestFirst ? ['and changed >= ?', fromMs] : ['and changed <= ?', toMs],
  ]
}

function filterClause({ group, includesExpired }: JobPage): Clause {
  const retained = includesExpired ? '' : `and ${isRetained}`
  return group === undefined ? [retained] : [`${retained} and grp = ${maybeEmpty}`, group]
}

const orderClause = ({ isNewestFirst }: JobPage, limit: number): Clause => [
  isNewestFirst ? 'order by changed desc, id desc limit ?' : 'order by changed, id limit ?',
  String(limit),
]

const toPosition = (row: Rows[number]): JobPosition => ({
  changedAtMs: Number(row.changed),
  id: String(row.id),
})

export async function listJobs(source: ListSource, page: JobPage): Promise<JobListing> {
  if (page.tags !== undefined) return listByTags(source, page, page.tags)
  const clauses = [
    ...rangeClauses(source.scope, page),
    filterClause(page),
    orderClause(page, page.limit),
  ]
  return toJobListing(
    await query(source, [`select ${visibleJobColumns} from ${byStatus}`], ...clauses),
    page,
  )
}

/** The jobs are read afterwards, so that the server sorts no inputs. One that has changed meanwhile is left out. */
async function listByTags(source: ListSource, page: JobPage, tags: JobTags): Promise<JobListing> {
  const { positions, next } = await findByTags(source, page, tags)
  const stored = positions.length === 0 ? [] : await source.get(positions.map(({ id }) => id))
  const byId = new Map(stored.map((job) => [job.id, job]))
  const jobs = positions.flatMap(({ id, changedAtMs }) => {
    const job = byId.get(id)
    if (job?.status !== page.status || job.changedAtMs !== changedAtMs) return []
    return Object.entries(tags).every(([name, value]) => job.tags?.[name] === value) ? job : []
  })
  return next === undefined ? { jobs } : { jobs, next }
}

/** The positions of a page's jobs, and where the next page begins. At `scanLimits.max` a page may be short, or even empty. */
async function findByTags(source: ListSource, page: JobPage, tags: JobTags) {
  const range = rangeClauses(source.scope, page)
  // In odd cases this also matches inside another tag's text, so `listByTags` checks the tags again.
  const hasTags = Object.entries(tags).map(
    (pair): Clause => [
      'and locate(?, tags) > 0',
      pair.map((text) => JSON.stringify(text)).join(':'),
    ],
  )
  /** Reads the matching jobs from the table expression `from`, up to and including `end`. */
  async function find(from: Clause, end?: JobPosition) {
    const upToEnd: readonly Clause[] =
      end === undefined
        ? []
        : [['and'], afterCursor(page.isNewestFirst ? '>' : '<', end.changedAtMs, end.id, '=')]
    const conditions = [...range, ...upToEnd, filterClause(page), ...hasTags]
    const rows = await query(
      source,
      ['select changed, id from'],
      from,
      ...conditions,
      orderClause(page, page.limit),
    )
    const positions = rows.map(toPosition)
    return { positions, next: positions[page.limit - 1] ?? end }
  }

  const digests = source.digestsOf(tags)
  for (let rowsMax: number = scanLimits.first; ; rowsMax *= scanLimits.growth) {
    const rarest = await findRarestTag(source, digests, rowsMax)
    if (rarest !== undefined) {
      const join = 'straight_join holdfast_job force index (holdfast_job_seq)'
      return find([`${byDigest} ${join} on seq = job and digest = unhex(?)`, rarest])
    }
    // Every tag is common. So about `rowsMax` jobs of the status are filtered, of which this is the last.
    const [last] = await query(
      source,
      [`select changed, id from ${byStatus}`],
      ...range,
      orderClause(page, 1),
      ['offset ?', String(rowsMax)],
    )
    const result = await find([byStatus], last && toPosition(last))
    const isComplete = last === undefined || result.positions.length === page.limit
    if (isComplete || rowsMax >= scanLimits.max) return result
  }
}

/** @returns the digest with the fewest jobs, if those are fewer than `rowsMax`. */
async function findRarestTag(
  source: ListSource,
  digests: readonly string[],
  rowsMax: number,
): Promise<string | undefined> {
  const counting = `(select count(*) from (select 1 from ${byDigest} where digest = unhex(?) limit ?) as counted)`
  const [row] = await source.statements.query<Rows[number]>(
    `select ${digests.map((_, index) => `${counting} as count${index}`).join(', ')}`,
    digests.flatMap((digest) => [digest, String(rowsMax)]),
  )
  const counts = digests.map((_, index) => Number(row?.[`count${index}`]))
  const fewest = Math.min(...counts)
  return fewest < rowsMax ? digests[counts.indexOf(fewest)] : undefined
}
