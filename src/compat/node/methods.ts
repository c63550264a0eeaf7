/**
 * The methods of a node of 0.1, on the ports of a current node.
 */
import { sqlite } from '../../drivers/sqlite/driver.ts'
import { CapabilityMissingError, ConfigurationError } from '../../errors.ts'
import { openComposedQueues } from '../../messaging/composed/open.ts'
import { holdfast } from '../../node/holdfast.ts'
import type { HoldfastOptions as CurrentOptions } from '../../node/options.ts'
import type { Driver as CurrentDriver } from '../../ports/driver.ts'
import type { HoldfastNode as CurrentNode } from '../../ports/node.ts'
import { rethrow } from '../errors.ts'
import { idempotency } from '../features/idempotency.ts'
import { sagaEngine } from '../features/sagas.ts'
import { currentObserver } from '../observer.ts'
import { lock, withLock } from '../restored/coordination/lock.ts'
import type { Consumer } from '../restored/messaging/consumer.ts'
import { queue } from '../restored/messaging/queue.ts'
import type { Driver, DriverStores } from '../restored/ports/driver.ts'
import { boundSaga, type SagaSlot } from '../restored/saga/bound-saga.ts'
import { saga } from '../restored/saga/definition.ts'
import { embeddedDatabase } from '../stores/embedded.ts'
import { leaseStoreOf } from '../stores/leases.ts'
import { origins } from '../stores/origins.ts'
import { recordStoreOf } from '../stores/records.ts'
import { registryOf } from '../stores/registry.ts'
import { workStoreOf } from '../stores/work.ts'
import { nodeServices } from './services.ts'
import { type LoadedMethods, withStubs } from './stubs.ts'
import type { HoldfastNode, OptionsOf01, PortDrivers, Stores } from './types.ts'

type Options = Omit<OptionsOf01, 'namespace'>

/** A driver that a program wrote against the ports of 0.1, or an engine model of 0.1. */
function formerDriver(driver: PortDrivers[keyof PortDrivers]): Driver | undefined {
  return driver === undefined || 'offers' in driver || origins.drivers.has(driver)
    ? undefined
    : driver
}

/** A driver of 0.1 offers nothing to the current features, so they fail instead of using another store. */
function currentDriver(driver: NonNullable<PortDrivers[keyof PortDrivers]>): CurrentDriver<never> {
  if ('offers' in driver) return driver
  const open = async () => ({ close: async () => {} })
  return origins.drivers.get(driver) ?? { name: driver.name, offers: {}, open }
}

/** `await holdfast({ path })` */
export async function openNode(options: OptionsOf01): Promise<HoldfastNode> {
  const { path, observer, registrationTtlMs: _ttl, sagas: _sagas, ...rest } = options
  const { leases, registry, records, work, ...common } = rest
  const drivers = Object.entries({ leases, registry, records, queues: work }).flatMap(
    ([port, driver]) => (driver === undefined ? [] : [[port, currentDriver(driver)]]),
  )
  const current: CurrentOptions = {
    // 0.1 was silent without an observer, and had no TLS.
    observe: [],
    tls: false,
    ...(path !== undefined && { otherwise: sqlite(path) }),
    ...common,
    ...Object.fromEntries(drivers),
    ...(observer && { observe: [...(common.observe ?? []), currentObserver(observer)] }),
  }
  const node = holdfast(current)
  try {
    const methods = await nodeMethods(node, options)
    return withStubs(node, async () => methods, methods)
  } catch (error) {
    await node.stop()
    if (!(error instanceof ConfigurationError && error.message.startsWith('NODE_ENV'))) throw error
    const message =
      'NODE_ENV is production, and neither a path nor drivers for all ports are given; pass holdfast({ path: "…" })'
    throw new ConfigurationError(message, { cause: error })
  }
}

async function openStores(node: CurrentNode, options: Options): Promise<Stores> {
  const { runtime, namespace, observer } = node
  const opened = new Map<Driver, DriverStores>()
  let own: ReturnType<typeof registryOf> | undefined
  async function close(): Promise<void> {
    await own?.closeSessions()
    for (const stores of opened.values()) await stores.close()
  }

  async function port<Name extends keyof PortDrivers>(
    name: Name,
    adapt: () => Promise<Stores[Name]>,
  ): Promise<Stores[Name]> {
    const driver = formerDriver(options[name])
    if (driver === undefined) return adapt().catch(rethrow)
    const stores = opened.get(driver) ?? (await driver.open({ runtime, namespace, observer }))
    opened.set(driver, stores)
    if (stores[name] !== undefined) return stores[name] as Stores[Name]
    throw new CapabilityMissingError(
      `driver "${driver.name}" does not offer ${name}; name another`,
      {
        details: { driver: driver.name, port: name },
      },
    )
  }

  try {
    return {
      leases: await port('leases', async () => leaseStoreOf(runtime, await node.port('leases'))),
      registry: await port('registry', async () => {
        own = registryOf(runtime, await node.port('registry'))
        return own
      }),
      records: await port('records', async () =>
        recordStoreOf(runtime, await node.port('records')),
      ),
      work: await port('work', async () =>
        workStoreOf(runtime, await openComposedQueues(node), observer),
      ),
      close,
    }
  } catch (error) {
    await close()
    throw error
  }
}

export async function nodeMethods(node: CurrentNode, options: Options): Promise<LoadedMethods> {
  const { runtime, observer } = node
  const stores = await openStores(node, options)
  const { leases, records, work } = stores
  const services = nodeServices(node, stores.registry, options.registrationTtlMs ?? 5_000)
  const sagas: SagaSlot[] = []
  const consumers: Consumer[] = []
  const databases: { close(): Promise<void> }[] = []
  // Made on first use: it publishes a snapshot under the same name as the engine of the current `saga()`.
  let made: ReturnType<typeof sagaEngine> | undefined
  const engine = (): NonNullable<typeof made> => {
    made ??= sagaEngine(runtime, records, { ...options.sagas, observer })
    return made
  }
  if (options.sagas !== undefined) engine()

  return {
    stores,
    get address() {
      return services.address()
    },
    lock: (name, given) => lock(runtime, leases, name, { observer, ...given }),
    tryLock: (name, given) => lock(runtime, leases, name, { observer, waitMs: 0, ...given }),
    withLock: (name, given, section) =>
      withLock(runtime, leases, name, { observer, ...given }, section),
    queue(name, queueOptions) {
      const opened = queue({ runtime, work, observer }, name, queueOptions)
      return {
        ...opened,
        async consume(handle, consumeOptions) {
          const consumer = await opened.consume(handle, consumeOptions)
          consumers.push(consumer)
          return consumer
        },
      }
    },
    saga(name, sagaOptions) {
      const { saga: bound, slot } = boundSaga(saga(name, sagaOptions))
      sagas.push(slot)
      return bound
    },
    inspectSaga: (name, id) => engine().inspect(name, id),
    idempotency: (given) => idempotency(runtime, records, given),
    async database(given) {
      const database = await embeddedDatabase(runtime, given)
      databases.push(database)
      return database
    },
    serve: services.serve,
    client: services.client,
    async start() {
      for (const slot of sagas.splice(0)) slot.register(engine())
      made?.start()
      await services.start()
    },
    async stop(drainMs, spreadMs) {
      await services.drain(drainMs, spreadMs)
      await Promise.all(consumers.map((consumer) => consumer.stop({ drainMs })))
      await made?.close()
      await services.close()
      for (const database of databases) await database.close()
      await stores.close()
    },
  }
}
