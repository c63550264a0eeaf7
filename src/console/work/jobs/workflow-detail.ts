/**
 * One workflow run: where it is, why it is parked, its timeline and its streams.
 */
import { readJournal } from '../../../jobs/core/job-client.ts'
import { isParkedAtPivot } from '../../../jobs/workflow/client/commands.ts'
import { type ParkedEntry, parseCallKey } from '../../../jobs/workflow/replay/entries.ts'
import { History } from '../../../jobs/workflow/replay/history.ts'
import type { StoredJob } from '../../../ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import type { WorkAction, WorkDetail, WorkStep } from '../contract.ts'
import type { RunDifference } from '../runs/contract.ts'
import { forkFacts } from '../runs/forks.ts'
import {
  activityOf,
  childrenMax,
  missingVersion,
  openCalls,
  surroundingsOf,
} from '../runs/open-calls.ts'
import { streamsOf } from '../runs/streams.ts'
import { stepsMax, timelineOf } from '../runs/timeline.ts'
import { failureOf } from '../values.ts'
import { actionsOf } from './actions.ts'
import { entryOf, factsOf, finalError, type Reading, unreadable, valuesOf } from './stored-entry.ts'

const childNotes: Readonly<Record<string, string>> = {
  parked: 'is parked. Open the child to release it.',
  paused: 'cannot start, because its name is paused.',
  gone: 'is not in the store, so the run will not get its result. Cancel the run, or fork it before that child.',
}

export async function workflowDetail(
  reading: Reading,
  job: StoredJob,
  node: HoldfastNode,
): Promise<WorkDetail> {
  const { store, name, values } = reading
  const journal = job.entries === 0 ? [] : await readJournal(store, name, job.id, 0)
  const facts = [...factsOf(reading, job), ...(await forkFacts(node, reading, job))]
  const plain = { ...entryOf(reading, job), facts }
  try {
    const history = new History(job.id, values)
    for (const stored of journal) history.append(stored)
    const { continuations, records, messages } = history
    const parked = job.status === 'parked' ? history.parked : undefined
    const error = finalError(values, job) ?? parked?.error ?? history.stop?.error
    const open = openCalls(history, job)
    const around = await surroundingsOf(store, node.runtime.clock.wallMs(), open)
    const activity = activityOf(around, name, job, { open, parkedKey: parked?.keys[0] })
    const timeline = timelineOf(around, name, job, history)
    const difference = parked && differenceOf(parked)
    const version = missingVersion(around, name, job)
    const failure = error && failureOf(error)
    // Such a step is shown open, with this stack.
    const isInTimeline = timeline.some(
      ({ status, attemptList }) =>
        (status === 'failed' || status === 'parked') &&
        attemptList?.at(-1)?.stack === failure?.stack,
    )
    const count = records.size + messages.size
    return {
      ...plain,
      activity,
      difference,
      summary: activity?.label && `current ${activity.type}: ${activity.label}`,
      error: plain.error ?? parked?.reason,
      actions: runActions(job, history),
      values: valuesOf(reading, job, error),
      attemptList: failure && !isInTimeline ? [{ status: 'failed', ...failure }] : undefined,
      timeline,
      streams: history.hasOutput ? await streamsOf(reading, job) : undefined,
      signals: open
        .filter(({ kind }) => kind === 'signal')
        .map(({ key }) => parseCallKey(key).name),
      notes: [
        parked !== undefined && difference === undefined && `Parked: ${parked.reason}`,
        version !== undefined &&
          `No live worker has version ${version}. Deploy that version again, so that the run can go on.`,
        ...timeline.flatMap(childNote).slice(0, 5),
        open.filter(({ child }) => child !== undefined).length > childrenMax &&
          `Only the last ${childrenMax} open children were looked up. The others are shown as pending.`,
        continuations > 0 && `Continued as new: ${continuations}. Earlier steps are not kept.`,
        count > stepsMax && `Only the last ${stepsMax} of ${count} steps are shown.`,
      ].filter((note) => note !== false),
    }
  } catch (error) {
    const [actions, notes] = [actionsOf('workflow', job), [unreadable(error)]]
    return { ...plain, actions, values: valuesOf(reading, job), notes }
  }
}

function childNote({ type, label, status }: WorkStep): string[] {
  const note = type === 'child' ? childNotes[status] : undefined
  return note === undefined ? [] : [`Its child "${label}" ${note}`]
}

/** The stored reason ends with the remedy. */
function differenceOf({ expected, got, reason }: ParkedEntry): RunDifference | undefined {
  if (expected === undefined || got === undefined) return undefined
  const at = reason.lastIndexOf(`${got}; `)
  const remedy = at === -1 ? reason : reason.slice(at + got.length + 2)
  return { expected, got, remedy: remedy.replace(/\bskip\(\)/, '“Skip step”') }
}

function runActions(job: StoredJob, history: History): readonly WorkAction[] {
  const mayCancel = history.stop === undefined && !history.isPastPivot
  const actions = actionsOf('workflow', job).filter((action) => action !== 'cancel' || mayCancel)
  if (job.status !== 'parked') return actions
  if (history.parked?.keys[0] !== undefined) actions.push('skip')
  if (isParkedAtPivot(history)) actions.push('roll-back')
  return [...actions, 'force']
}
