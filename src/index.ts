export { HoldfastError } from './core/errors/application-errors.ts'
export type { Outcome, Refusal } from './core/errors/errors.ts'
export { isHoldfastError, isRefusal, outcomeOf, refuse } from './core/errors/errors.ts'
export type {
  Driver,
  NodePort,
  NodeStores,
  Port,
  PortDrivers,
  Stores,
} from './core/ports/driver.ts'
export type {
  BeginOptions,
  DecidedEnd,
  Durable,
  DurableTransaction,
  DurableView,
  End,
  TagOptions,
  UntilOptions,
} from './core/ports/durable.ts'
export type {
  Events,
  HoldfastNode,
  Observed,
  Page,
  Part,
  Running,
  Waiting,
} from './core/ports/node.ts'
export type { Database, Joined, SyncTransaction, Transaction } from './core/ports/transaction.ts'
export type { Schema, SchemaResult, Versioned } from './core/values/schema.ts'
export { dynamicRules } from './features/rules/dynamic-rules.ts'
export type {
  DynamicRules,
  RuleChange,
  RuleOverride,
  RuleProcess,
  RuleSetting,
  RuleTarget,
  RuleValue,
  RuleValues,
  SetRuleOptions,
  UnsetRuleOptions,
} from './features/rules/types.ts'
export type {
  HoldfastOptions,
  ReencryptOptions,
  RotatedKind,
  RotationReport,
  Tls,
} from './node/index.ts'
export { holdfast, reencrypt } from './node/index.ts'
export { erase } from './tools/erase/erase.ts'
export type { EraseOptions, ErasureFinding, ErasureReport } from './tools/erase/types.ts'
