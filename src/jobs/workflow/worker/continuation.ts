/**
 * The journal with which a run starts afresh, after `continueAsNew` or a late `signalOrBegin`.
 */
import type { JournalEntry } from '../../../ports/jobs/stored-job.ts'
import type { JobError } from '../../core/types.ts'
import { type Entry, type ReplyEntry, replyKey, type SignalEntry } from '../replay/entries.ts'
import type { Replay } from '../replay/replay.ts'
import { type RunContext, runDeadlineAtMs } from './run-context.ts'

export interface Continuation {
  readonly input: unknown
  readonly replay: Replay
  /** The position of the signal that begins the run afresh. */
  readonly signalAt?: number
}

/** How many ids of consumed signals, and how many requests with their replies, are carried over for deduplication. */
const keptMax = 100
const repliesLengthMax = 1_000_000
/** Younger replies are all kept, because their callers may not have read them. */
const replyKeptMs = 15_000
/** More ids of young signals are kept, because a sender that has crashed repeats its signal only when it is taken over. */
const youngSignals = { ageMs: 600_000, keptMax: 1_000 } as const

const noReplyError: JobError = {
  name: 'HoldfastError',
  code: 'no-reply',
  message: 'the run has read the request, and continued as new without a reply',
  outcome: 'unknown',
}

/** Positions in the journal. A message counts as unread unless the function has got it. */
export function findUnreadMessages(replay: Replay): ReadonlySet<number> {
  const { history } = replay
  const undelivered = new Set<number | undefined>()
  for (const { key, state } of replay.calls.values()) {
    if (state !== 'settled') undelivered.add(history.records.get(key)?.signalAt)
  }
  const unread = new Set<number>()
  for (const { at, isRead } of history.messages.values()) {
    if (!isRead || undelivered.has(at)) unread.add(at)
  }
  return unread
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
  const findRead = (prefix: string): { key: string; at: number }[] =>
    history.stored.flatMap(({ key }, at) =>
      key?.startsWith(prefix) && !unread.has(at) ? { key, at } : [],
    )

  const signalIds = findRead('signal:')
    .slice(-youngSignals.keptMax)
    .flatMap(({ key, at }, index, { length }) => {
      const sentAtMs =
        history.messages.get(at)?.atMs ?? (history.read(at) as { sentAtMs?: number }).sentAtMs ?? 0
      const isKept = index >= length - keptMax || sentAtMs > nowMs - youngSignals.ageMs
      return isKept ? encode({ type: 'read', sentAtMs }, key) : []
    })
  let repliesLength = 0
  const replies = findRead('request:')
    .toReversed()
    .flatMap(({ key }, index) => {
      const at = history.replies.get(replyKey(key))
      const reply =
        history.stored[at ?? -1] ??
        encode({ type: 'reply', error: noReplyError, atMs: nowMs }, replyKey(key))
      repliesLength += reply.value.length
      const isOverLimit = at !== undefined && (index >= keptMax || repliesLength > repliesLengthMax)
      const isOld = isOverLimit && (history.read(at) as ReplyEntry).atMs < nowMs - replyKeptMs
      return isOld ? [] : [reply, encode({ type: 'read' }, key)]
    })
    .toReversed()
  const messages = [...unread].map((at) => {
    const stored = history.stored[at] as JournalEntry
    if (at !== signalAt) return stored
    // A signal begins at most one run, even if that does not read it.
    const { orBegin: _, ...signal } = history.read(at) as SignalEntry
    return encode(signal, stored.key)
  })
  const { timeoutMs } = definition
  const carriedDeadline = history.isPastPivot ? undefined : runDeadlineAtMs(context, history)
  const deadlineAtMs = signalAt === undefined ? carriedDeadline : timeoutMs && nowMs + timeoutMs
  const { continuations, isExtended, hasOutput } = history
  return [
    encode({
      type: 'continued',
      count: continuations + 1,
      input,
      isStrict: true,
      ...(deadlineAtMs !== undefined && { deadlineAtMs }),
    }),
    ...(isExtended || deadlineAtMs !== undefined
      ? [encode({ type: 'extended', ...(hasOutput && { hasOutput }) })]
      : []),
    ...signalIds,
    ...replies,
    ...messages,
  ]
}
