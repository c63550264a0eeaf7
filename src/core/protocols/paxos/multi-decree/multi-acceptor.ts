/**
 * The Multi-Paxos acceptor keeps one promise for all slots and one acceptance per slot. It replies only after they are
 * durable.
 *
 * It reports all accepted values to a new leader, whether or not they are known to be chosen. A member that is not admitted
 * does not vote, because it may have lost its disk.
 */
import { compareBallots, sameBallot } from '../ballot.ts'
import { sizeOf } from '../durable.ts'
import type { PlacedEntry } from '../entry.ts'
import type { Message } from '../message.ts'
import { acceptors, follow, type PaxosState, record, send, sendDurably } from '../state.ts'
import { learnCommit, requestCatchUp, sendChosen } from './catch-up.ts'

/** Beyond all slots. */
export const endOfSlots: number = Number.MAX_SAFE_INTEGER

/** A member that is this far behind must catch up before it accepts more. */
const slotsAheadMax = 4_096

export function onPrepare(state: PaxosState, message: Message & { kind: 'prepare' }): void {
  const { durable } = state
  const { from, ballot, start } = message
  if (!durable.admitted) return
  if (!acceptors(state).includes(from)) {
    // One of us knows a later configuration than the other. Silence is always safe.
    if (start > durable.commit + 1) requestCatchUp(state, from)
    else sendChosen(state, from, start)
    return
  }
  if (rejectIfStale(state, message)) return
  follow(state, ballot)
  if (!sameBallot(ballot, durable.promised)) record(state, { kind: 'promise', ballot })
  const { commit, firstSlot } = durable
  const accepted = { ...acceptedPage(state, start), floor: firstSlot - 1, commit }
  sendDurably(state, from, { kind: 'promise', ballot, start, ...accepted })
}

/** What is accepted from `start` on, as much as one message may have. */
function acceptedPage(
  { durable, options }: PaxosState,
  start: number,
): { readonly entries: readonly PlacedEntry[]; readonly end: number } {
  const entries: PlacedEntry[] = []
  let bytes = 0
  for (const slot of [...durable.entries.keys()]
    .filter((candidate) => candidate >= start)
    .sort(byNumber)) {
    const entry = durable.entries.get(slot)
    if (entry === undefined) continue
    bytes += sizeOf(entry.value)
    if (bytes > options.messageBytesMax && entries.length > 0) return { entries, end: slot - 1 }
    entries.push({ slot, ...entry })
  }
  return { entries, end: endOfSlots }
}

function byNumber(left: number, right: number): number {
  return left - right
}

export function onAccept(state: PaxosState, message: Message & { kind: 'accept' }): void {
  const { durable } = state
  const { from, ballot, commit } = message
  if (!durable.admitted || rejectIfStale(state, message)) return
  onLeaderMessage(state, message)
  if (!sameBallot(ballot, durable.promised)) record(state, { kind: 'promise', ballot })
  const slots: number[] = []
  for (const { slot, value } of message.entries) {
    if (slot > durable.commit + slotsAheadMax) continue
    slots.push(slot)
    // What is chosen stays: this value can only be the same.
    if (slot <= durable.commit) continue
    const existing = durable.entries.get(slot)
    if (existing !== undefined && sameBallot(existing.ballot, ballot)) continue
    record(state, { kind: 'accept', slot, ballot, value })
  }
  if (slots.length > 0) sendDurably(state, from, { kind: 'accepted', ballot, slots })
  learnCommit(state, from, ballot, commit)
}

export function onHeartbeat(state: PaxosState, message: Message & { kind: 'heartbeat' }): void {
  const { from, ballot, round, commit } = message
  if (rejectIfStale(state, message)) return
  onLeaderMessage(state, message)
  if (state.durable.admitted) send(state, from, { kind: 'heartbeat-reply', ballot, round })
  learnCommit(state, from, ballot, commit)
}

function onLeaderMessage(state: PaxosState, { from, ballot }: BallotMessage): void {
  state.leader = from
  state.refusals = 0
  follow(state, ballot)
}

type BallotMessage = Message & { kind: 'prepare' | 'accept' | 'heartbeat' }

/** Rejects a ballot below the promise, and notifies its proposer. */
function rejectIfStale(state: PaxosState, { from, ballot }: BallotMessage): boolean {
  const { promised } = state.durable
  if (compareBallots(ballot, promised) >= 0) return false
  send(state, from, { kind: 'refused', ballot, promised })
  return true
}
