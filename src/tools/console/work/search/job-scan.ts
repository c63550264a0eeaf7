/**
 * One page of jobs or runs, of one status or of all, newest first. The store applies status, time and tags through its
 * indexes. The other filters have none, so this reads row by row, within a budget of time and bytes.
 *
 * The store lists one status at a time, so this is a k-way merge with a cursor for each status. Every row newer than
 * `position` has been examined, in all statuses, so that one position is the cursor of the next page.
 */

import type { JobPosition } from '../../../../core/ports/jobs/job-store.ts'
import {
  neverMs,
  type StoredJob,
  type StoredStatus,
} from '../../../../core/ports/jobs/stored-job.ts'
import { textMatcher } from '../../../../core/runtime/text/text-match.ts'
import {
  comparePositions,
  parseListCursor,
  toCursor,
} from '../../../../features/jobs/core/listing.ts'
import { requireTagSupport } from '../../../../features/jobs/core/options.ts'
import { jobLengths } from '../../../../features/jobs/core/store/page-size.ts'
import { workStatuses } from '../jobs/actions.ts'
import { type ReadContext, readEntry, toEntry, unreadableText } from '../jobs/stored-entry.ts'
import type { WorkEntry, WorkPage, WorkQuery, WorkValue } from '../types.ts'
import { toSearchText } from './input-text.ts'
import { anyStatus } from './report.ts'
import { createMatcher } from './search.ts'

/** The store returns each row with its input and result, which can have a megabyte each, and cannot cut a read short. */
const readLimits = { firstRows: 8, rowsMax: 64, lengthMax: 4_000_000 }
const requestMax = { rows: 20_000, length: 12_000_000 }
const previewLength = 160
const searchedLengthMax = 4_000_000

/** The rows of one status that were read and not yet used, and where the next read begins. */
interface StatusCursor {
  readonly status: StoredStatus
  jobs: StoredJob[]
  after: JobPosition | undefined
  rows: number
  hasMore: boolean
}

export async function scanJobs(
  context: ReadContext,
  query: WorkQuery,
  isLate: () => boolean,
  isIncluded?: (job: StoredJob) => boolean,
): Promise<WorkPage> {
  const { store, kind, name } = context
  const { fromMs = 0, toMs = neverMs, tags, limit } = query
  requireTagSupport(store, name, tags)
  const range = { fromMs: Math.min(fromMs, neverMs), toMs: Math.min(toMs, neverMs), tags }
  const start = query.after === undefined ? undefined : parseListCursor(query.after)
  const statuses = workStatuses[kind]
    .map(({ status }) => status as StoredStatus)
    .filter((status) => query.status === anyStatus || query.status === status)
  const rows = Math.ceil(readLimits.firstRows / statuses.length)
  const cursors = statuses.map(
    (status): StatusCursor => ({ status, jobs: [], after: start, rows, hasMore: true }),
  )
  const select = createSelector(context, query)
  const entries: WorkEntry[] = []
  let position = start
  let read = 0
  let unsearched = 0
  let length = 0

  async function fill(cursor: StatusCursor): Promise<void> {
    const { status, after, rows } = cursor
    const page = { ...range, status, after, isNewestFirst: true, limit: rows }
    const { jobs, next } = await store.list(name, page)
    const lengths = jobLengths(jobs)
    for (const jobLength of lengths) length += jobLength
    // Reads begin small and grow, as far as rows like the largest so far fit in one read.
    const fitting = Math.ceil(readLimits.lengthMax / Math.max(1, ...lengths))
    cursor.rows = Math.min(readLimits.rowsMax, 8 * rows, fitting)
    cursor.jobs = [...jobs]
    cursor.after = next
    cursor.hasMore = next !== undefined
  }

  for (;;) {
    const cursor = pickNewest(cursors)
    const job = cursor?.jobs.shift()
    // Every status has been read up to here, including one whose read returned nothing.
    if (job === undefined) position = cursor?.after
    const isOverBudget =
      job === undefined && (length >= requestMax.length || read >= requestMax.rows)
    // A page that has not advanced would make its caller ask forever.
    const hasAdvanced = position !== start
    const isDone = hasAdvanced && (entries.length >= limit || isOverBudget || isLate())
    if (cursor === undefined || isDone) {
      const progress = { read, unsearched, reachedMs: position?.changedAtMs }
      return { entries, next: position && toCursor(position), progress }
    }
    if (job === undefined) {
      await fill(cursor)
      continue
    }
    const selected = isIncluded?.(job) === false ? undefined : await select(job)
    if (selected === 'unsearched') unsearched += 1
    else if (selected !== undefined) entries.push(selected)
    read += 1
    position = job
  }
}

/** Picks the cursor that may hold the newest remaining row. An unread cursor comes first. */
function pickNewest(cursors: readonly StatusCursor[]): StatusCursor | undefined {
  let best: { readonly cursor: StatusCursor; readonly at: JobPosition } | undefined
  for (const cursor of cursors) {
    if (cursor.jobs.length === 0 && !cursor.hasMore) continue
    const at = cursor.jobs[0] ?? cursor.after
    if (at === undefined) return cursor
    const order = best === undefined ? 1 : comparePositions(at, best.at)
    // `after` is excluded, so a row at that very position is newer.
    if (order > 0 || (order === 0 && cursor.jobs.length > 0)) best = { cursor, at }
  }
  return best?.cursor
}

/** Applies the filters that have no index. `unsearched` is a row whose input cannot be read, or is too long to rule out. */
function createSelector(context: ReadContext, query: WorkQuery) {
  const { group, input, text, error, tally, hasPreviews } = query
  const isWanted = createMatcher(query)
  const contains = input === undefined ? undefined : textMatcher(input)
  const needsErrors = tally !== 'count' || (text ?? error) !== undefined

  function search(job: StoredJob): boolean | 'unsearched' {
    if (contains === undefined) return true
    try {
      const { text, isTruncated } = toSearchText(context.values.decodeInput(job), searchedLengthMax)
      return contains(text) || (isTruncated && 'unsearched')
    } catch {
      return 'unsearched' // The list shows their number, and the job's page shows the error.
    }
  }

  return async (job: StoredJob): Promise<WorkEntry | 'unsearched' | undefined> => {
    const match = (group === undefined || job.group === group) && search(job)
    if (match === false) return undefined
    const entry = needsErrors ? await readEntry(context, job) : toEntry(context, job)
    if (!isWanted(entry)) return undefined
    if (match === 'unsearched') return match
    return hasPreviews ? { ...entry, preview: toPreview(context, job) } : entry
  }
}

function toPreview({ values }: ReadContext, job: StoredJob): WorkValue | undefined {
  try {
    const input = values.decodeInput(job)
    if (input === undefined) return undefined
    const { text, isTruncated } = toSearchText(input, previewLength)
    return { json: text.toWellFormed() + (isTruncated ? '…' : '') }
  } catch (error) {
    return { hidden: unreadableText(error) }
  }
}
