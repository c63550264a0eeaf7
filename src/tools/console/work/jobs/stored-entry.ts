/**
 * Converts a stored job or workflow run to a list entry, facts and values.
 */
import { errorMessage, formatErrorText } from '../../../../core/errors/describe-error.ts'
import type { JobKind, JobStore } from '../../../../core/ports/jobs/job-store.ts'
import { hasEnded, neverMs, type StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { JobError } from '../../../../features/jobs/core/types.ts'
import { type JobValues, parseMeta, versionOf } from '../../../../features/jobs/core/values.ts'
import {
  decodeAttempt,
  readStartedAtMs,
} from '../../../../features/jobs/core/worker/lease-format.ts'
import type { JobEntry } from '../../../../features/jobs/job/journal.ts'
import type { Entry } from '../../../../features/jobs/workflow/replay/entries.ts'
import { expiryOf } from '../health/leases.ts'
import type { LabelledValue, WorkEntry, WorkFact } from '../types.ts'
import { labelValue } from '../values.ts'

/** The context for reading the jobs of one name. */
export interface ReadContext {
  readonly store: JobStore
  readonly kind: JobKind
  readonly name: string
  readonly values: JobValues
  /** When the request began. */
  readonly nowMs: number
  readonly isPaused?: boolean
}

/** The last error is among the last entries of a journal, unless very many signals came after it. */
const tailLength = 5

export const unreadableText = (error: unknown): string =>
  `This cannot be read: ${errorMessage(error)}`

export const pausedNote = (name: string): string =>
  `${name} is paused, so no worker takes this until it is resumed.`

/** An idle worker takes a due job well within this time. */
export const overdueMs = 5_000

export const revisionOf = ({ status, changedAtMs }: StoredJob): string => `${status}@${changedAtMs}`

function flagsOf({ isPaused, nowMs }: ReadContext, { state, dueAtMs }: StoredJob): string[] {
  const flags: string[] = []
  if (isPaused && (state === 'waiting' || state === 'delayed')) flags.push('paused')
  if (state === 'delayed' && dueAtMs < nowMs - overdueMs) flags.push('overdue')
  return flags
}

export function toEntry(context: ReadContext, job: StoredJob): WorkEntry {
  const { kind, name, values, nowMs } = context
  const { id, status, state, group, attempt, changedAtMs, dueAtMs } = job
  const entry = {
    kind,
    name,
    id,
    status,
    revision: revisionOf(job),
    flags: flagsOf(context, job),
    atMs: changedAtMs,
    dueAtMs: state === 'delayed' && dueAtMs < neverMs ? dueAtMs : undefined,
    attempts: kind === 'job' ? decodeAttempt(attempt) : undefined,
    tags: job.tags,
    group: group || undefined,
    summary: group === '' ? undefined : `group ${group}`,
  }
  try {
    const error = decodeFinalError(values, job)
    if (error?.code === 'forced') entry.flags.push('forced')
    return { ...entry, error: error && formatErrorText(error), ...expiryOf(job, nowMs) }
  } catch (error) {
    return { ...entry, error: unreadableText(error) }
  }
}

/** Also reads why a run is parked, or why a job waits for its next attempt. */
export async function readEntry(context: ReadContext, job: StoredJob): Promise<WorkEntry> {
  const { store, kind, name, values } = context
  const { id, status, entries } = job
  const isRetrying = kind === 'job' && (status === 'delayed' || status === 'waiting')
  const entry = toEntry(context, job)
  if (entries === 0 || (!isRetrying && status !== 'parked')) return entry
  const tail = await store.journal(name, id, Math.max(0, entries - tailLength), tailLength)
  try {
    for (const stored of tail.toReversed()) {
      const decoded = values.decodeEntry(id, stored) as JobEntry | Entry
      if (decoded.type === 'parked') return { ...entry, error: decoded.reason }
      if (decoded.type === 'failed' && isRetrying)
        return { ...entry, error: formatErrorText(decoded.error) }
    }
    return entry
  } catch (error) {
    return { ...entry, error: unreadableText(error) }
  }
}

export function decodeFinalError(values: JobValues, job: StoredJob): JobError | undefined {
  const end = job.status === 'failed' ? values.decodeEnd(job) : undefined
  return end?.status === 'failed' ? end.error : undefined
}

export function toFacts({ kind }: ReadContext, job: StoredJob): WorkFact[] {
  const { state, status, createdAtMs, changedAtMs, dueAtMs, group, priority } = job
  const startedAtMs = readStartedAtMs(job)
  const meta = parseMeta(job.meta)
  const { parent, version, traceparent } = meta
  const isFinished = hasEnded(status)
  const traceId = traceparent?.split('-')[1]
  const facts: (WorkFact | false)[] = [
    { label: 'Created', atMs: createdAtMs },
    startedAtMs !== undefined && { label: 'Started', atMs: startedAtMs },
    isFinished && { label: 'Ended', atMs: changedAtMs },
    isFinished &&
      startedAtMs !== undefined && { label: 'Elapsed', durationMs: changedAtMs - startedAtMs },
    state === 'delayed' && dueAtMs < neverMs && { label: 'Next run', atMs: dueAtMs },
    state === 'running' && { label: 'Lease until', atMs: dueAtMs },
    state === 'ended' && { label: 'Kept until', atMs: dueAtMs },
    kind === 'job' && { label: 'Attempts', text: String(decodeAttempt(job.attempt)) },
    group !== '' && { label: 'Group', text: group },
    ...Object.entries(job.tags ?? {}).map(([name, text]) => ({ label: `Tag ${name}`, text })),
    priority !== 0 && { label: 'Priority', text: String(priority) },
    (kind === 'workflow' || version !== undefined) && {
      label: 'Version',
      text: `${versionOf(meta)}`,
    },
    parent !== undefined && {
      label: 'Parent',
      text: `${parent.name} ${parent.id}`,
      link: { kind: 'workflow', name: parent.name, id: parent.id },
    },
    traceId !== undefined && { label: 'Trace', traceId },
  ]
  return facts.filter((fact) => fact !== false)
}

/** @param error its details can hold user data, so they are a value. */
export function decodeValues(
  { values }: ReadContext,
  job: StoredJob,
  error?: JobError,
): LabelledValue[] {
  const { id, status, progress } = job
  const { details, fields } = error ?? {}
  const result = (): unknown => Object(values.decodeEnd(job)).result
  const reads: (readonly [string, () => unknown] | false)[] = [
    ['Input', () => values.decodeInput(job)],
    status === 'completed' && ['Result', result],
    progress !== undefined && ['Progress', () => values.decodeProgress(id, progress)],
    (details ?? fields) !== undefined && ['Error details', () => ({ ...fields, ...details })],
  ]
  return reads.filter((read) => read !== false).flatMap(([label, read]) => labelValue(label, read))
}
