export { dynamicRules } from './dynamic-rules/dynamic-rules.ts'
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
} from './dynamic-rules/types.ts'
export { HoldfastError } from './errors/application-errors.ts'
export type { Outcome, Refusal } from './errors.ts'
export { isHoldfastError, isRefusal, outcomeOf, refuse } from './errors.ts'
export type {
  HoldfastOptions,
  ReencryptOptions,
  RotatedKind,
  RotationReport,
  Tls,
} from './node/index.ts'
export { holdfast, reencrypt } from './node/index.ts'
export type { Driver, Port, PortDrivers, Stores } from './ports/driver.ts'
export type {
  BeginOptions,
  DecidedEnd,
  Durable,
  DurableTransaction,
  DurableView,
  End,
  UntilOptions,
} from './ports/durable.ts'
export type {
  Events,
  HoldfastNode,
  Observed,
  Page,
  Part,
  Running,
  Waiting,
} from './ports/node.ts'
export type { Schema, SchemaResult, Versioned } from './ports/schema.ts'
export type { Database, Joined, SyncTransaction, Transaction } from './ports/transaction.ts'
