export type { VersionedRow } from './compare-and-set/compare-and-set.ts'
export { compareAndSet } from './compare-and-set/compare-and-set.ts'
export type { OperatorActions } from './coordinator/operator.ts'
export { findTransactions } from './find-transactions/find-transactions.ts'
export type {
  Idempotency,
  IdempotencyOptions,
  IdempotentAttempt,
  IdempotentRunOptions,
} from './idempotency/idempotency.ts'
export { idempotency } from './idempotency/idempotency.ts'
export type { IdempotentAnswer } from './idempotency/idempotent-keys.ts'
export type { Applied, DatabaseParticipant } from './participant/database-participant.ts'
export type {
  AsyncParticipant,
  Participant,
  ParticipantOptions,
  SyncParticipant,
  SyncTransaction,
} from './participant/node-participant.ts'
export { participant } from './participant/node-participant.ts'
export type { TransactionOptions } from './saga/definition.ts'
export type {
  Answer,
  CompensateContext,
  Saga,
  SagaStep,
  StepContext,
  With,
} from './saga/saga.ts'
export { saga } from './saga/saga.ts'
export type { Tcc, TccStep } from './tcc/tcc.ts'
export { tcc } from './tcc/tcc.ts'
export type { ThreePhaseOptions } from './three-phase-commit/three-phase-commit.ts'
export { threePhaseCommit } from './three-phase-commit/three-phase-commit.ts'
export type { AtomicStep } from './two-phase-commit/resources.ts'
export type { Atomic } from './two-phase-commit/two-phase-commit.ts'
export { twoPhaseCommit } from './two-phase-commit/two-phase-commit.ts'
