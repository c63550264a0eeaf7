// Types of 0.1 whose names now have another meaning at their import path.

export type { Applied, Participant } from '../../../transactions/participant/participant.ts'
export type { DriverNames, ServiceContext } from '../../features/command-line.ts'
export type {
  Idempotency,
  IdempotencyOptions,
  IdempotentAttempt,
} from '../../features/idempotency.ts'
export type { OptionsOf01 as HoldfastOptions, PortDrivers, Stores } from '../../node/types.ts'
export type { Observer } from '../../observer.ts'
export type { Lock, LockOptions } from '../../restored/coordination/lock.ts'
export type { ConsumeOptions } from '../../restored/messaging/consumer.ts'
export type { Queue, QueueOptions, SendOptions } from '../../restored/messaging/queue.ts'
export type { Driver, DriverContext, DriverStores } from '../../restored/ports/driver.ts'
export type {
  Lease,
  LeaseCapabilities,
  LeaseInfo,
  LeaseRequest,
  LeaseStore,
} from '../../restored/ports/lease-store.ts'
export type {
  RecordCapabilities,
  RecordStore,
  RecordWrite,
  StoredRecord,
} from '../../restored/ports/record-store.ts'
export type {
  Registry,
  RegistryCapabilities,
  RegistryEntry,
  Session,
} from '../../restored/ports/registry.ts'
export type {
  DeadLetter,
  Delivery,
  QueueStats,
  Settlement,
} from '../../restored/ports/work-store.ts'
export type { Policy } from '../../restored/resilience/policy.ts'
export type { RetryOptions } from '../../restored/resilience/retry.ts'
export type { StepContext } from '../../restored/saga/definition.ts'
export { storesOf01 } from '../../stores/stores-of-01.ts'
