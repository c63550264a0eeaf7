/**
 * The collection of jobs for `holdfast move`, on a SQL engine.
 *
 * Jobs are read in the order of status, `changed` and id. That is an index on every engine, and close to the order of the rows, so
 * both sides touch few disk pages. A page has whole jobs, except that the entries and output of its last one may get pages of their own.
 */
import { LimitExceededError } from '../../../core/errors/errors.ts'
import type { JobKind } from '../../../core/ports/jobs/job-store.ts'
import type { Collection, TransferPage } from '../../../core/ports/transfer/collection.ts'
import type {
  EntryItem,
  JobItem,
  NameItem,
  OutputItem,
  StoredJobItem,
} from '../../../core/ports/transfer/job-items.ts'
import { optionalText, toStoredJob } from './job-rows.ts'

type Row = Readonly<Record<string, unknown>>
type PartItem = EntryItem | OutputItem
export type PartType = PartItem['type']
export type JobSortKey = readonly [status: string, changed: number, id: string]

/** A read stops after the row with which it reaches either limit. */
export const pageItemsMax = 1_000
export const pageBytesMax = 4_000_000

export interface JobTransferTables {
  names(): Promise<readonly string[]>
  /** @returns `kind`, `paused`, `paused_until`, and the lowest and highest `seq` of its jobs as `low` and `high`. */
  readName(name: string): Promise<Row | undefined>
  /**
   * The jobs after this sort key, including expired ones. A row has the columns of `JobRow`, `expired`, `outputs` (their
   * number), and the running totals `items` and `bytes`, which include entries and output.
   */
  readJobs(name: string, after: JobSortKey): Promise<readonly Row[]>
  /** All entries or all output of these jobs, each job's in order, with the columns of `PartRow`. */
  readParts(name: string, type: PartType, ids: readonly string[]): Promise<readonly Row[]>
  /** The entries or output of one job after a position, up to the limits of a page. */
  readPartsAfter(name: string, type: PartType, id: string, after: number): Promise<readonly Row[]>
  /** @returns the first of `sequenceMax + 1` values of `seq` that no other job gets, and that lie below those of later jobs. */
  writeName(name: string, item: NameItem): Promise<number>
  /** Skips the rows that exist, and the parts of a job that does not. */
  writeRows(name: string, rows: PageRows): Promise<void>
}

export interface PageRows {
  readonly jobs: readonly JobRow[]
  readonly entries: readonly PartRow[]
  readonly outputs: readonly PartRow[]
}

/** Values by column name. `tags` is a JSON object as text. */
export type JobRow = Readonly<Record<string, string | number | boolean | undefined>>

export interface PartRow {
  readonly id: string
  readonly position: number
  /** The key of an entry. */
  readonly name: string | undefined
  readonly value: string
}

interface Cursor {
  /** The `seq` that is sequence 0. */
  readonly low: number
  readonly job: JobSortKey
  /** Set while that job has entries or output left to read. */
  readonly parts?: {
    readonly type: PartType
    readonly position: number
    readonly expiresAtMs?: number | undefined
  }
}

const toPage = (items: readonly JobItem[], next: Cursor): TransferPage<JobItem> => ({
  items,
  next: JSON.stringify(next),
})
const isSet = (flag: unknown): boolean => Number(flag) === 1

export function jobCollection(tables: JobTransferTables): Collection<JobItem> {
  return {
    names: tables.names,
    read: (name, after) =>
      after === undefined ? readName(tables, name) : readAfter(tables, name, JSON.parse(after)),
    async write(name, items, state) {
      const first = items[0]
      const base = first?.type === 'name' ? String(await tables.writeName(name, first)) : state
      const rows = toPageRows(items, Number(base))
      if (Object.values(rows).some((list) => list.length > 0)) await tables.writeRows(name, rows)
      return base
    },
  }
}

async function readName(tables: JobTransferTables, name: string): Promise<TransferPage<JobItem>> {
  const row = await tables.readName(name)
  if (row === undefined) return { items: [] }
  const low = Number(row.low ?? 0)
  const local = {
    sequenceMax: Number(row.high ?? 0) - low,
    ...(row.paused_until != null && { pausedUntilMs: Number(row.paused_until) }),
  }
  const kind = row.kind as JobKind
  return toPage([{ type: 'name', kind, isPaused: isSet(row.paused), local }], {
    low,
    job: ['', 0, ''],
  })
}

async function readJobs(
  tables: JobTransferTables,
  name: string,
  cursor: Cursor,
): Promise<TransferPage<JobItem>> {
  const rows = await tables.readJobs(name, cursor.job)
  const last = rows.at(-1)
  if (last === undefined) return { items: [] }
  // The last job has made the page too large. If it has entries or output, they are left to the following pages.
  const isFull = Number(last.items) >= pageItemsMax || Number(last.bytes) >= pageBytesMax
  const isSplit = isFull && Number(last.entries) + Number(last.outputs) > 0 && !isSet(last.expired)
  const live = rows.filter((row) => !isSet(row.expired))
  const whole = isSplit ? live.slice(0, -1) : live

  const items = new Map(
    live.map((row): [string, JobItem[]] => [String(row.id), [toJobItem(row, cursor.low)]]),
  )
  for (const [type, count] of [
    ['entry', 'entries'],
    ['output', 'outputs'],
  ] as const) {
    const ids = whole.filter((row) => Number(row[count]) > 0).map(({ id }) => String(id))
    for (const row of ids.length === 0 ? [] : await tables.readParts(name, type, ids)) {
      const jobItems = items.get(String(row.id))
      jobItems?.push(toPartItem(type, row, jobItems[0]?.expiresAtMs))
    }
  }
  const all = [...items.values()].flat()
  if (!isFull) return { items: all }
  const next: Cursor = {
    low: cursor.low,
    job: [String(last.status), Number(last.changed), String(last.id)],
  }
  if (!isSplit) return toPage(all, next)
  return toPage(all, {
    ...next,
    parts: { type: 'entry', position: 0, expiresAtMs: expiryOf(last) },
  })
}

/** Continues with the entries of the cursor's job, then with its output, and then with the next jobs. */
async function readAfter(
  tables: JobTransferTables,
  name: string,
  { parts, ...cursor }: Cursor,
): Promise<TransferPage<JobItem>> {
  if (parts === undefined) return readJobs(tables, name, cursor)
  const rows = await tables.readPartsAfter(name, parts.type, cursor.job[2], parts.position)
  const items = rows.map((row) => toPartItem(parts.type, row, parts.expiresAtMs))
  const position = items.at(-1)?.position
  if (position !== undefined) return toPage(items, { ...cursor, parts: { ...parts, position } })
  if (parts.type === 'output') return readJobs(tables, name, cursor)
  return readAfter(tables, name, { ...cursor, parts: { ...parts, type: 'output', position: 0 } })
}

const expiryOf = (job: Row): number | undefined =>
  job.state === 'ended' ? Number(job.due) : undefined

function toJobItem(row: Row, low: number): StoredJobItem {
  const { readyAtMs: _, ...job } = toStoredJob(row)
  const isDebounced = job.state === 'delayed' && row.debounce != null
  return {
    type: 'job',
    ...job,
    isPinned: isSet(row.pinned),
    hasParent: isSet(row.child),
    retainMs: job.state === 'reporting' ? Number(row.retain) : undefined,
    debounce: isDebounced
      ? { key: String(row.debounce), latestAtMs: Number(row.latest) }
      : undefined,
    uniqueKey: optionalText(row.unique_key),
    expiresAtMs: expiryOf(row),
    local: { sequence: Number(row.seq) - low },
  }
}

function toPartItem(type: PartType, row: Row, expiresAtMs: number | undefined): PartItem {
  const part = {
    id: String(row.id),
    position: Number(row.position),
    value: String(row.value),
    expiresAtMs,
  }
  return type === 'entry' ? { type, ...part, key: optionalText(row.name) } : { type, ...part }
}

function toPageRows(items: readonly JobItem[], base: number): PageRows {
  const rows = { jobs: [] as JobRow[], entries: [] as PartRow[], outputs: [] as PartRow[] }
  for (const item of items) {
    if (item.type === 'job') rows.jobs.push(toJobRow(item, base))
    else if (item.type !== 'name') {
      const { id, position, value } = item
      if (item.type === 'entry') rows.entries.push({ id, position, name: item.key, value })
      else rows.outputs.push({ id, position, name: undefined, value })
    }
  }
  return rows
}

function toJobRow(job: StoredJobItem, base: number): JobRow {
  const seq = base + job.local.sequence
  if (!Number.isSafeInteger(seq))
    throw new LimitExceededError(
      `the sequence number of a job would be ${seq}; expected a safe integer`,
    )
  return {
    seq,
    id: job.id,
    state: job.state,
    status: job.status,
    grp: job.group,
    priority: job.priority,
    attempt: job.attempt,
    lease: job.lease,
    receipt: job.receipt,
    entries: job.entries,
    pinned: job.isPinned,
    child: job.hasParent,
    retain: job.retainMs,
    unique_key: job.uniqueKey,
    debounce: job.debounce?.key,
    latest: job.debounce?.latestAtMs,
    created: job.createdAtMs,
    started: job.startedAtMs,
    changed: job.changedAtMs,
    due: job.dueAtMs,
    tags: job.tags && JSON.stringify(job.tags),
    meta: job.meta,
    progress: job.progress,
    result: job.result,
    input: job.input,
  }
}
