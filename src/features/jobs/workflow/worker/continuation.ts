/**
 * The journal with which a run starts afresh, after `continueAsNew` or a late `signalOrBegin`.
 */
import type { JournalEntry } from '../../../../core/ports/jobs/stored-job.ts'
import { versionOf } from '../../core/values.ts'
import { carryMessageIds } from '../continuation/message-ids.ts'
import type { Entry, SignalEntry } from '../replay/entries.ts'
import { inputKey } from '../replay/entries.ts'
import type { History } from '../replay/history.ts'
import type { Replay } from '../replay/replay.ts'
import { type RunContext, runDeadlineAtMs } from './run-context.ts'

export interface Continuation {
  readonly input: unknown
  readonly replay: Replay
  /** The position of the signal that begins the run afresh. */
  readonly signalAt?: number
}

/** Positions in the journal. A message counts as unread unless the function has got it. */
export function findUnreadMessages(replay: Replay): ReadonlySet<number> {
  const { history } = replay
  const undelivered = new Set<number | undefined>()
  for (const call of replay.calls.values()) {
    if (call.state !== 'settled' || !replay.subscribers.isReceived(call))
      undelivered.add(history.records.get(call.key)?.signalAt)
  }
  for (const { key } of replay.droppedWaits) undelivered.add(history.records.get(key)?.signalAt)
  const unread = new Set<number>()
  for (const { at, isRead } of history.messages.values()) {
    if (!isRead || undelivered.has(at)) unread.add(at)
  }
  return unread
}

/** Whether older signals of its name are unread, and this pass has read one, so that further passes will reach it. */
function isMovingUp(history: History, unread: ReadonlySet<number>, signalAt: number): boolean {
  const { name } = history.messages.get(signalAt) ?? {}
  const older = [...history.messages.values()].filter(
    (message) => message.at < signalAt && message.kind === 'signal' && message.name === name,
  )
  return older.some(({ at }) => unread.has(at)) && older.some(({ at }) => !unread.has(at))
}

export function buildContinuationJournal(
  context: RunContext,
  { replay, input, signalAt }: Continuation,
  nowMs: number,
): readonly JournalEntry[] {
  const { client, about, definition } = context
  const { history } = replay
  const unread = findUnreadMessages(replay)
  const encode = (entry: Entry, key?: string): JournalEntry =>
    client.values.encodeEntry(about.id, 'input of continueAsNew', entry, key)
  const messages = [...unread].map((at) => {
    const stored = history.stored[at] as JournalEntry
    if (at !== signalAt || isMovingUp(history, unread, at)) return stored
    // A signal begins at most one run, even if that does not read it.
    const { orBegin: _, ...signal } = history.read(at) as SignalEntry
    return encode(signal, stored.key)
  })
  const orBegin =
    signalAt === undefined ? undefined : (history.read(signalAt) as SignalEntry).orBegin
  const { version } = orBegin ?? replay.nextInput ?? definition
  const { timeoutMs } =
    orBegin === undefined || version === definition.version ? definition : orBegin
  const recorded = replay.nextInput?.recorded
  const carriedDeadline = history.isPastPivot ? undefined : runDeadlineAtMs(context, history)
  const deadlineAtMs = signalAt === undefined ? carriedDeadline : timeoutMs && nowMs + timeoutMs
  const { continuations, hasOutput } = history
  return [
    encode({
      type: 'continued',
      count: continuations + 1,
      input,
      isStrict: true,
      ...(deadlineAtMs !== undefined && { deadlineAtMs }),
      ...(orBegin && { isRestart: true }),
    }),
    ...(version === versionOf(context.meta) ? [] : [encode({ type: 'version', version })]),
    ...(recorded ? [encode({ type: 'value', key: inputKey, value: recorded })] : []),
    ...(hasOutput ? [encode({ type: 'extended', hasOutput })] : []),
    ...carryMessageIds(client, { id: about.id, history, unread }, nowMs),
    ...messages,
  ]
}
