/**
 * A Paxos learner. A value is chosen when a quorum has accepted it in one ballot. Acceptances from different ballots do not
 * add up, even for the same value.
 */
import { type Ballot, type NodeId, sameBallot } from '../ballot.ts'
import type { Quorums } from '../quorum.ts'
import type { Answer } from '../single-decree.ts'

export interface Learner<Value> {
  readonly quorums: Quorums
  readonly tallies: readonly Tally<Value>[]
  readonly chosen: { readonly value: Value } | undefined
}

export interface Tally<Value> {
  readonly ballot: Ballot
  readonly value: Value
  readonly from: readonly NodeId[]
}

/** Creates a learner, which detects when a quorum has accepted a value in one ballot. */
export function learner<Value>(quorums: Quorums): Learner<Value> {
  return { quorums, tallies: [], chosen: undefined }
}

/** Returns the learner's state after an acceptor's answer. */
export function learnerStep<Value>(state: Learner<Value>, message: Answer<Value>): Learner<Value> {
  if (message.kind !== 'accepted' || state.chosen !== undefined) return state
  const { ballot, value, from } = message
  const existing = state.tallies.find((other) => sameBallot(other.ballot, ballot))
  if (existing?.from.includes(from)) return state
  const tally = { ballot, value, from: [...(existing?.from ?? []), from] }
  // Once it is chosen, how it came to be is of no interest.
  if (tally.from.length >= state.quorums.accept) return { ...state, tallies: [], chosen: { value } }
  return { ...state, tallies: [...state.tallies.filter((other) => other !== existing), tally] }
}
