/**
 * Encodes the JSON arguments of the SQL functions for jobs, and parses their results.
 */
import {
  type JobWrite,
  type SurveyResult,
  type Take,
  takeLengthMax,
  type WriteResult,
} from '../../../ports/jobs/job-exchange.ts'
import type {
  AddResult,
  BatchExchangeResult,
  Locked,
  NamedExchange,
  NamedJob,
} from '../../../ports/jobs/job-store.ts'
import { neverMs, type StoredJob, type StoredStatus } from '../../../ports/jobs/stored-job.ts'
import { storedJobOf, tagsOf } from '../../shared/jobs/job-rows.ts'
import { keepsLaterEntries, repeatKeyOf, stateListFor } from '../../shared/jobs/write-rules.ts'
import type { PostgresArgument } from '../client.ts'
import type { BeginScan } from '../positions/scan-positions.ts'

export type ScopeOf = (name: string) => string

export function jobsArgument(
  scopeOf: ScopeOf,
  jobs: readonly NamedJob[],
  isInTransaction = false,
): string {
  return JSON.stringify(
    jobs.map(({ name, job }) => ({
      scope: scopeOf(name),
      id: job.id,
      input: job.input,
      meta: job.meta,
      grp: job.group,
      priority: job.priority,
      delay: job.delayMs,
      at: job.dueAtMs,
      child: job.hasParent,
      unique_key: job.unique?.key,
      until: job.unique?.until,
      holds: job.unique && isInTransaction && job.unique.until === 'started',
      debounce: job.debounce?.key,
      latest: job.debounce?.delayMaxMs,
      value: job.entry?.value,
      name: job.entry?.key,
      tags: job.tags && JSON.stringify(job.tags),
    })),
  )
}

export function addResultsOf(jobs: readonly NamedJob[], text: unknown): (AddResult | Locked)[] {
  const results: (AddResult | Locked)[] = Array(jobs.length).fill({ outcome: 'added' })
  const others: [place: number, id: string | null | undefined, input: string, meta: string][] =
    JSON.parse(String(text))
  for (const [place, id, input, meta] of others) {
    if (id === undefined) results[place - 1] = { outcome: 'locked' }
    else if (id === null) results[place - 1] = { outcome: 'exists', input, meta }
    else results[place - 1] = { outcome: jobs[place - 1]?.job.unique ? 'joined' : 'debounced', id }
  }
  return results
}

type Route = 'probe' | 'bulk' | 'single' | 'extended'

/**
 * Chooses the path that a write takes through `holdfast_job_write_batch`.
 * @param hasOtherWrites whether the same call has other writes for this job.
 */
function routeOf(write: JobWrite, isOneOfSeveral: boolean): Route {
  const { lease, from, clears, status, move } = write
  if (write.output?.length || write.tags || keepsLaterEntries(write) || move?.to === 'reschedule')
    return 'extended'
  if (
    isOneOfSeveral ||
    lease === undefined ||
    from ||
    clears ||
    status ||
    repeatKeyOf(write) !== undefined
  )
    return 'single'
  if (move?.to === 'renew') return move.isProbe ? 'probe' : 'bulk'
  return move === undefined || move.to === 'end' ? 'bulk' : 'single'
}

function writeRow(scope: string, write: JobWrite, route: Route): object {
  const { id, lease, receipt, seen, clears, entries, progress, attempt, move } = write
  const end = move?.to === 'end' ? move : undefined
  const changes = move?.to === 'reschedule' ? move : undefined
  return {
    route,
    scope,
    id,
    lease,
    receipt,
    seen,
    clears,
    progress,
    attempt,
    pin: write.status,
    statuses: write.from?.join(),
    // On the other routes the lease implies the state.
    states: route === 'single' || route === 'extended' ? stateListFor(write) : undefined,
    key: repeatKeyOf(write),
    entries: entries?.length ? entries.map(({ value, key }) => [value, key]) : undefined,
    move: move?.to,
    ms: move && 'inMs' in move ? move.inMs : undefined,
    requeue: (move?.to === 'release' && move.requeue) || undefined,
    at: changes?.atMs,
    priority: changes?.priority,
    input: changes?.input,
    meta: changes?.meta,
    ending: end?.status,
    result: end?.result,
    keeps: keepsLaterEntries(write) || undefined,
    output: write.output?.length ? write.output : undefined,
    tags: write.tags && JSON.stringify(write.tags),
  }
}

function takeRow(scope: string, take: Take): object {
  const { lease, ttlMs: ttl, pins, countedAttemptsMax: counted } = take
  if ('limit' in take)
    return { scope, lease, ttl, pins, counted, most: take.limit, after: take.after }
  const { gate, rate, rateMs, shares } = take
  const rates = shares.flatMap((share) =>
    share.rate === undefined ? [] : [[share.group, share.rate]],
  )
  return {
    ...{ scope, lease, ttl, pins, counted, gate, rate, rateMs },
    groups: shares.map(({ group }) => group),
    counts: shares.map(({ count }) => count),
    rates: rates.length === 0 ? undefined : rates,
  }
}

type Row = Readonly<Record<string, unknown>>
type LeasedRow = [
  take: number,
  id: string,
  status: StoredStatus,
  input: string,
  meta: string,
  group: string,
  priority: number,
  attempt: number,
  entries: number,
  progress: string | null,
  createdAtMs: number,
  startedAtMs: number,
  changedAtMs: number,
  dueAtMs: number,
  totalLength: number,
  readyAtMs: number,
  tags: string | null,
  receipt: string | null,
]
type StoredSurvey = Pick<SurveyResult, 'gate' | 'nowMs' | 'running'> & {
  readonly rate: string | null
  readonly groups: [group: string, waiting: number, running: number, rate: string | null][]
}
type Response = [
  nowMs: number,
  written:
    | [place: number, outcome: string, state: string, status: string, entries: number][]
    | null,
  maintained: [nextMs: number | null, unreported: Row[] | null, hasMoreDue: boolean][] | null,
  leased: LeasedRow[] | null,
  surveyed: (StoredSurvey | 'undeclared' | null)[] | null,
  positions: Row | null,
]

export interface PostgresExchangeResult extends BatchExchangeResult {
  written: (WriteResult | Locked)[]
  taken: StoredJob[]
  unreported: StoredJob[]
  nextInMs: number | undefined
  hasMoreDue: boolean
  isTruncated: boolean
  surveyed: SurveyResult | undefined
  /** The name's row in `holdfast_job_name` is missing, so the result has no group counts. */
  isUndeclared: boolean
  /** A take without limits filled all free slots, and its last job had waited for at least `backlogMs`. */
  hasBacklog: boolean
}

interface Part {
  readonly scope: string
  readonly exchange: NamedExchange['exchange']
  readonly result: PostgresExchangeResult
}

export interface ExchangeCall {
  readonly values: readonly PostgresArgument[]
  resultsOf(text: unknown): readonly PostgresExchangeResult[]
}

const backlogMs = 50

const compare = (one: string, other: string): number => (one < other ? -1 : Number(one > other))
const jsonOf = (rows: readonly object[]): string | null =>
  rows.length === 0 ? null : JSON.stringify(rows)

export function exchangeCall(
  scopeOf: ScopeOf,
  requests: readonly NamedExchange[],
  waitsForLocks: boolean,
  beginScan: BeginScan,
): ExchangeCall {
  const parts = requests.map(
    ({ name, exchange }): Part => ({
      scope: scopeOf(name),
      exchange,
      result: emptyResult(exchange.writes.length),
    }),
  )
  // All calls lock rows in this order. The sort is stable, so the writes of one job stay in order.
  const writes: { readonly part: Part; readonly write: JobWrite; readonly index: number }[] = []
  for (const part of parts)
    for (const [index, write] of part.exchange.writes.entries()) writes.push({ part, write, index })
  writes.sort((a, b) => compare(a.part.scope, b.part.scope) || compare(a.write.id, b.write.id))
  const routes = new Set<Route>()
  const isRepeat = (at: number): boolean =>
    at > 0 &&
    at < writes.length &&
    writes[at]?.part === writes[at - 1]?.part &&
    writes[at]?.write.id === writes[at - 1]?.write.id
  const writeRows = writes.map(({ part, write }, at) => {
    const route = routeOf(write, isRepeat(at) || isRepeat(at + 1))
    routes.add(route)
    return writeRow(part.scope, write, route)
  })
  const maintained = parts.filter(({ exchange }) => exchange.tends)
  const taking = parts.filter(({ exchange }) => exchange.take !== undefined)
  const surveying = parts.filter(({ exchange }) => exchange.survey !== undefined)
  const scanning = parts.filter(
    ({ exchange }) => exchange.tends || exchange.take || exchange.survey,
  )
  const scan = scanning.length === 0 ? undefined : beginScan()
  const scans = scan && scanning.map(({ scope }) => [scope, scan.argumentFor(scope)])
  return {
    values: [
      ...[jsonOf(writeRows), writes.length, [...routes].join(), waitsForLocks],
      maintained.length === 0 ? null : maintained.map(({ scope }) => scope),
      jsonOf(taking.map(({ scope, exchange }) => takeRow(scope, exchange.take as Take))),
      taking.some(({ exchange }) => 'gate' in (exchange.take as Take)),
      jsonOf(surveying.map(({ scope, exchange }) => ({ scope, ...exchange.survey }))),
      scans ? JSON.stringify(Object.fromEntries(scans)) : null,
    ],
    resultsOf(text) {
      const [nowMs, written, due, leased, surveys, positions]: Response = JSON.parse(String(text))
      for (const scope in positions) scan?.remember(scope, positions[scope])
      for (const [place, outcome, state, status, entries] of written ?? []) {
        const { part, index } = writes[place - 1] as (typeof writes)[number]
        const isBare = outcome === 'absent' || outcome === 'locked'
        part.result.written[index] = (
          isBare ? { outcome } : { outcome, state, status, entries }
        ) as WriteResult
      }
      for (const [at, [nextMs, unreported, hasMoreDue]] of due?.entries() ?? []) {
        const { result } = maintained[at] as Part
        if (nextMs !== null && nextMs < neverMs) result.nextInMs = Math.max(0, nextMs - nowMs)
        if (unreported !== null) result.unreported = unreported.map(storedJobOf)
        result.hasMoreDue = hasMoreDue
      }
      for (const row of leased ?? []) {
        const { result, exchange } = taking[row[0] - 1] as Part
        const take = exchange.take as Take
        const count = result.taken.push(leasedJobOf(row, take.lease))
        result.hasBacklog = 'limit' in take && count === take.limit && nowMs - row[15] >= backlogMs
      }
      if ((leased?.at(-1)?.[14] ?? 0) >= takeLengthMax)
        for (const { result } of taking) result.isTruncated = true
      for (const [at, survey] of surveys?.entries() ?? []) {
        const { result } = surveying[at] as Part
        if (survey === 'undeclared') result.isUndeclared = true
        else if (survey !== null) result.surveyed = surveyOf(survey)
      }
      return parts.map(({ result }) => result)
    },
  }
}

const emptyResult = (writes: number): PostgresExchangeResult => ({
  written: Array(writes),
  taken: [],
  unreported: [],
  nextInMs: undefined,
  hasMoreDue: false,
  isTruncated: false,
  surveyed: undefined,
  isUndeclared: false,
  hasBacklog: false,
})

function leasedJobOf(row: LeasedRow, lease: string): StoredJob {
  const [, id, status, input, meta, group, priority, attempt, entries, progress] = row
  return {
    id,
    state: 'running',
    status,
    input,
    meta,
    group,
    priority,
    attempt,
    lease,
    entries,
    progress: progress ?? undefined,
    result: undefined,
    createdAtMs: row[10],
    startedAtMs: row[11],
    changedAtMs: row[12],
    dueAtMs: row[13],
    readyAtMs: row[15],
    tags: tagsOf(row[16]),
    receipt: row[17] ?? undefined,
  }
}

function surveyOf({ rate, groups, ...whole }: StoredSurvey): SurveyResult {
  return {
    ...whole,
    rate: rate ?? undefined,
    groups: groups.map(([group, waiting, running, own]) => ({
      group,
      waiting,
      running,
      rate: own ?? undefined,
    })),
  }
}
