/**
 * Linearizable reads without log entries (thesis, 6.4). The leader records its commit index and confirms its leadership, and
 * the reader waits until that index is applied.
 *
 * A `quorum` read needs a majority to acknowledge a heartbeat round that starts after it; reads share rounds. A `lease` read
 * relies on a round so recent that no member of that majority can have voted since, which assumes bounded clock drift. Until a
 * new leader commits an entry of its term, quorum reads wait and lease reads are rejected.
 */

import { activeConfiguration } from '../log/configurations.ts'
import type { MemberId } from '../log/entry.ts'
import type { Message } from '../message.ts'
import { refuse, send } from '../outbox.ts'
import { quorumValue } from '../quorum.ts'
import type { Leadership, RaftState } from '../state.ts'
import type { Refusal } from '../types.ts'

type ReadMode = 'quorum' | 'lease'

export function requestRead(state: RaftState, id: string, by: ReadMode): void {
  const { lead, leader, settings } = state
  if (lead !== undefined) {
    serve(state, lead, id, settings.id, by)
    return
  }
  if (leader === undefined) {
    refuse(state, id, 'no-leader')
    return
  }
  if (state.asked.size >= settings.readsMax) {
    refuse(state, id, 'full')
    return
  }
  state.asked.set(id, state.nowMs + 2 * settings.electionMs)
  send(state, leader, { kind: 'read', id, by })
}

export function onRead(state: RaftState, message: Extract<Message, { kind: 'read' }>): void {
  const { lead } = state
  const { id, from, by } = message
  if (lead === undefined) {
    rejectRead(state, id, from, 'not-leader')
    return
  }
  lead.awaitedIndex = Math.max(lead.awaitedIndex, state.commit)
  lead.sendDue = true
  serve(state, lead, id, from, by)
}

export function onReadReply(state: RaftState, id: string, index: number): void {
  if (state.asked.delete(id)) state.outbox.reads.push({ id, index })
}

export function onReadRefused(state: RaftState, id: string, reason: Refusal): void {
  // Reading changes nothing, so nothing can be lost.
  if (state.asked.delete(id)) refuse(state, id, reason === 'lost' ? 'no-leader' : reason)
}

function serve(state: RaftState, lead: Leadership, id: string, from: MemberId, by: ReadMode): void {
  const startKnown = state.commit >= lead.startIndex
  if (by === 'lease') {
    if (startKnown && holdsLease(state, lead)) replyWithIndex(state, id, from, state.commit)
    else rejectRead(state, id, from, 'lease-unsure')
    return
  }
  if (lead.reads.length + lead.earlyReads.length >= state.settings.readsMax) {
    rejectRead(state, id, from, 'full')
    return
  }
  if (startKnown) enqueueRead(state, lead, id, from)
  else lead.earlyReads.push({ id, from })
}

function enqueueRead(state: RaftState, lead: Leadership, id: string, from: MemberId): void {
  lead.reads.push({ id, from, index: state.commit, round: lead.round + 1 })
  lead.roundDue = true
}

/** Starts the reads that waited for the first commit of this term. */
export function startEarlyReads(state: RaftState, lead: Leadership): void {
  if (lead.earlyReads.length === 0 || state.commit < lead.startIndex) return
  for (const { id, from } of lead.earlyReads.splice(0)) enqueueRead(state, lead, id, from)
}

/** Answers the reads whose round a quorum has answered. */
export function confirmReads(state: RaftState, lead: Leadership): void {
  const [first] = lead.reads
  if (first === undefined) return
  const confirmed = quorumValue(activeConfiguration(state), (member) =>
    member === state.settings.id ? lead.round : (lead.followers.get(member)?.round ?? 0),
  )
  if (first.round > confirmed) return
  const pending = lead.reads.findIndex(({ round }) => round > confirmed)
  const count = pending === -1 ? lead.reads.length : pending
  for (const { id, from, index } of lead.reads.splice(0, count))
    replyWithIndex(state, id, from, index)
}

/**
 * Counted from when the round was sent: whoever answered it did so later, and votes for nobody for an
 * election timeout from then on, by a clock that differs by at most `leaseDrift`.
 */
function holdsLease(state: RaftState, lead: Leadership): boolean {
  const { electionMs, id, leaseDrift } = state.settings
  if (leaseDrift === undefined || lead.leaseGone) return false
  const sentMs = quorumValue(activeConfiguration(state), (member) =>
    member === id ? state.nowMs : (lead.followers.get(member)?.roundSentMs ?? -Infinity),
  )
  return state.nowMs < sentMs + electionMs * (1 - leaseDrift)
}

function replyWithIndex(state: RaftState, id: string, from: MemberId, index: number): void {
  if (from === state.settings.id) state.outbox.reads.push({ id, index })
  else send(state, from, { kind: 'read-reply', id, index })
}

function rejectRead(state: RaftState, id: string, from: MemberId, reason: Refusal): void {
  if (from === state.settings.id) refuse(state, id, reason)
  else send(state, from, { kind: 'read-refused', id, reason })
}

/** Rejects pending reads when the leader steps down. */
export function endReads(state: RaftState, lead: Leadership): void {
  for (const { id, from } of lead.reads) rejectRead(state, id, from, 'no-leader')
  for (const { id, from } of lead.earlyReads) rejectRead(state, id, from, 'no-leader')
}

/** Called when the leader changes or becomes unknown. */
export function failForwardedReads(state: RaftState): void {
  for (const id of state.asked.keys()) refuse(state, id, 'no-leader')
  state.asked.clear()
}

export function expireForwardedReads(state: RaftState): void {
  for (const [id, deadlineMs] of state.asked) {
    if (deadlineMs > state.nowMs) break
    state.asked.delete(id)
    refuse(state, id, 'no-leader')
  }
}
