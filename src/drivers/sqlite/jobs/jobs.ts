/**
 * Jobs and workflow runs in one SQLite file, for the processes of one machine. Each call is one batch.
 *
 * A batch is a fixed list of statements that runs as one transaction, so nothing can be decided between two of them.
 * Each operation is therefore a `Plan`: its statements, and a parser of their results. `add.ts`, `write.ts` and
 * `take.ts` make the plans, and this file combines and runs them.
 */

import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { Exchange, ExchangeResult } from '../../../core/ports/jobs/job-exchange.ts'
import type { JobSearch } from '../../../core/ports/jobs/job-search.ts'
import type {
  JobBatchStore,
  JobHint,
  JobKind,
  JobPage,
  JobStore,
} from '../../../core/ports/jobs/job-store.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { ensureSchema, hasTable } from '../../../core/runtime/migrations/sql-target.ts'
import type { SqlFile, SqlRow, SqlValue } from '../../../core/runtime/sql.ts'
import { locationSql } from '../../../core/runtime/text/database-location.ts'
import {
  pageStart,
  toJobCounts,
  toJobListing,
  toJobName,
  toJournalEntry,
  toStoredJob,
} from '../../shared/jobs/job-rows.ts'
import { groupByName, withSingleName } from '../../shared/jobs/single-name.ts'
import { sqlJobSearch } from '../../shared/jobs/sql-search.ts'
import { listByTags, type TagIndex } from '../../shared/jobs/tagged-list.ts'
import { withPause } from '../../shared/jobs/timed-pause.ts'
import { undoAdd } from '../../shared/jobs/undo-add.ts'
import { isHeartbeat, possibleNotifications } from '../../shared/jobs/write-rules.ts'
import { scopeOf } from '../../shared/names.ts'
import { advanceCounter, clockParameters, createDueClock, now, nowForReads } from '../due-clock.ts'
import type { SqliteStoresOptions } from '../store-types.ts'
import { hashTopic } from '../topic.ts'
import { planAdd } from './add.ts'
import { addInTransaction } from './add-in-transaction.ts'
import { type JobTables, NO_CLOCK, sqliteJobAdmin } from './admin.ts'
import { createCountAdvancer, statusesSql, storedMin } from './counts.ts'
import { endPauseSql, extendPauseSql, pausedUntil, pauseLeftSql } from './pause.ts'
import type { Plan } from './plan.ts'
import { sqliteJobSchema } from './schema.ts'
import { entryAfterSql, taggedJobColumns, taggedListSql } from './tags.ts'
import { planGroupCounts, planMaintenance, planTake } from './take.ts'
import { planWrite } from './write.ts'

const DECLARE = `
  INSERT INTO holdfast_job_name (scope, namespace, name, kind) VALUES (?1, ?2, ?3, ?4)
  ON CONFLICT DO UPDATE SET kind = kind RETURNING kind`
const LOCATION = `SELECT ${locationSql('sqlite')} AS location`
const PAUSE = 'UPDATE holdfast_job_name SET paused = ?2 WHERE scope = ?1'

// Reads take the clock as ?1 to ?3, and the scope as ?4.
const NAMES = `SELECT name, kind, paused, ${pausedUntil('n.scope', nowForReads)} AS paused_until
  FROM holdfast_job_name n WHERE namespace = ?4 ORDER BY name`
const LIVE = `scope = ?4 AND NOT (state = 'ended' AND due <= ${nowForReads})`
const visible = (includesExpired = false): string =>
  includesExpired ? `scope = ?4 AND ${NO_CLOCK}` : LIVE
const getSql = (includesExpired?: boolean): string => `
  SELECT ${taggedJobColumns} FROM holdfast_job WHERE ${visible(includesExpired)} AND id IN (SELECT value FROM json_each(?5))`
const JOURNAL = `
  SELECT name, value FROM holdfast_job_entry
  WHERE job = (SELECT seq FROM holdfast_job WHERE ${LIVE} AND id = ?5) AND position > ?6 ORDER BY position LIMIT ?7 + 0`
const OUTPUT = `
  SELECT value FROM holdfast_job_output
  WHERE scope = ?4 AND job = (SELECT id FROM holdfast_job WHERE ${LIVE} AND id = ?5) AND position > ?6 ORDER BY position LIMIT ?7 + 0`
const listSql = ({ isNewestFirst, includesExpired }: JobPage): string => `
  SELECT ${taggedJobColumns} FROM holdfast_job INDEXED BY holdfast_job_listed
  WHERE ${visible(includesExpired)} AND status = ?5 AND (?6 IS NULL OR grp = ?6)
    AND ${isNewestFirst ? '(changed, id) < (?7, ?8) AND changed >= ?9' : '(changed, id) > (?7, ?8) AND changed <= ?9'}
  ORDER BY ${isNewestFirst ? 'changed DESC, id DESC' : 'changed, id'} LIMIT ?10 + 0`
const TOTALS = `
  SELECT count(*) AS ready, ${nowForReads} - min(due) AS oldest,
    (SELECT count(*) FROM holdfast_job WHERE scope = ?4 AND state = 'running' AND due > ${nowForReads}) AS leased,
    (SELECT paused FROM holdfast_job_name WHERE scope = ?4) AS paused, ${pausedUntil('?4', nowForReads)} AS paused_until
  FROM holdfast_job WHERE scope = ?4 AND state IN ('delayed', 'waiting', 'running') AND due <= ${nowForReads}`

export function sqliteJobs(
  file: SqlFile,
  database: DatabaseStore,
  options: SqliteStoresOptions,
): JobStore {
  const { runtime, namespace } = options
  const readClock = createDueClock(runtime.clock)
  const keysOf = createKeyCache(namespace)
  const scope = (name: string): string => keysOf(name).scope
  const topic = (name: string, kind: JobHint): string => keysOf(name)[kind]
  const ensureTables = openOnce(() => ensureSchema(options, database, sqliteJobSchema))
  const nextMark = createMarkGenerator(runtime.random.id('job-marks'))

  async function write<Result>(
    plan: Plan<Result>,
    hints: readonly string[],
    durability = options.durability,
  ): Promise<Result> {
    const statements = [advanceCounter(readClock()), ...plan.statements]
    const { results } = await file.run({ statements, durability, hints })
    return plan.parse(results.slice(1))
  }

  async function read(sql: string, ...values: SqlValue[]): Promise<readonly SqlRow[]> {
    const statements = [{ sql, parameters: [...clockParameters(readClock()), ...values] }]
    return (await file.run({ statements, mode: 'read' })).results[0]?.rows ?? []
  }

  async function openIfExists(): Promise<boolean> {
    if (!ensureTables.attempt && !(await hasTable(database, 'holdfast_job_name'))) return false
    await ensureTables()
    return true
  }

  const advanceCounts = createCountAdvancer({ read, write }, options.outages)

  // The file has a single write lock, so no item can have the outcome `locked`.
  const batch: JobBatchStore = {
    async add(jobs) {
      const { names, groups, inOrder } = groupByName(jobs)
      const plans = names.map((name, index) =>
        planAdd(scope(name), groups[index] ?? [], nextMark()),
      )
      const hints = names.map((name) => topic(name, 'ready'))
      return inOrder(await write(combinePlans(plans), hints))
    },
    exchange(requests) {
      const plans = requests.map(({ name, exchange }) =>
        planExchange(scope(name), exchange, nextMark),
      )
      const hints = requests.flatMap(({ name, exchange }) =>
        [...possibleNotifications(exchange.writes)].map((kind) => topic(name, kind)),
      )
      // Takes and renewals need no sync, because a power cut ends this machine's leases anyway.
      const onlyChangesLeases = requests.every(({ exchange }) => exchange.writes.every(isHeartbeat))
      return write(combinePlans(plans), hints, onlyChangesLeases ? 'relaxed' : undefined)
    },
  }

  return {
    pollMs: 5_000,
    async declare(name, kind) {
      await ensureTables()
      const parameters = [scope(name), namespace, name, kind]
      return (await write(planSingle(DECLARE, parameters), []))?.kind as JobKind
    },
    async names() {
      if (!(await openIfExists())) return []
      return (await read(NAMES, namespace)).map(toJobName)
    },
    async pause(name, isPaused) {
      const plan = combinePlans([
        planSingle(PAUSE, [scope(name), Number(isPaused)]),
        isPaused ? emptyPlan : planSingle(endPauseSql, [scope(name)]),
      ])
      await write(plan, [topic(name, 'ready')])
    },
    async pauseFor(name, forMs) {
      await write(planSingle(extendPauseSql(`${now} + ?2`), [scope(name), forMs]), [])
    },
    ...withSingleName(batch),
    database,
    *addIn(name, job, _, onWritten) {
      const result = yield* addInTransaction(scope(name), job, readClock().wallMs)
      const { rows } = yield { text: LOCATION, values: [] }
      const undo = () => undoAdd(result.outcome, scope(name), job.id)
      onWritten?.({ location: String(rows[0]?.location), undo })
      return result
    },
    notify(name) {
      const batch = { statements: [{ sql: 'SELECT 1' }], hints: [topic(name, 'ready')] }
      file.run({ ...batch, durability: 'relaxed' }).catch(() => {}) // workers poll, too
    },
    get: async (name, ids, includesExpired) =>
      (await read(getSql(includesExpired), scope(name), JSON.stringify(ids))).map(toStoredJob),
    journal: async (name, id, after, limit) =>
      (await read(JOURNAL, scope(name), id, after, limit)).map(toJournalEntry),
    output: async (name, id, after, limit) =>
      (await read(OUTPUT, scope(name), id, after, limit)).map(({ value }) => String(value)),
    async list(name, page) {
      if (page.tags !== undefined)
        return listByTags(createTagIndex(read, scope(name), page), page, page.tags)
      const { status, group = null, isNewestFirst, fromMs, toMs, limit } = page
      const bounds = [...pageStart(page), isNewestFirst ? fromMs : toMs]
      return toJobListing(
        await read(listSql(page), scope(name), status, group, ...bounds, limit),
        page,
      )
    },
    async counts(name) {
      const [statuses, [totals]] = await Promise.all([
        read(statusesSql, scope(name)),
        read(TOTALS, scope(name)),
      ])
      if (statuses.some(({ live }) => Number(live) >= storedMin)) advanceCounts(scope(name))
      return toJobCounts(statuses, totals)
    },
    search: sqliteJobSearch(scope, read),
    admin: sqliteJobAdmin(namespace, { ensureTables, openIfExists, read, write }),
    watch: (name, kind, wake) => file.listen(topic(name, kind), wake),
  }
}

/** The scope of a job name, and its topic for each kind of notification. */
type NameKeys = Readonly<Record<'scope' | JobHint, string>>

function createKeyCache(namespace: string): (name: string) => NameKeys {
  const cache = new Map<string, NameKeys>()
  return (name) => {
    const keys = cache.get(name) ?? {
      scope: scopeOf(namespace, name),
      ready: hashTopic('job-ready', namespace, name),
      changed: hashTopic('job-changed', namespace, name),
      interrupted: hashTopic('job-interrupted', namespace, name),
    }
    cache.set(name, keys)
    return keys
  }
}

function createTagIndex(
  read: (sql: string, ...values: SqlValue[]) => Promise<readonly SqlRow[]>,
  scope: string,
  page: JobPage,
): TagIndex {
  const { status, group = null, tags = {}, isNewestFirst, fromMs, toMs, limit } = page
  const start = [status, ...pageStart(page)]
  const filter = [group, JSON.stringify(Object.entries(tags)), limit]
  return {
    entryAfter: (tag, skipped) =>
      read(entryAfterSql(page), scope, ...tag, ...start, isNewestFirst ? fromMs : toMs, skipped),
    jobs: (tag, { changedAtMs, id }) =>
      read(taggedListSql(page), scope, ...tag, ...start, changedAtMs, id, ...filter),
  }
}

/**
 * A mark is unique to one write. The write stores it in the rows that it changes, and its later statements look for it.
 */
function createMarkGenerator(prefix: string): () => string {
  let count = 0
  return () => `${prefix.slice(0, 12)}:${count++}`
}

function planSingle(sql: string, parameters: readonly SqlValue[]): Plan<SqlRow | undefined> {
  return { statements: [{ sql, parameters }], parse: ([result]) => result?.rows[0] }
}

function planExchange(
  scope: string,
  exchange: Exchange,
  nextMark: () => string,
): Plan<ExchangeResult> {
  const { writes, tends: runsMaintenance, take, survey: countsRequest } = exchange
  const plan = combinePlans([
    combinePlans(writes.map((write) => planWrite(scope, write, nextMark()))),
    runsMaintenance ? planMaintenance(scope) : emptyPlan,
    take === undefined ? emptyPlan : planTake(scope, take),
    countsRequest === undefined ? emptyPlan : planGroupCounts(scope, countsRequest),
    (take ?? countsRequest) ? planSingle(pauseLeftSql, [scope]) : emptyPlan,
  ])
  return {
    statements: plan.statements,
    parse(results) {
      const [written, maintained, leased, groupCounts, pause] = plan.parse(results)
      return withPause(
        { written, unreported: [], taken: [], ...maintained, ...leased, surveyed: groupCounts },
        Number(pause?.ms) || undefined,
      )
    },
  }
}

/** Runs plans one after another in the same batch. */
function combinePlans<const Results extends readonly unknown[]>(
  plans: {
    readonly [Index in keyof Results]: Plan<Results[Index]>
  },
): Plan<Results> {
  return {
    statements: plans.flatMap((plan) => plan.statements),
    parse(results) {
      let end = 0
      return plans.map((plan) => {
        end += plan.statements.length
        return plan.parse(results.slice(end - plan.statements.length, end))
      }) as unknown as Results
    },
  }
}

const emptyPlan: Plan<undefined> = { statements: [], parse: () => undefined }

/** `JobSearch` on SQLite. */
const sqliteJobSearch = (scopeOf: (name: string) => string, read: JobTables['read']): JobSearch =>
  sqlJobSearch({
    now: nowForReads,
    scopeOf,
    // The clock is ?1 to ?3.
    placeholder: (position) => `?${position + 3}`,
    tagged(bind, scope, tags) {
      const ids = Object.entries(tags).map(
        ([name, value]) => `SELECT job FROM holdfast_job_tag INDEXED BY holdfast_job_tag_listed
          WHERE scope = ${bind(scope)} AND name = ${bind(name)} AND value = ${bind(value)}`,
      )
      return `(${ids.join(' INTERSECT ')}) CROSS JOIN holdfast_job INDEXED BY sqlite_autoindex_holdfast_job_1 ON id = job`
    },
    ended: (bind, scope) =>
      `holdfast_job INDEXED BY holdfast_job_due WHERE scope = ${bind(scope)} AND state = 'ended'`,
    query: (text, values) => read(text, ...values),
  })
