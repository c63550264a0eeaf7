/**
 * A set of `schedules()`: each of its schedules begins a job or a workflow.
 */

import { errorMessage } from '../../../../core/errors/describe-error.ts'
import { hasEnded, type StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { StoredRecord } from '../../../../core/ports/record-store.ts'
import { applyControl } from '../../../../core/primitives/cron/control.ts'
import { decodeValue } from '../../../../features/jobs/core/values.ts'
import { rememberLastJob } from '../../../../features/jobs/schedules/inherited-job.ts'
import {
  createDueTimesCache,
  parseDueMs,
  parseSchedule,
  type StoredSet,
  type Timing,
} from '../../../../features/jobs/schedules/stored-schedule.ts'
import { findStore } from '../stores.ts'
import type { WorkEntry, WorkFact } from '../types.ts'
import { formatInterval, labelValue } from '../values.ts'
import { createFailureReader, type GetFailure } from './last-failures.ts'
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

  const lastRunFacts = (job: StoredJob | undefined): WorkFact[] =>
    job === undefined
      ? []
      : [{ label: 'Its status', text: job.status, link: { ...to, id: job.id } }]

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
      const { lastId, group, priority, input, version } = stored
      const last = lastId === undefined ? undefined : await readJob(lastId)
      return {
        ...entry,
        actions: allowedActions(entry),
        facts: [
          ...facts,
          ...(lastId === undefined
            ? []
            : [{ label: 'Last run', atMs: entry.atMs }, ...lastRunFacts(last)]),
          ...timeFacts(entry, times, 'cron' in stored.timing ? stored.timing.timeZone : undefined),
          ...boundFacts(stored.timing),
          { label: 'Missed runs', text: missed },
          { label: 'Overlap', text: overlap },
          ...(group === undefined ? [] : [{ label: 'Group', text: group }]),
          ...(priority === undefined ? [] : [{ label: 'Priority', text: String(priority) }]),
          ...(version === undefined ? [] : [{ label: 'Input version', text: String(version) }]),
        ],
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
