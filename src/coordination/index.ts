export {
  type SqlTransactionOptions,
  type SqlTransactionResult,
  sqlTransaction,
} from '../primitives/join/sql-transaction.ts'
export { type Barrier, type BarrierOptions, barrier } from './barrier/barrier.ts'
export { type Latch, type LatchOptions, latch } from './barrier/latch.ts'
export { type HybridClock, type HybridClockOptions, hybridClock } from './clocks/hybrid-clock.ts'
export {
  type LamportClock,
  type LamportClockOptions,
  lamportClock,
} from './clocks/lamport-clock.ts'
export {
  type DottedVersion,
  type DottedVersionJson,
  dottedVersion,
  type Order,
  type VectorClock,
  vectorClock,
} from './clocks/vector-clock.ts'
export type { Configuration, ConfigurationOptions } from './configuration/configuration.ts'
export { configuration } from './configuration/configuration.ts'
export type { StateMachineBackup } from './consensus/backup.ts'
export { type Consensus, type ConsensusOptions, consensus } from './consensus/consensus.ts'
export {
  type Protocol,
  type ProtocolOptions,
  paxos,
  type RaftProtocolOptions,
  raft,
} from './consensus/protocol.ts'
export {
  type StateMachine,
  type StateMachineOptions,
  stateMachine,
} from './consensus/state-machine.ts'
export {
  type Election,
  type ElectionOptions,
  election,
  type Leader,
} from './election/election.ts'
export {
  type FencedRequest,
  fenceHeaders,
  type HttpFence,
  type HttpFenceOptions,
  httpFence,
} from './http-fence/http-fence.ts'
export type { AddOptions, Counter, CounterOptions, TryAddOptions } from './ids/counter.ts'
export { counter } from './ids/counter.ts'
export type { GaplessSequence } from './ids/gapless-sequence.ts'
export { gaplessSequence } from './ids/gapless-sequence.ts'
export type { Sequence, SequenceOptions } from './ids/sequence.ts'
export { sequence } from './ids/sequence.ts'
export type { Snowflake } from './ids/snowflake.ts'
export { snowflake } from './ids/snowflake.ts'
export { acceptFence, type Fenced, fence, fenceTable, fenceTables } from './lock/fence.ts'
export type { Held } from './lock/held.ts'
export type { HeldTogether } from './lock/held-together.ts'
export type { LockState, RightHolder } from './lock/inspection.ts'
export type { LockKey } from './lock/key-path.ts'
export { type Lock, lock } from './lock/lock.ts'
export type { LockOptions } from './lock/options.ts'
export type { Permit, PermitOptions, Rights, WaitMs } from './lock/types.ts'
export type { LeasedOptions } from './membership/leased.ts'
export { leased } from './membership/leased.ts'
export type {
  Detector,
  Member,
  MemberGroup,
  Membership,
  MembershipOptions,
} from './membership/membership.ts'
export { membership } from './membership/membership.ts'
export type { PhiAccrualOptions, SwimOptions } from './membership/peer-detectors.ts'
export { phiAccrual, swim } from './membership/peer-detectors.ts'
export { type ReadWriteLock, readWriteLock } from './semaphore/read-write-lock.ts'
export { type SemaphoreOptions, semaphore } from './semaphore/semaphore.ts'
export type { Cut } from './snapshot/cut.ts'
export { distributedSnapshot } from './snapshot/distributed-snapshot.ts'
export type { DistributedSnapshot, DistributedSnapshotOptions } from './snapshot/snapshot-part.ts'
