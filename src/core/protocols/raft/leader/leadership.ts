/**
 * Starts and ends leadership. A new leader appends an empty entry to learn the commit index and its followers' progress
 * (paper, section 8).
 */
import { activeConfiguration, appendEntry } from '../log/configurations.ts'
import { entryAt, entryBytes, lastIndexOf } from '../log/log.ts'
import { refuse } from '../outbox.ts'
import { isVoter } from '../quorum.ts'
import type { Leadership, RaftState } from '../state.ts'
import { dropRemoved, trackNewMembers } from './membership.ts'
import { endReads } from './reads.ts'
import { sendToFollowers } from './replication.ts'
import { sendTimeoutNow } from './transfer.ts'

export function becomeLeader(state: RaftState): void {
  const { electionMs, id } = state.settings
  const index = lastIndexOf(state.log) + 1
  const lead: Leadership = {
    followers: new Map(),
    startIndex: index,
    round: 0,
    sentMs: [],
    roundDue: true,
    heartbeatAtMs: state.nowMs + state.settings.heartbeatMs,
    quorumCheckAtMs: state.nowMs + electionMs,
    commitAtHeartbeat: index,
    commitDueAtMs: Infinity,
    awaitedIndex: index,
    uncommittedBytes: uncommittedBytes(state),
    reads: [],
    earlyReads: [],
    change: undefined,
    leaseGone: false,
    seen: new Map(),
    sendDue: true,
    farewellDue: false,
  }
  state.role = 'leader'
  state.leader = id
  state.lead = lead
  state.votes.clear()
  trackNewMembers(state, lead)
  const entry = { kind: 'empty', term: state.term, index } as const
  appendEntry(state, entry)
  lead.uncommittedBytes += entryBytes(entry)
}

function uncommittedBytes(state: RaftState): number {
  let bytes = 0
  for (let at = state.commit + 1; at <= lastIndexOf(state.log); at++) {
    const entry = entryAt(state.log, at)
    if (entry !== undefined) bytes += entryBytes(entry)
  }
  return bytes
}

/** Fails pending reads and the pending change. Proposals stay in the log, which decides their outcome. */
export function endLeadership(state: RaftState): void {
  const { lead } = state
  if (lead === undefined) return
  state.lead = undefined
  endReads(state, lead)
  if (lead.change !== undefined) refuse(state, lead.change, 'lost')
}

/**
 * Builds the messages of this tick.
 * @returns `false` if the leader's own removal is committed, in which case it asks the most advanced voter to take over.
 */
export function lead(state: RaftState, leadership: Leadership): boolean {
  sendToFollowers(state, leadership)
  if (!leadership.farewellDue) return true
  dropRemoved(state, leadership)
  if (isVoter(activeConfiguration(state), state.settings.id)) return true
  const successor = furthestVoter(state, leadership)
  if (successor !== undefined) sendTimeoutNow(state, successor)
  return false
}

function furthestVoter(state: RaftState, leadership: Leadership): string | undefined {
  let furthest: string | undefined
  let match = -1
  for (const member of activeConfiguration(state).voters) {
    const progress = leadership.followers.get(member)
    if (progress === undefined || progress.match <= match) continue
    furthest = member
    match = progress.match
  }
  return furthest
}
