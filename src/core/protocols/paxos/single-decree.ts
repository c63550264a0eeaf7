/**
 * The messages of single-decree Paxos, which chooses one value despite crashes and lost, duplicated or late messages. Its
 * roles are in `acceptor.ts`, `proposer.ts` and `learner.ts`.
 *
 * Each role is a pure function from a state and a message to a new state and messages. If a step has `persist`, its state must
 * be durable before `send` is sent.
 *
 * Follows Lamport, "Paxos Made Simple" (2001).
 */
import type { Ballot, NodeId } from './ballot.ts'

/** An acceptance: this value was accepted in this ballot. */
export interface Acceptance<Value> {
  readonly ballot: Ballot
  readonly value: Value
}

/** Proposals carry the proposer's name in the ballot; answers carry the acceptor's. */
export type SingleDecreeMessage<Value> = Proposal<Value> | Answer<Value>

export type Proposal<Value> =
  /** Requests a promise for the ballot, and the last accepted value. */
  | { readonly kind: 'prepare'; readonly ballot: Ballot }
  | { readonly kind: 'accept'; readonly ballot: Ballot; readonly value: Value }

export type Answer<Value> =
  | {
      readonly kind: 'promise'
      readonly ballot: Ballot
      readonly from: NodeId
      /** The acceptance with the highest ballot, if any. */
      readonly accepted: Acceptance<Value> | undefined
    }
  | {
      readonly kind: 'accepted'
      readonly ballot: Ballot
      readonly from: NodeId
      readonly value: Value
    }
  /** Not needed for safety: tells a proposer that it is too late, and how high to go. */
  | {
      readonly kind: 'refused'
      readonly ballot: Ballot
      readonly from: NodeId
      readonly promised: Ballot
    }
