/**
 * Leader election. Three mechanisms work together:
 * - Pre-vote (thesis, 9.6) keeps a partitioned member from raising its term and deposing a healthy leader on its return.
 * - Leader stickiness makes a member with a live leader ignore candidates.
 * - The quorum check makes an isolated leader step down, so that the other two cannot keep it in office.
 */

import { isDiskStalled } from './disk-stall.ts'
import { becomeLeader, endLeadership } from './leader/leadership.ts'
import { failForwarded } from './leader/proposals.ts'
import { failForwardedReads } from './leader/reads.ts'
import { endTransfer } from './leader/transfer.ts'
import { activeConfiguration } from './log/configurations.ts'
import type { MemberId } from './log/entry.ts'
import { lastIndexOf, lastTermOf } from './log/log.ts'
import type { Message } from './message.ts'
import { send } from './outbox.ts'
import { isQuorum, isVoter, membersOf } from './quorum.ts'
import { nextRandom, toFraction } from './seeded-random.ts'
import type { RaftState } from './state.ts'

type Vote = Extract<Message, { kind: 'vote' }>
type VoteReply = Extract<Message, { kind: 'vote-reply' }>

/** Picks a random timeout between one and two times `electionMs`, which makes split votes rare. */
export function resetElectionTimer(state: RaftState): void {
  state.chance = nextRandom(state.chance)
  const { electionMs } = state.settings
  state.electionAtMs = state.nowMs + electionMs + Math.floor(toFraction(state.chance) * electionMs)
}

/** A later term, a leader of this term, or the end of a candidacy or leadership. */
export function becomeFollower(state: RaftState, term: number, leader: MemberId | undefined): void {
  if (term > state.term) {
    state.term = term
    state.vote = undefined
    state.disk.ballotDue = true
  }
  endLeadership(state)
  if (state.leader !== leader) {
    failForwarded(state)
    failForwardedReads(state)
  }
  state.role = 'follower'
  state.leader = leader
  state.votes.clear()
  state.handedOver = false
  if (leader !== undefined) endTransfer(state)
  resetElectionTimer(state)
}

/** A message of the leader of this term. */
export function onLeaderMessage(state: RaftState, leader: MemberId): void {
  if (state.lead !== undefined) {
    throw new Error(`${leader} and ${state.settings.id} both lead in term ${state.term}`)
  }
  const isSameLeader = state.role === 'follower' && state.leader === leader
  if (isSameLeader) resetElectionTimer(state)
  else becomeFollower(state, state.term, leader)
  state.stickyUntilMs = state.nowMs + state.settings.electionMs
}

/** Whether a leader of any term may still rely on this member not voting. */
export function isSticky(state: RaftState): boolean {
  return state.nowMs < state.stickyUntilMs
}

/**
 * A member whose removal is in its log, but not known to be committed, must still stand (thesis, 4.2.2): it
 * may be the only one with that entry, and the others would wait for its vote for ever.
 */
export function mayCampaign(state: RaftState): boolean {
  if (state.installing !== undefined || isDiskStalled(state)) return false
  if (state.awaitsFounders && lastIndexOf(state.log) === 0) return false
  for (let at = state.configurations.length - 1; at >= 0; at--) {
    const placed = state.configurations[at]
    if (placed === undefined) break
    if (isVoter(placed.configuration, state.settings.id)) return true
    if (placed.index <= state.commit) break
  }
  return false
}

/** Starts a pre-vote, which changes no term or vote. */
export function becomePreCandidate(state: RaftState): void {
  becomeFollower(state, state.term, undefined)
  state.role = 'pre-candidate'
  state.votes.set(state.settings.id, true)
  requestVotes(state, true)
  countVotes(state)
}

export function becomeCandidate(state: RaftState, handedOver: boolean): void {
  becomeFollower(state, state.term + 1, undefined)
  state.role = 'candidate'
  state.vote = state.settings.id
  state.handedOver = handedOver
  // Its own vote counts once it is durable: see `countOwnVote`.
  requestVotes(state, false)
}

function requestVotes(state: RaftState, pre: boolean): void {
  const { handedOver: transfer, log, settings, term } = state
  const lastIndex = lastIndexOf(log)
  const lastTerm = lastTermOf(log)
  for (const member of membersOf(activeConfiguration(state))) {
    if (member === settings.id || !isVoter(activeConfiguration(state), member)) continue
    const body = { kind: 'vote', pre, lastIndex, lastTerm, transfer } as const
    send(state, member, body, pre ? 'nothing' : 'ballot', pre ? term + 1 : term)
  }
}

export function countOwnVote(state: RaftState): void {
  const { disk } = state
  if (state.role !== 'candidate' || disk.ballotDue || disk.written < disk.ballotTicket) return
  if (state.votes.has(state.settings.id)) return
  state.votes.set(state.settings.id, true)
  countVotes(state)
}

function countVotes(state: RaftState): void {
  const configuration = activeConfiguration(state)
  if (isQuorum(configuration, (member) => state.votes.get(member) === true)) {
    if (state.role === 'pre-candidate') becomeCandidate(state, false)
    else becomeLeader(state)
    return
  }
  // The election is lost once the members that have not refused are no quorum.
  if (isQuorum(configuration, (member) => state.votes.get(member) !== false)) return
  becomeFollower(state, state.term, undefined)
}

/** The caller has checked that the term is the current one, or a later one for a pre-vote. */
export function onVote(state: RaftState, vote: Vote): void {
  const { from, pre, term, lastIndex, lastTerm } = vote
  const { log } = state
  const canVote = state.vote === undefined && state.leader === undefined
  const granted =
    ((pre && term > state.term) || state.vote === from || canVote) &&
    (lastTerm > lastTermOf(log) || (lastTerm === lastTermOf(log) && lastIndex >= lastIndexOf(log)))
  if (granted && !pre) {
    if (state.vote !== from) state.disk.ballotDue = true
    state.vote = from
    resetElectionTimer(state)
  }
  const replyTerm = pre && granted ? term : state.term
  send(state, from, { kind: 'vote-reply', pre, granted }, 'ballot', replyTerm)
}

export function onVoteReply(state: RaftState, reply: VoteReply): void {
  const isAwaited = reply.pre ? state.role === 'pre-candidate' : state.role === 'candidate'
  // A granted pre-vote carries the proposed term. Any other term belongs to another request.
  const expected = reply.pre && reply.granted ? state.term + 1 : state.term
  if (!isAwaited || reply.term !== expected || state.votes.has(reply.from)) return
  state.votes.set(reply.from, reply.granted)
  countVotes(state)
}
