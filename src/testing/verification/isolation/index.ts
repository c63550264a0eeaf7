export type {
  IsolationOptions,
  IsolationProblem,
  IsolationReport,
  IsolationVerdict,
} from './check.ts'
export { checkIsolation } from './check.ts'
export type { Anomaly, CycleEdge } from './findings.ts'
export { transactionsOf } from './format.ts'
export { transactionText } from './formatting.ts'
export type { TransactionSteps } from './isolation-checker.ts'
export { isolated } from './isolation-checker.ts'
export type { AnomalyName, CycleClass, CycleName, IsolationLevel } from './levels.ts'
export { anomalyNames, isolationLevels, levelsBrokenBy } from './levels.ts'
export type { RegisterAssumptions } from './rw-register/register-index.ts'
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
} from './transaction.ts'
export type { IsolationModel } from './validate.ts'
