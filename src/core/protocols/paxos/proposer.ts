/**
 * A Paxos proposer. It first asks a quorum for accepted values, and proposes its own only if there are none. A later ballot
 * can therefore confirm an earlier choice but never undo it.
 */
import { type Ballot, compareBallots, type NodeId, sameBallot } from './ballot.ts'
import type { Quorums } from './quorum.ts'
import type { Acceptance, Answer, Proposal } from './single-decree.ts'

export interface Proposer<Value> {
  readonly id: NodeId
  readonly quorums: Quorums
  /** The value to propose if no other may have been chosen. */
  readonly wish: Value
  /** Durable: no ballot of this round or an earlier one is ever begun again. */
  readonly round: number
  readonly phase: Phase<Value>
  /** The highest round heard of: the next ballot goes above it. */
  readonly seenRound: number
}

export type Phase<Value> =
  | { readonly kind: 'idle' }
  | {
      readonly kind: 'preparing'
      readonly ballot: Ballot
      readonly promises: readonly Promised<Value>[]
    }
  | { readonly kind: 'accepting'; readonly ballot: Ballot; readonly value: Value }

/** A promise that came. */
export interface Promised<Value> {
  readonly from: NodeId
  readonly accepted: Acceptance<Value> | undefined
}

export interface ProposerStep<Value> {
  readonly proposer: Proposer<Value>
  /** Whether `round` must be durable before `send` is sent to every acceptor. */
  readonly persist: boolean
  readonly send: Proposal<Value> | undefined
}

/**
 * Creates a proposer for one value.
 *
 * @param round the round on disk, 0 for a new one.
 */
export function proposer<Value>(
  id: NodeId,
  quorums: Quorums,
  wish: Value,
  round: number,
): Proposer<Value> {
  return { id, quorums, wish, round, phase: { kind: 'idle' }, seenRound: round }
}

/** Begins a new ballot, above all heard of. A proposer that was refused waits first: see `backoffMs`. */
export function prepare<Value>(state: Proposer<Value>): ProposerStep<Value> {
  const round = Math.max(state.round, state.seenRound) + 1
  const ballot: Ballot = { round, node: state.id }
  return {
    proposer: {
      ...state,
      round,
      seenRound: round,
      phase: { kind: 'preparing', ballot, promises: [] },
    },
    persist: true,
    send: { kind: 'prepare', ballot },
  }
}

/** Applies one input to a proposer. */
export function proposerStep<Value>(
  state: Proposer<Value>,
  message: Answer<Value>,
): ProposerStep<Value> {
  const { phase } = state
  const unchanged: ProposerStep<Value> = { proposer: state, persist: false, send: undefined }
  if (phase.kind === 'idle' || !sameBallot(message.ballot, phase.ballot)) return unchanged
  if (message.kind === 'refused') {
    const seenRound = Math.max(state.seenRound, message.promised.round)
    return { ...unchanged, proposer: { ...state, seenRound, phase: { kind: 'idle' } } }
  }
  if (message.kind !== 'promise' || phase.kind !== 'preparing') return unchanged
  if (phase.promises.some(({ from }) => from === message.from)) return unchanged
  const promises = [...phase.promises, { from: message.from, accepted: message.accepted }]
  const { ballot } = phase
  if (promises.length < state.quorums.prepare) {
    return { ...unchanged, proposer: { ...state, phase: { kind: 'preparing', ballot, promises } } }
  }
  const value = highestAcceptance(promises.map(({ accepted }) => accepted))?.value ?? state.wish
  return {
    proposer: { ...state, phase: { kind: 'accepting', ballot, value } },
    persist: false,
    send: { kind: 'accept', ballot, value },
  }
}

/** The heart of Paxos: of all that a quorum accepted, only that of the highest ballot can be chosen. */
function highestAcceptance<Value>(
  acceptances: readonly (Acceptance<Value> | undefined)[],
): Acceptance<Value> | undefined {
  let best: Acceptance<Value> | undefined
  for (const acceptance of acceptances) {
    if (acceptance === undefined) continue
    if (best === undefined || compareBallots(acceptance.ballot, best.ballot) > 0) best = acceptance
  }
  return best
}

/**
 * Two proposers that keep outbidding each other get nothing chosen, for ever. Each waits longer after every
 * refusal, with jitter, so that one gets through.
 * @param refusals in a row, from 0.
 * @param fixedRandom uniform in [0, 1).
 */
export function backoffMs(baseMs: number, refusals: number, fixedRandom: number): number {
  return baseMs * 2 ** Math.min(refusals, 5) * (1 + fixedRandom)
}
