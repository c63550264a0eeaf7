/**
 * One page of jobs or runs, of one status or of all, newest first. The store applies status, time and tags through its
 * indexes. The other filters have none, so this reads row by row, within a budget of time and bytes.
 */
import { comparePositions, parseListCursor, toCursor } from '../../../jobs/core/listing.ts'
import { requireTagSupport } from '../../../jobs/core/options.ts'
import { jobLengths } from '../../../jobs/core/store/page-size.ts'
import type { JobPosition } from '../../../ports/jobs/job-store.ts'
import { neverMs, type StoredJob, type StoredStatus } from '../../../ports/jobs/stored-job.ts'
import { textMatcher } from '../../../runtime/text/text-match.ts'
import type { WorkEntry, WorkPage, WorkQuery, WorkValue } from '../contract.ts'
import { statusesOf } from '../jobs/actions.ts'
import { entryOf, entryWithError, type Reading, unreadable } from '../jobs/stored-entry.ts'
import { anyStatus } from './contract.ts'
import { inputText } from './input-text.ts'
import { matching } from './search.ts'

/** The store returns each row with its input and result, which can have a megabyte each, and cannot cut a read short. */
const reads = { firstRows: 8, rowsMax: 64, lengthMax: 4_000_000 }
const requestMax = { rows: 20_000, length: 12_000_000 }
const previewLength = 160
const searchedLengthMax = 4_000_000

/** The rows of one status that were read and not yet used, and where the next read begins. */
interface Lane {
  readonly status: StoredStatus
  jobs: StoredJob[]
  after: JobPosition | undefined
  rows: number
  hasMore: boolean
}

export async function scanJobs(
  reading: Reading,
  query: WorkQuery,
  isLate: () => boolean,
): Promise<WorkPage> {
  const { store, kind, name } = reading
  const { fromMs = 0, toMs = neverMs, tags, limit } = query
  requireTagSupport(store, name, tags)
  const range = { fromMs: Math.min(fromMs, neverMs), toMs: Math.min(toMs, neverMs), tags }
  const start = query.after === undefined ? undefined : parseListCursor(query.after)
  const statuses = statusesOf[kind]
    .map(({ status }) => status as StoredStatus)
    .filter((status) => query.status === anyStatus || query.status === status)
  const rows = Math.ceil(reads.firstRows / statuses.length)
  const lanes = statuses.map(
    (status): Lane => ({ status, jobs: [], after: start, rows, hasMore: true }),
  )
  const select = selector(reading, query)
  const entries: WorkEntry[] = []
  let [position, read, unsearched, length] = [start, 0, 0, 0]

  async function fill(lane: Lane): Promise<void> {
    const { status, after, rows } = lane
    const page = { ...range, status, after, isNewestFirst: true, limit: rows }
    const { jobs, next } = await store.list(name, page)
    const lengths = jobLengths(jobs)
    for (const each of lengths) length += each
    const fitting = Math.ceil(reads.lengthMax / Math.max(1, ...lengths))
    lane.rows = Math.min(reads.rowsMax, 8 * rows, fitting)
    lane.jobs = [...jobs]
    lane.after = next
    lane.hasMore = next !== undefined
  }

  for (let lane = newest(lanes); ; lane = newest(lanes)) {
    const job = lane?.jobs.shift()
    // Every status has been read up to here, including one whose read returned nothing.
    if (job === undefined) position = lane?.after
    const isSpent = job === undefined && (length >= requestMax.length || read >= requestMax.rows)
    const isOver = position !== start && (entries.length >= limit || isSpent || isLate())
    if (lane === undefined || isOver) {
      const progress = { read, unsearched, reachedMs: position?.changedAtMs }
      return { entries, next: position && toCursor(position), progress }
    }
    if (job === undefined) {
      await fill(lane)
      continue
    }
    const selected = await select(job)
    if (selected === 'unsearched') unsearched += 1
    else if (selected !== undefined) entries.push(selected)
    read += 1
    position = job
  }
}

/** Picks the cursor that may hold the newest remaining row. An unread cursor comes first. */
function newest(lanes: readonly Lane[]): Lane | undefined {
  let best: { readonly lane: Lane; readonly at: JobPosition } | undefined
  for (const lane of lanes) {
    if (lane.jobs.length === 0 && !lane.hasMore) continue
    const at = lane.jobs[0] ?? lane.after
    if (at === undefined) return lane
    const order = best === undefined ? 1 : comparePositions(at, best.at)
    // `after` is excluded, so a row at that very position is newer.
    if (order > 0 || (order === 0 && lane.jobs.length > 0)) best = { lane, at }
  }
  return best?.lane
}

function selector(reading: Reading, query: WorkQuery) {
  const { group, input, text, error, tally, hasPreviews } = query
  const isWanted = matching(query)
  const contains = input === undefined ? undefined : textMatcher(input)
  const needsErrors = tally !== 'count' || (text ?? error) !== undefined

  function search(job: StoredJob): boolean | 'unsearched' {
    if (contains === undefined) return true
    try {
      const { text, isCut } = inputText(reading.values.decodeInput(job), searchedLengthMax)
      return contains(text) || (isCut && 'unsearched')
    } catch {
      return 'unsearched' // The list shows their number, and the job's page shows the error.
    }
  }

  return async (job: StoredJob): Promise<WorkEntry | 'unsearched' | undefined> => {
    const found = (group === undefined || job.group === group) && search(job)
    if (found === false) return undefined
    const entry = needsErrors ? await entryWithError(reading, job) : entryOf(reading, job)
    if (!isWanted(entry)) return undefined
    if (found === 'unsearched') return found
    return hasPreviews ? { ...entry, preview: previewOf(reading, job) } : entry
  }
}

function previewOf({ values }: Reading, job: StoredJob): WorkValue | undefined {
  try {
    const input = values.decodeInput(job)
    if (input === undefined) return undefined
    const { text, isCut } = inputText(input, previewLength)
    return { json: text.toWellFormed() + (isCut ? '…' : '') }
  } catch (error) {
    return { hidden: unreadable(error) }
  }
}
