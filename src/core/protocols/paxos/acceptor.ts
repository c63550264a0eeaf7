/**
 * A Paxos acceptor. It stores its highest promised ballot and its last accepted value, and rejects lower ballots.
 *
 * Both must be durable before it replies. An acceptor that has lost its disk must never reply under its old name, because
 * others rely on its promises.
 */
import { type Ballot, compareBallots, higherBallot, type NodeId, noBallot } from './ballot.ts'
import type { Acceptance, Answer, Proposal } from './single-decree.ts'

/** All of it is durable. */
export interface Acceptor<Value> {
  readonly id: NodeId
  /** At least the ballot of `accepted`. */
  readonly promised: Ballot
  readonly accepted: Acceptance<Value> | undefined
}

export interface AcceptorStep<Value> {
  readonly acceptor: Acceptor<Value>
  /** Whether the new state must be durable before `send` is sent. */
  readonly persist: boolean
  readonly send: Answer<Value>
}

/** Creates an acceptor that has promised and accepted nothing. */
export function acceptor<Value>(id: NodeId): Acceptor<Value> {
  return { id, promised: noBallot, accepted: undefined }
}

/** Applies one request to an acceptor. Its new state must be durable before the answer is sent. */
export function acceptorStep<Value>(
  state: Acceptor<Value>,
  message: Proposal<Value>,
): AcceptorStep<Value> {
  const { ballot } = message
  const { id: from, promised } = state
  if (compareBallots(ballot, promised) < 0) {
    return { acceptor: state, persist: false, send: { kind: 'refused', ballot, from, promised } }
  }
  if (message.kind === 'prepare') {
    // A repeated prepare is answered alike: the first answer may have been lost.
    return {
      acceptor: { ...state, promised: higherBallot(promised, ballot) },
      persist: true,
      send: { kind: 'promise', ballot, from, accepted: state.accepted },
    }
  }
  const { value } = message
  return {
    acceptor: { id: from, promised: ballot, accepted: { ballot, value } },
    persist: true,
    send: { kind: 'accepted', ballot, from, value },
  }
}
