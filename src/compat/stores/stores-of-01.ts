/**
 * The ports of 0.1 for the stores of a current driver.
 */
import type { Stores } from '../../ports/driver.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import type { DriverStores } from '../restored/ports/driver.ts'
import { leaseStoreOf } from './leases.ts'
import { recordStoreOf } from './records.ts'
import { registryOf } from './registry.ts'

type Shared = 'leases' | 'registry' | 'records'

/**
 * For a program that calls the result of `clusterStores()` or `world.embedded().connect()` as it did in 0.1.
 * @deprecated Use the current ports of `holdfast/ports`.
 */
export function storesOf01<Given extends Pick<Stores, Shared>>(
  runtime: Runtime,
  stores: Given,
): Omit<Given, Shared> & Required<Pick<DriverStores, Shared>> {
  const adapted = {
    leases: leaseStoreOf(runtime, stores.leases),
    registry: registryOf(runtime, stores.registry),
    records: recordStoreOf(runtime, stores.records),
  }
  return Object.assign(
    Object.defineProperties({}, Object.getOwnPropertyDescriptors(stores)) as Given,
    adapted,
  )
}
