/**
 * The embedded driver of 0.1: the current SQLite driver behind the ports of 0.1.
 */
import { sqlite } from '../../drivers/sqlite/driver.ts'
import { openDatabase } from '../../drivers/sqlite/sql-database.ts'
import { requireInteger, requireText } from '../../ports/arguments.ts'
import type { SqlDatabase } from '../../ports/sql-database.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { rethrow } from '../errors.ts'
import { currentObserver, type Observer } from '../observer.ts'
import type { Driver, DriverStores } from '../restored/ports/driver.ts'
import { leaseStoreOf } from './leases.ts'
import { origins } from './origins.ts'
import { recordStoreOf } from './records.ts'
import { registryOf } from './registry.ts'
import { workStoreOf } from './work.ts'

/** @deprecated Use `holdfast/drivers/sqlite`. */
export type EmbeddedDurability = 'full' | 'relaxed'

/** @deprecated Use `SqliteOptions` of `holdfast/drivers/sqlite`. */
export interface EmbeddedOptions {
  readonly path: string
  readonly namespace: string
  /** Has no effect: the driver knows when to look again. */
  readonly pollMs?: number
  readonly observer?: Observer
  /** The file is `relaxed` if leases, records and work all are. */
  readonly durability?: Partial<
    Record<'leases' | 'registry' | 'records' | 'work', EmbeddedDurability>
  >
}

/** @deprecated Use `node.port()`. */
export interface EmbeddedStores extends Required<DriverStores>, AsyncDisposable {
  [Symbol.asyncDispose](): Promise<void>
}

/** @deprecated Use `SqliteDatabaseOptions` of `holdfast/drivers/sqlite`. */
export interface EmbeddedDatabaseOptions {
  readonly path: string
  readonly migrations: readonly string[]
}

/** @deprecated Use `SqlDatabase` of `holdfast/ports`. */
export interface EmbeddedDatabase extends SqlDatabase {
  [Symbol.asyncDispose](): Promise<void>
}

type FileOptions = Omit<EmbeddedOptions, 'namespace' | 'observer'>

function driverOf({ path, pollMs = 1_000, durability = {} }: FileOptions) {
  requireInteger('pollMs', pollMs, 50, 60_000)
  const { leases, records, work } = durability
  const isRelaxed = [leases, records, work].every((one) => one === 'relaxed')
  return sqlite(path, { durability: isRelaxed ? 'relaxed' : 'full' })
}

/** @deprecated Use `sqlite(path)` of `holdfast/drivers/sqlite`. */
export function embeddedFile(options: Omit<EmbeddedOptions, 'namespace' | 'observer'>): Driver {
  const driver: Driver = {
    name: 'embedded',
    open: ({ runtime, namespace, observer }) =>
      embedded(runtime, { ...options, namespace, observer }),
  }
  origins.drivers.set(driver, driverOf(options))
  return driver
}

/** @deprecated Use `holdfast({ otherwise: sqlite(path) })` and `node.port()`. */
export async function embedded(
  runtime: Runtime,
  options: EmbeddedOptions,
): Promise<EmbeddedStores> {
  const { namespace } = options
  requireText('namespace', namespace, 100)
  const observer = currentObserver(options.observer)
  const stores = await driverOf(options).open({ runtime, namespace, observer }).catch(rethrow)
  const registry = registryOf(runtime, stores.registry)
  const close = (): Promise<void> => registry.closeSessions().then(() => stores.close())
  return {
    leases: leaseStoreOf(runtime, stores.leases),
    registry,
    records: recordStoreOf(runtime, stores.records),
    work: workStoreOf(runtime, stores.queues, observer),
    close,
    [Symbol.asyncDispose]: close,
  }
}

/** @deprecated Use `sqliteDatabase(node, options)` of `holdfast/drivers/sqlite`. */
export async function embeddedDatabase(
  runtime: Runtime,
  { path, migrations }: EmbeddedDatabaseOptions,
): Promise<EmbeddedDatabase> {
  const database = await openDatabase(runtime, { path, migrations }).catch(rethrow)
  return {
    ...database,
    run: (batch) => database.run(batch).catch(rethrow),
    [Symbol.asyncDispose]: () => database.close(),
  }
}
