/**
 * A set of `schedules()`: each of its schedules begins a job or a workflow.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import { decodeValue } from '../../../jobs/core/values.ts'
import { rememberLastJob } from '../../../jobs/schedules/inherited-job.ts'
import {
  createDueTimesCache,
  parseDueMs,
  parseSchedule,
  type StoredSet,
  type Timing,
} from '../../../jobs/schedules/stored-schedule.ts'
import { hasEnded, type StoredJob } from '../../../ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import type { StoredRecord } from '../../../ports/record-store.ts'
import type { WorkEntry, WorkFact } from '../contract.ts'
import { storeOf } from '../stores.ts'
import { intervalText, shownValueOf } from '../values.ts'
import { type FailureOf, lastFailures } from './last-failures.ts'
import {
  actionsOf,
  controlled,
  notesOf,
  type ScheduleGroup,
  stateOf,
  timeFacts,
} from './schedule-group.ts'

const timesOf = createDueTimesCache('a stored schedule')

function timingText(timing: Timing): string {
  if ('cron' in timing) return `${timing.cron} in ${timing.timeZone}`
  return `every ${intervalText(timing.everyMs)}`
}

export function setOfSchedules(node: HoldfastNode, name: string, set: StoredSet): ScheduleGroup {
  const { to, missed, overlap } = set
  const facts = [{ label: 'Begins', text: `${to.kind} ${to.name}`, link: to }]
  const parsed = ({ value }: StoredRecord) => parseSchedule(`schedules "${name}"`, value)

  function read(record: StoredRecord, nowMs: number) {
    const stored = parsed(record)
    const { timing, throughMs, lastId = '' } = stored
    const times = timesOf(timing, throughMs - 1)
    const entry: WorkEntry = {
      ...{ kind: 'schedule', name, id: record.key, summary: timingText(timing) },
      ...stateOf(stored, times, nowMs),
      atMs: parseDueMs(lastId) || undefined,
    }
    return { stored, times, entry }
  }

  const failuresOf = lastFailures(node, to)

  function judged({ stored, entry }: ReturnType<typeof read>, failureOf: FailureOf): WorkEntry {
    const error = failureOf(stored)
    return error === undefined || stored.isPaused ? entry : { ...entry, status: 'failing', error }
  }

  const jobOf = async (id: string) => (await (await storeOf(node, 'jobs'))?.get(to.name, [id]))?.[0]

  const lastRunOf = (job: StoredJob | undefined): WorkFact[] =>
    job === undefined
      ? []
      : [{ label: 'Its status', text: job.status, link: { ...to, id: job.id } }]

  const whyLate = (last: StoredJob | undefined): string =>
    last === undefined || hasEnded(last.status) || overlap === 'allow'
      ? 'no process runs it. Start one that defines this set of schedules.'
      : `its last run is still ${last.status}, and runs must not overlap. Open that run to see why, or cancel it.`

  return {
    name,
    space: `schedules/${name}`,
    facts,
    async entriesOf(records, nowMs) {
      const all = records.map((record): ReturnType<typeof read> | WorkEntry => {
        try {
          return read(record, nowMs)
        } catch (cause) {
          const error = errorMessage(cause)
          return { kind: 'schedule', name, id: record.key, status: 'failing', error }
        }
      })
      const failureOf = await failuresOf(all.flatMap((one) => ('stored' in one ? one.stored : [])))
      return all.map((one) => ('stored' in one ? judged(one, failureOf) : one))
    },
    async detailOf(record, nowMs) {
      const found = read(record, nowMs)
      const { stored, times } = found
      const entry = judged(found, await failuresOf([stored]))
      const { lastId, group, priority, input, version } = stored
      const last = lastId === undefined ? undefined : await jobOf(lastId)
      return {
        ...entry,
        actions: actionsOf(entry),
        facts: [
          ...facts,
          ...(lastId === undefined
            ? []
            : [{ label: 'Last run', atMs: entry.atMs }, ...lastRunOf(last)]),
          ...timeFacts(entry, times),
          { label: 'Missed runs', text: missed },
          { label: 'Overlap', text: overlap },
          ...(group === undefined ? [] : [{ label: 'Group', text: group }]),
          ...(priority === undefined ? [] : [{ label: 'Priority', text: String(priority) }]),
          ...(version === undefined ? [] : [{ label: 'Input version', text: String(version) }]),
        ],
        values: [{ label: 'Input', value: shownValueOf(() => decodeValue(input)) }],
        notes: [
          ...(entry.error ? [`Failing: ${entry.error}`] : []),
          ...notesOf(entry, stored, whyLate(last)),
        ],
      }
    },
    beforeDiscard: (records, record) => rememberLastJob(records, name, record, jobOf),
    changed(record, action, nowMs) {
      if (action === 'discard') return { expiresInMs: 0 }
      const next = controlled(parsed(record), action, nowMs)
      // A runner takes it at once, and sets the due time that follows from the change.
      return next && { value: JSON.stringify(next), dueInMs: 0, wakes: true }
    },
  }
}
