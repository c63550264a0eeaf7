/**
 * One workflow run: where it is, why it is parked, its timeline and its streams.
 */

import { hasEnded, type StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { readJournal } from '../../../../features/jobs/core/job-client.ts'
import { isParkedAtPivot } from '../../../../features/jobs/workflow/client/commands.ts'
import {
  type ParkedEntry,
  parseCallKey,
} from '../../../../features/jobs/workflow/replay/entries.ts'
import { History } from '../../../../features/jobs/workflow/replay/history.ts'
import { readForkFacts } from '../runs/forks.ts'
import { readKeys } from '../runs/keys.ts'
import {
  childrenMax,
  deriveActivity,
  findLastEnded,
  findMissingVersion,
  findObstacle,
  isCancelPending,
  listOpenCalls,
  readSnapshot,
} from '../runs/open-calls.ts'
import { readStreams } from '../runs/streams.ts'
import { buildTimeline, stepsMax } from '../runs/timeline.ts'
import type { RunDifference } from '../runs/types.ts'
import type { WorkAction, WorkDetail, WorkStep } from '../types.ts'
import { formatFailure } from '../values.ts'
import { allowedActions } from './actions.ts'
import {
  decodeFinalError,
  decodeValues,
  pausedNote,
  type ReadContext,
  toEntry,
  toFacts,
  unreadableText,
} from './stored-entry.ts'

const childNotes: Readonly<Record<string, string>> = {
  parked: 'is parked. Open the child to release it.',
  paused: 'cannot start, because its name is paused.',
  gone: 'is not in the store, so the run will not get its result. Cancel the run, or fork it before that child.',
}

export async function readWorkflowDetail(
  context: ReadContext,
  job: StoredJob,
  node: HoldfastNode,
): Promise<WorkDetail> {
  const { store, name, values } = context
  const journal = job.entries === 0 ? [] : await readJournal(store, name, job.id, 0)
  const facts = [...toFacts(context, job), ...(await readForkFacts(node, context, job))]
  const base = { ...toEntry(context, job), facts }
  try {
    const history = new History(job.id, values)
    for (const stored of journal) history.append(stored)
    const { continuations, records, messages } = history
    const parked = job.status === 'parked' ? history.parked : undefined
    const error = decodeFinalError(values, job) ?? parked?.error ?? history.stop?.error
    const open = listOpenCalls(history, job)
    const snapshot = await readSnapshot(store, node.runtime.clock.wallMs(), open)
    const activity = deriveActivity(snapshot, name, job, {
      open,
      last: findLastEnded(history),
      parkedKey: parked?.keys[0],
    })
    const timeline = buildTimeline(snapshot, name, job, history)
    const difference = parked && toDifference(parked)
    const version = findMissingVersion(snapshot, name, job, history.version)
    const failure = error && formatFailure(error)
    // The timeline shows a failed or parked step with its stack, so the run does not repeat that stack.
    const isInTimeline = timeline.some(
      ({ status, attemptList }) =>
        (status === 'failed' || status === 'parked') &&
        attemptList?.at(-1)?.stack === failure?.stack,
    )
    const isCancelled = isCancelPending(history, job)
    const obstacle = findObstacle(snapshot, name, job)
    const keys = hasEnded(job.status) ? undefined : await readKeys(node, history)
    const count = records.size + messages.size
    return {
      ...base,
      facts: [...facts, ...(keys?.facts ?? [])].map((fact) =>
        fact.label === 'Version' && history.version
          ? { ...fact, text: `${history.version}` }
          : fact,
      ),
      flags: [...(base.flags ?? []), ...(isCancelled ? ['cancel-requested'] : [])],
      activity,
      difference,
      summary: activity?.label && `current ${activity.type}: ${activity.label}`,
      error: base.error ?? parked?.reason,
      actions: allowedRunActions(job, history),
      parkedStep: parked?.keys[0] && parseCallKey(parked.keys[0]).name,
      values: decodeValues(context, job, error),
      attemptList: failure && !isInTimeline ? [{ status: 'failed', ...failure }] : undefined,
      timeline,
      streams: history.hasOutput ? await readStreams(context, job) : undefined,
      signals: open
        .filter(({ kind }) => kind === 'signal')
        .map(({ key }) => parseCallKey(key).name),
      notes: [
        isCancelled && cancelNote(obstacle, difference !== undefined),
        base.flags?.includes('paused') === true && pausedNote(name),
        parked !== undefined && difference === undefined && `Parked: ${parked.reason}`,
        version !== undefined &&
          `No live worker has version ${version}. Deploy that version again, so that the run can go on, or force its end.`,
        ...(keys?.notes ?? []),
        ...timeline.flatMap(childNote).slice(0, 5),
        open.filter(({ child }) => child !== undefined).length > childrenMax &&
          `Only the last ${childrenMax} open children were looked up. The others are shown as pending.`,
        continuations > 0 && `Continued as new: ${continuations}. Earlier steps are not kept.`,
        count > stepsMax && `Only the last ${stepsMax} of ${count} steps are shown.`,
      ].filter((note) => note !== false),
    }
  } catch (error) {
    // A run whose journal cannot be decoded is still shown, so that the operator can end it.
    const actions = allowedActions('workflow', job)
    return { ...base, actions, values: decodeValues(context, job), notes: [unreadableText(error)] }
  }
}

function cancelNote(obstacle: string | undefined, hasOtherCode: boolean): string {
  const start = 'A cancel is requested. The run ends once a worker has compensated its steps'
  if (hasOtherCode)
    return `${start}, which needs code that fits it. To end it without them, force its end.`
  return obstacle === undefined ? `${start}.` : `${start}, but ${obstacle}.`
}

function childNote({ type, label, status }: WorkStep): string[] {
  const note = type === 'child' ? childNotes[status] : undefined
  return note === undefined ? [] : [`Its child "${label}" ${note}`]
}

/** The stored reason ends with the remedy. */
function toDifference({ expected, got, reason }: ParkedEntry): RunDifference | undefined {
  if (expected === undefined || got === undefined) return undefined
  const at = reason.lastIndexOf(`${got}; `)
  const remedy = at === -1 ? reason : reason.slice(at + got.length + 2)
  return { expected, got, remedy: remedy.replace(/\bskip\(\)/, '“Skip step”') }
}

function allowedRunActions(job: StoredJob, history: History): readonly WorkAction[] {
  const mayCancel = history.stop === undefined && !history.isPastPivot
  const actions = allowedActions('workflow', job).filter((action) => {
    if (action === 'cancel') return mayCancel
    if (action === 'resume') return !history.hasCompensations
    return true
  })
  if (job.status !== 'parked') return actions
  const repairs: WorkAction[] = []
  if (history.parked?.keys[0] !== undefined) repairs.push('skip')
  if (isParkedAtPivot(history)) repairs.push('roll-back')
  // Forcing is the last resort, so its button comes last.
  return [...actions.filter((action) => action !== 'force'), ...repairs, 'force']
}
