/**
 * Log replication on the leader. Messages are built when outputs are taken, so the proposals of one tick share one message per
 * follower, up to `messageBytesMax`.
 *
 * Each follower has a `Progress` (`state.ts`): its log is known to match up to `match`, and `next` is the next entry to send.
 * Its mode is `probing`, `replicating` or `snapshot` (`progress.ts`). A round is a numbered broadcast, which each heartbeat
 * interval or batch of reads begins. Every append and heartbeat carries the current round and the reply repeats it, so the
 * leader knows how recent a reply is.
 *
 * Example: the leader has entries 1 to 9, and a follower 1 to 4. A probe with `prevIndex` 9 is refused with the hint 4. The
 * next probe, with `prevIndex` 4, is accepted. The follower is then `replicating`, and gets further appends without a wait for
 * replies.
 */

import { activeConfiguration, lastConfiguration } from '../log/configurations.ts'
import {
  entriesBetween,
  entryAt,
  entryBytes,
  lastIndexOf,
  lastPossibleMatch,
  termAt,
} from '../log/log.ts'
import type { Message } from '../message.ts'
import { send } from '../outbox.ts'
import { isQuorum } from '../quorum.ts'
import type { Leadership, Progress, RaftState } from '../state.ts'
import { advanceCommit } from './commit.ts'
import { advanceMatch, awaitSnapshot, becomeProbing, becomeReplicating } from './progress.ts'
import { confirmReads } from './reads.ts'
import { advanceTransfer } from './transfer.ts'

type AppendReply = Extract<Message, { kind: 'append-reply' }>

/** The number of rounds whose send time is kept for lease reads. */
const roundsMax = 4_096

/** Builds what the followers are to be sent now. */
export function sendToFollowers(state: RaftState, lead: Leadership): void {
  const newRound = lead.roundDue
  if (newRound) {
    beginRound(state, lead)
    // A leader that is a quorum by itself has answered.
    confirmReads(state, lead)
  }
  if (!lead.sendDue && !newRound) return
  lead.sendDue = false
  for (const progress of lead.followers.values()) {
    const sent = sendAppends(state, lead, progress)
    if (newRound && !sent) sendHeartbeat(state, lead, progress)
  }
}

function beginRound(state: RaftState, lead: Leadership): void {
  lead.roundDue = false
  lead.commitDueAtMs = Infinity
  lead.round += 1
  lead.sentMs.push(state.nowMs)
  if (lead.sentMs.length > roundsMax) lead.sentMs.splice(0, roundsMax / 2)
}

function sendHeartbeat(state: RaftState, lead: Leadership, progress: Progress): void {
  // A heartbeat has no consistency check, so it must not commit entries beyond those that are known to match.
  const commit = Math.min(state.commit, progress.match)
  send(state, progress.id, { kind: 'heartbeat', commit, round: lead.round })
}

/** @returns Whether anything was sent. */
function sendAppends(state: RaftState, lead: Leadership, progress: Progress): boolean {
  if (progress.mode === 'snapshot' || progress.waiting) return false
  if (termAt(state.log, progress.next - 1) === undefined) return beginSnapshot(state, progress)
  let sent = false
  while (!isFull(state, progress) && progress.next <= lastIndexOf(state.log)) {
    sendAppend(state, lead, progress)
    sent = true
    if (progress.mode === 'probing') break
  }
  if (sent) return true
  // No entries were sent. An empty append still goes out as a probe, to announce a commit, or to detect a loss (`nudgeDue`).
  const hasNewCommit = progress.mode === 'replicating' && isCommitDue(state, lead, progress)
  if (!hasNewCommit && !progress.nudgeDue && progress.mode === 'replicating') return false
  sendAppend(state, lead, progress, 0)
  return true
}

/**
 * Whether the follower needs a message only to learn the commit index. That normally waits until `commitDueAtMs`, in case an
 * append carries it first. It does not wait if a forwarded request or a configuration depends on the commit.
 */
function isCommitDue(state: RaftState, lead: Leadership, { commitSent }: Progress): boolean {
  if (commitSent >= state.commit) return false
  const awaitedIndex = Math.max(lead.awaitedIndex, lastConfiguration(state).index)
  return lead.commitDueAtMs === Infinity || commitSent < awaitedIndex
}

function isFull(state: RaftState, progress: Progress): boolean {
  const { inflightMessagesMax, inflightBytesMax } = state.settings
  return (
    progress.inflight.length >= inflightMessagesMax || progress.inflightBytes >= inflightBytesMax
  )
}

/** @param bytesMax 0 sends no entries. */
function sendAppend(
  state: RaftState,
  lead: Leadership,
  progress: Progress,
  bytesMax: number = state.settings.messageBytesMax,
): void {
  const { log } = state
  const prevIndex = progress.next - 1
  const prevTerm = termAt(log, prevIndex) ?? 0
  let bytes = 0
  let lastIndex = prevIndex
  for (let entry = entryAt(log, progress.next); entry; entry = entryAt(log, lastIndex + 1)) {
    const more = bytes + entryBytes(entry)
    // One larger entry goes alone.
    if (more > bytesMax && (lastIndex > prevIndex || bytesMax === 0)) break
    bytes = more
    lastIndex = entry.index
  }
  const entries = lastIndex === prevIndex ? [] : entriesBetween(log, progress.next, lastIndex)
  const { commit } = state
  const { round } = lead
  send(state, progress.id, { kind: 'append', prevIndex, prevTerm, entries, commit, round })
  progress.commitSent = commit
  progress.nudgeDue = false
  if (progress.mode === 'probing') {
    progress.waiting = true
  } else if (entries.length > 0) {
    progress.next = lastIndex + 1
    progress.inflight.push({ lastIndex, bytes })
    progress.inflightBytes += bytes
  }
}

/** The follower needs compacted entries. It gets a snapshot only while it is active. */
function beginSnapshot(state: RaftState, progress: Progress): boolean {
  if (!progress.active) return false
  awaitSnapshot(progress)
  state.outbox.sendSnapshot.push({ to: progress.id, term: state.term })
  return false
}

/** Any answer of this term shows that the follower is there, and that it still followed at that round. */
function recordReply(state: RaftState, lead: Leadership, progress: Progress, round: number): void {
  progress.active = true
  if (round <= progress.round || round > lead.round) return
  progress.round = round
  // `sentMs` ends with the current round. A round that is too old to be in it does not extend the lease.
  const sentMs = lead.sentMs[lead.sentMs.length - 1 - (lead.round - round)]
  if (sentMs !== undefined) progress.roundSentMs = Math.max(progress.roundSentMs, sentMs)
  confirmReads(state, lead)
}

export function onHeartbeatReply(state: RaftState, from: string, round: number): void {
  const { lead } = state
  const progress = lead?.followers.get(from)
  if (lead === undefined || progress === undefined) return
  recordReply(state, lead, progress, round)
  progress.waiting = false
  // What was sent and not answered may be lost: an append without entries finds out.
  if (progress.match < lastIndexOf(state.log)) {
    progress.nudgeDue = true
    lead.sendDue = true
  }
}

export function onAppendReply(state: RaftState, reply: AppendReply): void {
  const { lead } = state
  const progress = lead?.followers.get(reply.from)
  if (lead === undefined || progress === undefined) return
  recordReply(state, lead, progress, reply.round)
  if (reply.accepted) onAccepted(state, lead, progress, reply.index)
  else onRefused(state, lead, progress, reply)
}

function onAccepted(state: RaftState, lead: Leadership, progress: Progress, index: number): void {
  if (index > lastIndexOf(state.log)) return
  const wasFull = isFull(state, progress)
  const advanced = advanceMatch(progress, index)
  if (progress.mode === 'probing' && index >= progress.next - 1) {
    becomeReplicating(progress)
    lead.sendDue = true
  } else if (progress.mode === 'snapshot' && termAt(state.log, progress.match) !== undefined) {
    // The follower now matches an entry that the log still has, so it needs no snapshot.
    becomeReplicating(progress)
    lead.sendDue = true
  }
  if (wasFull) lead.sendDue = true
  if (!advanced) return
  progress.matchRound = lead.round
  advanceCommit(state)
  advanceTransfer(state)
}

/**
 * Moves `next` back after a failed consistency check. `index` is the `prevIndex` of the refused append. The hint is the
 * follower's last entry that can still match, which lets the leader skip whole terms instead of one entry for each probe.
 */
function onRefused(
  state: RaftState,
  lead: Leadership,
  progress: Progress,
  reply: AppendReply,
): void {
  const { index, hintIndex, hintTerm } = reply
  if (progress.mode === 'snapshot') return
  if (index <= progress.match) {
    // The follower refuses an entry that it has acknowledged. That is harmless if the append may be older than the
    // acknowledgement.
    if (reply.round <= progress.matchRound) return
    // This reply is not stale, so the member runs on an older copy of its disk. Without a reset it would never catch up.
    const lost = { member: progress.id, index: progress.match }
    if (lost.index > 0) state.outbox.lostEntries = [...(state.outbox.lostEntries ?? []), lost]
    progress.match = 0
    becomeProbing(
      progress,
      lastPossibleMatch(state.log, Math.min(hintIndex, index - 1), hintTerm) + 1,
    )
  } else if (progress.mode === 'replicating') {
    becomeProbing(progress, progress.match + 1)
  } else {
    // An answer to an earlier probe says nothing new.
    if (index !== progress.next - 1) return
    const agreed = lastPossibleMatch(state.log, Math.min(hintIndex, index - 1), hintTerm)
    becomeProbing(progress, agreed + 1)
  }
  lead.sendDue = true
}

export function onUnreachable(state: RaftState, member: string): void {
  const progress = state.lead?.followers.get(member)
  if (progress?.mode === 'replicating') becomeProbing(progress, progress.match + 1)
}

/**
 * Whether a quorum has replied since the last call, which starts the next period. It is called once per election timeout, and a
 * leader without a quorum steps down, because it cannot know that it still leads.
 */
export function hasQuorum(state: RaftState, lead: Leadership): boolean {
  const self = state.settings.id
  const isActive = isQuorum(
    activeConfiguration(state),
    (member) => member === self || lead.followers.get(member)?.active === true,
  )
  for (const progress of lead.followers.values()) progress.active = false
  return isActive
}
