export type { Isolation } from '../ports/transaction.ts'
export {
  type OrmDatabaseOptions,
  type OrmTransaction,
  ormDatabase,
} from '../primitives/join/orms/orm-database.ts'
export {
  type SqlTransactionOptions,
  type SqlTransactionResult,
  sqlTransaction,
} from '../primitives/join/sql-transaction.ts'
export type { BranchResponse, RemoteBranch } from '../primitives/remote-branch/types.ts'
export { branch } from './branch/branch.ts'
export type { BranchContext, BranchOptions, LocalBranch } from './branch/types.ts'
export type { Choreography, ChoreographyOptions } from './choreography/choreography.ts'
export { choreography } from './choreography/choreography.ts'
export type { VersionedRow } from './compare-and-set/compare-and-set.ts'
export { compareAndSet } from './compare-and-set/compare-and-set.ts'
export type { OperatorActions } from './coordinator/operator.ts'
export type { ByValueOptions } from './countermeasures/by-value.ts'
export { byValue } from './countermeasures/by-value.ts'
export type { CommutativeUpdate } from './countermeasures/commutative-update.ts'
export { commutativeUpdate } from './countermeasures/commutative-update.ts'
export type { SemanticLock } from './countermeasures/semantic-lock.ts'
export { acquireSemanticLock, releaseSemanticLock } from './countermeasures/semantic-lock.ts'
export { findTransactions } from './find-transactions/find-transactions.ts'
export type {
  Idempotency,
  IdempotencyOptions,
  IdempotentAttempt,
  IdempotentRunOptions,
} from './idempotency/idempotency.ts'
export { idempotency } from './idempotency/idempotency.ts'
export type { IdempotentAnswer } from './idempotency/idempotent-keys.ts'
export type {
  TransactionAttempt,
  TransactionRunner,
  TransactionRunnerOptions,
} from './isolation/transaction.ts'
export { transaction } from './isolation/transaction.ts'
export type { JoinOptions } from './joins/join-options.ts'
export type { Applied, DatabaseParticipant } from './participant/database-participant.ts'
export type {
  AsyncParticipant,
  EffectResult,
  Participant,
  ParticipantOptions,
  SyncParticipant,
  SyncTransaction,
  UndoOptions,
} from './participant/node-participant.ts'
export { participant } from './participant/node-participant.ts'
export { type BranchUrls, type RemoteBranchOptions, remoteBranch } from './remote/remote-branch.ts'
export type { BranchCall } from './remote/wire.ts'
export type { Branch, NestedSaga, Saga } from './saga/saga.ts'
export { saga } from './saga/saga.ts'
export type {
  Answer,
  CompensateContext,
  RemoteSagaStep,
  SagaItemHandlers,
  SagaItems,
  SagaStep,
  StepContext,
  StoredResult,
  With,
} from './steps/step.ts'
export type { RetainedOptions, TransactionOptions } from './steps/transaction-options.ts'
export type { Tcc, TccStep } from './tcc/tcc.ts'
export { tcc } from './tcc/tcc.ts'
export type { ThreePhaseOptions } from './three-phase-commit/three-phase-commit.ts'
export { threePhaseCommit } from './three-phase-commit/three-phase-commit.ts'
export type { MvccOptions } from './transactional-store/mvcc.ts'
export { mvcc } from './transactional-store/mvcc.ts'
export { optimistic } from './transactional-store/optimistic.ts'
export type { ConcurrencyControl } from './transactional-store/scheduler.ts'
export type { StoreTransaction } from './transactional-store/store-attempt.ts'
export { timestampOrdering } from './transactional-store/timestamp-ordering.ts'
export type {
  TransactionalStore,
  TransactionalStoreOptions,
} from './transactional-store/transactional-store.ts'
export { transactionalStore } from './transactional-store/transactional-store.ts'
export { twoPhaseLocking } from './transactional-store/two-phase-locking.ts'
export type { AtomicStep } from './two-phase-commit/resources.ts'
export type { Atomic, TwoPhaseCommit } from './two-phase-commit/two-phase-commit.ts'
export { twoPhaseCommit } from './two-phase-commit/two-phase-commit.ts'
