export type { Isolation } from '../core/ports/transaction.ts'
export type { BranchResponse, RemoteBranch } from '../core/primitives/remote-branch/types.ts'
export {
  type OrmDatabaseOptions,
  type OrmTransaction,
  ormDatabase,
} from '../core/sql/join/orms/orm-database.ts'
export {
  type SqlTransactionOptions,
  type SqlTransactionResult,
  sqlTransaction,
} from '../core/sql/join/sql-transaction.ts'
export { branch } from '../features/transactions/branch/branch.ts'
export type {
  BranchContext,
  BranchOptions,
  LocalBranch,
} from '../features/transactions/branch/types.ts'
export type {
  Choreography,
  ChoreographyOptions,
} from '../features/transactions/choreography/choreography.ts'
export { choreography } from '../features/transactions/choreography/choreography.ts'
export type { VersionedRow } from '../features/transactions/compare-and-set/compare-and-set.ts'
export { compareAndSet } from '../features/transactions/compare-and-set/compare-and-set.ts'
export type { OperatorActions } from '../features/transactions/coordinator/operator.ts'
export type { ByValueOptions } from '../features/transactions/countermeasures/by-value.ts'
export { byValue } from '../features/transactions/countermeasures/by-value.ts'
export type { CommutativeUpdate } from '../features/transactions/countermeasures/commutative-update.ts'
export { commutativeUpdate } from '../features/transactions/countermeasures/commutative-update.ts'
export type { SemanticLock } from '../features/transactions/countermeasures/semantic-lock.ts'
export {
  acquireSemanticLock,
  releaseSemanticLock,
} from '../features/transactions/countermeasures/semantic-lock.ts'
export { findTransactions } from '../features/transactions/find-transactions/find-transactions.ts'
export type {
  Idempotency,
  IdempotencyOptions,
  IdempotentAttempt,
  IdempotentRunOptions,
} from '../features/transactions/idempotency/idempotency.ts'
export { idempotency } from '../features/transactions/idempotency/idempotency.ts'
export type { IdempotentAnswer } from '../features/transactions/idempotency/idempotent-keys.ts'
export type {
  TransactionAttempt,
  TransactionRunner,
  TransactionRunnerOptions,
} from '../features/transactions/isolation/transaction.ts'
export { transaction } from '../features/transactions/isolation/transaction.ts'
export type { JoinOptions } from '../features/transactions/joins/join-options.ts'
export type {
  Applied,
  DatabaseParticipant,
} from '../features/transactions/participant/database-participant.ts'
export { participant } from '../features/transactions/participant/node-participant.ts'
export type {
  AsyncParticipant,
  EffectResult,
  Participant,
  ParticipantOptions,
  SyncParticipant,
  SyncTransaction,
  UndoOptions,
} from '../features/transactions/participant/types.ts'
export {
  type BranchUrls,
  type RemoteBranchOptions,
  remoteBranch,
} from '../features/transactions/remote/remote-branch.ts'
export type { BranchCall } from '../features/transactions/remote/wire.ts'
export type { Branch, NestedSaga, Saga } from '../features/transactions/saga/saga.ts'
export { saga } from '../features/transactions/saga/saga.ts'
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
} from '../features/transactions/steps/step.ts'
export type {
  RetainedOptions,
  TransactionOptions,
} from '../features/transactions/steps/transaction-options.ts'
export type { Tcc, TccStep } from '../features/transactions/tcc/tcc.ts'
export { tcc } from '../features/transactions/tcc/tcc.ts'
export type { ThreePhaseOptions } from '../features/transactions/three-phase-commit/three-phase-commit.ts'
export { threePhaseCommit } from '../features/transactions/three-phase-commit/three-phase-commit.ts'
export type { MvccOptions } from '../features/transactions/transactional-store/mvcc.ts'
export { mvcc } from '../features/transactions/transactional-store/mvcc.ts'
export { optimistic } from '../features/transactions/transactional-store/optimistic.ts'
export type { ConcurrencyControl } from '../features/transactions/transactional-store/scheduler.ts'
export type { StoreTransaction } from '../features/transactions/transactional-store/store-attempt.ts'
export { timestampOrdering } from '../features/transactions/transactional-store/timestamp-ordering.ts'
export type {
  TransactionalStore,
  TransactionalStoreOptions,
} from '../features/transactions/transactional-store/transactional-store.ts'
export { transactionalStore } from '../features/transactions/transactional-store/transactional-store.ts'
export { twoPhaseLocking } from '../features/transactions/transactional-store/two-phase-locking.ts'
export type { AtomicStep } from '../features/transactions/two-phase-commit/resources.ts'
export type {
  Atomic,
  TwoPhaseCommit,
} from '../features/transactions/two-phase-commit/two-phase-commit.ts'
export { twoPhaseCommit } from '../features/transactions/two-phase-commit/two-phase-commit.ts'
