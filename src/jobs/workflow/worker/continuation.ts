/**
 * The journal with which a run starts afresh, after `continueAsNew` or a late `signalOrBegin`.
 */
import type { JournalEntry } from '../../../ports/jobs/stored-job.ts'
import type { JobError } from '../../core/types.ts'
import { type Entry, type ReplyEntry, replyKeyOf, type SignalEntry } from '../replay/entries.ts'
import type { Replay } from '../replay/replay.ts'
import { deadlineOf, type RunContext } from './run-context.ts'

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

const unanswered: JobError = {
  name: 'HoldfastError',
  code: 'no-reply',
  message: 'the run has read the request, and continued as new without a reply',
  outcome: 'unknown',
}

/** Positions in the journal. A message counts as unread unless the function has got it. */
export function unreadMessages(replay: Replay): ReadonlySet<number> {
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

export function journalAfter(
  context: RunContext,
  { replay, input, signalAt }: Continuation,
  nowMs: number,
): readonly JournalEntry[] {
  const { core, about, definition } = context
  const { history } = replay
  const unread = unreadMessages(replay)
  const entryOf = (entry: Entry, key?: string): JournalEntry =>
    core.values.encodeEntry(about.id, 'input of continueAsNew', entry, key)
  const readKeys = (prefix: string): string[] =>
    history.stored.flatMap(({ key }, at) => (key?.startsWith(prefix) && !unread.has(at) ? key : []))

  let repliesLength = 0
  const replies = readKeys('request:')
    .toReversed()
    .flatMap((key, index) => {
      const at = history.replies.get(replyKeyOf(key))
      const reply =
        history.stored[at ?? -1] ??
        entryOf({ type: 'reply', error: unanswered, atMs: nowMs }, replyKeyOf(key))
      repliesLength += reply.value.length
      const isSpare = at !== undefined && (index >= keptMax || repliesLength > repliesLengthMax)
      const isOld = isSpare && (history.read(at) as ReplyEntry).atMs < nowMs - replyKeptMs
      return isOld ? [] : [reply, entryOf({ type: 'read' }, key)]
    })
    .toReversed()
  const messages = [...unread].map((at) => {
    const stored = history.stored[at] as JournalEntry
    if (at !== signalAt) return stored
    // A signal begins at most one run, even if that does not read it.
    const { orBegin: _, ...signal } = history.read(at) as SignalEntry
    return entryOf(signal, stored.key)
  })
  const { timeoutMs } = definition
  const carried = history.isPastPivot ? undefined : deadlineOf(context, history)
  const deadlineAtMs = signalAt === undefined ? carried : timeoutMs && nowMs + timeoutMs
  const { continuations, isExtended, hasOutput } = history
  return [
    entryOf({
      type: 'continued',
      count: continuations + 1,
      input,
      isStrict: true,
      ...(deadlineAtMs !== undefined && { deadlineAtMs }),
    }),
    ...(isExtended || deadlineAtMs !== undefined
      ? [entryOf({ type: 'extended', ...(hasOutput && { hasOutput }) })]
      : []),
    ...readKeys('signal:')
      .slice(-keptMax)
      .map((key) => entryOf({ type: 'read' }, key)),
    ...replies,
    ...messages,
  ]
}
