/**
 * The entries that deduplicate the signals and requests which a run has read, for the journal of its next pass or of the next run
 * with its id.
 *
 * The store refuses a second entry with the same key, but the new journal starts empty. So each message that was read leaves a
 * *marker*, a small `read` entry under its key, and a request also leaves its reply, or an error in its place. A marker is carried over if
 * it is *retained*, because its sender may still repeat it, or *recent*, as one of the last `keptMax` before `continueAsNew`.
 */
import type { JournalEntry } from '../../../../core/ports/jobs/stored-job.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { resolveRetainMs } from '../../core/options.ts'
import type { JobError } from '../../core/types.ts'
import { type Entry, type ReplyEntry, replyKey } from '../replay/entries.ts'
import type { History } from '../replay/history.ts'

/** How many ids of consumed signals, and how many requests with their replies, are carried over at any age. */
const keptMax = 100
/** Each pass writes the retained ids again, so it keeps more than `retainedMax` only of those that it has read itself. */
const retainedMax = 1_000
const ownMax = 10_000
/** Even with a short retention, because a sender that has crashed repeats its signal only when it is taken over. */
const retainMinMs = 600_000
const repliesLengthMax = 1_000_000
/** Younger replies are all kept, because their callers may not have read them. */
const replyKeptMs = 15_000

const noReply = (message: string): JobError => ({
  name: 'HoldfastError',
  code: 'no-reply',
  message: `the run has read the request, ${message}`,
  outcome: 'unknown',
})

interface MessageOrMarker {
  readonly hasOwnId?: true
  readonly digest?: string
  readonly untilMs?: number
  readonly sentAtMs?: number
}

export interface EndedPass {
  readonly id: string
  readonly history: History
  /** Positions in the journal. */
  readonly unread: ReadonlySet<number>
  /** Set if the whole run has ended. */
  readonly retainedUntilMs?: number
}

export function carryMessageIds(client: JobClient, pass: EndedPass, nowMs: number): JournalEntry[] {
  const { id, history, unread, retainedUntilMs } = pass
  const isContinued = retainedUntilMs === undefined
  const retainMs = Math.max(retainMinMs, resolveRetainMs(client.options, 'completed'))
  const encode = (entry: Entry, key: string): JournalEntry =>
    client.values.encodeEntry(id, 'the id of a message', entry, key)

  /** The newest is first. */
  function findRead(prefix: string) {
    const read = history.stored.flatMap(({ key }, at) =>
      key?.startsWith(prefix) && !unread.has(at) ? { key, at } : [],
    )
    return read.toReversed().map(({ key, at }, index) => {
      const entry = history.read(at) as MessageOrMarker
      const { digest } = entry
      // Absent for a marker that an earlier pass has left.
      const own = history.messages.get(at)
      const canRepeat = prefix === 'signal:' || entry.hasOwnId
      const untilMs = entry.untilMs ?? (canRepeat ? (retainedUntilMs ?? nowMs + retainMs) : 0)
      const isRetained = untilMs > nowMs && index < (own ? ownMax : retainedMax)
      const marker = (): JournalEntry =>
        encode(
          {
            type: 'read',
            sentAtMs: own?.atMs ?? entry.sentAtMs ?? 0,
            untilMs,
            ...(digest && { digest }),
          },
          key,
        )
      return { key, isRetained, isRecent: isContinued && index < keptMax, marker }
    })
  }

  const signals = findRead('signal:').flatMap(({ isRetained, isRecent, marker }) =>
    isRetained || isRecent ? marker() : [],
  )
  let repliesLength = 0
  const requests = findRead('request:').flatMap(({ key, isRetained, isRecent, marker }) => {
    if (!isContinued && !isRetained) return []
    const standIn = (message: string): JournalEntry[] => [
      encode({ type: 'reply', error: noReply(message), atMs: nowMs }, replyKey(key)),
      marker(),
    ]
    const at = history.replies.get(replyKey(key))
    if (at === undefined)
      return standIn(`and ${isContinued ? 'continued as new' : 'ended'} without a reply`)
    const reply = history.stored[at] as JournalEntry
    repliesLength += reply.value.length
    const fits = (isRetained || isRecent) && repliesLength <= repliesLengthMax
    if (fits || (history.read(at) as ReplyEntry).atMs >= nowMs - replyKeptMs)
      return [reply, marker()]
    return isRetained ? standIn('but its reply is no longer stored') : []
  })
  return [...signals.toReversed(), ...requests.toReversed()]
}
