export {
  type SqlTransactionOptions,
  type SqlTransactionResult,
  sqlTransaction,
} from '../core/sql/join/sql-transaction.ts'
export {
  type Barrier,
  type BarrierOptions,
  barrier,
} from '../features/coordination/barrier/barrier.ts'
export { type Latch, type LatchOptions, latch } from '../features/coordination/barrier/latch.ts'
export type {
  Configuration,
  ConfigurationOptions,
} from '../features/coordination/configuration/configuration.ts'
export { configuration } from '../features/coordination/configuration/configuration.ts'
export type { StateMachineBackup } from '../features/coordination/consensus/backup.ts'
export {
  type Consensus,
  type ConsensusOptions,
  consensus,
} from '../features/coordination/consensus/consensus.ts'
export {
  type Protocol,
  type ProtocolOptions,
  paxos,
  type RaftProtocolOptions,
  raft,
} from '../features/coordination/consensus/protocol.ts'
export {
  type StateMachine,
  type StateMachineOptions,
  stateMachine,
} from '../features/coordination/consensus/state-machine.ts'
export {
  type Election,
  type ElectionOptions,
  election,
  type Leader,
} from '../features/coordination/election/election.ts'
export {
  type FencedRequest,
  fenceHeaders,
  type HttpFence,
  type HttpFenceOptions,
  httpFence,
} from '../features/coordination/http-fence/http-fence.ts'
export type {
  AddOptions,
  Counter,
  CounterOptions,
  TryAddOptions,
} from '../features/coordination/ids/counter.ts'
export { counter } from '../features/coordination/ids/counter.ts'
export type { GaplessSequence } from '../features/coordination/ids/gapless-sequence.ts'
export { gaplessSequence } from '../features/coordination/ids/gapless-sequence.ts'
export type { Sequence, SequenceOptions } from '../features/coordination/ids/sequence.ts'
export { sequence } from '../features/coordination/ids/sequence.ts'
export type { Snowflake } from '../features/coordination/ids/snowflake.ts'
export { snowflake } from '../features/coordination/ids/snowflake.ts'
export {
  acceptFence,
  type Fenced,
  fence,
  fenceTable,
  fenceTables,
} from '../features/coordination/lock/fence.ts'
export type { Held } from '../features/coordination/lock/held.ts'
export type { HeldTogether } from '../features/coordination/lock/held-together.ts'
export type { LockState, RightHolder } from '../features/coordination/lock/inspection.ts'
export type { LockKey } from '../features/coordination/lock/key-path.ts'
export { type Lock, lock } from '../features/coordination/lock/lock.ts'
export type { LockOptions } from '../features/coordination/lock/options.ts'
export type { Permit, PermitOptions, Rights, WaitMs } from '../features/coordination/lock/types.ts'
export type { LeasedOptions } from '../features/coordination/membership/leased.ts'
export { leased } from '../features/coordination/membership/leased.ts'
export type {
  Detector,
  Member,
  MemberGroup,
  Membership,
  MembershipOptions,
} from '../features/coordination/membership/membership.ts'
export { membership } from '../features/coordination/membership/membership.ts'
export type {
  PhiAccrualOptions,
  SwimOptions,
} from '../features/coordination/membership/peer-detectors.ts'
export { phiAccrual, swim } from '../features/coordination/membership/peer-detectors.ts'
export {
  type ReadWriteLock,
  readWriteLock,
} from '../features/coordination/semaphore/read-write-lock.ts'
export { type SemaphoreOptions, semaphore } from '../features/coordination/semaphore/semaphore.ts'
export {
  type HybridClock,
  type HybridClockOptions,
  hybridClock,
} from '../features/peer-to-peer/clocks/hybrid-clock.ts'
export {
  type LamportClock,
  type LamportClockOptions,
  lamportClock,
} from '../features/peer-to-peer/clocks/lamport-clock.ts'
export {
  type DottedVersion,
  type DottedVersionJson,
  dottedVersion,
  type Order,
  type VectorClock,
  vectorClock,
} from '../features/peer-to-peer/clocks/vector-clock.ts'
export type { Cut } from '../features/peer-to-peer/snapshot/cut.ts'
export { distributedSnapshot } from '../features/peer-to-peer/snapshot/distributed-snapshot.ts'
export type {
  DistributedSnapshot,
  DistributedSnapshotOptions,
} from '../features/peer-to-peer/snapshot/snapshot-part.ts'
