export type {
  Attempt,
  HistoryJudge,
  HistoryJudgement,
  LinearizableOptions,
} from '../testing/verification/checker.ts'
export { checked, linearizable } from '../testing/verification/checker.ts'
export type {
  CausalFinding,
  CausalStep,
} from '../testing/verification/checks/causal.ts'
export { checkCausal } from '../testing/verification/checks/causal.ts'
export type {
  ConvergenceFinding,
  Replica,
  Updates,
} from '../testing/verification/checks/convergence.ts'
export { checkConvergence } from '../testing/verification/checks/convergence.ts'
export type {
  Delivered,
  DeliveryFinding,
  DeliveryOptions,
  Sent,
} from '../testing/verification/checks/delivery.ts'
export { checkDelivery } from '../testing/verification/checks/delivery.ts'
export type { CheckReport, Finding } from '../testing/verification/checks/findings.ts'
export type { Added, ReadAll, SetFinding } from '../testing/verification/checks/grow-only-set.ts'
export { checkGrowOnlySet } from '../testing/verification/checks/grow-only-set.ts'
export type { Accepted, Granted, LeaseFinding } from '../testing/verification/checks/lease.ts'
export { checkLease } from '../testing/verification/checks/lease.ts'
export type { SessionFinding, SessionStep } from '../testing/verification/checks/session.ts'
export { checkSession } from '../testing/verification/checks/session.ts'
export type {
  Snapshot,
  SnapshotFinding,
  WrittenTogether,
} from '../testing/verification/checks/snapshot.ts'
export { checkSnapshots } from '../testing/verification/checks/snapshot.ts'
export type {
  BankFinding,
  BankOptions,
  CounterFinding,
} from '../testing/verification/checks/totals.ts'
export { checkBank, checkCounter, checkUniqueIds } from '../testing/verification/checks/totals.ts'
export type { EdnValue } from '../testing/verification/formats/edn.ts'
export type { HistoryFormat } from '../testing/verification/formats/history-file.ts'
export {
  guessFormat,
  historyFormats,
  readHistory,
} from '../testing/verification/formats/history-file.ts'
export { HistoryFormatError } from '../testing/verification/formats/history-format-error.ts'
export type { RecordedEvent, RecordedOperation } from '../testing/verification/formats/recorded.ts'
export { paired } from '../testing/verification/formats/recorded.ts'
export type {
  Meaning,
  TranslateOptions,
  Translation,
} from '../testing/verification/formats/translate.ts'
export {
  casRegisterMeaning,
  counterMeaning,
  fencedLockMeaning,
  keyValueMeaning,
  multiRegisterMeaning,
  mutexMeaning,
  queueMeaning,
  registerMeaning,
  setMeaning,
  stackMeaning,
  translated,
} from '../testing/verification/formats/translate.ts'
export type { History, Operation, Value, Verdict } from '../testing/verification/history.ts'
export type {
  IsolationOptions,
  IsolationProblem,
  IsolationReport,
  IsolationVerdict,
} from '../testing/verification/isolation/check.ts'
export { checkIsolation } from '../testing/verification/isolation/check.ts'
export type { Anomaly, CycleEdge } from '../testing/verification/isolation/findings.ts'
export { transactionsOf } from '../testing/verification/isolation/format.ts'
export { transactionText } from '../testing/verification/isolation/formatting.ts'
export type { TransactionSteps } from '../testing/verification/isolation/isolation-checker.ts'
export { isolated } from '../testing/verification/isolation/isolation-checker.ts'
export type {
  AnomalyName,
  CycleClass,
  CycleName,
  IsolationLevel,
} from '../testing/verification/isolation/levels.ts'
export {
  anomalyNames,
  isolationLevels,
  levelsBrokenBy,
} from '../testing/verification/isolation/levels.ts'
export type { RegisterAssumptions } from '../testing/verification/isolation/rw-register/register-index.ts'
export type {
  AppendStep,
  ListStep,
  ListTransaction,
  ReadListStep,
  ReadRegisterStep,
  RegisterStep,
  RegisterTransaction,
  Scalar,
  Transaction,
  TransactionStatus,
  WriteStep,
} from '../testing/verification/isolation/transaction.ts'
export type { IsolationModel } from '../testing/verification/isolation/validate.ts'
export type {
  CheckOptions,
  Evidence,
  LinearizabilityReport,
  Spent,
} from '../testing/verification/linearizability/checker.ts'
export { checkLinearizability } from '../testing/verification/linearizability/checker.ts'
export type { CounterexampleOptions } from '../testing/verification/linearizability/counterexample.ts'
export { counterexample } from '../testing/verification/linearizability/counterexample.ts'
export type { Model, NondeterministicModel } from '../testing/verification/linearizability/model.ts'
export { stateSets } from '../testing/verification/linearizability/model.ts'
export type { Keyed } from '../testing/verification/linearizability/per-key.ts'
export { perKey } from '../testing/verification/linearizability/per-key.ts'
export type { CounterInput, CounterOutput } from '../testing/verification/models/counter.ts'
export { counter } from '../testing/verification/models/counter.ts'
export type {
  FencedLockInput,
  FencedLockOptions,
  FencedLockOutput,
  FencedLockState,
} from '../testing/verification/models/fenced-lock.ts'
export { fencedLock } from '../testing/verification/models/fenced-lock.ts'
export type {
  KeyValueInput,
  KeyValueOutput,
  KeyValueState,
} from '../testing/verification/models/key-value.ts'
export { keyValue } from '../testing/verification/models/key-value.ts'
export type {
  MultiRegisterInput,
  MultiRegisterOutput,
  MultiRegisterState,
  MultiRegisterStep,
} from '../testing/verification/models/multi-register.ts'
export { multiRegister } from '../testing/verification/models/multi-register.ts'
export type { MutexInput, MutexOutput } from '../testing/verification/models/mutex.ts'
export { mutex } from '../testing/verification/models/mutex.ts'
export type { PersistentSet, SetNode } from '../testing/verification/models/persistent-set.ts'
export type { QueueInput, QueueOutput, QueueState } from '../testing/verification/models/queue.ts'
export { queue } from '../testing/verification/models/queue.ts'
export type {
  CasRegisterInput,
  RegisterInput,
  RegisterOutput,
} from '../testing/verification/models/register.ts'
export { casRegister, register } from '../testing/verification/models/register.ts'
export type { ElementInput, SetInput, SetOutput } from '../testing/verification/models/set.ts'
export { set, setByElement } from '../testing/verification/models/set.ts'
export type { StackInput, StackOutput, StackState } from '../testing/verification/models/stack.ts'
export { stack } from '../testing/verification/models/stack.ts'
