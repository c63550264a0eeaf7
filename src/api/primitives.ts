export type {
  Checkpoint,
  CheckpointOptions,
  Checkpoints,
} from '../core/primitives/checkpoint/checkpoint.ts'
export { checkpoints } from '../core/primitives/checkpoint/checkpoint.ts'
export type {
  LowWatermark,
  LowWatermarkOptions,
} from '../core/primitives/checkpoint/low-watermark.ts'
export { lowWatermark } from '../core/primitives/checkpoint/low-watermark.ts'
export { decisions } from '../core/primitives/decision/decision.ts'
export type {
  Begun,
  DecisionKind,
  DecisionRunner,
} from '../core/primitives/decision/decision-runner.ts'
export { decisionRunnerOf } from '../core/primitives/decision/node-runner.ts'
export type {
  Decided,
  DecideOptions,
  Decision,
  DecisionPage,
  Decisions,
  OwnedUntil,
  Ownership,
} from '../core/primitives/decision/types.ts'
export type {
  HeldLease,
  LeaseHolder,
  LeaseHolderOptions,
  TryAcquireOptions,
} from '../core/primitives/lease/lease-holder.ts'
export { leaseHolder } from '../core/primitives/lease/lease-holder.ts'
export type { HeldLeaseView } from '../core/primitives/lease/types.ts'
export { join } from '../core/sql/join/join.ts'
export {
  type SqlTransactionOptions,
  type SqlTransactionResult,
  sqlTransaction,
} from '../core/sql/join/sql-transaction.ts'
