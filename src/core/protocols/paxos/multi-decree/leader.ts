/**
 * The Multi-Paxos leader. It runs phase 1 once for all open slots, and then pipelines phase 2 within the window. It first
 * proposes previously accepted values again and fills gaps with no-ops, and then proposes queued commands.
 *
 * Each slot counts promises and acceptances under its own configuration. The leader therefore pauses at the first slot of a
 * new configuration until it has promises from those members.
 *
 * Example: slots up to 4 are chosen, and the promises report values in slots 5 and 7. The leader proposes the value with the
 * highest ballot in 5 and in 7 (`found`), a no-op in 6 because it is below `foundTo`, and queued commands from 8 on. The window
 * is `alpha`: no slot beyond `commit + alpha` is proposed, because its configuration is not known yet.
 *
 * A promise with many accepted values arrives in pages. Each covers the slots from `start` to `end`, and the last one has the
 * end `endOfSlots`. A member's promise counts for a slot only if its pages reach that slot (`promisedTo`), because until then
 * the leader may not know what the member has accepted there.
 */
import { compareBallots, sameBallot } from '../ballot.ts'
import { configurationAt } from '../durable.ts'
import type { Configuration, Value } from '../entry.ts'
import type { Message } from '../message.ts'
import {
  acceptors,
  currentConfiguration,
  isDiskStalled,
  type Leadership,
  type PaxosState,
  record,
  resetElectionTimer,
  sendDurably,
  stepDown,
} from '../state.ts'
import { commitNext, requestCatchUp } from './catch-up.ts'
import { endOfSlots } from './multi-acceptor.ts'

/** Starts a ballot higher than any seen. The ballot and the promise are durable before it is sent. */
export function campaign(state: PaxosState): void {
  const { durable, options } = state
  const { id } = options
  if (!durable.admitted || !currentConfiguration(state).members.includes(id)) return
  if (isDiskStalled(state)) return
  stepDown(state)
  const round = Math.max(durable.round, state.seenRound, durable.promised.round) + 1
  const ballot = { round, node: id }
  state.seenRound = round
  record(state, { kind: 'round', round })
  record(state, { kind: 'promise', ballot })
  const start = durable.commit + 1
  state.leader = undefined
  state.lead = {
    ballot,
    start,
    promisedTo: new Map(),
    found: new Map(),
    foundTo: 0,
    floor: 0,
    next: start,
    hasWon: false,
    votes: new Map(),
    fresh: [],
    resendTo: start,
    sinceMs: state.nowMs,
    mustBeat: false,
    round: 0,
    confirmed: new Map(),
    queue: [],
    reads: [],
  }
  state.beatAtMs = state.nowMs + options.heartbeatMs
  for (const to of acceptors(state)) sendDurably(state, to, { kind: 'prepare', ballot, start })
}

export function onPromise(state: PaxosState, message: Message & { kind: 'promise' }): void {
  const { lead, durable } = state
  const { from, ballot, start, end, entries, floor, commit } = message
  if (lead === undefined || !sameBallot(ballot, lead.ballot)) return
  const before = lead.promisedTo.get(from) ?? lead.start - 1
  // Ignore a page that leaves a gap after the earlier ones, or adds nothing to them.
  if (start > before + 1 || end <= before) return
  lead.promisedTo.set(from, end)
  for (const { slot, ballot: acceptedIn, value } of entries) {
    lead.foundTo = Math.max(lead.foundTo, slot)
    // A slot that is already proposed had a quorum of promises, and a chosen one is final. Neither may change its value now.
    if (slot < lead.next || slot <= durable.commit) continue
    const highest = lead.found.get(slot)
    if (highest !== undefined && compareBallots(highest.ballot, acceptedIn) >= 0) continue
    lead.found.set(slot, { ballot: acceptedIn, value })
  }
  // The member has compacted the slots up to `floor`. They are chosen, but its promise cannot report their values, so they
  // would look like gaps. The leader must learn them and never propose in them.
  lead.floor = Math.max(lead.floor, floor)
  if (commit > durable.commit) requestCatchUp(state, from)
  if (end === endOfSlots) return
  sendDurably(state, from, { kind: 'prepare', ballot, start: end + 1 })
}

/** Counts the votes, and then commits slots in order, for as long as the next one has a quorum in its own configuration. */
export function onAccepted(state: PaxosState, message: Message & { kind: 'accepted' }): void {
  const { lead, durable } = state
  if (lead === undefined || !sameBallot(message.ballot, lead.ballot)) return
  for (const slot of message.slots) {
    if (slot === lead.diskProbe?.slot) lead.diskProbe.acceptedBy.push(message.from)
    const votes = lead.votes.get(slot)
    if (votes !== undefined && !votes.includes(message.from)) votes.push(message.from)
  }
  for (;;) {
    const slot = durable.commit + 1
    const votes = lead.votes.get(slot) ?? []
    const { members, quorums } = configurationAt(durable, slot)
    if (votes.filter((voter) => members.includes(voter)).length < quorums.accept) return
    lead.mustBeat = true
    commitNext(state)
    lead.votes.delete(slot)
    // The chosen value may have brought a configuration into force that removes this member.
    if (state.lead === undefined) return
  }
}

export function onRefused(state: PaxosState, message: Message & { kind: 'refused' }): void {
  state.seenRound = Math.max(state.seenRound, message.promised.round)
  const { lead } = state
  if (lead === undefined || !sameBallot(message.ballot, lead.ballot)) return
  if (compareBallots(message.promised, lead.ballot) <= 0) return
  stepDown(state)
  state.refusals++
  resetElectionTimer(state)
}

/** Proposes in as many slots as the window and the promises allow. */
export function proposeNext(state: PaxosState): void {
  const { lead, durable } = state
  if (lead === undefined) return
  for (const slot of lead.votes.keys()) if (slot <= durable.commit) lead.votes.delete(slot)
  for (;;) {
    lead.next = Math.max(lead.next, durable.commit + 1, lead.floor + 1)
    const slot = lead.next
    if (slot > durable.commit + durable.genesis.alpha) return
    if (!hasPromises(lead, configurationAt(durable, slot), slot)) return
    lead.hasWon = true
    state.leader = state.options.id
    const value = nextValue(state, lead, slot)
    if (value === undefined) return
    lead.next++
    lead.found.delete(slot)
    lead.votes.set(slot, [])
    lead.fresh.push(slot)
    record(state, { kind: 'accept', slot, ballot: lead.ballot, value })
    // Its own vote counts like any other: when it is on disk.
    sendDurably(state, state.options.id, { kind: 'accepted', ballot: lead.ballot, slots: [slot] })
  }
}

export function hasPromises(
  lead: Leadership,
  { members, quorums }: Configuration,
  slot: number,
): boolean {
  const promised = members.filter((member) => (lead.promisedTo.get(member) ?? 0) >= slot)
  return promised.length >= quorums.prepare
}

/** The order is what makes Paxos safe: a value that may have been chosen goes before any new one. `undefined`: nothing to do. */
function nextValue(state: PaxosState, lead: Leadership, slot: number): Value | undefined {
  const accepted = lead.found.get(slot)
  if (accepted !== undefined) return accepted.value
  if (slot <= lead.foundTo) return { kind: 'nothing' }
  const waiting = lead.queue.shift()
  if (waiting !== undefined) return waiting.value
  if (slot === lead.diskProbe?.slot) return { kind: 'nothing' }
  // No-ops advance the log to the slot where a chosen configuration takes effect.
  const { configurations } = state.durable
  return configurations.some(({ from }) => from > slot) ? { kind: 'nothing' } : undefined
}
