export type { Checkpoint, CheckpointOptions, Checkpoints } from './checkpoint/checkpoint.ts'
export { checkpoints } from './checkpoint/checkpoint.ts'
export type { LowWatermark, LowWatermarkOptions } from './checkpoint/low-watermark.ts'
export { lowWatermark } from './checkpoint/low-watermark.ts'
export { decisions } from './decision/decision.ts'
export type { Begun, DecisionKind, DecisionRunner } from './decision/decision-runner.ts'
export { decisionRunnerOf } from './decision/node-runner.ts'
export type {
  Decided,
  DecideOptions,
  Decision,
  DecisionPage,
  Decisions,
  OwnedUntil,
  Ownership,
} from './decision/types.ts'
export { join } from './join/join.ts'
export {
  type SqlTransactionOptions,
  type SqlTransactionResult,
  sqlTransaction,
} from './join/sql-transaction.ts'
export type {
  HeldLease,
  LeaseHolder,
  LeaseHolderOptions,
  TryAcquireOptions,
} from './lease/lease-holder.ts'
export { leaseHolder } from './lease/lease-holder.ts'
export type { HeldLeaseView } from './lease/types.ts'
