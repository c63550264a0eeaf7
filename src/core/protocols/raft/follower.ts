/**
 * Log replication on a follower. It accepts an append or rejects it with a hint. It truncates only entries that conflict,
 * because a reordered older append must not remove newer entries.
 */

import { learnCommit } from './leader/commit.ts'
import { appendEntry, truncateFrom } from './log/configurations.ts'
import { lastIndexOf, lastPossibleMatch, termAt } from './log/log.ts'
import type { Message } from './message.ts'
import { send, sendAccepted } from './outbox.ts'
import type { RaftState } from './state.ts'

type Append = Extract<Message, { kind: 'append' }>
type Heartbeat = Extract<Message, { kind: 'heartbeat' }>

export function onAppend(state: RaftState, append: Append): void {
  // The log is about to be replaced, so the follower only confirms that it is alive.
  if (state.installing !== undefined) {
    send(state, append.from, { kind: 'heartbeat-reply', round: append.round }, 'ballot')
    return
  }
  const { from, prevIndex, prevTerm, entries, round } = append
  const { log } = state
  // Committed entries match every future leader, and may already be compacted.
  const isCommitted = prevIndex < state.commit
  if (!isCommitted && termAt(log, prevIndex) !== prevTerm) {
    refuseAppend(state, append)
    return
  }
  for (const entry of entries) {
    if (entry.index <= state.commit) continue
    const term = termAt(log, entry.index)
    if (term === entry.term) continue
    if (term !== undefined) truncateFrom(state, entry.index)
    appendEntry(state, entry)
  }
  const verified = Math.max(prevIndex + entries.length, isCommitted ? state.commit : 0)
  learnCommit(state, Math.min(append.commit, verified))
  sendAccepted(state, from, verified, round)
}

function refuseAppend(state: RaftState, append: Append): void {
  const { from, prevIndex, prevTerm, round } = append
  const { log } = state
  const hintIndex = lastPossibleMatch(log, Math.min(prevIndex, lastIndexOf(log)), prevTerm)
  const hintTerm = termAt(log, hintIndex) ?? 0
  const body = { accepted: false, index: prevIndex, hintIndex, hintTerm, round }
  send(state, from, { kind: 'append-reply', ...body }, 'ballot')
}

export function onHeartbeat(state: RaftState, heartbeat: Heartbeat): void {
  const { from, commit, round } = heartbeat
  if (state.installing === undefined) {
    learnCommit(state, Math.min(commit, lastIndexOf(state.log)))
  }
  state.disk.commitDue = true
  send(state, from, { kind: 'heartbeat-reply', round }, 'ballot')
}
