/**
 * The entry points of Raft. `step` dispatches inputs, and `take` collects outputs.
 */
import { InvalidArgumentError } from '../../errors/errors.ts'
import { checkDisk, onDiskProgress } from './disk-stall.ts'
import {
  becomeCandidate,
  becomeFollower,
  becomePreCandidate,
  countOwnVote,
  isSticky,
  mayCampaign,
  resetElectionTimer,
} from './election.ts'
import { advanceCommit } from './leader/commit.ts'
import { lead } from './leader/leadership.ts'
import { proposeChange } from './leader/membership.ts'
import { expireForwarded, propose } from './leader/proposals.ts'
import { expireForwardedReads, requestRead } from './leader/reads.ts'
import { hasQuorum, onUnreachable } from './leader/replication.ts'
import { endTransfer, transfer } from './leader/transfer.ts'
import { activeConfiguration, lastConfiguration } from './log/configurations.ts'
import type { Entry, MemberId, SnapshotMark } from './log/entry.ts'
import { confirmWrites, entriesBetween, lastIndexOf, lastTermOf } from './log/log.ts'
import { compact, onInstalled, onSnapshotSent, receiveSnapshot } from './log/snapshots.ts'
import { drain } from './outbox.ts'
import { receive } from './receive.ts'
import type { RaftState } from './state.ts'
import type { RaftInput, RaftOutputs, RaftStatus } from './types.ts'

export { snapshotMark } from './log/snapshots.ts'
export { raft } from './start.ts'
export type { RaftState } from './state.ts'

/** Applies one input. `nowMs` must not decrease. */
export function step(state: RaftState, input: RaftInput, nowMs: number): void {
  if (nowMs > state.nowMs) state.nowMs = nowMs
  switch (input.kind) {
    case 'time':
      onTime(state)
      return
    case 'message':
      receive(state, input.message)
      return
    case 'written':
      onWritten(state, input.ticket)
      return
    case 'propose':
      if (input.commands.length === 0) throw new InvalidArgumentError('a proposal without commands')
      propose(state, input.id, input.commands)
      return
    case 'read':
      requestRead(state, input.id, input.by)
      return
    case 'change':
      proposeChange(state, input.id, input.change)
      return
    case 'transfer':
      transfer(state, input.id, input.target)
      return
    case 'campaign':
      // Never while a leader may count on this member's promise.
      if (state.lead !== undefined || !mayCampaign(state) || isSticky(state)) return
      becomeCandidate(state, false)
      return
    case 'compact':
      compact(state, input.mark, input.keepFrom)
      return
    case 'snapshot-received':
      onSnapshotReceived(state, input.from, input.term, input.mark)
      return
    case 'installed':
      onInstalled(state, input.index)
      return
    case 'snapshot-sent':
      onSnapshotSent(state, input.to, input.index, input.arrived)
      return
    case 'unreachable':
      onUnreachable(state, input.member)
      return
  }
}

/** All that is to be written, sent and applied since the last call. */
export function take(state: RaftState): RaftOutputs {
  if (state.lead !== undefined && !lead(state, state.lead)) {
    becomeFollower(state, state.term, undefined)
  }
  return drain(state)
}

function onSnapshotReceived(
  state: RaftState,
  from: MemberId,
  term: number,
  mark: SnapshotMark,
): void {
  if (term < state.term || (term === state.term && state.lead !== undefined)) return
  // Whoever sent it led in that term; a candidate must not win while its log is being replaced.
  if (term > state.term || state.role !== 'follower') becomeFollower(state, term, from)
  receiveSnapshot(state, from, mark)
}

function onTime(state: RaftState): void {
  if (!checkDisk(state)) becomeFollower(state, state.term, undefined)
  const { lead: leadership, nowMs } = state
  expireForwarded(state)
  expireForwardedReads(state)
  if (state.transfer !== undefined && nowMs >= state.transfer.deadlineMs) endTransfer(state)
  if (leadership === undefined) {
    if (nowMs < state.electionAtMs) return
    if (mayCampaign(state)) becomePreCandidate(state)
    else resetElectionTimer(state)
    return
  }
  if (nowMs >= leadership.quorumCheckAtMs) {
    leadership.quorumCheckAtMs = nowMs + state.settings.electionMs
    if (!hasQuorum(state, leadership)) {
      becomeFollower(state, state.term, undefined)
      return
    }
  }
  if (nowMs >= leadership.commitDueAtMs) {
    leadership.commitDueAtMs = Infinity
    leadership.sendDue = true
  }
  if (nowMs < leadership.heartbeatAtMs) return
  leadership.heartbeatAtMs = nowMs + state.settings.heartbeatMs
  leadership.commitAtHeartbeat = state.commit
  leadership.roundDue = true
  state.disk.commitDue = true
}

function onWritten(state: RaftState, writeSequence: number): void {
  const { disk, log } = state
  if (writeSequence <= disk.written || writeSequence > disk.ticket) return
  disk.written = writeSequence
  onDiskProgress(state)
  confirmWrites(log, writeSequence)
  countOwnVote(state)
  advanceCommit(state)
}

/** When the next `time` input is due, on the host's monotonic clock. It may be in the past. */
export function deadlineMs(state: RaftState): number {
  const { asked, forwarded, lead: leadership, transfer: handover } = state
  let deadline =
    leadership === undefined
      ? state.electionAtMs
      : Math.min(leadership.heartbeatAtMs, leadership.quorumCheckAtMs, leadership.commitDueAtMs)
  deadline = Math.min(deadline, state.disk.checkAtMs)
  if (handover !== undefined) deadline = Math.min(deadline, handover.deadlineMs)
  // Both are in order of their deadlines: the first is the earliest.
  for (const waitingUntilMs of [...firstDeadline(asked), ...firstDeadline(forwarded)]) {
    deadline = Math.min(deadline, waitingUntilMs)
  }
  return deadline
}

function firstDeadline(waiting: ReadonlyMap<string, number>): readonly number[] {
  for (const deadline of waiting.values()) return [deadline]
  return []
}

/** Reports a member's role and progress. */
export function status(state: RaftState): RaftStatus {
  const { log, settings } = state
  return {
    id: settings.id,
    role: state.role,
    term: state.term,
    vote: state.vote,
    leader: state.leader,
    commit: state.commit,
    firstIndex: log.baseIndex + 1,
    lastIndex: lastIndexOf(log),
    lastTerm: lastTermOf(log),
    durableIndex: log.durable,
    configuration: activeConfiguration(state),
    configurationIndex: lastConfiguration(state).index,
    followers: [...(state.lead?.followers.values() ?? [])].map((progress) => ({
      id: progress.id,
      mode: progress.mode,
      match: progress.match,
      next: progress.next,
      inflight: progress.inflight.length,
      active: progress.active,
    })),
  }
}

/** Entries of the log, both ends included, as far as they are still held. */
export function entries(state: RaftState, from: number, to: number): readonly Entry[] {
  return entriesBetween(state.log, from, to)
}
