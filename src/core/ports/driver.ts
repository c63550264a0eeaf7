/**
 * The interface between a node and an engine, as in `holdfast({ leases: redis(client) })`.
 */

import type { Observer } from '../observability/observer.ts'
import type { MigrationTarget } from '../runtime/migrations/migrator.ts'
import type { Runtime } from '../runtime/runtime.ts'
import type { CacheStore } from './data/cache-store.ts'
import type { ExamineContext, ServerFinding } from './data/server-findings.ts'
import type { DatabaseStore } from './database-store.ts'
import type { JobStore } from './jobs/job-store.ts'
import type { LeaseStore } from './lease-store.ts'
import type { LogStore } from './log-store.ts'
import type { QueueStore } from './queue-store.ts'
import type { RateStore } from './rate-store.ts'
import type { RecordPort } from './record-ports.ts'
import type { RecordStore } from './record-store.ts'
import type { Registry } from './registry.ts'
import type { SearchStore } from './search/search-store.ts'
import type { Transfer } from './transfer/transfer.ts'

/** The contract behind each port. An interface, so that others can add a port of their own. */
export interface Stores {
  readonly leases: LeaseStore
  readonly registry: Registry
  readonly records: RecordStore
  readonly queues: QueueStore
  /** The database whose transactions features join. Background work reads what those transactions have written. */
  readonly database: DatabaseStore
  readonly logs: LogStore
  readonly cache: CacheStore
  readonly rates: RateStore
  readonly search: SearchStore
  readonly jobs: JobStore
}
export type Port = keyof Stores

/** The ports of a node: those of drivers, and those that are split off from `records`. */
export type NodeStores = Stores & { readonly [Name in RecordPort]: RecordStore }
export type NodePort = Port | RecordPort

export interface DriverContext {
  readonly runtime: Runtime
  /** Prefixes every key on every engine. */
  readonly namespace: string
  readonly observer: Observer
  /** As on the node. */
  readonly strict?: boolean | undefined
  /** Whether `NODE_ENV` is `production`. */
  readonly production?: boolean
  /** The ports that the node will use. Default: all that the driver offers. */
  readonly ports?: readonly NodePort[]
  /** The node's record store, for state that the engine cannot hold. Never await it within `open`. */
  records?(): Promise<RecordStore>
}

/**
 * Implements ports on an engine. The ports that it offers are part of its type, so naming it for another port does not
 * compile.
 */
export interface Driver<Offered extends Port> {
  /** The name in messages, such as `sqlite`. */
  readonly name: string
  readonly offers: { readonly [Name in Offered]: true }
  /** The Postgres schema of its tables, if one was chosen. */
  readonly schema?: string | undefined
  /** Differs between databases, so that a singleton node notices a changed URL. It may hold credentials, and is never shown. */
  location?(): string
  /** Called once, when the first of its ports is needed. The same driver under two ports is opened once. */
  open(context: DriverContext): Promise<DriverStores<Offered>>
  /**
   * Checks the server's settings, for `holdfast doctor URL`. It works without `open`, changes nothing on the server, and
   * closes the connections that it opened. What `open` would refuse is a finding of severity `error`.
   * @throws {HoldfastError} the server cannot be reached, or refuses the credentials.
   */
  examine?(context: ExamineContext): Promise<readonly ServerFinding[]>
  /** The namespaces that have data, for the command line. Like `examine`, it changes nothing. It may stop at `wanted`. */
  namespaces?(context: {
    readonly runtime: Runtime
    readonly wanted?: string | undefined
  }): Promise<readonly string[]>
  /** Opens the namespace as the source or the target of `holdfast move`. It works without `open`, and changes nothing. */
  transfer?(context: TransferContext): Promise<Transfer>
}

export interface TransferContext extends DriverContext {
  /**
   * For `holdfast erase`, which runs beside the application. The collection of records then also has those that have expired
   * and are still stored, and tombstones with an empty value.
   */
  readonly isErasure?: boolean
}

/** The stores of an open driver, which are closed together. */
export type DriverStores<Offered extends Port = never> = {
  readonly [Name in Offered]: Stores[Name]
} & {
  /** For `migrate()`, which opens a driver with no ports. SQL engines are migrated through `database` instead. */
  readonly migrations?: MigrationTarget
  /** What `holdfast move` had stored about the namespace when the driver opened. */
  readonly moveMark?: string | undefined
  /** Closes the stores. */
  close(): Promise<void>
}

/** The driver for the port of this name. Default: the driver of `otherwise`. */
export type PortDrivers = { readonly [Name in Port]?: Driver<Name> }
