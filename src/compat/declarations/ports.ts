/**
 * `holdfast/ports` for TypeScript with the custom condition `holdfast-0.1`: the types of 0.1 replace those of the same name.
 */
// biome-ignore lint/performance/noReExportAll: only the declarations of this file are used
export * from '../../ports/index.ts'
export type { Driver, DriverContext, DriverStores } from '../restored/ports/driver.ts'
export type {
  Lease,
  LeaseCapabilities,
  LeaseInfo,
  LeaseRequest,
  LeaseStore,
} from '../restored/ports/lease-store.ts'
export type {
  RecordCapabilities,
  RecordStore,
  RecordWrite,
  StoredRecord,
} from '../restored/ports/record-store.ts'
export type {
  Registry,
  RegistryCapabilities,
  RegistryEntry,
  Session,
} from '../restored/ports/registry.ts'
export type { DeadLetter, Delivery, QueueStats, Settlement } from '../restored/ports/work-store.ts'
