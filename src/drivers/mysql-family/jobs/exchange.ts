/**
 * Runs the exchanges of many job names with the cheapest procedure that can, and parses its rows. An exchange is a name's writes,
 * its maintenance (`tends`), a take, and a request for the counts of its groups (`survey`).
 *
 * `holdfast_job_append_single` appends one journal entry, and `holdfast_job_exchange_single` ends one job, takes jobs, or both.
 * If they cannot finish, they change nothing, and `holdfast_job_exchange_batch` does the work. The comments in
 * `../routines/jobs.sql` describe the rows.
 */

import type { Exchange, SurveyResult, WriteResult } from '../../../core/ports/jobs/job-exchange.ts'
import type { BatchExchangeResult, Locked } from '../../../core/ports/jobs/job-store.ts'
import { neverMs, type StoredJob } from '../../../core/ports/jobs/stored-job.ts'
import type { Clock } from '../../../core/runtime/clock.ts'
import { optionalText, toStoredJob } from '../../shared/jobs/job-rows.ts'
import { withPause } from '../../shared/jobs/timed-pause.ts'
import type { MysqlStatements } from '../client.ts'
import type { Rows } from '../server/mysql2.ts'
import { callProcedure, isLockTimeout } from './call-procedure.ts'
import {
  encodeGroupCounts,
  encodeRequest,
  encodeWrites,
  type WriteContext,
} from './exchange-arguments.ts'
import { encodeAppend, encodeSingle, findPlainWrites, type ScopedExchange } from './plain-writes.ts'

export interface ExchangeContext extends WriteContext {
  readonly statements: MysqlStatements
  readonly clock: Clock
  /** The limit of maintenance and takes. With 0, only the writes change jobs. */
  readonly bytes: number
  /** When a call with maintenance next sweeps orphaned tags and output, by the monotonic clock. All calls of a store share it. */
  readonly sweep: { dueAtMs: number }
}

const sweepEveryMs = 10_000
/** When maintenance that has timed out is tried again. */
const maintenanceRetryMs = 1_000

/** A lock timeout rolls the call back. It is then retried without waiting for locks, and finally without maintenance. */
export async function exchangeBatch(
  context: ExchangeContext,
  requests: readonly ScopedExchange[],
  waits: boolean,
): Promise<readonly BatchExchangeResult[]> {
  try {
    return (
      (await callAppend(context, requests)) ??
      (await callSingle(context, requests)) ??
      (await callExchange(context, requests, waits))
    )
  } catch (error) {
    if (!isLockTimeout(error)) throw error
    // The write `retry` inserts the row of its unique key, and an insert waits for a lock even in a call that skips locked rows.
    const mayInsertKeys =
      !context.skipsNewKeys &&
      requests.some(({ exchange }) => exchange.writes.some(({ move }) => move?.to === 'retry'))
    if (waits || mayInsertKeys)
      return exchangeBatch({ ...context, skipsNewKeys: true }, requests, false)
    // Promoting a debounced job can meet a gap lock, which a user's transaction holds after it has added a job with that key.
    if (!requests.some(({ exchange }) => exchange.tends)) throw error
    const withoutMaintenance = requests.map((request) => ({
      ...request,
      exchange: { ...request.exchange, tends: false },
    }))
    const results = await callExchange(context, withoutMaintenance, false)
    return results.map((result, index) =>
      requests[index]?.exchange.tends ? { ...result, nextInMs: maintenanceRetryMs } : result,
    )
  }
}

/** @returns `undefined` if the batch needs another procedure. Nothing has changed then. */
async function callAppend(
  { statements }: ExchangeContext,
  requests: readonly ScopedExchange[],
): Promise<readonly BatchExchangeResult[] | undefined> {
  const values = encodeAppend(requests)
  if (values === undefined) return undefined
  const [row] = await callProcedure(statements, 'holdfast_job_append_single', values)
  if (row?.its_status === null) return undefined
  // Without a row, the job is as the worker expects it.
  const status = row?.its_status ?? 'running'
  const entries = row?.its_entries ?? Number(requests[0]?.exchange.writes[0]?.knownLength) + 1
  const written = parseWriteResult(`applied running ${status} ${entries}`)
  return [{ written: [written], taken: [], unreported: [] }]
}

/** @returns `undefined` if the batch needs the general procedure. Nothing has changed then. */
async function callSingle(
  { statements, bytes }: ExchangeContext,
  requests: readonly ScopedExchange[],
): Promise<readonly BatchExchangeResult[] | undefined> {
  const values = encodeSingle(requests, bytes)
  if (values === undefined) return undefined
  const [call, ...rows] = await callProcedure(statements, 'holdfast_job_exchange_single', values)
  if (call === undefined) return undefined
  const { exchange } = requests[0] as ScopedExchange
  const [isTruncated, pauseMs, ...seqs] = JSON.parse(String(call.take)) as number[]
  const jobs = new Map(rows.map((row) => [Number(row.seq), toStoredJob(row)]))
  const result = {
    written: exchange.writes.map(() => parseWriteResult(String(call.written))),
    ...collectJobs(exchange, seqs, jobs),
    ...(isTruncated === 1 && { isTruncated: true }),
  }
  return [withPause(result, pauseMs || undefined)]
}

const compare = (a: string, b: string): number => Number(a > b) - Number(a < b)

/**
 * The general procedure. A call that waits for locks takes them in the order of names and ids, so that two calls cannot deadlock.
 * `index` and `place` remember the caller's order of requests and writes, in which the results are returned.
 */
async function callExchange(
  context: ExchangeContext,
  unsorted: readonly ScopedExchange[],
  waits: boolean,
): Promise<readonly BatchExchangeResult[]> {
  const { statements, clock, sweep, bytes } = context
  const requests = unsorted.map(({ scope, exchange }, index) => {
    const writes = exchange.writes.map((write, place) => ({ write, place }))
    if (waits) writes.sort((a, b) => compare(a.write.id, b.write.id))
    return { scope, exchange, index, writes }
  })
  if (waits) requests.sort((a, b) => compare(a.scope, b.scope))

  const maintains = unsorted.some(({ exchange }) => exchange.tends)
  const sweeps = maintains && sweep.dueAtMs <= clock.monotonicMs()
  if (sweeps) sweep.dueAtMs = clock.monotonicMs() + sweepEveryMs
  const plainWrites = findPlainWrites(unsorted, waits)
  const encodedWrites = encodeWrites(context, requests, plainWrites)
  const rows = await callProcedure(statements, 'holdfast_job_exchange_batch', [
    toJsonOrNull(encodedWrites),
    encodedWrites.length,
    encodedWrites.filter(({ plain }) => plain).length,
    JSON.stringify(requests.map(encodeRequest)),
    toJsonOrNull(requests.flatMap(encodeGroupCounts)),
    Number(waits),
    Number(maintains),
    Number(sweeps),
    bytes,
  ])

  // The first row describes the call. Each other row is a job, or belongs to the group counts of one request.
  const [call = {}] = rows
  if (Number(call.has_more_orphans) === 1) sweep.dueAtMs = Number.NEGATIVE_INFINITY
  const nowMs = Number(call.t)
  const outcomes = orderOutcomes(call).values()
  const summaries = JSON.parse(`[${call.results}]`) as Summary[]
  const jobs = new Map<number, StoredJob>()
  const countRows = requests.map((): Rows[number][] => [])
  for (const row of rows) {
    if (row.part === 'job') jobs.set(Number(row.seq), toStoredJob(row))
    else if (row.part !== 'call') countRows[Number(row.request)]?.push(row)
  }

  const results: BatchExchangeResult[] = []
  for (const [position, { exchange, index, writes }] of requests.entries()) {
    const written: (WriteResult | Locked)[] = []
    for (const { place } of writes) written[place] = parseWriteResult(outcomes.next().value)
    const [dueMs, hasMoreDue, isTruncated, pauseMs, ...seqs] = summaries[position] as Summary
    const result = {
      written,
      ...collectJobs(exchange, seqs, jobs),
      nextInMs: dueMs >= neverMs ? undefined : Math.max(0, dueMs - nowMs),
      ...(hasMoreDue === 1 && { hasMoreDue: true }),
      ...(isTruncated === 1 && { isTruncated: true }),
      surveyed: parseGroupCounts(countRows[position] ?? [], nowMs),
    }
    // A timed pause concerns only a request that wanted jobs.
    const isHeldUp = pauseMs > 0 && (exchange.take ?? exchange.survey) !== undefined
    results[index] = withPause(result, isHeldUp ? pauseMs : undefined)
  }
  return results
}

/** What the procedure reports for one request. `seqs` are the jobs that it has leased, or that must be reported to a parent. */
type Summary = [
  dueMs: number,
  hasMoreDue: number,
  isTruncated: number,
  pauseMs: number,
  ...seqs: number[],
]

/**
 * The outcomes of all writes, in the order in which they were sent. They come in two lists, since some writes are applied
 * together and the others one by one. Each outcome begins with the number of its write, which counts from 1.
 */
function orderOutcomes({ applied, written }: Rows[number]): readonly string[] {
  const bySets = JSON.parse(String(applied)) as readonly string[]
  const oneByOne = String(written).split(';').slice(0, -1)
  const outcomes: string[] = []
  for (const text of [...bySets, ...oneByOne])
    outcomes[Number.parseInt(text, 10) - 1] = text.slice(text.indexOf(' ') + 1)
  return outcomes
}

const toJsonOrNull = (list: readonly object[]): string | null =>
  list.length > 0 ? JSON.stringify(list) : null

function parseWriteResult(text = ''): WriteResult | Locked {
  const [outcome, state, status, entries] = text.split(' ')
  if (outcome === 'absent' || outcome === 'locked') return { outcome }
  return { outcome, state, status, entries: Number(entries) } as WriteResult
}

/** The rows were read after the commit, so a job may have been cancelled or deleted since. */
function collectJobs(
  { take }: Exchange,
  seqs: readonly number[],
  jobs: ReadonlyMap<number, StoredJob>,
): Pick<BatchExchangeResult, 'taken' | 'unreported'> {
  const selected = seqs.flatMap((seq) => {
    const job = jobs.get(Math.abs(seq))
    if (job === undefined) return []
    // A negated `seq` marks a job whose row does not count this attempt.
    return seq < 0 ? { ...job, attempt: job.attempt + 1 } : job
  })
  return {
    taken: interleaveGroups(
      selected.filter(({ lease }) => take !== undefined && lease === take.lease),
    ),
    unreported: selected.filter(({ state }) => state === 'reporting'),
  }
}

/** The first job of every group, then the second of every group, and so on. */
function interleaveGroups(jobs: readonly StoredJob[]): readonly StoredJob[] {
  const groups = new Set(jobs.map(({ group }) => group))
  if (groups.size <= 1) return jobs
  const nextRank = new Map([...groups].map((group, rank) => [group, rank]))
  const ranked = jobs.map((job) => {
    const rank = nextRank.get(job.group) ?? 0
    nextRank.set(job.group, rank + groups.size)
    return { job, place: rank }
  })
  return ranked.sort((a, b) => a.place - b.place).map(({ job }) => job)
}

/** A paused name has no row for the part `gate`, which holds the limiter state. */
function parseGroupCounts(rows: Rows, nowMs: number): SurveyResult | undefined {
  const parts = (partName: string): Rows => rows.filter(({ part }) => part === partName)
  const [name] = parts('gate')
  if (name === undefined) return undefined
  const running = new Map(parts('running').map((row) => [row.grp, Number(row.running)]))
  return {
    gate: Number(name.gate),
    nowMs,
    running: [...running.values()].reduce((sum, count) => sum + count, 0),
    rate: optionalText(name.rate),
    groups: parts('group').map((row) => ({
      group: String(row.grp),
      waiting: Number(row.waiting),
      running: running.get(row.grp) ?? 0,
      rate: optionalText(row.rate),
    })),
  }
}
