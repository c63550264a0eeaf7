/**
 * The calls, signals and requests of a run in the order of time, read from its journal without the workflow function.
 */
import { toCallView } from '../../../jobs/workflow/client/view.ts'
import type { CallRecord } from '../../../jobs/workflow/replay/call-record.ts'
import {
  parseCallKey,
  type ReplyEntry,
  replyKey,
  type SignalEntry,
} from '../../../jobs/workflow/replay/entries.ts'
import type { History, StoredMessage } from '../../../jobs/workflow/replay/history.ts'
import { hasEnded, type StoredJob } from '../../../ports/jobs/stored-job.ts'
import type { WorkAttempt, WorkStep, WorkValue } from '../contract.ts'
import { failureOf, shownValueOf } from '../values.ts'
import type { ForkPoint } from './contract.ts'
import { callStatus, linkOf, type Surroundings, titleOf } from './open-calls.ts'

export const stepsMax = 2_000
/** The size limit for all step results together, in stored characters. The latest steps have priority. */
const valuesLengthMax = 2_000_000
const tooLarge: WorkValue = { hidden: 'The results of this run are too large to show them all.' }

export function timelineOf(
  around: Surroundings,
  name: string,
  run: StoredJob,
  history: History,
): WorkStep[] {
  const forkPoints = forkPointsOf(history)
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
    const call = toCallView(history, record, hasEnded(run.status))
    const { startedAtMs, endedAtMs, child, error } = call
    const isOpen = call.status === 'running' || call.status === 'waiting'
    const { status, dueAtMs = call.dueAtMs } = isOpen ? callStatus(around, name, run, record) : call
    const attemptList: WorkAttempt[] = call.errors.map(({ error: failed, ...times }) => ({
      ...{ ...times, status: 'failed' },
      ...failureOf(failed),
    }))
    const attempt = call.attempts || undefined
    if (error !== undefined) attemptList.push({ attempt, status, endedAtMs, ...failureOf(error) })
    const at = record.signalAt ?? record.endAt
    return {
      ...titleOf(record.key),
      ...{ status, startedAtMs, endedAtMs, dueAtMs, attemptList },
      isOpen: isOpen || undefined,
      value: at === undefined ? undefined : valueAt(at, () => call.result),
      link: linkOf(around, child),
      fork: forkPoints.get(record.key),
    }
  }

  function messageOf({ at, kind, name: label, atMs, isRead }: StoredMessage): WorkStep {
    const step = {
      ...{ type: kind, label, status: isRead ? 'received' : 'unread', endedAtMs: atMs },
      value: valueAt(at, () => (history.read(at) as SignalEntry).payload),
    }
    if (kind === 'signal') return step
    const replyAt = history.replies.get(replyKey(history.stored[at]?.key ?? ''))
    if (replyAt === undefined) return isRead ? { ...step, status: 'no-reply' } : step
    const { value, error, atMs: endedAtMs } = history.read(replyAt) as ReplyEntry
    const status = error === undefined ? 'replied' : 'refused'
    // A refusal is the application's answer, so it is user data like any other reply.
    const reply = valueAt(replyAt, () =>
      error ? { refused: error.message, ...error.details } : value,
    )
    return { ...step, status, startedAtMs: atMs, endedAtMs, reply }
  }

  const calls = [...history.records.values()]
    .filter(({ kind }) => kind !== 'begin')
    .map((record) => [record.startedAtMs, record.firstAt, () => stepOf(record)] as const)
  const messages = [...history.messages.values()].map(
    (message) => [message.atMs, message.at, () => messageOf(message)] as const,
  )
  return [...calls, ...messages]
    .sort((one, other) => other[0] - one[0] || other[1] - one[1])
    .slice(0, stepsMax)
    .map(([, , step]) => step())
    .reverse()
}

/** By key. `fork` takes the first call with a name and number, so a later one of another kind is no fork point. */
function forkPointsOf({ records }: History): Map<string, ForkPoint> {
  const points = new Map<string, ForkPoint>()
  const taken = new Set<string>()
  for (const { key, kind, isUndo, isCleanup } of records.values()) {
    const { name, number } = parseCallKey(key)
    if (isUndo || isCleanup || taken.has(`${number}:${name}`)) continue
    taken.add(`${number}:${name}`)
    points.set(kind === 'begin' ? key.replace('begin', 'child') : key, { before: name, number })
  }
  return points
}
