export { decisions, holdLease, positions } from '../../features/kernels.ts'
export type {
  Claim,
  ClaimDueOptions,
  Claimed,
  Decided,
  DecisionOptions,
  Decisions,
  DueClaims,
  Instance,
  Opened,
  OpenOptions,
  OwnedUntil,
  Ownership,
} from '../../restored/kernels/decision/decision-contract.ts'
export type { HeldLease, HoldOptions } from '../../restored/kernels/lease/lease.ts'
export type { HeldLeaseView } from '../../restored/kernels/lease/lease-roster.ts'
export type { Position, PositionOptions, Positions } from '../../restored/kernels/position.ts'
export { type Tracker, type TrackerOptions, tracker } from '../../restored/kernels/tracker.ts'
