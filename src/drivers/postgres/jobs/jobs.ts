/**
 * Jobs and workflow runs in Postgres. Each call is one statement and one commit.
 *
 * The logic is in the functions of `../routines/jobs.sql`. This file picks the statement, and notifies workers
 * afterwards. Two hot paths have cheaper functions: `ADD_NEW` for plain jobs that are expected to be new, and `APPEND`
 * for an exchange that only adds one journal entry.
 *
 * A notification may be left to the background only if workers are polling anyway, because this process may exit as
 * soon as its call resolves. `notifier.ts` and `../connection/notification-sender.ts` decide that.
 */

import { ConfigurationError, isHoldfastError } from '../../../core/errors/errors.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { DriverContext } from '../../../core/ports/driver.ts'
import type { JobSearch } from '../../../core/ports/jobs/job-search.ts'
import type {
  AddResult,
  JobBatchStore,
  JobHint,
  JobKind,
  JobListing,
  JobPage,
  JobStore,
  NamedJob,
} from '../../../core/ports/jobs/job-store.ts'
import { createBatcher, splitOnRefusal } from '../../../core/primitives/calls/batcher.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { ensureSchema, hasTable } from '../../../core/runtime/migrations/sql-target.ts'
import { locationSql } from '../../../core/runtime/text/database-location.ts'
import { createByteLimits } from '../../shared/connection/byte-limits.ts'
import { reportSweep } from '../../shared/connection/outages.ts'
import {
  pageStart,
  toJobListing,
  toJobName,
  toJournalEntry,
  toStoredJob,
} from '../../shared/jobs/job-rows.ts'
import { withSingleName } from '../../shared/jobs/single-name.ts'
import { sqlJobSearch } from '../../shared/jobs/sql-search.ts'
import { listByTags, type TagIndex } from '../../shared/jobs/tagged-list.ts'
import { exchangeUnlessPaused } from '../../shared/jobs/timed-pause.ts'
import { undoAdd } from '../../shared/jobs/undo-add.ts'
import { possibleNotifications } from '../../shared/jobs/write-rules.ts'
import type { PostgresArgument, PostgresConnection } from '../client.ts'
import { createScanPositions, watchHorizon } from '../positions/scan-positions.ts'
import { sqlStateOf } from '../server/errors.ts'
import type { StoredState } from '../server/stored-state.ts'
import { postgresJobAdmin, type Query } from './admin.ts'
import { createJobCounter } from './counts/counts.ts'
import { encodeJobs, parseAddResults, type ScopeOf } from './encoding.ts'
import {
  ExchangeCall,
  type PostgresExchangeResult,
  parseAppendResult,
  toAppendValues,
} from './exchange-call.ts'
import { createJobNotifier, notifyAtCommit, type ScopedNotification } from './notifier.ts'
import { postgresJobSchema } from './schema.ts'
import { APPEND, extendPauseSql, nowMs, pausedUntil, toJobScope, typedJobColumns } from './sql.ts'

type Row = Readonly<Record<string, unknown>>

const LOCATION = `${locationSql('postgres', 'holdfast_job')} as location`
const DECLARE = `
  with declared as (
    insert into holdfast_job_name as n (scope, namespace, name, kind)
    select scope, $1::text, name, kind from unnest($2::text::text[], $3::text::text[], $4::text::text[]) as given (scope, name, kind)
    order by scope collate "C"
    on conflict (scope) do update set kind = n.kind returning name, kind)
  select name, kind, (select nextval('holdfast_job_seq')) <= greatest(
    (select max(job) from holdfast_job_entry), (select seq from holdfast_job limit 1)) as is_behind, ${LOCATION} from declared`
const PAUSE = `
  with ended as (delete from holdfast_job_linger where scope = 'pause:' || $1::text and not $5::boolean)
  insert into holdfast_job_name (scope, namespace, name, kind, paused) values ($1::text, $2::text, $3::text, $4::text, $5::boolean)
  on conflict (scope) do update set paused = excluded.paused`
/** Logical replication does not copy sequences. The margin covers jobs added by processes that have started in the meantime. */
const ADVANCE_SEQUENCE = `
  select setval('holdfast_job_seq', max(seq) + 1000000) from holdfast_job having max(seq) >= nextval('holdfast_job_seq')`
const NAMES = `
  select name, kind, paused, ${pausedUntil('n.scope')} as paused_until
  from holdfast_job_name n where namespace = $1::text order by name`
const ADD = 'select holdfast_job_add_batch($1::text::json, $2::boolean) as result'
const ADD_NEW = 'select holdfast_job_add_new($1::text::json) as result'
/** It runs on the user's connection, where no name is rewritten. This function has a fixed one. */
const ADD_IN = `
  select array_to_json(holdfast_job_insert(?::text::json))::text as result, txid_current()::text as transaction, ${LOCATION}`
const ADD_AND_NOTIFY = `${ADD}, ${notifyAtCommit('$3::text::text[]', 'own')}`
const ADD_NEW_AND_NOTIFY = `${ADD_NEW}, ${notifyAtCommit('$2::text::text[]', 'own')}`
const ADD_IN_AND_NOTIFY = `${ADD_IN}, ${notifyAtCommit("string_to_array(?::text, ',')", 'joined')}`
/** The result is an object of pauses, or else the array of the exchange. */
const EXCHANGE = `
  select holdfast_job_exchange_batch(
    $1::text::json, $2::int, $3::text, $4::boolean, $5::text::text[], $6::text::json, $7::boolean, $8::text::json,
    $9::text::jsonb, $10::bigint, $11::text::text[]) as result`
const GET = `select * from holdfast_job_get($1::text, $2::text::text[], $3::boolean) as job (${typedJobColumns})`
const JOURNAL =
  'select * from holdfast_job_journal($1::text, $2::text, $3::int, $4::int) as entry (name text, value text)'
const LIST = `
  select * from holdfast_job_list($1::text, $2::text, $3::text, $4::bigint, $5::text, $6::bigint, $7::int, $8::boolean, $9::boolean)
  as job (${typedJobColumns})`
const OUTPUT =
  'select * from holdfast_job_read_output($1::text, $2::text, $3::int, $4::int) as output (value text)'
const tagRange =
  '$1::text, $2::text, $3::text, $4::text, $5::boolean, $6::bigint, $7::text, $8::bigint'
const TAG_ENTRY = `select * from holdfast_job_tag_entry(${tagRange}, $9::int) as entry (changed bigint, id text)`
const LIST_TAGGED = `
  select * from holdfast_job_list_tagged(${tagRange}, $9::text, $10::text, $11::text::jsonb, $12::int) as job (${typedJobColumns})`

/** A table or a function is missing. */
const isSchemaMissing = (error: unknown): boolean =>
  ['42P01', '42883'].includes(sqlStateOf(error) ?? '')

/** A timeout, a lack of memory or disk, or a limit of the server. */
const mayBeTooLarge = (error: unknown): boolean =>
  /^(57014|53[124]00|54...)$/.test(sqlStateOf(error) ?? '') ||
  (isHoldfastError(error) && error.outcome === 'unknown')

const isPlainJob = ({ job }: NamedJob): boolean => !job.debounce && !job.unique && !job.entry
/** A duplicate id doubles the cost of `ADD_NEW`, so this many calls after one use `ADD` instead. */
const addsAfterConflict = 50

const wakesWorkers = (kinds: ReadonlySet<JobHint>): boolean =>
  kinds.has('ready') || kinds.has('interrupted')

async function listJobs(query: Query, scope: string, page: JobPage): Promise<JobListing> {
  const { status, group = null, tags, isNewestFirst, fromMs, toMs, limit } = page
  const start = pageStart(page)
  const lastMs = isNewestFirst ? fromMs : toMs
  if (tags === undefined) {
    const values = [
      scope,
      status,
      group,
      ...start,
      lastMs,
      limit,
      isNewestFirst,
      page.includesExpired === true,
    ]
    return toJobListing(await query(LIST, values), page)
  }
  const range = [status, isNewestFirst, ...start]
  const filter = [group, JSON.stringify(tags), limit]
  const index: TagIndex = {
    entryAfter: (tag, skipped) => query(TAG_ENTRY, [scope, ...tag, ...range, lastMs, skipped]),
    jobs: (tag, last) =>
      query(LIST_TAGGED, [scope, ...tag, ...range, last.changedAtMs, last.id, ...filter]),
  }
  return listByTags(index, page, tags)
}

export function postgresJobs(
  connection: PostgresConnection,
  database: DatabaseStore,
  context: Pick<DriverContext, 'runtime' | 'namespace' | 'observer'>,
  state: StoredState,
): JobStore & { close(): Promise<void> } {
  const { namespace, observer } = context
  const notifier = createJobNotifier(connection, context.runtime)
  /** The kind that this process has declared for each name. */
  const kinds = new Map<string, JobKind>()
  /** Whether the schema was found up to date at startup, which saves its check. */
  let isUpToDate = state.wasUpToDate(postgresJobSchema)
  const ensureTables = openOnce(async () => {
    if (!isUpToDate) await ensureSchema(context, database, postgresJobSchema)
  })
  const scopes = new Map<string, string>()

  function getScope(name: string): string {
    const cached = scopes.get(name)
    if (cached !== undefined) return cached
    const scope = toJobScope(namespace, name)
    scopes.set(name, scope)
    return scope
  }

  /** Runs a statement. If the database was emptied, it recreates the tables and tries again. */
  async function query(
    text: string,
    values: readonly PostgresArgument[],
    target = connection as PostgresConnection['urgent'],
  ): Promise<readonly Row[]> {
    const schemaAttempt = ensureTables.attempt
    try {
      return await target.query<Row>(text, values)
    } catch (error) {
      if (!isSchemaMissing(error)) throw error
      if (schemaAttempt === ensureTables.attempt)
        observer.event('storeEmptied', { driver: 'postgres', namespace })
      isUpToDate = false
      ensureTables.forget(schemaAttempt)
      await ensureTables()
      return target.query<Row>(text, values)
    }
  }

  const { clock } = context.runtime
  const beginScan = createScanPositions(watchHorizon(connection, clock, 'holdfast_job'), clock)
  /** Identifies the table of the last declaration, for comparison with the one that a user's transaction writes to. */
  let location: string | undefined
  const countJobs = createJobCounter(query, clock)
  const kindOf = (name: string): JobKind => kinds.get(name) ?? 'job'
  /** Declarations are batched, so that a node with many names does not open its whole pool at startup. */
  const declare = createBatcher<string, JobKind>({
    defer: context.runtime.timers.defer,
    sizeMax: 1_000,
    inFlightMax: 2,
    keyOf: (name) => name,
    send: splitOnRefusal(async (names) => {
      const rows = await query(DECLARE, [namespace, names.map(getScope), names, names.map(kindOf)])
      location = String(rows[0]?.location)
      if (rows[0]?.is_behind === true) await advanceSequence()
      const stored = new Map(rows.map(({ name, kind }) => [name, kind as JobKind]))
      return names.map((name) => stored.get(name) as JobKind)
    }),
  })

  async function advanceSequence(): Promise<void> {
    await connection.migrate(ADVANCE_SEQUENCE).catch((cause: unknown) => {
      if (sqlStateOf(cause) !== '42501') throw cause
      throw new ConfigurationError(
        `the sequence of jobs is behind their table, as after a move by logical replication; run this as its owner: ${ADVANCE_SEQUENCE.trim()}`,
        { cause },
      )
    })
    observer.event('jobSequenceAdvanced', { namespace })
  }

  const byteLimits = createByteLimits(mayBeTooLarge)
  let slowAddsLeft = 0
  const batch: JobBatchStore = {
    async add(jobs, { waitsForLocks = false } = {}) {
      slowAddsLeft -= 1
      const expectsNew = slowAddsLeft < 0 && !waitsForLocks && jobs.every(isPlainJob)
      const values = [encodeJobs(getScope, jobs), ...(expectsNew ? [] : [waitsForLocks])]
      const [plainSql, notifyingSql] = expectsNew
        ? [ADD_NEW, ADD_NEW_AND_NOTIFY]
        : [ADD, ADD_AND_NOTIFY]
      const scopes = [...new Set(jobs.map(({ name }) => name))].map(getScope)
      const payloads = scopes.map((scope) => notifier.toPayload(scope, 'ready'))
      const areFrequent = notifier.areFrequent(scopes)
      const [row] = await (areFrequent
        ? query(plainSql, values)
        : query(notifyingSql, [...values, payloads]))
      // The result lists only the jobs that were not added.
      if (expectsNew && row?.result !== '[]') slowAddsLeft = addsAfterConflict
      // `notified` is null if the statement has left the notification to this process: see `notifyAtCommit`.
      if (areFrequent) await notifier.ensure(scopes.map((scope) => [scope, 'ready']))
      else if (row?.notified == null) await notifier.sender.ensure(payloads)
      else notifier.sender.recordCall()
      return parseAddResults(jobs, row?.result)
    },
    async exchange(requests, { waitsForLocks = false, isHeartbeat } = {}) {
      const appendValues = toAppendValues(getScope, requests)
      const appended = appendValues && (await query(APPEND, appendValues))[0]?.result
      // If the shortcut has not applied the write, the full exchange decides.
      if (appended != null) return [parseAppendResult(appended)]
      const results = await exchangeUnlessPaused(requests, getScope, async (allowed, checked) => {
        const call = new ExchangeCall(getScope, allowed, waitsForLocks, beginScan)
        const pauseKeys = checked.length === 0 ? null : checked.map((scope) => `pause:${scope}`)
        const target = isHeartbeat ? connection.urgent : connection
        const [row] = await byteLimits.use(
          requests.filter(({ exchange }) => exchange.tends).map(({ name }) => name),
          (bytes) => query(EXCHANGE, [...call.values, bytes, pauseKeys], target),
        )
        const text = String(row?.result)
        if (!text.startsWith('{')) return call.parseResults(text)
        return new Map<string, number>(Object.entries(JSON.parse(text)))
      })
      const clientNotifications: ScopedNotification[] = []
      for (const [index, { name, exchange }] of requests.entries()) {
        const { written, isUndeclared, hasBacklog } = results[index] as PostgresExchangeResult
        if (hasBacklog) notifier.onBacklog(getScope(name))
        const notifications = possibleNotifications(exchange.writes, written)
        // A write without a lease comes from a client, which may exit at once. A worker stays to send in the background.
        const mustWait =
          wakesWorkers(notifications) && exchange.writes.some(({ lease }) => lease === undefined)
        if (mustWait)
          for (const kind of notifications) clientNotifications.push([getScope(name), kind])
        else if (notifications.size > 0) notifier.send(getScope(name), notifications)
        // A failure here must not lose the results of the exchange. The next request for group counts tries again.
        if (isUndeclared)
          await reportSweep(connection.outages(`declaring "${name}" again`), declare(name))
      }
      if (clientNotifications.length > 0) await notifier.ensure(clientNotifications)
      return results
    },
  }

  return {
    pollMs: 5_000,
    database,
    async declare(name, kind) {
      await ensureTables()
      kinds.set(name, kind)
      return declare(name)
    },
    async names() {
      if (!ensureTables.attempt && !(await hasTable(database, 'holdfast_job_name'))) return []
      await ensureTables()
      const rows = await query(NAMES, [namespace])
      return rows.map(toJobName)
    },
    async pause(name, isPaused) {
      await query(PAUSE, [getScope(name), namespace, name, kindOf(name), isPaused])
      await notifier.ensure([[getScope(name), 'ready']])
    },
    async pauseFor(name, forMs) {
      await query(extendPauseSql(`${nowMs} + $2::bigint`), [getScope(name), forMs])
    },
    ...withSingleName(batch),
    lastLocation: () => location,
    // The caller runs the yielded statement in the user's transaction. Workers must be woken when that ends.
    *addIn(name, job, waitFor, onWritten) {
      const jobs = [{ name, job }]
      const jobsJson = encodeJobs(getScope, jobs, true)
      const payload = notifier.toPayload(getScope(name), 'ready')
      const { rows } = yield notifier.sender.isBusy
        ? { text: ADD_IN, values: [jobsJson] }
        : { text: ADD_IN_AND_NOTIFY, values: [jobsJson, payload] }
      const result = parseAddResults(jobs, rows[0]?.result)[0] as AddResult
      const undo = () => undoAdd(result.outcome, getScope(name), job.id)
      onWritten?.({ location: String(rows[0]?.location), undo })
      if (rows[0]?.notified != null) notifier.sender.recordCall()
      else {
        const sending = notifier.sender.ensureAfter(String(rows[0]?.transaction), payload)
        if (sending !== undefined) waitFor?.(sending)
      }
      return result
    },
    get: async (name, ids, includesExpired = false) =>
      (await query(GET, [getScope(name), ids, includesExpired])).map(toStoredJob),
    journal: async (name, id, after, limit) =>
      (await query(JOURNAL, [getScope(name), id, after, limit])).map(toJournalEntry),
    output: async (name, id, after, limit) =>
      (await query(OUTPUT, [getScope(name), id, after, limit])).map(({ value }) => String(value)),
    list: (name, page) => listJobs(query, getScope(name), page),
    counts: (name) => countJobs(getScope(name)),
    search: postgresJobSearch(getScope, query),
    admin: postgresJobAdmin(namespace, getScope, (text, values) =>
      ensureTables().then(() => query(text, values)),
    ),
    watch: (name, kind, wake) => notifier.watch(getScope(name), kind, wake),
    close: notifier.close,
  }
}

/** `JobSearch` on Postgres. */
const postgresJobSearch = (scopeOf: ScopeOf, query: Query): JobSearch =>
  sqlJobSearch({
    now: `(select ${nowMs})`,
    scopeOf,
    placeholder: (position, value) =>
      `$${position}::${typeof value === 'number' ? 'bigint' : 'text'}`,
    tagged(bind, scope, tags) {
      // The digest must agree with `holdfast_job_sync`.
      const ids = Object.entries(tags).map(
        ([name, value]) => `select id as job from holdfast_job_tag where tag = (select
          substr(sha256(convert_to(${bind(scope)} || length(${bind(name)}) || ':' || ${bind(name + value)}, 'UTF8')), 1, 16))`,
      )
      // With `offset 0` the job is looked up by its key alone.
      return `(${ids.join(' intersect ')}) tagged,
        lateral (select * from holdfast_job where key = ${bind(scope)} || tagged.job offset 0) found`
    },
    ended: (bind, scope) => `holdfast_job where scope || state = ${bind(`${scope}ended`)}`,
    query,
  })
