export { type Acceptor, type AcceptorStep, acceptor, acceptorStep } from './acceptor.ts'
export { type Ballot, compareBallots, type NodeId, noBallot, sameBallot } from './ballot.ts'
export { applyRecord, newMember } from './durable.ts'
export type { Configuration, Entry, PlacedConfiguration, PlacedEntry, Value } from './entry.ts'
export type { Message, MessageBody } from './message.ts'
export { type Learner, learner, learnerStep, type Tally } from './multi-decree/learner.ts'
export { changed } from './multi-decree/reconfiguration.ts'
export { deadlineMs, type PaxosState, paxos, status, step, take } from './paxos.ts'
export {
  backoffMs,
  type Phase,
  type Promised,
  type Proposer,
  type ProposerStep,
  prepare,
  proposer,
  proposerStep,
} from './proposer.ts'
export { type Quorums, quorums } from './quorum.ts'
export type { Acceptance, Answer, Proposal, SingleDecreeMessage } from './single-decree.ts'
export type {
  ConfigurationChange,
  DurableRecord,
  DurableState,
  Genesis,
  PaxosInput,
  PaxosOptions,
  PaxosOutputs,
  PaxosStatus,
  PaxosWrite,
  Refusal,
  Snapshot,
} from './types.ts'
