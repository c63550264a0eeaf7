/**
 * Encodes the JSON arguments of the SQL functions for jobs, and parses their results.
 */

import {
  type JobWrite,
  type SurveyResult,
  type Take,
  takeLengthMax,
  type WriteResult,
} from '../../../core/ports/jobs/job-exchange.ts'
import type {
  AddResult,
  BatchExchangeResult,
  Locked,
  NamedExchange,
  NamedJob,
} from '../../../core/ports/jobs/job-store.ts'
import { neverMs, type StoredJob, type StoredStatus } from '../../../core/ports/jobs/stored-job.ts'
import { toStoredJob } from '../../shared/jobs/job-rows.ts'
import {
  allowedStateList,
  keepsLaterEntries,
  repeatKeyOf,
  successorOf,
} from '../../shared/jobs/write-rules.ts'
import type { PostgresArgument } from '../client.ts'
import type { BeginScan } from '../positions/scan-positions.ts'

export type ScopeOf = (name: string) => string

export function encodeJobs(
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

export function parseAddResults(jobs: readonly NamedJob[], text: unknown): (AddResult | Locked)[] {
  const results: (AddResult | Locked)[] = Array(jobs.length).fill({ outcome: 'added' })
  const notAdded: [place: number, id: string | null | undefined, input: string, meta: string][] =
    JSON.parse(String(text))
  for (const [position, id, input, meta] of notAdded) {
    if (id === undefined) results[position - 1] = { outcome: 'locked' }
    else if (id === null) results[position - 1] = { outcome: 'exists', input, meta }
    else
      results[position - 1] = {
        outcome: jobs[position - 1]?.job.unique ? 'joined' : 'debounced',
        id,
      }
  }
  return results
}

type WriteRoute = 'probe' | 'bulk' | 'single' | 'extended' | 'revive'

/**
 * Chooses the path that a write takes through `holdfast_job_write_batch`.
 * @param hasOtherWrites whether the same call has other writes for this job.
 */
function chooseRoute(write: JobWrite, hasOtherWrites: boolean): WriteRoute {
  const { lease, from, clears, status, move } = write
  if (successorOf(move) || (move?.to === 'retry' && move.unique)) return 'revive'
  if (write.output?.length || write.tags || keepsLaterEntries(write) || move?.to === 'reschedule')
    return 'extended'
  if (
    hasOtherWrites ||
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

function encodeWrite(scope: string, write: JobWrite, route: WriteRoute): object {
  const { id, lease, receipt, seen, clears, entries, progress, attempt, move } = write
  const end = move?.to === 'end' ? move : undefined
  const changes = move?.to === 'reschedule' ? move : undefined
  const successor = successorOf(move)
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
    // On these routes the lease implies the state.
    states: route === 'probe' || route === 'bulk' ? undefined : allowedStateList(write),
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
    unique_key: move?.to === 'retry' ? move.unique?.key : undefined,
    successor: successor && { ...successor, tags: JSON.stringify(successor.tags) },
  }
}

function encodeTake(scope: string, take: Take): object {
  const { lease, ttlMs: ttl, pins: overridesStatus, countedAttemptsMax: counted } = take
  if ('limit' in take)
    return {
      scope,
      lease,
      ttl,
      pins: overridesStatus,
      counted,
      most: take.limit,
      after: take.after,
    }
  const { gate: limiterVersion, rate, rateMs, shares } = take
  const rates = shares.flatMap((share) =>
    share.rate === undefined ? [] : [[share.group, share.rate]],
  )
  return {
    scope,
    lease,
    ttl,
    pins: overridesStatus,
    counted,
    gate: limiterVersion,
    rate,
    rateMs,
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
type GroupCountsRow = Pick<SurveyResult, 'gate' | 'nowMs' | 'running'> & {
  readonly rate: string | null
  readonly groups: [group: string, waiting: number, running: number, rate: string | null][]
}
type ExchangeResponse = [
  nowMs: number,
  written:
    | [place: number, outcome: string, state: string, status: string, entries: number][]
    | null,
  maintained: [nextMs: number | null, unreported: Row[] | null, hasMoreDue: boolean][] | null,
  leased: LeasedRow[] | null,
  surveyed: (GroupCountsRow | 'undeclared' | null)[] | null,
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

interface BatchItem {
  readonly scope: string
  readonly exchange: NamedExchange['exchange']
  readonly result: PostgresExchangeResult
}

export interface ExchangeCall {
  readonly values: readonly PostgresArgument[]
  parseResults(text: unknown): readonly PostgresExchangeResult[]
}

const backlogMs = 50

const compare = (a: string, b: string): number => (a < b ? -1 : Number(a > b))
const toJsonOrNull = (rows: readonly object[]): string | null =>
  rows.length === 0 ? null : JSON.stringify(rows)

export function buildExchangeCall(
  scopeOf: ScopeOf,
  requests: readonly NamedExchange[],
  waitsForLocks: boolean,
  beginScan: BeginScan,
): ExchangeCall {
  const items = requests.map(
    ({ name, exchange }): BatchItem => ({
      scope: scopeOf(name),
      exchange,
      result: emptyResult(exchange.writes.length),
    }),
  )
  // All calls lock rows in this order. The sort is stable, so the writes of one job stay in order.
  const writes: { readonly item: BatchItem; readonly write: JobWrite; readonly index: number }[] =
    []
  for (const item of items)
    for (const [index, write] of item.exchange.writes.entries()) writes.push({ item, write, index })
  writes.sort((a, b) => compare(a.item.scope, b.item.scope) || compare(a.write.id, b.write.id))
  const routes = new Set<WriteRoute>()
  const isSameJobAsPrevious = (index: number): boolean =>
    index > 0 &&
    index < writes.length &&
    writes[index]?.item === writes[index - 1]?.item &&
    writes[index]?.write.id === writes[index - 1]?.write.id
  const writeRows = writes.map(({ item, write }, index) => {
    const route = chooseRoute(write, isSameJobAsPrevious(index) || isSameJobAsPrevious(index + 1))
    routes.add(route)
    return encodeWrite(item.scope, write, route)
  })
  const maintained = items.filter(({ exchange }) => exchange.tends)
  const taking = items.filter(({ exchange }) => exchange.take !== undefined)
  const counting = items.filter(({ exchange }) => exchange.survey !== undefined)
  const scanning = items.filter(
    ({ exchange }) => exchange.tends || exchange.take || exchange.survey,
  )
  const scan = scanning.length === 0 ? undefined : beginScan()
  const scans = scan && scanning.map(({ scope }) => [scope, scan.argumentFor(scope)])
  return {
    values: [
      toJsonOrNull(writeRows),
      writes.length,
      [...routes].join(),
      waitsForLocks,
      maintained.length === 0 ? null : maintained.map(({ scope }) => scope),
      toJsonOrNull(taking.map(({ scope, exchange }) => encodeTake(scope, exchange.take as Take))),
      taking.some(({ exchange }) => 'gate' in (exchange.take as Take)),
      toJsonOrNull(counting.map(({ scope, exchange }) => ({ scope, ...exchange.survey }))),
      scans ? JSON.stringify(Object.fromEntries(scans)) : null,
    ],
    parseResults(text) {
      const [nowMs, written, due, leased, countRows, positions]: ExchangeResponse = JSON.parse(
        String(text),
      )
      for (const scope in positions) scan?.remember(scope, positions[scope])
      for (const [position, outcome, state, status, entries] of written ?? []) {
        const { item, index } = writes[position - 1] as (typeof writes)[number]
        const hasOnlyOutcome = outcome === 'absent' || outcome === 'locked'
        item.result.written[index] = (
          hasOnlyOutcome ? { outcome } : { outcome, state, status, entries }
        ) as WriteResult
      }
      for (const [index, [nextMs, unreported, hasMoreDue]] of due?.entries() ?? []) {
        const { result } = maintained[index] as BatchItem
        if (nextMs !== null && nextMs < neverMs) result.nextInMs = Math.max(0, nextMs - nowMs)
        if (unreported !== null) result.unreported = unreported.map(toStoredJob)
        result.hasMoreDue = hasMoreDue
      }
      for (const row of leased ?? []) {
        const { result, exchange } = taking[row[0] - 1] as BatchItem
        const take = exchange.take as Take
        const count = result.taken.push(parseLeasedJob(row, take.lease))
        result.hasBacklog = 'limit' in take && count === take.limit && nowMs - row[15] >= backlogMs
      }
      if ((leased?.at(-1)?.[14] ?? 0) >= takeLengthMax)
        for (const { result } of taking) result.isTruncated = true
      for (const [index, groupCounts] of countRows?.entries() ?? []) {
        const { result } = counting[index] as BatchItem
        if (groupCounts === 'undeclared') result.isUndeclared = true
        else if (groupCounts !== null) result.surveyed = parseGroupCounts(groupCounts)
      }
      return items.map(({ result }) => result)
    },
  }
}

const emptyResult = (writeCount: number): PostgresExchangeResult => ({
  written: Array(writeCount),
  taken: [],
  unreported: [],
  nextInMs: undefined,
  hasMoreDue: false,
  isTruncated: false,
  surveyed: undefined,
  isUndeclared: false,
  hasBacklog: false,
})

function parseLeasedJob(row: LeasedRow, lease: string): StoredJob {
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
    tags: row[16] == null ? undefined : JSON.parse(row[16]),
    receipt: row[17] ?? undefined,
  }
}

function parseGroupCounts({ rate, groups, ...totals }: GroupCountsRow): SurveyResult {
  return {
    ...totals,
    rate: rate ?? undefined,
    groups: groups.map(([group, waiting, running, groupRate]) => ({
      group,
      waiting,
      running,
      rate: groupRate ?? undefined,
    })),
  }
}

/** @returns the parameters of `holdfast_job_append`, or `undefined` unless the requests consist of a single append. */
export function toAppendValues(
  scopeOf: ScopeOf,
  requests: readonly NamedExchange[],
): PostgresArgument[] | undefined {
  if (requests.length !== 1) return undefined
  const { name, exchange } = requests[0] as NamedExchange
  const [write, secondWrite] = exchange.writes
  if (!write || secondWrite || exchange.tends || exchange.take || exchange.survey) return undefined
  const { id, lease, receipt, attempt = null, entries, output, ...rest } = write
  const entry = entries?.length === 1 ? entries[0] : undefined
  if (!lease || !receipt || !entry || entry.key !== undefined || output?.length) return undefined
  if (Object.values(rest).some((value) => value !== undefined)) return undefined
  return [scopeOf(name) + id, lease, receipt, attempt, entry.value]
}

export function parseAppendResult(text: unknown): PostgresExchangeResult {
  const [status, entries]: [StoredStatus, number] = JSON.parse(String(text))
  const result = emptyResult(1)
  result.written[0] = { outcome: 'applied', state: 'running', status, entries }
  return result
}
