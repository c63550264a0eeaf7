/**
 * One workflow run with its timeline, which is read from its journal without the workflow function.
 */
import { wholeJournal } from '../../../jobs/core/core.ts'
import { isParkedAtPivot } from '../../../jobs/workflow/client/commands.ts'
import { callOf } from '../../../jobs/workflow/client/view.ts'
import type { CallRecord } from '../../../jobs/workflow/replay/call-record.ts'
import { partsOf, type SignalEntry } from '../../../jobs/workflow/replay/entries.ts'
import { History } from '../../../jobs/workflow/replay/history.ts'
import { hasEnded, type StoredJob } from '../../../ports/jobs/stored-job.ts'
import type {
  WorkAction,
  WorkAttempt,
  WorkDetail,
  WorkKind,
  WorkStep,
  WorkValue,
} from '../contract.ts'
import { readEach } from '../stores.ts'
import { failureOf, shownValueOf } from '../values.ts'
import { actionsOf } from './actions.ts'
import { entryOf, factsOf, finalError, type Reading, unreadable, valuesOf } from './stored-entry.ts'

const stepsMax = 2_000
/** So many running children are read for their status. */
const childrenMax = 100
/** Of the results of all steps together, in stored characters. The latest steps come first. */
const valuesLengthMax = 2_000_000
const tooLarge: WorkValue = { hidden: 'The results of this run are too large to show them all.' }

type KindOf = (name: string) => WorkKind

export async function workflowDetail(reading: Reading, job: StoredJob): Promise<WorkDetail> {
  const { store, name, values } = reading
  const journal = job.entries === 0 ? [] : await wholeJournal(store, name, job.id, 0)
  const names = await store.names()
  const kindOf: KindOf = (child) => names.find((one) => one.name === child)?.kind ?? 'job'
  const plain = { ...entryOf(reading, job), facts: factsOf(reading, job) }
  try {
    const history = new History(job.id, values)
    for (const stored of journal) history.append(stored)
    const { continuations, records, messages } = history
    const parked = job.status === 'parked' ? history.parked : undefined
    const error = finalError(values, job) ?? parked?.error ?? history.stop?.error
    const steps = timelineOf(history, hasEnded(job.status), kindOf)
    const parkedChildren = await parkedChildrenOf(reading, steps)
    const timeline = steps.map((step) =>
      parkedChildren.has(step) ? { ...step, status: 'parked' } : step,
    )
    const open = steps.filter(({ status }) => status === 'running' || status === 'waiting')
    const count = records.size + messages.size
    return {
      ...plain,
      summary: open[0] && `current ${open[0].type}: ${open[0].label}`,
      error: plain.error ?? parked?.reason,
      actions: runActions(job, history),
      values: valuesOf(reading, job, error),
      attemptList: error && [{ status: 'failed', ...failureOf(error) }],
      timeline,
      signals: [...records.values()]
        .filter(({ kind, end }) => kind === 'signal' && end === undefined)
        .map(({ key }) => partsOf(key).name),
      notes: [
        parked !== undefined && `Parked: ${parked.reason}`,
        ...[...parkedChildren]
          .slice(0, 5)
          .map(({ label }) => `Its child "${label}" is parked. Open the child to release it.`),
        continuations > 0 && `Continued as new: ${continuations}. Earlier steps are not kept.`,
        count > stepsMax && `Only the last ${stepsMax} of ${count} steps are shown.`,
      ].filter((note) => note !== false),
    }
  } catch (error) {
    const [actions, notes] = [actionsOf('workflow', job), [unreadable(error)]]
    return { ...plain, actions, values: valuesOf(reading, job), notes }
  }
}

/** The parent's journal says only that a child has not ended. */
async function parkedChildrenOf(
  { store }: Reading,
  steps: readonly WorkStep[],
): Promise<Set<WorkStep>> {
  const open = steps.filter(({ status, link }) => status === 'running' && link?.kind === 'workflow')
  const parked = await readEach(open.slice(0, childrenMax), async (step) => {
    const [child] = await store.get(step.link?.name ?? '', [step.link?.id ?? ''])
    return child?.status === 'parked' ? [step] : []
  })
  return new Set(parked.flat())
}

function runActions(job: StoredJob, history: History): readonly WorkAction[] {
  const mayCancel = history.stop === undefined && !history.isPastPivot
  const actions = actionsOf('workflow', job).filter((action) => action !== 'cancel' || mayCancel)
  if (job.status !== 'parked') return actions
  if (history.parked?.keys[0] !== undefined) actions.push('skip')
  if (isParkedAtPivot(history)) actions.push('roll-back')
  return [...actions, 'force']
}

function timelineOf(history: History, isOver: boolean, kindOf: KindOf): WorkStep[] {
  let leftLength = valuesLengthMax

  /** @param at the position of the entry that holds the value. */
  function valueAt(at: number, read: () => unknown): WorkValue | undefined {
    const { length } = history.stored[at]?.value ?? ''
    if (length > leftLength) return tooLarge
    leftLength -= length
    const value = read()
    return value === undefined ? undefined : shownValueOf(() => value)
  }

  function stepOf(record: CallRecord): WorkStep {
    const call = callOf(history, record, isOver)
    const { kind, name, number, status, startedAtMs, endedAtMs, dueAtMs, child, error } = call
    const attemptList: WorkAttempt[] = call.errors.map(({ error: failed, ...times }) => ({
      ...{ ...times, status: 'failed' },
      ...failureOf(failed),
    }))
    const attempt = call.attempts || undefined
    if (error !== undefined) attemptList.push({ attempt, status, endedAtMs, ...failureOf(error) })
    const at = record.signalAt ?? record.endAt
    return {
      type: record.isUndo ? 'compensation' : record.isWork || kind === 'sleep' ? kind : 'wait',
      label: number === 1 ? name : `${name} #${number}`,
      ...{ status, startedAtMs, endedAtMs, dueAtMs, attemptList },
      value: at === undefined ? undefined : valueAt(at, () => call.result),
      link: child && { kind: kindOf(child.name), ...child },
    }
  }

  const calls = [...history.records.values()]
    .filter(({ kind }) => kind !== 'begin')
    .map((record) => [record.startedAtMs, record.firstAt, () => stepOf(record)] as const)
  const signals = [...history.messages.values()].map(({ at, kind, name, atMs, isRead }) => {
    const step = (): WorkStep => ({
      ...{ type: kind, label: name, status: isRead ? 'received' : 'unread', endedAtMs: atMs },
      value: valueAt(at, () => (history.read(at) as SignalEntry).payload),
    })
    return [atMs, at, step] as const
  })
  return [...calls, ...signals]
    .sort((one, other) => other[0] - one[0] || other[1] - one[1])
    .slice(0, stepsMax)
    .map(([, , step]) => step())
    .reverse()
}
