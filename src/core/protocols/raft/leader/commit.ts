/**
 * An entry is committed when it is durable on a quorum and either it or a later committed entry is of the leader's term.
 * Replicas of an earlier term's entry are not enough (paper, 5.4.2 and figure 8). The leader counts itself only once its own
 * write is durable.
 */
import { activeConfiguration } from '../log/configurations.ts'
import { entryAt, entryBytes, termAt } from '../log/log.ts'
import { quorumValue } from '../quorum.ts'
import type { RaftState } from '../state.ts'
import { settleChange } from './membership.ts'
import { startEarlyReads } from './reads.ts'

/** The leader calls this whenever a member's durable log has grown. */
export function advanceCommit(state: RaftState): void {
  const { lead, log, settings } = state
  if (lead === undefined) return
  const index = quorumValue(activeConfiguration(state), (member) =>
    member === settings.id ? log.durable : (lead.followers.get(member)?.match ?? 0),
  )
  if (index <= state.commit || termAt(log, index) !== state.term) return
  for (let at = state.commit + 1; at <= index; at++) {
    const entry = entryAt(log, at)
    if (entry !== undefined) lead.uncommittedBytes -= entryBytes(entry)
  }
  state.commit = index
  lead.sendDue = true
  if (settings.commitDelayMs > 0) lead.commitDueAtMs = state.nowMs + settings.commitDelayMs
  startEarlyReads(state, lead)
  settleChange(state, lead)
}

/** Raises a follower's commit index. `index` must be known to match the leader's log. */
export function learnCommit(state: RaftState, index: number): void {
  if (index > state.commit) state.commit = index
}
