/**
 * One call of `holdfast_job_exchange_batch`, or of its shortcut `holdfast_job_append`: the arguments, and the result of each request.
 *
 * An exchange is a worker's round trip for one job name. It can apply writes, run maintenance (`tends`), lease jobs
 * (`take`) and count the jobs of each group (`survey`). The tuple types below mirror the JSON that
 * `../routines/jobs.sql` builds, so both must change together.
 */
import {
  type JobWrite,
  type SurveyResult,
  type Take,
  takeLengthMax,
  type WriteResult,
} from '../../../core/ports/jobs/job-exchange.ts'
import type {
  BatchExchangeResult,
  Locked,
  NamedExchange,
} from '../../../core/ports/jobs/job-store.ts'
import { neverMs, type StoredJob, type StoredStatus } from '../../../core/ports/jobs/stored-job.ts'
import { toStoredJob } from '../../shared/jobs/job-rows.ts'
import type { PostgresArgument } from '../client.ts'
import type { BeginScan } from '../positions/scan-positions.ts'
import { chooseRoute, encodeTake, encodeWrite, type ScopeOf, type WriteRoute } from './encoding.ts'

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
type WrittenRow = [
  position: number,
  outcome: string,
  state: string,
  status: string,
  entries: number,
]
type MaintainedRow = [nextMs: number | null, unreported: Row[] | null, hasMoreDue: boolean]
type SurveyedRow = GroupCountsRow | 'undeclared' | null
type ExchangeResponse = [
  nowMs: number,
  written: WrittenRow[] | null,
  maintained: MaintainedRow[] | null,
  leased: LeasedRow[] | null,
  surveyed: SurveyedRow[] | null,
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

interface BatchWrite {
  readonly item: BatchItem
  readonly write: JobWrite
  /** Its place among the writes of `item`. */
  readonly index: number
}

const backlogMs = 50
const totalLengthColumn = 14

const compare = (a: string, b: string): number => Number(a > b) - Number(a < b)
const toJsonOrNull = (rows: readonly object[]): string | null =>
  rows.length === 0 ? null : JSON.stringify(rows)
const isSameJob = (one: BatchWrite, other: BatchWrite | undefined): boolean =>
  one.item === other?.item && one.write.id === other.write.id

/** The function takes a list for each kind of work, and its response refers to their positions, which count from 1. */
export class ExchangeCall {
  readonly values: readonly PostgresArgument[]
  readonly #items: readonly BatchItem[]
  readonly #writes: BatchWrite[] = []
  readonly #maintained: readonly BatchItem[]
  readonly #taking: readonly BatchItem[]
  readonly #counting: readonly BatchItem[]
  readonly #scan: ReturnType<BeginScan> | undefined

  constructor(
    scopeOf: ScopeOf,
    requests: readonly NamedExchange[],
    waitsForLocks: boolean,
    beginScan: BeginScan,
  ) {
    const items = requests.map(({ name, exchange }) => ({
      scope: scopeOf(name),
      exchange,
      result: emptyResult(exchange.writes.length),
    }))
    this.#items = items
    this.#maintained = items.filter(({ exchange }) => exchange.tends)
    this.#taking = items.filter(({ exchange }) => exchange.take)
    this.#counting = items.filter(({ exchange }) => exchange.survey)

    for (const item of items) {
      for (const [index, write] of item.exchange.writes.entries())
        this.#writes.push({ item, write, index })
    }
    // All calls lock rows in this order. The sort is stable, so the writes of one job stay in order.
    this.#writes.sort(
      (a, b) => compare(a.item.scope, b.item.scope) || compare(a.write.id, b.write.id),
    )

    const scanning = items.filter(
      ({ exchange }) => exchange.tends || exchange.take || exchange.survey,
    )
    const scan = scanning.length > 0 ? beginScan() : undefined
    const scanStarts = scan && scanning.map(({ scope }) => [scope, scan.argumentFor(scope)])
    this.#scan = scan

    const takes = this.#taking.map(({ scope, exchange }) =>
      encodeTake(scope, exchange.take as Take),
    )
    this.values = [
      ...this.#encodeWrites(),
      waitsForLocks,
      this.#maintained.length > 0 ? this.#maintained.map(({ scope }) => scope) : null,
      toJsonOrNull(takes),
      takes.some((take) => 'gate' in take),
      toJsonOrNull(this.#counting.map(({ scope, exchange }) => ({ scope, ...exchange.survey }))),
      scanStarts ? JSON.stringify(Object.fromEntries(scanStarts)) : null,
    ]
  }

  parseResults(text: string): readonly PostgresExchangeResult[] {
    const [nowMs, written, maintained, leased, surveyed, positions]: ExchangeResponse =
      JSON.parse(text)
    for (const scope in positions) this.#scan?.remember(scope, positions[scope])
    this.#readWritten(written ?? [])
    this.#readMaintained(maintained ?? [], nowMs)
    this.#readLeased(leased ?? [], nowMs)
    this.#readSurveyed(surveyed ?? [])
    return this.#items.map(({ result }) => result)
  }

  #encodeWrites(): [writes: string | null, count: number, routes: string] {
    const routes = new Set<WriteRoute>()
    const rows = this.#writes.map((one, index, sorted) => {
      const hasOtherWrites = isSameJob(one, sorted[index - 1]) || isSameJob(one, sorted[index + 1])
      const route = chooseRoute(one.write, hasOtherWrites)
      routes.add(route)
      return encodeWrite(one.item.scope, one.write, route)
    })
    return [toJsonOrNull(rows), rows.length, [...routes].join()]
  }

  #readWritten(rows: readonly WrittenRow[]): void {
    for (const [position, outcome, state, status, entries] of rows) {
      const { item, index } = this.#writes[position - 1] as BatchWrite
      const hasOnlyOutcome = outcome === 'absent' || outcome === 'locked'
      const result = hasOnlyOutcome ? { outcome } : { outcome, state, status, entries }
      item.result.written[index] = result as WriteResult
    }
  }

  #readMaintained(rows: readonly MaintainedRow[], nowMs: number): void {
    for (const [index, [nextMs, unreported, hasMoreDue]] of rows.entries()) {
      const { result } = this.#maintained[index] as BatchItem
      if (nextMs !== null && nextMs < neverMs) result.nextInMs = Math.max(0, nextMs - nowMs)
      if (unreported !== null) result.unreported = unreported.map(toStoredJob)
      result.hasMoreDue = hasMoreDue
    }
  }

  #readLeased(rows: readonly LeasedRow[], nowMs: number): void {
    for (const row of rows) {
      const { result, exchange } = this.#taking[row[0] - 1] as BatchItem
      const take = exchange.take as Take
      const job = parseLeasedJob(row, take.lease)
      result.taken.push(job)
      const isFull = 'limit' in take && result.taken.length === take.limit
      result.hasBacklog = isFull && nowMs - job.readyAtMs >= backlogMs
    }
    // All takes of a call share one limit of length, so any of them may have been cut.
    const totalLength = rows.at(-1)?.[totalLengthColumn] ?? 0
    if (totalLength < takeLengthMax) return
    for (const { result } of this.#taking) result.isTruncated = true
  }

  #readSurveyed(rows: readonly SurveyedRow[]): void {
    for (const [index, row] of rows.entries()) {
      const { result } = this.#counting[index] as BatchItem
      if (row === 'undeclared') result.isUndeclared = true
      else if (row !== null) result.surveyed = parseGroupCounts(row)
    }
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

function parseLeasedJob(row: LeasedRow, lease: string): StoredJob & { readyAtMs: number } {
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

/** A store may use these fields to save work. Postgres has no use for them. */
const ignoredHints: ReadonlySet<string> = new Set<keyof JobWrite>(['knownLength', 'padding'])

/** @returns the parameters of `holdfast_job_append`, or `undefined` unless the requests consist of a single append. */
export function toAppendValues(
  scopeOf: ScopeOf,
  requests: readonly NamedExchange[],
): PostgresArgument[] | undefined {
  if (requests.length !== 1) return undefined
  const { name, exchange } = requests[0] as NamedExchange
  const [write, secondWrite] = exchange.writes
  if (!write || secondWrite) return undefined
  if (exchange.tends || exchange.take || exchange.survey) return undefined

  const { id, lease, receipt, attempt = null, entries = [], output, ...otherFields } = write
  if (!lease || !receipt || output?.length) return undefined
  const needsMore = Object.entries(otherFields).some(
    ([field, value]) => value !== undefined && !ignoredHints.has(field),
  )
  if (needsMore) return undefined
  const [entry, secondEntry] = entries
  if (!entry || secondEntry || entry.key !== undefined) return undefined
  return [scopeOf(name) + id, lease, receipt, attempt, entry.value]
}

export function parseAppendResult(text: unknown): PostgresExchangeResult {
  const [status, entries]: [StoredStatus, number] = JSON.parse(String(text))
  const result = emptyResult(1)
  result.written[0] = { outcome: 'applied', state: 'running', status, entries }
  return result
}
