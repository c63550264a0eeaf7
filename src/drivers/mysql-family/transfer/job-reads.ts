/**
 * Reads pages of jobs, and of their parts (journal entries and output values), for `holdfast move`. `JobTransferTables` in
 * `shared/jobs/job-transfer.ts` says what each method returns.
 *
 * A page is read in two steps, so that the server sends no value beyond the page's limit in bytes: `measurePage` reads only
 * sizes to find how many rows fit, and a second query reads that many. Both see the same rows, because no process uses the
 * namespace during a move.
 */

import {
  type JobSortKey,
  type JobTransferTables,
  type PartType,
  pageBytesMax,
  pageItemsMax,
} from '../../shared/jobs/job-transfer.ts'
import { scopeOf } from '../../shared/names.ts'
import type { MysqlValue } from '../client.ts'
import { idText, isRetained, pausedUntil, storedJobColumns } from '../jobs/sql.ts'
import type { Rows } from '../server/mysql2.ts'
import { serverKindOf } from '../server/preflight.ts'
import { withMysqlCollation } from '../sql.ts'
import type { MysqlTransferContext } from './context.ts'

type Row = Rows[number]

/** Both parameters are the scope. */
const nameStatement = `select kind, paused, ${pausedUntil('n.scope')} as paused_until, low, high from holdfast_job_name as n,
  (select min(seq) as low, max(seq) as high from holdfast_job force index (holdfast_job_ready) where scope = ?) as bounds
  where scope = ?`

// The following fragments refer to a row `j` of `holdfast_job`.

const partTables: Readonly<Record<PartType, string>> = {
  entry: 'holdfast_job_entry as part force index (primary)',
  output: 'holdfast_job_output_value as part force index (primary)',
}
const belongsToJob: Readonly<Record<PartType, string>> = {
  entry: 'part.job = j.seq',
  output: 'part.output_id = j.output_id',
}
/** The aggregate `total` over a job's parts. It is 0, without a subquery, for a job that has expired or fails `hasAny`. */
const aggregateParts = (type: PartType, hasAny: string, total: string): string =>
  `if(${hasAny} and ${isRetained}, (select coalesce(${total}, 0) from ${partTables[type]} where ${belongsToJob[type]}), 0)`

const outputs = aggregateParts('output', 'j.output_id is not null', 'count(*)')
/** The sort key of a job, and what it adds to a page with all of its parts. */
const jobSizes = `status, changed, id, 1 + entries + ${outputs} as items,
    length(input) + length(meta) + coalesce(length(progress), 0) + coalesce(length(result), 0)
      + ${aggregateParts('entry', 'entries > 0', 'sum(length(value))')}
      + ${aggregateParts('output', 'j.output_id is not null', 'sum(length(value))')} as bytes`

/** The job's key in `holdfast_job_debounce`, unless a later job has that key in its column. */
const keyFromTable = `
      select name from holdfast_job_debounce as k force index (holdfast_job_debounce_job)
      where k.scope = j.scope and k.job_id = j.id and k.due = j.due and (
        select true from holdfast_job as later force index (holdfast_job_debounce)
        where later.scope = k.scope and later.debounce = k.name and later.seq > j.seq) is null
      limit 1`
/** Has a row if `holdfast_job_debounce` gives the key in the job's column to a later job that is still delayed. */
const laterHolderInTable = `
      select true from holdfast_job_debounce as k force index (primary) straight_join holdfast_job as later force index (primary)
        on later.scope = k.scope and later.id = k.job_id
      where k.scope = j.scope and k.name = j.debounce and later.due = k.due and later.state = 'delayed' and later.seq > j.seq`

/**
 * The debounce key that a job still holds, or null. A job has its key in its own column or in `holdfast_job_debounce`: see
 * `002-batches.sql`. If two jobs have one key, the later keeps it. The clock plays no part, so that source and target agree.
 */
const debounceKey = `case
    when state <> 'delayed' or started is not null or latest is null then null
    when debounce is null then (${keyFromTable})
    when (${laterHolderInTable}) is null then debounce end`
/** The unique key that a job still holds, or null. The creation time tells the job from an earlier one with its id. */
const uniqueKey = `if(unique_key is null, null, (select name from holdfast_job_unique as k
    where k.scope = j.scope and k.name = j.unique_key and k.job_id = j.id and k.job_created = j.created))`
const jobValues = `${storedJobColumns}, seq, pinned, child, retain_ms as retain, latest, ${outputs} as outputs,
    (not ${isRetained}) as expired, ${debounceKey} as debounce, ${uniqueKey} as unique_key`

const partValues = (type: PartType): string =>
  `j.id, position, ${type === 'entry' ? 'name, ' : ''}value`
/** All parts of some jobs. The parameters are their ids as JSON, and the scope. */
const partsStatement = (type: PartType): string => `select ${partValues(type)}
  from json_table(?, '$[*]' columns (wanted ${idText} path '$')) as ids
  straight_join holdfast_job as j force index (primary) on j.scope = ? and j.id = wanted
  straight_join ${partTables[type]} on ${belongsToJob[type]}`

interface PageSize {
  readonly rows: number
  readonly items: number
  readonly bytes: number
}

/**
 * Counts the rows of the next page, which ends with the row that reaches either limit. The server reads a whole value to measure
 * it, so rows are measured in growing steps.
 * @param sizesAfter gives up to `limit` rows with `items` and `bytes`, after the row `last` or from the start of the page.
 */
async function measurePage(
  sizesAfter: (last: Row | undefined, limit: number) => Promise<Rows>,
): Promise<PageSize> {
  const page = { rows: 0, items: 0, bytes: 0 }
  let last: Row | undefined
  for (let step = 16; ; step *= 4) {
    const limit = Math.min(step, pageItemsMax - page.items)
    const sizes = await sizesAfter(last, limit)
    last = sizes.at(-1)
    for (const size of sizes) {
      page.rows += 1
      page.items += Number(size.items)
      page.bytes += Number(size.bytes)
      if (page.items >= pageItemsMax || page.bytes >= pageBytesMax) return page
    }
    if (sizes.length < limit) return page
  }
}

export function createJobReader({
  connection,
  namespace,
}: MysqlTransferContext): Pick<
  JobTransferTables,
  'readName' | 'readJobs' | 'readParts' | 'readPartsAfter'
> {
  const scope = (name: string): string => scopeOf(namespace, name)
  const query = (text: string, ...values: MysqlValue[]) => connection.query<Row>(text, values)

  /** The servers use no index for `(status, changed, id) > (?, ?, ?)`, so that comparison is written out. */
  function jobsAfter(
    name: string,
    columns: string,
    [status, changed, id]: JobSortKey,
    limit: number,
  ) {
    const isFirst = status === ''
    const beyond = 'and (status > ? or (status = ? and (changed > ? or (changed = ? and id > ?))))'
    return query(
      `select ${columns} from holdfast_job as j force index (holdfast_job_listed) where scope = ? ${isFirst ? '' : beyond}
        order by status, changed, id limit ?`,
      scope(name),
      ...(isFirst ? [] : [status, status, changed, changed, id]),
      String(limit),
    )
  }

  return {
    readName: async (name) => (await query(nameStatement, scope(name), scope(name)))[0],
    async readJobs(name, after) {
      const toSortKey = (row: Row): JobSortKey => [
        String(row.status),
        Number(row.changed),
        String(row.id),
      ]
      const { rows, ...totals } = await measurePage((last, limit) =>
        jobsAfter(name, jobSizes, last === undefined ? after : toSortKey(last), limit),
      )
      const jobs = await jobsAfter(name, jobValues, after, rows)
      // The caller reads the running totals only from the last row.
      return jobs.map((job, index) => (index === jobs.length - 1 ? { ...job, ...totals } : job))
    },
    /** Sorted here, because a long value does not fit the server's sort buffer. */
    async readParts(name, type, ids) {
      const server = serverKindOf((await connection.settings()).version)
      const statement = partsStatement(type)
      const text = server === 'mysql' ? withMysqlCollation(statement) : statement
      const rows = await query(text, JSON.stringify(ids), scope(name))
      return [...rows].sort((a, b) => Number(a.position) - Number(b.position))
    },
    async readPartsAfter(name, type, id, after) {
      const partsAfter = (columns: string, position: number, limit: number) =>
        query(
          `select ${columns} from holdfast_job as j straight_join ${partTables[type]} on ${belongsToJob[type]}
            where j.scope = ? and j.id = ? and position > ? order by position limit ?`,
          scope(name),
          id,
          position,
          String(limit),
        )
      const { rows } = await measurePage((last, limit) =>
        partsAfter(
          'position, 1 as items, length(value) as bytes',
          Number(last?.position ?? after),
          limit,
        ),
      )
      return partsAfter(partValues(type), after, rows)
    },
  }
}
