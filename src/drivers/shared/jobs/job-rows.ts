/**
 * Jobs as the SQL engines return them. Clients differ in how they give large integers, so every number is converted.
 */
import type {
  JobCounts,
  JobKind,
  JobListing,
  JobName,
  JobPage,
} from '../../../core/ports/jobs/job-store.ts'
import type {
  JobState,
  JournalEntry,
  StoredJob,
  StoredStatus,
} from '../../../core/ports/jobs/stored-job.ts'

type Row = Readonly<Record<string, unknown>>

/** Part of released SQL. `toStoredJob` also reads `tags` (JSON text or null), `receipt` and `ready`. */
export const jobColumns =
  'id, state, status, input, meta, grp, priority, attempt, lease, entries, progress, result, created, started, changed, due'

export const optionalText = (value: unknown): string | undefined =>
  value == null ? undefined : String(value)

export function toStoredJob(row: Row): StoredJob {
  return {
    id: String(row.id),
    state: row.state as JobState,
    status: row.status as StoredStatus,
    input: String(row.input),
    meta: String(row.meta),
    group: String(row.grp),
    priority: Number(row.priority),
    attempt: Number(row.attempt),
    lease: optionalText(row.lease),
    entries: Number(row.entries),
    progress: optionalText(row.progress),
    result: optionalText(row.result),
    createdAtMs: Number(row.created),
    startedAtMs: row.started == null ? undefined : Number(row.started),
    changedAtMs: Number(row.changed),
    dueAtMs: Number(row.due),
    tags: row.tags == null ? undefined : JSON.parse(String(row.tags)),
    receipt: optionalText(row.receipt),
    readyAtMs: row.ready == null ? undefined : Number(row.ready),
  }
}

export const toJournalEntry = ({ value, name }: Row): JournalEntry =>
  name == null ? { value: String(value) } : { value: String(value), key: String(name) }

export function toJobListing(rows: readonly Row[], { limit }: JobPage): JobListing {
  const jobs = rows.map(toStoredJob)
  const last = jobs[limit - 1]
  return last === undefined
    ? { jobs }
    : { jobs, next: { changedAtMs: last.changedAtMs, id: last.id } }
}

/** The exclusive start of a page. Ids are never empty, so the empty id sorts before every job with the same timestamp. */
export function pageStart(page: JobPage): readonly [changedAtMs: number, id: string] {
  const { after, fromMs, toMs, isNewestFirst } = page
  const isInside = isNewestFirst
    ? (after?.changedAtMs ?? toMs + 1) <= toMs
    : (after?.changedAtMs ?? -1) >= fromMs
  if (after !== undefined && isInside) return [after.changedAtMs, after.id]
  return [isNewestFirst ? toMs + 1 : fromMs, '']
}

/** @param statuses rows of `status` and `count`. @param load a row of `ready`, `oldest`, `leased`, `paused` and `paused_until`. */
export function toJobCounts(statuses: readonly Row[], load: Row = {}): JobCounts {
  return {
    statuses: Object.fromEntries(statuses.map(({ status, count }) => [status, Number(count)])),
    ready: Number(load.ready ?? 0),
    oldestMs: Math.max(0, Number(load.oldest ?? 0)),
    leased: Number(load.leased ?? 0),
    ...toPauseState(load.paused, load.paused_until),
  }
}

/** @param untilMs the end of a timed pause, unless that has passed. */
export function toPauseState(
  flag: unknown,
  untilMs: unknown,
): Pick<JobName, 'isPaused' | 'pausedUntilMs'> {
  const isPaused = Number(flag) === 1
  return isPaused || !untilMs ? { isPaused } : { isPaused: true, pausedUntilMs: Number(untilMs) }
}

export const toJobName = (row: Row): JobName => ({
  name: String(row.name),
  kind: row.kind as JobKind,
  ...toPauseState(row.paused, row.paused_until),
})
