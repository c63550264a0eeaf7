export {
  type Acceptor,
  type AcceptorStep,
  acceptor,
  acceptorStep,
} from '../../core/protocols/paxos/acceptor.ts'
export {
  type Ballot,
  compareBallots,
  type NodeId,
  noBallot,
  sameBallot,
} from '../../core/protocols/paxos/ballot.ts'
export { applyRecord, newMember } from '../../core/protocols/paxos/durable.ts'
export type {
  Configuration,
  Entry,
  PlacedConfiguration,
  PlacedEntry,
  Value,
} from '../../core/protocols/paxos/entry.ts'
export type { Message, MessageBody } from '../../core/protocols/paxos/message.ts'
export {
  type Learner,
  learner,
  learnerStep,
  type Tally,
} from '../../core/protocols/paxos/multi-decree/learner.ts'
export { changed } from '../../core/protocols/paxos/multi-decree/reconfiguration.ts'
export {
  deadlineMs,
  type PaxosState,
  paxos,
  status,
  step,
  take,
} from '../../core/protocols/paxos/paxos.ts'
export {
  backoffMs,
  type Phase,
  type Promised,
  type Proposer,
  type ProposerStep,
  prepare,
  proposer,
  proposerStep,
} from '../../core/protocols/paxos/proposer.ts'
export { type Quorums, quorums } from '../../core/protocols/paxos/quorum.ts'
export type {
  Acceptance,
  Answer,
  Proposal,
  SingleDecreeMessage,
} from '../../core/protocols/paxos/single-decree.ts'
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
} from '../../core/protocols/paxos/types.ts'
