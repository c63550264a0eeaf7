/**
 * Catches up with chosen values. Up to the leader's commit slot, a value accepted in the leader's ballot is chosen, because a
 * ballot has one value per slot. The member requests the other values, or gets a snapshot if they were compacted.
 *
 * A chosen value keeps the highest ballot under which it was seen. Otherwise a new leader could prefer a value that lost.
 */
import { concatBytes } from '../../../runtime/bytes.ts'
import { type Ballot, compareBallots, type NodeId, sameBallot } from '../ballot.ts'
import { sameValue, sizeOf } from '../durable.ts'
import type { PlacedEntry } from '../entry.ts'
import type { Message } from '../message.ts'
import { type PaxosState, record, resetElectionTimer, send, stepDown } from '../state.ts'
import type { Snapshot } from '../types.ts'
import { retireIfRemoved } from './member-removal.ts'

/** The next slot is chosen, and its value is here. */
export function commitNext(state: PaxosState): void {
  const slot = state.durable.commit + 1
  const { configurations } = state.durable
  record(state, { kind: 'commit', slot })
  const value = state.durable.entries.get(slot)?.value
  if (value !== undefined) state.out.chosen.push({ slot, value })
  if (configurations !== state.durable.configurations) retireIfRemoved(state)
}

/** The leader of `ballot` knows all slots up to `commit` to be chosen. */
export function learnCommit(state: PaxosState, from: NodeId, ballot: Ballot, commit: number): void {
  const { durable } = state
  while (durable.commit < commit) {
    const next = durable.entries.get(durable.commit + 1)
    if (next === undefined || !sameBallot(next.ballot, ballot)) break
    commitNext(state)
  }
  if (durable.commit < commit) requestCatchUp(state, from)
}

/** Asks once per heartbeat at most. */
export function requestCatchUp(state: PaxosState, from: NodeId): void {
  if (state.nowMs < state.learnAtMs || state.download !== undefined) return
  state.learnAtMs = state.nowMs + state.options.heartbeatMs
  send(state, from, { kind: 'learn', start: state.durable.commit + 1 })
}

/** Sends as many chosen values from `start` on as fit into a message. */
export function sendChosen(state: PaxosState, to: NodeId, start: number): void {
  const { durable, options } = state
  if (start < durable.firstSlot) {
    sendSnapshotChunk(state, to, 0)
    return
  }
  const entries: PlacedEntry[] = []
  let bytes = 0
  for (let slot = start; slot <= durable.commit; slot++) {
    const entry = durable.entries.get(slot)
    if (entry === undefined) break
    bytes += sizeOf(entry.value)
    if (bytes > options.messageBytesMax && entries.length > 0) break
    entries.push({ slot, ...entry })
  }
  if (entries.length > 0) send(state, to, { kind: 'learned', entries, commit: durable.commit })
}

export function onLearned(state: PaxosState, message: Message & { kind: 'learned' }): void {
  const { durable } = state
  for (const entry of message.entries) {
    if (entry.slot !== durable.commit + 1) continue
    recordChosen(state, entry)
    commitNext(state)
  }
  state.download = undefined
  state.learnAtMs = state.nowMs
  if (durable.commit < message.commit) requestCatchUp(state, message.from)
  const { lead } = state
  if (lead === undefined || compareBallots(durable.promised, lead.ballot) <= 0) return
  stepDown(state)
  resetElectionTimer(state)
}

function recordChosen(state: PaxosState, { slot, ballot, value }: PlacedEntry): void {
  const existing = state.durable.entries.get(slot)
  if (existing === undefined || compareBallots(existing.ballot, ballot) < 0) {
    record(state, { kind: 'accept', slot, ballot, value })
  } else if (!sameValue(existing.value, value)) {
    throw new Error(`two values for slot ${slot}: the disks of a quorum cannot be trusted`)
  }
}

function sendSnapshotChunk(state: PaxosState, to: NodeId, position: number): void {
  const { snapshot } = state.durable
  if (snapshot === undefined) return
  const { slot, configurations } = snapshot
  const sizeBytes = snapshot.state.length
  const bytes = snapshot.state.slice(position, position + state.options.messageBytesMax)
  const piece = { slot, position, sizeBytes, bytes, configurations }
  send(state, to, { kind: 'snapshot-piece', ...piece })
}

/** A newer snapshot than the one asked for starts over. */
export function onSnapshotRequest(
  state: PaxosState,
  { from, slot, position }: Message & { kind: 'snapshot-ask' },
): void {
  sendSnapshotChunk(state, from, state.durable.snapshot?.slot === slot ? position : 0)
}

export function onSnapshotPiece(
  state: PaxosState,
  message: Message & { kind: 'snapshot-piece' },
): void {
  const { from, slot, sizeBytes, configurations, bytes, position } = message
  if (slot <= state.durable.commit) return
  if (state.download?.slot !== slot || state.download.from !== from) {
    if (position !== 0) return
    state.download = { from, slot, sizeBytes, configurations, pieces: [], position: 0 }
  }
  const { download } = state
  if (position !== download.position) return
  download.pieces.push(bytes)
  download.position += bytes.length
  state.learnAtMs = state.nowMs + state.options.heartbeatMs
  if (download.position < sizeBytes) {
    requestSnapshotChunk(state)
  } else {
    state.download = undefined
    install(state, { slot, configurations, state: concatBytes(download.pieces) })
  }
}

export function requestSnapshotChunk(state: PaxosState): void {
  const { download } = state
  if (download === undefined) return
  const { from, slot, position } = download
  send(state, from, { kind: 'snapshot-ask', slot, position })
}

function install(state: PaxosState, snapshot: Snapshot): void {
  record(state, { kind: 'snapshot', snapshot, keepFrom: snapshot.slot + 1 })
  state.out.install = snapshot
  // The snapshot includes the values that were still to be applied.
  state.out.chosen = []
  const { lead } = state
  for (const slot of lead?.votes.keys() ?? []) if (slot <= snapshot.slot) lead?.votes.delete(slot)
  retireIfRemoved(state)
}
