/**
 * Jobs and workflow runs in MariaDB and MySQL. Each change is one call of a procedure. Hints reach only this process;
 * the others poll.
 */
import type { DatabaseStore } from '../../../ports/database-store.ts'
import type { DriverContext } from '../../../ports/driver.ts'
import type {
  AddResult,
  JobHint,
  JobKind,
  JobPage,
  JobStore,
} from '../../../ports/jobs/job-store.ts'
import { ensureSchema, hasTable } from '../../../runtime/migrations/sql-target.ts'
import { topicSubscribers } from '../../../runtime/notifier.ts'
import {
  countsOf,
  entryOf,
  jobColumns,
  listingOf,
  pageStart,
  storedJobOf,
} from '../../shared/jobs/job-rows.ts'
import { possibleHints } from '../../shared/jobs/write-rules.ts'
import { scopeOf } from '../../shared/names.ts'
import type { MariadbConnection } from '../client.ts'
import { isReset } from '../procedure.ts'
import type { Rows } from '../server/mysql2.ts'
import { addingIn, jobsJson, type NotAdded } from './add.ts'
import { exchangedOf, exchangeValues } from './exchange.ts'
import { mysqlJobSchemas } from './schema.ts'
import { isRetained, nowMs } from './tables.ts'

type Row = Rows[number]

const namesStatement =
  'select name, kind, paused from holdfast_job_name where namespace = ? order by name'
const journalStatement = `select name, value from holdfast_job_entry
  where job = (select seq from holdfast_job where scope = ? and id = ? and ${isRetained}) and position > ?
  order by position limit ?`

/** The servers use no index for a comparison of rows, so it is written out. */
function listStatement({ isNewestFirst, group }: JobPage): string {
  const [beyond, within, order] = isNewestFirst ? ['<', '>=', ' desc'] : ['>', '<=', '']
  return `select ${jobColumns} from holdfast_job force index (holdfast_job_listed)
    where scope = ? and status = ? and ${isRetained} ${group === undefined ? '' : 'and grp = ?'}
      and (changed ${beyond} ? or (changed = ? and id ${beyond} ?)) and changed ${within} ?
    order by changed${order}, id${order} limit ?`
}

const statusesStatement =
  'select status, count(*) as count from holdfast_job where scope = ? group by status'
const loadStatement = `select count(*) as ready, ${nowMs} - min(due) as oldest,
    (select count(*) from holdfast_job where scope = ? and state = 'running' and due > ${nowMs}) as leased,
    (select paused from holdfast_job_name where scope = ?) as paused
  from holdfast_job where scope = ? and state in ('delayed', 'waiting', 'running') and due <= ${nowMs}`

export function mariadbJobs(
  connection: MariadbConnection,
  database: DatabaseStore,
  context: DriverContext,
): JobStore {
  const { runtime, namespace } = context
  const scope = (name: string): string => scopeOf(namespace, name)
  const tables = connection.prepareLater((server) =>
    ensureSchema(context, database, mysqlJobSchemas[server]),
  )
  const kinds = new Map<string, JobKind>()
  const hints = topicSubscribers()
  const hint = (name: string, which: JobHint): void => hints.notify(`${which}:${name}`)

  async function declare(name: string, kind: JobKind, paused: number | null): Promise<JobKind> {
    await tables()
    const values = [scope(name), namespace, name, kind, paused]
    const [[row]] = (await connection.call('holdfast_job_declare', values)) as [[{ kind: JobKind }]]
    kinds.set(name, row.kind)
    return row.kind
  }

  return {
    pollMs: 250,
    declare: (name, kind) => declare(name, kind, null),
    async names() {
      if (!tables.attempt && !(await hasTable(database, 'holdfast_job_name'))) return []
      await tables()
      const rows = await connection.query<Row>(namesStatement, [namespace])
      return rows.map(({ name, kind, paused }) => ({
        name: String(name),
        kind: kind as JobKind,
        isPaused: Number(paused) === 1,
      }))
    },
    async pause(name, isPaused) {
      await declare(name, kinds.get(name) ?? 'job', Number(isPaused))
      hint(name, 'ready')
    },
    async add(name, jobs) {
      const selects = await connection.call('holdfast_job_add', [scope(name), jobsJson(jobs)])
      const added = jobs.map((): AddResult => ({ outcome: 'added' }))
      for (const { n, ...other } of selects.flat() as NotAdded[]) added[n - 1] = other
      hint(name, 'ready')
      return added
    },
    database,
    // Negative, unlike the marks of an exchange.
    addIn: (name, job) =>
      addingIn(
        scope(name),
        job,
        -1 - Number.parseInt(runtime.random.id('job-mark').slice(0, 12), 16),
      ),
    notify: (name) => hint(name, 'ready'),
    async exchange(name, exchange) {
      const values = [scope(name), ...exchangeValues(exchange)]
      const call = () => connection.urgent.call('holdfast_job_exchange', values)
      const selects = await call().catch(async (error: unknown) => {
        if (!isReset(error)) throw error
        connection.reportReset(`the jobs "${name}"`)
        await declare(name, kinds.get(name) ?? 'job', null)
        return call()
      })
      for (const which of possibleHints(exchange.writes)) hint(name, which)
      return exchangedOf(exchange, selects as Rows[])
    },
    async get(name, ids) {
      const values = [scope(name), JSON.stringify([...new Set(ids)])]
      const [rows = []] = await connection.call('holdfast_job_get', values)
      return (rows as Rows).map(storedJobOf)
    },
    async journal(name, id, after, limit) {
      const values = [scope(name), id, after, String(limit)]
      return (await connection.query<Row>(journalStatement, values)).map(entryOf)
    },
    async list(name, page) {
      const { status, group, isNewestFirst, fromMs, toMs, limit } = page
      const [changed, id] = pageStart(page)
      const values = [
        ...[scope(name), status, ...(group === undefined ? [] : [group])],
        ...[changed, changed, id, isNewestFirst ? fromMs : toMs, String(limit)],
      ]
      return listingOf(await connection.query<Row>(listStatement(page), values), page)
    },
    async counts(name) {
      const key = scope(name)
      const [statuses, [load]] = await Promise.all([
        connection.query<Row>(statusesStatement, [key]),
        connection.query<Row>(loadStatement, [key, key, key]),
      ])
      return countsOf(statuses, load)
    },
    watch: (name, which, wake) => hints.add(`${which}:${name}`, wake),
  }
}
