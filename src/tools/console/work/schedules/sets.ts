/**
 * A set of `schedules()`: each of its schedules begins a job or a workflow.
 */

import { errorMessage, formatErrorText } from '../../../../core/errors/describe-error.ts'
import { hasEnded, type StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { StoredRecord } from '../../../../core/ports/record-store.ts'
import { applyControl } from '../../../../core/primitives/cron/control.ts'
import { createJobValues, decodeValue } from '../../../../features/jobs/core/values.ts'
import { readFailedJobIds } from '../../../../features/jobs/schedules/failure-markers.ts'
import { rememberLastJob } from '../../../../features/jobs/schedules/inherited-job.ts'
import {
  createDueTimesCache,
  parseDueMs,
  parseSchedule,
  type StoredSchedule,
  type StoredSet,
  type Timing,
} from '../../../../features/jobs/schedules/stored-schedule.ts'
import { decodeFinalError, unreadableText } from '../jobs/stored-entry.ts'
import { findStore } from '../stores.ts'
import type { WorkEntry, WorkFact } from '../types.ts'
import { formatInterval, labelValue } from '../values.ts'
import {
  allowedActions,
  boundFacts,
  deriveState,
  flagsOf,
  needsProcess,
  notesOf,
  type ScheduleGroup,
  timeFacts,
} from './schedule-group.ts'

const timesOf = createDueTimesCache('a stored schedule')

function formatTiming(timing: Timing): string {
  if ('cron' in timing) return `${timing.cron} in ${timing.timeZone}`
  return `every ${formatInterval(timing.everyMs)}`
}

export function createSetGroup(node: HoldfastNode, name: string, set: StoredSet): ScheduleGroup {
  const { to, missed, overlap } = set
  const facts = [{ label: 'Begins', text: `${to.kind} ${to.name}`, link: to }]
  const parse = ({ value }: StoredRecord) => parseSchedule(`schedules "${name}"`, value)

  function read(record: StoredRecord, nowMs: number) {
    const stored = parse(record)
    const { timing, throughMs, lastId = '' } = stored
    const times = timesOf(timing, throughMs - 1)
    const entry: WorkEntry = {
      kind: 'schedule',
      name,
      id: record.key,
      summary: formatTiming(timing),
      ...deriveState(stored, times, nowMs),
      atMs: parseDueMs(lastId) || undefined,
    }
    return { stored, times, entry }
  }

  const readFailures = createFailureReader(node, to)

  function withFailure(
    { stored, entry }: ReturnType<typeof read>,
    getFailure: GetFailure,
  ): WorkEntry {
    const error = getFailure(stored)
    const isFailing = error !== undefined && !stored.isPaused
    const status = isFailing ? 'failing' : entry.status
    const flags = flagsOf(status, entry.status === 'late', stored)
    return { ...entry, status, flags, ...(isFailing && { error }) }
  }

  const readJob = async (id: string) =>
    (await (await findStore(node, 'jobs'))?.get(to.name, [id]))?.[0]

  const explainWait = (last: StoredJob | undefined): string =>
    last === undefined || hasEnded(last.status) || overlap === 'allow'
      ? needsProcess
      : `its last run is still ${last.status}, and runs must not overlap`

  return {
    name,
    space: `schedules/${name}`,
    facts,
    async toEntries(records, nowMs) {
      const rows = records.map((record): ReturnType<typeof read> | WorkEntry => {
        try {
          return read(record, nowMs)
        } catch (cause) {
          const error = errorMessage(cause)
          return { kind: 'schedule', name, id: record.key, status: 'failing', error }
        }
      })
      const getFailure = await readFailures(
        rows.flatMap((row) => ('stored' in row ? row.stored : [])),
      )
      return rows.map((row) => ('stored' in row ? withFailure(row, getFailure) : row))
    },
    async toDetail(record, nowMs) {
      const row = read(record, nowMs)
      const { stored, times } = row
      const entry = withFailure(row, await readFailures([stored]))
      const { timing, lastId, group, priority, input, version } = stored
      const last = lastId === undefined ? undefined : await readJob(lastId)
      const all: WorkFact[] = [...facts]
      if (lastId !== undefined) all.push({ label: 'Last run', atMs: entry.atMs })
      if (last !== undefined)
        all.push({ label: 'Its status', text: last.status, link: { ...to, id: last.id } })
      all.push(
        ...timeFacts(entry, times, 'cron' in timing ? timing.timeZone : undefined),
        ...boundFacts(timing),
        { label: 'Missed runs', text: missed },
        { label: 'Overlap', text: overlap },
      )
      if (group !== undefined) all.push({ label: 'Group', text: group })
      if (priority !== undefined) all.push({ label: 'Priority', text: String(priority) })
      if (version !== undefined) all.push({ label: 'Input version', text: String(version) })
      return {
        ...entry,
        actions: allowedActions(entry),
        facts: all,
        values: labelValue('Input', () => decodeValue(input)),
        notes: [
          ...(entry.error ? [`Failing: ${entry.error}`] : []),
          ...notesOf(entry, explainWait(last)),
        ],
      }
    },
    async explainWait(record) {
      const { lastId } = parse(record)
      return explainWait(lastId === undefined ? undefined : await readJob(lastId))
    },
    beforeDiscard: (records, record) => rememberLastJob(records, name, record, readJob),
    planChange(record, action, nowMs) {
      if (action === 'discard') return { expiresInMs: 0 }
      const next = applyControl(parse(record), action, nowMs)
      // A runner takes it at once, and sets the due time that follows from the change.
      return next && { value: JSON.stringify(next), dueInMs: 0, wakes: true }
    },
  }
}

type RecentJobs = Pick<StoredSchedule, 'lastId' | 'previousId' | 'isPending'>

const idsMax = 250

/** @returns the error of a failing schedule, in one line. */
type GetFailure = (schedule: RecentJobs) => string | undefined

/**
 * Finds the failing schedules of a set: those whose latest finished job failed, or whose run is parked.
 * @returns a function that reads the jobs of the given schedules. The failure markers of deleted jobs are read only once.
 */
function createFailureReader(
  node: HoldfastNode,
  to: StoredSet['to'],
): (schedules: readonly RecentJobs[]) => Promise<GetFailure> {
  const values = createJobValues(node.encryption, to.name, `${to.kind} "${to.name}"`)
  let markers: Promise<ReadonlySet<string> | undefined> | undefined

  function errorOf(job: StoredJob): string | undefined {
    if (job.status === 'parked') return 'Its last run is parked.'
    try {
      const error = decodeFinalError(values, job)
      return error && formatErrorText(error)
    } catch (error) {
      return unreadableText(error)
    }
  }

  return async (schedules) => {
    if (schedules.every(({ lastId }) => lastId === undefined)) return () => undefined
    const store = await findStore(node, 'jobs')
    const jobs = new Map<string, StoredJob>()
    async function read(candidates: readonly (string | undefined)[]): Promise<void> {
      const ids = candidates.filter((id) => id !== undefined)
      for (let at = 0; at < ids.length; at += idsMax)
        for (const job of (await store?.get(to.name, ids.slice(at, at + idsMax))) ?? [])
          jobs.set(job.id, job)
    }
    function isOpen({ lastId = '', isPending = false }: RecentJobs): boolean {
      const status = jobs.get(lastId)?.status
      return status === undefined ? isPending : !hasEnded(status) && status !== 'parked'
    }
    // While the last job is still open, the one before it says whether the schedule is failing.
    await read(schedules.map(({ lastId }) => lastId))
    await read(schedules.filter(isOpen).map(({ previousId }) => previousId))
    const endedIdOf = (schedule: RecentJobs) =>
      (isOpen(schedule) ? schedule.previousId : schedule.lastId) ?? ''
    if (schedules.map(endedIdOf).some((id) => id !== '' && !jobs.has(id)))
      markers ??= findStore(node, 'records').then((records) => records && readFailedJobIds(records))
    const failedIds = await markers
    return (schedule) => {
      const id = endedIdOf(schedule)
      const job = jobs.get(id)
      if (job !== undefined) return errorOf(job)
      return failedIds?.has(id) ? 'Its last job failed, and is no longer retained.' : undefined
    }
  }
}
