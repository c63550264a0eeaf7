/**
 * Jobs and workflow runs in MySQL and MariaDB. Each change is one procedure call. Notifications reach only this process, so
 * other processes poll.
 */

import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { DriverContext } from '../../../core/ports/driver.ts'
import type {
  AddResult,
  JobBatchStore,
  JobHint,
  JobKind,
  JobStore,
  Locked,
} from '../../../core/ports/jobs/job-store.ts'
import { neverMs, type StoredJob } from '../../../core/ports/jobs/stored-job.ts'
import { ensureSchema, hasTable } from '../../../core/runtime/migrations/sql-target.ts'
import { topicSubscribers } from '../../../core/runtime/notifier.ts'
import { toJobCounts, toJobName, toJournalEntry, toStoredJob } from '../../shared/jobs/job-rows.ts'
import { withSingleName } from '../../shared/jobs/single-name.ts'
import { possibleNotifications } from '../../shared/jobs/write-rules.ts'
import { scopeOf } from '../../shared/names.ts'
import type { MysqlConnection } from '../client.ts'
import { mysqlSchemas } from '../schema.ts'
import type { Rows } from '../server/mysql2.ts'
import { isReset } from '../sql.ts'
import { addInTransaction, createBatchAdd } from './add.ts'
import { mysqlJobAdmin } from './admin.ts'
import { areWellFormed, callProcedure } from './call-procedure.ts'
import { countStatuses } from './counts.ts'
import { exchangeBatch } from './exchange.ts'
import { IdleNames } from './idle-names.ts'
import { type ListSource, listJobs } from './list.ts'
import { mysqlJobSearch } from './search.ts'
import {
  exactDue,
  extendPauseSql,
  isRetained,
  journalLength,
  nowMs,
  pausedUntil,
  runningJobs,
  visibleJobColumns,
} from './sql.ts'
import { createTagDigests } from './tags.ts'

type Row = Rows[number]

const namesStatement = `select name, kind, paused, ${pausedUntil('n.scope')} as paused_until
  from holdfast_job_name as n where namespace = ? order by name`
const resumeStatement = `update holdfast_job_name as n left join holdfast_job_pause as p on p.scope = n.scope
  set n.paused = false, p.expires = 0 where n.scope = ?`
const readStatement = `select ${visibleJobColumns} from holdfast_job force index (primary)
  where scope = ? and id = ? and (? or ${isRetained})`
const journalStatement = `select name, value from holdfast_job_entry
  where job = (select seq from holdfast_job where scope = ? and id = ? and ${isRetained}) and position > ?
    and position <= (select ${journalLength} from holdfast_job where scope = ? and id = ?)
  order by position limit ?`
const outputStatement = `select value from holdfast_job_output_value
  where output_id = (select output_id from holdfast_job where scope = ? and id = ? and ${isRetained}) and position > ?
  order by position limit ?`

/** A running job whose lease has expired counts as ready. All four parameters are the scope. */
const totalsStatement = `select queued + running - leased as ready, leased,
    ${nowMs} - least(coalesce(queued_since, ${neverMs}), coalesce(first_expiry, ${neverMs})) as oldest,
    (select paused from holdfast_job_name where scope = ?) as paused, ${pausedUntil('?')} as paused_until
  from (select count(*) as queued, min(due) as queued_since from holdfast_job
      where scope = ? and state in ('delayed', 'waiting') and due <= ${nowMs}) as queue,
    (select count(*) as running, count(if(${exactDue} > ${nowMs}, 1, null)) as leased, min(${exactDue}) as first_expiry
      from ${runningJobs}) as leases`

export function mysqlJobs(
  connection: MysqlConnection,
  database: DatabaseStore,
  context: DriverContext,
): JobStore {
  const { runtime, namespace } = context
  const scope = (name: string): string => scopeOf(namespace, name)
  const ensureTables = connection.prepareLater((server) =>
    ensureSchema(context, database, mysqlSchemas[server].jobs),
  )
  /** The kind of each name that this process has declared, so that it can declare the name again. */
  const kinds = new Map<string, JobKind>()
  const watchers = topicSubscribers()
  const idleNames = new IdleNames(connection.poll, scope)

  function notify(name: string, kind: JobHint): void {
    idleNames.markBusy(name)
    watchers.notify(`${kind}:${name}`)
  }

  /** @param paused 1 pauses the name, and `null` leaves that as it is. */
  async function declare(name: string, kind: JobKind, paused: number | null): Promise<JobKind> {
    await ensureTables()
    const values = [scope(name), namespace, name, kind, paused]
    const [[row]] = (await connection.call('holdfast_job_declare', values)) as [[{ kind: JobKind }]]
    kinds.set(name, row.kind)
    return row.kind
  }

  async function get(
    name: string,
    ids: readonly string[],
    includesExpired = false,
  ): Promise<readonly StoredJob[]> {
    if (ids.length === 1 && areWellFormed(ids)) {
      const values = [scope(name), ...ids, Number(includesExpired)]
      return (await connection.query<Row>(readStatement, values)).map(toStoredJob)
    }
    const values = [scope(name), JSON.stringify([...new Set(ids)]), Number(includesExpired)]
    return (await callProcedure(connection, 'holdfast_job_read', values)).map(toStoredJob)
  }

  /** Returns whether the tables exist, and migrates them if so. */
  async function openIfExists(): Promise<boolean> {
    if (!ensureTables.attempt && !(await hasTable(database, 'holdfast_job_name'))) return false
    await ensureTables()
    return true
  }

  /** Declares names again after the tables were emptied. */
  async function declareMissing(names: readonly string[]): Promise<void> {
    const stored = await connection.query<Row>(namesStatement, [namespace])
    for (const name of names.filter((candidate) => !stored.some((row) => row.name === candidate))) {
      connection.reportReset(`the jobs "${name}"`)
      await declare(name, kinds.get(name) ?? 'job', null)
    }
  }

  const digestsOf = createTagDigests(runtime.cryptography)
  const exchangeContext = {
    digestsOf,
    clock: runtime.clock,
    sweep: { dueAtMs: Number.NEGATIVE_INFINITY },
  }
  const addAll = createBatchAdd(connection, scope, digestsOf)
  const batch: JobBatchStore = {
    async add(jobs, options) {
      const results = await connection.sized([], () => addAll(jobs, options), jobs.length)
      for (const name of new Set(jobs.map((item) => item.name))) notify(name, 'ready')
      return results
    },
    async addAndTake(named, terms) {
      const results = await connection.sized([], () => addAll([named], {}, terms), 1)
      const result = results[0] as AddResult | Locked
      if (!('taken' in result)) notify(named.name, 'ready')
      return result
    },
    async exchange(requests, { isHeartbeat = false, waitsForLocks = false } = {}) {
      const statements = isHeartbeat ? connection.urgent : connection
      // Only maintenance and takes let the server choose rows, so only their names have a limit in bytes.
      const limitedScopes = requests.flatMap(({ name, exchange }) =>
        exchange.tends || exchange.take ? scope(name) : [],
      )
      const scoped = requests.map(({ name, exchange }) => ({ scope: scope(name), exchange }))
      const writeCount = requests.reduce((sum, { exchange }) => sum + exchange.writes.length, 0)
      const run = (bytes: number) =>
        exchangeBatch({ ...exchangeContext, statements, bytes }, scoped, waitsForLocks)
      const call = () => connection.sized(limitedScopes, run, writeCount)
      const results = await call().catch(async (error: unknown) => {
        if (!isReset(error)) throw error
        await declareMissing(requests.map(({ name }) => name))
        return call()
      })
      for (const [index, { name, exchange }] of requests.entries())
        for (const kind of possibleNotifications(exchange.writes, results[index]?.written))
          notify(name, kind)
      return results
    },
  }

  /** The shared poll answers for idle names, except when the sweep of orphaned rows is due, which needs the procedure. */
  const exchange: JobBatchStore['exchange'] = (requests, options) => {
    const send = (busy: typeof requests) => batch.exchange(busy, options)
    const isSweepDue = exchangeContext.sweep.dueAtMs <= runtime.clock.monotonicMs()
    return isSweepDue ? send(requests) : idleNames.exchange(requests, send)
  }

  return {
    pollMs: 250,
    declare: (name, kind) => declare(name, kind, null),
    async names() {
      if (!(await openIfExists())) return []
      const rows = await connection.query<Row>(namesStatement, [namespace])
      return rows.map(toJobName)
    },
    async pause(name, isPaused) {
      if (isPaused) await declare(name, kinds.get(name) ?? 'job', 1)
      else await connection.query(resumeStatement, [scope(name)])
      notify(name, 'ready')
    },
    async pauseFor(name, forMs) {
      await connection.query(extendPauseSql(`${nowMs} + ?`), [scope(name), forMs])
    },
    ...withSingleName({ ...batch, exchange }),
    database,
    addIn: (name, job, _, onWritten) =>
      addInTransaction({
        scope: scope(name),
        job,
        digestsOf,
        token: runtime.random.id('job-mark'),
        onWritten,
        readCommitted: async (id) => (await get(name, [id]))[0],
      }),
    notify: (name) => notify(name, 'ready'),
    get,
    async journal(name, id, after, limit) {
      const values = [scope(name), id, after, scope(name), id, String(limit)]
      return (await connection.query<Row>(journalStatement, values)).map(toJournalEntry)
    },
    async output(name, id, after, limit) {
      const values = [scope(name), id, after, String(limit)]
      return (await connection.query<Row>(outputStatement, values)).map(({ value }) =>
        String(value),
      )
    },
    list(name, page) {
      const source: ListSource = {
        statements: connection,
        scope: scope(name),
        digestsOf: (tags) => digestsOf(scope(name), tags),
        get: (ids) => get(name, ids),
      }
      return listJobs(source, page)
    },
    async counts(name) {
      const key = scope(name)
      const [statuses, [totals]] = await Promise.all([
        countStatuses(connection, key),
        connection.query<Row>(totalsStatement, [key, key, key, key]),
      ])
      return toJobCounts(statuses, totals)
    },
    search: mysqlJobSearch(scope, connection, digestsOf),
    admin: mysqlJobAdmin({ statements: connection, namespace, ensureTables, openIfExists }),
    watch: (name, kind, wake) => watchers.add(`${kind}:${name}`, wake),
  }
}
