/**
 * Jobs and workflow runs in Postgres. Each call is one statement and one commit.
 */
import type { DatabaseStore } from '../../../ports/database-store.ts'
import type { DriverContext } from '../../../ports/driver.ts'
import type { JobKind, JobPage, JobStore } from '../../../ports/jobs/job-store.ts'
import { openOnce } from '../../../runtime/lifecycle/open-once.ts'
import { ensureSchema, hasTable } from '../../../runtime/migrations/sql-target.ts'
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
import type { PostgresArgument, PostgresConnection } from '../client.ts'
import { sqlStateOf } from '../server/errors.ts'
import { addedOf, exchangeCall, jobsArgument } from './calls.ts'
import { postgresHints } from './hints.ts'
import { postgresJobSchema } from './schema.ts'
import { nowMs } from './tables.ts'

type Row = Readonly<Record<string, unknown>>

const DECLARE = `
  insert into holdfast_job_name as n (scope, namespace, name, kind, paused)
  values ($1::text, $2::text, $3::text, $4::text, coalesce($5::boolean, false))
  on conflict (scope) do update set paused = coalesce($5::boolean, n.paused) returning kind`
const NAMES =
  'select name, kind, paused from holdfast_job_name where namespace = $1::text order by name'
const ADD = 'select holdfast_job_add($1::text, $2::text::json) as answer'
const ADD_IN = 'select holdfast_job_add(?::text, ?::text::json) as answer'
const EXCHANGE =
  'select holdfast_job_exchange($1::text, $2::text::json, $3::int, $4::boolean, $5::text::json, $6::text::json) as answer'

const now = `(select ${nowMs})`
const live = `not (state = 'ended' and due <= ${now})`
/** A subquery for each id, so that no plan reads the whole table. */
const GET = `
  select job.* from unnest($2::text::text[]) as asked (wanted), lateral (
    select ${jobColumns} from holdfast_job where key = $1::text || wanted and ${live} limit 1) job`
const JOURNAL = `
  select substr(name, strpos(name, ':') + 1) as name, value from holdfast_job_entry
  where job = (select seq from holdfast_job where key = $1::text || $2::text and ${live}) and position > $3::int
  order by position limit $4::int`
const listSql = ({ isNewestFirst }: JobPage): string => `
  select ${jobColumns} from holdfast_job
  where scope = $1::text and status = $2::text and ($3::text is null or grp = $3::text) and ${live}
    and (changed, id) ${isNewestFirst ? '<' : '>'} ($4::bigint, $5::text) and changed ${isNewestFirst ? '>=' : '<='} $6::bigint
  order by ${isNewestFirst ? 'changed desc, id desc' : 'changed, id'} limit $7::int`
const dueIn = (state: string): string =>
  `holdfast_job where scope || state = $1::text || '${state}' and due <= ${now}`
/**
 * A row for each status, or one without, each with the totals. Waiting jobs are counted by their status, which reads only an
 * index; a count by state would read every row. Pinned ones have another status.
 */
const COUNTS = `
  with statuses as (select status, count(*) as count from holdfast_job where scope = $1::text group by status),
  load as materialized (
    select count(*) + coalesce((select count from statuses where status = 'waiting'), 0)
        + (select count(*) from holdfast_job where scope || '' = $1::text and state = 'waiting' and status <> 'waiting') as ready,
      ${now} - least(min(due), (select due from ${dueIn('waiting')} order by due limit 1)) as oldest,
      (select count(*) from holdfast_job where scope || state = $1::text || 'running' and due > ${now}) as leased,
      (select paused::int from holdfast_job_name where scope = $1::text) as paused
    from (select due from ${dueIn('delayed')} union all select due from ${dueIn('running')}) overdue)
  select * from load left join statuses on true`

/** A table or a function is missing. */
const isDropped = (error: unknown): boolean => ['42P01', '42883'].includes(sqlStateOf(error) ?? '')

export function postgresJobs(
  connection: PostgresConnection,
  database: DatabaseStore,
  context: Pick<DriverContext, 'runtime' | 'namespace' | 'observer'>,
): JobStore & { close(): Promise<void> } {
  const { namespace, observer } = context
  const hints = postgresHints(connection, context.runtime.timers)
  const kinds = new Map<string, JobKind>()
  const tables = openOnce(() => ensureSchema(context, database, postgresJobSchema))
  const scope = (name: string): string => {
    const whole = scopeOf(namespace, name)
    return `${whole.length}:${whole}:`
  }

  /** A database that was emptied gets its tables again. */
  async function ask(
    text: string,
    values: readonly PostgresArgument[],
    on = connection as PostgresConnection['urgent'],
  ): Promise<readonly Row[]> {
    const known = tables.attempt
    try {
      return await on.query<Row>(text, values)
    } catch (error) {
      if (!isDropped(error)) throw error
      if (known === tables.attempt)
        observer.event('storeEmptied', { driver: 'postgres', namespace })
      tables.forget(known)
      await tables()
      return on.query<Row>(text, values)
    }
  }

  const declare = (name: string, paused: boolean | null): Promise<readonly Row[]> =>
    ask(DECLARE, [scope(name), namespace, name, kinds.get(name) ?? 'job', paused])

  return {
    pollMs: 5_000,
    database,
    async declare(name, kind) {
      await tables()
      kinds.set(name, kind)
      return (await declare(name, null))[0]?.kind as JobKind
    },
    async names() {
      if (!tables.attempt && !(await hasTable(database, 'holdfast_job_name'))) return []
      await tables()
      const rows = await ask(NAMES, [namespace])
      return rows.map(({ name, kind, paused }) => ({
        name: String(name),
        kind: kind as JobKind,
        isPaused: paused === true,
      }))
    },
    async pause(name, isPaused) {
      await declare(name, isPaused)
      hints.give(scope(name), ['ready'])
    },
    async add(name, jobs) {
      const [row] = await ask(ADD, [scope(name), jobsArgument(jobs)])
      hints.give(scope(name), ['ready'])
      return addedOf(jobs.length, row?.answer)
    },
    *addIn(name, job) {
      const { rows } = yield { text: ADD_IN, values: [scope(name), jobsArgument([job])] }
      return addedOf(1, rows[0]?.answer)[0] ?? { outcome: 'added' }
    },
    notify: (name) => hints.give(scope(name), ['ready']),
    async exchange(name, exchange) {
      const { values, answer } = exchangeCall(exchange)
      const isHeartbeat = exchange.writes.some(({ move }) => move?.to === 'renew')
      const [row] = await ask(
        EXCHANGE,
        [scope(name), ...values],
        isHeartbeat ? connection.urgent : connection,
      )
      const { isUndeclared, ...exchanged } = answer(row?.answer)
      hints.give(scope(name), possibleHints(exchange.writes, exchanged.written))
      if (isUndeclared) await declare(name, null)
      return exchanged
    },
    get: async (name, ids) => (await ask(GET, [scope(name), ids])).map(storedJobOf),
    journal: async (name, id, after, limit) =>
      (await ask(JOURNAL, [scope(name), id, after, limit])).map(entryOf),
    async list(name, page) {
      const { status, group = null, isNewestFirst, fromMs, toMs, limit } = page
      const bounds = [...pageStart(page), isNewestFirst ? fromMs : toMs]
      return listingOf(
        await ask(listSql(page), [scope(name), status, group, ...bounds, limit]),
        page,
      )
    },
    async counts(name) {
      const rows = await ask(COUNTS, [scope(name)])
      return countsOf(
        rows.filter(({ status }) => status !== null),
        rows[0],
      )
    },
    watch: (name, hint, wake) => hints.watch(scope(name), hint, wake),
    close: hints.close,
  }
}
