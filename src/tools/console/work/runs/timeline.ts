/**
 * The calls, signals and requests of a run in the order of time, read from its journal without the workflow function.
 */

import { hasEnded, type StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import { toCallView } from '../../../../features/jobs/workflow/client/view.ts'
import type { CallRecord } from '../../../../features/jobs/workflow/replay/call-record.ts'
import {
  parseCallKey,
  type ReplyEntry,
  replyKey,
  type SignalEntry,
} from '../../../../features/jobs/workflow/replay/entries.ts'
import type { History, StoredMessage } from '../../../../features/jobs/workflow/replay/history.ts'
import type { WorkAttempt, WorkStep, WorkValue } from '../types.ts'
import { formatFailure, toWorkValue } from '../values.ts'
import { callStatus, childLink, describeCall, type StoreSnapshot } from './open-calls.ts'
import type { ForkPoint } from './types.ts'

export const stepsMax = 2_000
/** The size limit for all step results together, in stored characters. The latest steps have priority. */
const valuesLengthMax = 2_000_000
const tooLarge: WorkValue = { hidden: 'The results of this run are too large to show them all.' }

export function buildTimeline(
  snapshot: StoreSnapshot,
  name: string,
  run: StoredJob,
  history: History,
): WorkStep[] {
  const forkPoints = findForkPoints(history)
  const stop = history.stop && history.read(history.stop.at)
  const stoppedAtMs: number | undefined =
    Object(stop).atMs ?? (hasEnded(run.status) ? run.changedAtMs : undefined)
  let remainingLength = valuesLengthMax

  /** @param at the position of the entry that holds the value. */
  function valueAt(at: number, read: () => unknown): WorkValue | undefined {
    const { length } = history.stored[at]?.value ?? ''
    if (length > remainingLength) return tooLarge
    remainingLength -= length
    const value = read()
    return value === undefined ? undefined : toWorkValue(() => value)
  }

  function callToStep(record: CallRecord): WorkStep {
    const call = toCallView(history, record, hasEnded(run.status))
    const { startedAtMs, child, error } = call
    // A cancel writes no end for the calls that it interrupts.
    const endedAtMs = call.endedAtMs ?? (call.status === 'cancelled' ? stoppedAtMs : undefined)
    const isOpen = call.status === 'running' || call.status === 'waiting'
    const isHolding = call.kind === 'exclusive' && call.status === 'running'
    const { status, dueAtMs = call.dueAtMs } =
      isOpen && !isHolding ? callStatus(snapshot, name, run, record) : call
    const attemptList: WorkAttempt[] = call.errors.map(({ error: failed, ...times }) => ({
      ...times,
      status: 'failed',
      ...formatFailure(failed),
    }))
    const attempt = call.attempts || undefined
    if (error !== undefined)
      attemptList.push({ attempt, status, endedAtMs, ...formatFailure(error) })
    const at = record.signalAt ?? record.endAt
    return {
      ...describeCall(record.key),
      status,
      startedAtMs,
      endedAtMs,
      dueAtMs,
      attemptList,
      isOpen: isOpen || undefined,
      value: at === undefined ? undefined : valueAt(at, () => call.result),
      link: childLink(snapshot, child),
      fork: forkPoints.get(record.key),
    }
  }

  function messageToStep({ at, kind, name: label, atMs, isRead }: StoredMessage): WorkStep {
    const step = {
      type: kind,
      label,
      status: isRead ? 'received' : 'unread',
      endedAtMs: atMs,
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
    .map((record) => [record.startedAtMs, record.firstAt, () => callToStep(record)] as const)
  const messages = [...history.messages.values()].map(
    (message) => [message.atMs, message.at, () => messageToStep(message)] as const,
  )
  return [...calls, ...messages]
    .sort((a, b) => b[0] - a[0] || b[1] - a[1])
    .slice(0, stepsMax)
    .map(([, , step]) => step())
    .reverse()
}

/** By key. `fork` takes the first call with a name and number, so a later one of another kind is no fork point. */
function findForkPoints({ records }: History): Map<string, ForkPoint> {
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
