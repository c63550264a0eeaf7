/**
 * The conformance suite for drivers: the contract of each port, as cases that any test runner can run. The built-in drivers
 * pass it, and you can run it on your own.
 */

import { silentObserver } from '../core/observability/observer.ts'
import type { Driver, Port, Stores } from '../core/ports/driver.ts'
import { nodeRuntime } from '../core/runtime/nodejs/node-runtime.ts'
import type { Runtime } from '../core/runtime/runtime.ts'
import { sleep } from '../core/runtime/sleep.ts'
import { cacheStoreCases } from './conformance/cache/cache.conformance.ts'
import { type ConformanceCase as ContractCase, formatTitle } from './conformance/conformance.ts'
import { databaseCases } from './conformance/database/database.conformance.ts'
import { type FaultyRuntime, faultyRuntime } from './conformance/faulty-runtime.ts'
import { jobStoreCases } from './conformance/jobs/jobs.conformance.ts'
import { leaseStoreCases } from './conformance/leases/leases.conformance.ts'
import { logStoreCases } from './conformance/logs/logs.conformance.ts'
import type { NetworkContext } from './conformance/network-fixture.ts'
import { queueStoreCases } from './conformance/queues/queue-store.conformance.ts'
import { rateStoreCases } from './conformance/rates/rates.conformance.ts'
import { recordStoreCases } from './conformance/records/records.conformance.ts'
import { registryCases } from './conformance/registry/registry.conformance.ts'
import { searchStoreCases } from './conformance/search/search.conformance.ts'
import { inVirtualTime, type World } from './world.ts'

export interface ConformanceCase {
  /** States what a correct driver does. The ids at its start refer to `tests/requirements.md`. */
  readonly name: string
  /**
   * Opens the driver in a new namespace, runs the case and closes the driver.
   * @returns `skipped`, with the reason, if the driver's capabilities rule the case out, or if the case must cut connections that
   * the driver opens with a client of its own.
   * @throws an error that describes what the driver did wrong.
   */
  run(): Promise<{ readonly skipped?: string }>
}

/** A driver whose engine runs in a simulation. */
export interface SimulatedDriver<Name extends Port> extends Driver<Name> {
  /** Kills the engine and restarts it with the same data. Without it, restarts are not tested. */
  restart?(): Promise<void>
}

/**
 * A driver is tested against its engine in real time. A function creates a driver for each case in a simulation, which suits
 * engines that do all I/O through `Runtime`. The cases then also cut the driver's connections and drop its responses.
 */
export type DriverUnderTest<Name extends Port> =
  Driver<Name> | ((world: World) => SimulatedDriver<Name>)

const contracts: { readonly [Name in Port]: readonly ContractCase<Stores[Name]>[] } = {
  leases: leaseStoreCases,
  registry: registryCases,
  records: recordStoreCases,
  queues: queueStoreCases,
  cache: cacheStoreCases,
  logs: logStoreCases,
  database: databaseCases,
  rates: rateStoreCases,
  search: searchStoreCases,
  jobs: jobStoreCases,
}

/**
 * The cases of a port for this driver. Opens nothing until a case runs. Run those of `jobs` one at a time: a store may postpone its
 * maintenance while another case holds a lock. With Vitest as with `node:test`:
 *
 *     for (const { name, run } of conformance(myDriver, 'leases')) {
 *       test(name, async (context) => {
 *         const { skipped } = await run()
 *         if (skipped) context.skip(skipped)
 *       })
 *     }
 */
export function conformance<Name extends Port>(
  driver: DriverUnderTest<NoInfer<Name>>,
  port: Name,
): readonly ConformanceCase[] {
  return contracts[port].map((contract) => ({
    name: formatTitle(contract),
    run: () => withDriver(driver, (...args) => runCase(contract, port, ...args)),
  }))
}

/** How long simulated servers are given to start. */
const startMs = 2_000

async function withDriver<Name extends Port, Value>(
  driver: DriverUnderTest<Name>,
  work: (driver: SimulatedDriver<Name>, runtime: Runtime, isSimulated: boolean) => Promise<Value>,
): Promise<Value> {
  if (typeof driver === 'function') {
    return inVirtualTime(async (world, runtime) => {
      const simulated = driver(world)
      await sleep(runtime.timers, startMs)
      return work(simulated, runtime, true)
    })
  }
  const runtime = nodeRuntime()
  try {
    return await work(driver, runtime, false)
  } finally {
    await runtime.close()
  }
}

const ownConnections =
  'the driver does not connect through Runtime, so the case cannot cut its connections'

/** Ends a case that would otherwise wait for the crash of a client that is still running. */
class OwnConnectionsError extends Error {}

async function runCase<Name extends Port>(
  contract: ContractCase<Stores[Name]>,
  port: Name,
  driver: SimulatedDriver<Name>,
  runtime: Runtime,
  isSimulated: boolean,
): Promise<{ readonly skipped?: string }> {
  const namespace = runtime.random.id('conformance').slice(0, 12)
  const clients: { readonly faulty: FaultyRuntime; close(): Promise<void> }[] = []
  async function open(): Promise<{ store: Stores[Name]; faulty: FaultyRuntime }> {
    const faulty = faultyRuntime(runtime)
    const context = { runtime: faulty.runtime, namespace, observer: silentObserver }
    const stores = await driver.open(context)
    clients.push({ faulty, close: () => stores.close() })
    return { store: stores[port] as Stores[Name], faulty }
  }
  const { store, faulty } = await open()
  const countBatches = (): number =>
    clients.reduce((sum, client) => sum + (client.faulty.batches() ?? 0), 0)
  let nameCount = 0
  const fixture: FaultContext<Stores[Name]> = {
    store,
    runtime,
    another: async () => (await open()).store,
    async mortal() {
      const killable = await open()
      function die(): void {
        // Checked only now, because a driver may connect at its first call.
        if (!isSimulated && !killable.faulty.isUsed()) throw new OwnConnectionsError()
        killable.faulty.network.cut()
      }
      return { store: killable.store, die }
    },
    passMs: (durationMs) => sleep(runtime.timers, durationMs),
    unique(label) {
      nameCount += 1
      return `${label}-${nameCount}`
    },
    ...(driver.restart ? { restart: driver.restart } : {}),
    ...(isSimulated || faulty.isUsed() ? { network: faulty.network } : {}),
    ...(faulty.batches() === undefined ? {} : { requests: async () => countBatches() }),
  }
  try {
    const skipped = contract.skip?.(store)
    if (skipped !== undefined) return { skipped }
    if (contract.needsNetwork && fixture.network === undefined) return { skipped: ownConnections }
    await contract.run(fixture)
    return {}
  } catch (error) {
    if (error instanceof OwnConnectionsError) return { skipped: ownConnections }
    throw error
  } finally {
    faulty.network.heal()
    await Promise.all(clients.map((client) => client.close()))
  }
}

/** Adds the controls that only some cases need. */
interface FaultContext<Store> extends NetworkContext<Store> {
  requests?(): Promise<number>
  restart?(): Promise<void>
}
