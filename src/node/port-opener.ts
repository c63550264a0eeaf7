/**
 * Opens and closes the ports of a node. A driver opens when its first port is needed, and only once, however many ports it
 * serves.
 *
 * `port` takes three steps:
 *
 * 1. `resolveDriver` chooses the port's own driver, else `otherwise`, else the default SQLite file. That file is refused if
 *    there is a sign of other machines, which could not share it.
 * 2. `open` opens that driver with all the ports that it serves.
 * 3. `openStore` wraps the store for a move (`moved/stores.ts`) and for encryption.
 *
 * A port that is built on records, such as sessions, first passes the check of `placement.ts`.
 */

import { errorMessage } from '../core/errors/describe-error.ts'
import {
  CapabilityMissingError,
  ClosedError,
  outcomeOf,
  UnavailableError,
} from '../core/errors/errors.ts'
import { silentObserver } from '../core/observability/observer.ts'
import { requireText } from '../core/options/arguments.ts'
import type {
  Driver,
  DriverContext,
  NodePort,
  NodeStores,
  Port,
  Stores,
} from '../core/ports/driver.ts'
import { isRecordPort, type RecordPort, recordPorts } from '../core/ports/record-ports.ts'
import type { PortMark } from '../core/ports/transfer/move-mark.ts'
import { lazyModule } from '../core/runtime/lazy-module.ts'
import { withoutContext } from '../core/runtime/lifecycle/continuation.ts'
import { openOnce } from '../core/runtime/lifecycle/open-once.ts'
import {
  createDefaultDriver,
  type FallbackOptions,
  refuseFallback,
  requireNoStrandedWork,
  signOfOtherMachines,
} from './default-file.ts'
import type { WrapStore } from './encryption/stores.ts'
import { createNameClaims, type NameClaims } from './name-claims/name-claims.ts'
import { type OpenEngine, Placement } from './placement.ts'

export interface PortOpener {
  port<Name extends NodePort>(name: Name, space?: string): Promise<NodeStores[Name]>
  hasEngine(name: NodePort): boolean
  sharesDriver(one: NodePort, other: NodePort): boolean
  /** The name of the driver, if `hasEngine`. */
  engineOf(name: NodePort): string | undefined
  /** `undefined` if the node would refuse to open the port. */
  driverOf(name: NodePort): Promise<Driver<never> | undefined>
  sharedPort<Name extends Port>(name: Name): Promise<Stores[Name] | undefined>
  registryOf(namespace: string): Promise<Stores['registry']>
  /** The stores of the port's driver without encryption, if that driver is open and serves the port. It opens nothing. */
  openedStores(name: Port): Promise<Partial<Stores> | undefined>
  /** The longest interval at which an open driver polls when it is idle. */
  idlePollMs(): number
  readonly claims: NameClaims
  /**
   * Closes every open driver, even if some fail.
   * @returns the errors.
   */
  close(): Promise<readonly unknown[]>
}

export interface PortOpenerOptions extends FallbackOptions {
  readonly otherwise?: Driver<never>
  readonly production: boolean
  /** Whether the node takes over from one that used the default file. A test or an operator's command does not. */
  readonly succeedsDefaultFile: boolean
  readonly wrap: WrapStore | undefined
}

interface OpenStores extends Partial<Stores> {
  readonly moveMark?: string | undefined
  close(): Promise<void>
}

const loadLibraryCheck = lazyModule(() => import('../drivers/sqlite/second-library.ts'))

/** The port that a driver must offer. */
const driverPort = (name: NodePort): Port => (isRecordPort(name) ? 'records' : name)

export function createPortOpener(context: DriverContext, options: PortOpenerOptions): PortOpener {
  const opened = new Map<Driver<never>, Promise<OpenStores>>()
  /** By namespace. Each opens only a registry. */
  const foreign = new Map<string, PortOpener>()
  const getDefaultDriver = openOnce(() => createDefaultDriver(context))
  const claims = createNameClaims(context, { driverOf: configuredDriver, open })
  let closed = false
  let idlePollMs = 0
  const checkDefaultFile = openOnce(() => requireNoStrandedWork(context, configuredDriver))
  /** The name of the driver behind each opened port. */
  const engines: Partial<Record<NodePort, string>> = {}
  const capabilities: Partial<Record<NodePort, unknown>> = {}
  const placements = new Map<RecordPort, Placement>()
  let disposers: readonly (() => void)[] | undefined

  function configuredDriver(name: NodePort): Driver<never> | undefined {
    const explicit = Object.hasOwn(options, name) ? options[name] : undefined
    if (isRecordPort(name)) return explicit ?? configuredDriver('records')
    // Jobs default to the driver of the queues.
    const followsQueues = name === 'jobs' && Object.hasOwn(options.queues?.offers ?? {}, name)
    return explicit ?? (followsQueues ? options.queues : options.otherwise)
  }

  async function resolveDriver(name: NodePort): Promise<Driver<never>> {
    const configured = configuredDriver(name)
    if (configured !== undefined) return configured
    const sign = signOfOtherMachines(options, driverPort(name))
    if (sign !== undefined) return refuseFallback(context, options, driverPort(name), sign)
    return getDefaultDriver()
  }

  /** Returns the ports that the driver is configured for. The default file serves those without a driver. */
  function portsServedBy(driver: Driver<never>): readonly NodePort[] {
    const offered = Object.keys(driver.offers) as NodePort[]
    if (offered.includes('records')) offered.push(...recordPorts)
    const configured = offered.filter((name) => configuredDriver(name) === driver)
    if (configured.some(isRecordPort) && !configured.includes('records')) configured.push('records')
    if (configured.length > 0) return configured
    return offered.filter((name) => configuredDriver(name) === undefined)
  }

  /** Of the drivers of SQLite, only those that open a file themselves have a location. */
  async function checkSqliteLibrary(driver: Driver<never>): Promise<void> {
    const path = driver.name === 'sqlite' ? driver.location?.() : undefined
    const database = configuredDriver('database')
    const isUsersOwn = database?.name === 'sqlite' && database.location === undefined
    if (path === undefined || !isUsersOwn) return
    const { requireOneLibrary } = await loadLibraryCheck()
    const opening = open(database).then((stores) => stores.database)
    await requireOneLibrary(context.runtime, path, opening)
  }

  /** If a driver fails to open, the next call tries again. */
  function open(driver: Driver<never>): Promise<OpenStores> {
    const existing = opened.get(driver)
    if (existing !== undefined) return existing
    const openContext = {
      ...context,
      production: options.production,
      ports: portsServedBy(driver),
      records: () => opener.port('records'),
    }
    const opening = withoutContext(context.runtime.timers, async () => {
      if (options.succeedsDefaultFile) await checkDefaultFile()
      await checkSqliteLibrary(driver)
      return driver.open(openContext)
    }).catch((error: unknown) => {
      opened.delete(driver)
      if (outcomeOf(error) !== 'unknown') throw error
      // The caller's operation has not been sent, so its outcome is `not-applied`.
      throw new UnavailableError(
        `driver "${driver.name}" could not be opened: ${errorMessage(error)}`,
        {
          cause: error,
        },
      )
    })
    opened.set(driver, opening)
    return opening
  }

  function requireOpen(name: NodePort): void {
    requireText('name of the port', name, 100)
    if (closed) throw new ClosedError(`the node was stopped; its ${name} are closed`)
  }

  async function openStore<Name extends NodePort>(
    name: Name,
    driver: Driver<never>,
    { isRaw = false } = {},
  ): Promise<NodeStores[Name]> {
    const offered = driverPort(name)
    if (!Object.hasOwn(driver.offers, offered)) {
      throw new CapabilityMissingError(
        `driver "${driver.name}" does not offer ${name}; expected one that does: holdfast({ ${name}: … })`,
        { details: { driver: driver.name, port: name } },
      )
    }
    const stores = await open(driver)
    idlePollMs = Math.max(idlePollMs, stores.records?.capabilities.idlePollMs ?? 0)
    let store = stores[offered] as NodeStores[Name] | undefined
    if (store !== undefined && stores.moveMark !== undefined) {
      const { wrapMovedStore } = await import('./moved/stores.ts')
      store = wrapMovedStore(context, stores.moveMark, name, store)
    }
    if (store !== undefined && isRaw) return store
    publishEngine(name, driver, Object(store).capabilities)
    if (store !== undefined) return options.wrap?.(name, store) ?? store
    throw new CapabilityMissingError(`driver "${driver.name}" offers ${name}, but opened none`)
  }

  /** The snapshot section appears with the first open port. */
  function publishEngine(name: NodePort, driver: Driver<never>, ofStore: unknown): void {
    engines[name] = driver.name
    capabilities[name] = ofStore
    disposers ??= [
      context.observer.snapshot('engines', () => engines),
      context.observer.command('engines/capabilities', { access: 'view' }, () => capabilities),
    ]
  }

  async function openEngine(name: RecordPort | 'records'): Promise<OpenEngine> {
    const driver = await resolveDriver(name)
    const store = await openStore(name, driver, { isRaw: true })
    return { name: driver.name, store, moveMark: (await open(driver)).moveMark }
  }

  function placementOf(port: RecordPort): Placement {
    const placement =
      placements.get(port) ??
      new Placement(context, {
        port,
        sharesDriver: opener.sharesDriver(port, 'records'),
        openOwn: () => openEngine(port),
        openRecords: () => openEngine('records'),
      })
    placements.set(port, placement)
    return placement
  }

  const opener: PortOpener = {
    claims,
    hasEngine: (name) => Object.hasOwn(configuredDriver(name)?.offers ?? {}, driverPort(name)),
    sharesDriver: (one, other) => configuredDriver(one) === configuredDriver(other),
    engineOf: (name) => (opener.hasEngine(name) ? configuredDriver(name)?.name : undefined),
    async port(name, space) {
      requireOpen(name)
      if (isRecordPort(name) && opener.hasEngine('records')) {
        await placementOf(name).require(space)
        requireOpen(name)
      }
      return openStore(name, await resolveDriver(name))
    },
    async driverOf(name) {
      requireOpen(name)
      const configured = configuredDriver(name)
      if (configured !== undefined) return opener.hasEngine(name) ? configured : undefined
      if (signOfOtherMachines(options, driverPort(name))) return undefined
      return getDefaultDriver()
    },
    async sharedPort(name) {
      requireOpen(name)
      const configured = configuredDriver(name)
      // The default file counts only if the registry is in it.
      const isShared = configured !== undefined && configured.name !== 'sqlite'
      if (!isShared && configured !== configuredDriver('registry')) return undefined
      if (configured === undefined && signOfOtherMachines(options, 'registry')) return undefined
      const driver = configured ?? (await resolveDriver('registry'))
      return Object.hasOwn(driver.offers, name) ? openStore(name, driver) : undefined
    },
    async openedStores(name) {
      const driver = configuredDriver(name) ?? getDefaultDriver.current
      const stores = await (driver && opened.get(driver))
      if (stores?.moveMark === undefined) return stores
      const { parseMark } = await import('../core/ports/transfer/move-mark.ts')
      const marks: Partial<Record<Port, PortMark | undefined>> = parseMark(stores.moveMark).ports
      return marks[name]?.state === 'left' ? undefined : stores
    },
    idlePollMs: () => idlePollMs,
    async registryOf(namespace) {
      requireOpen('registry')
      requireText('namespace', namespace, 100)
      const registry = configuredDriver('registry')
      const sign = registry === undefined ? signOfOtherMachines(options, 'registry') : undefined
      if (sign !== undefined) return refuseFallback(context, options, 'registry', sign)
      const other = foreign.get(namespace) ?? foreignOpener(context, namespace, registry)
      foreign.set(namespace, other)
      return other.port('registry')
    },
    async close() {
      closed = true
      for (const dispose of disposers ?? []) dispose()
      // Claims in flight may hold connections of their own.
      const claiming = claims.close()
      if (claiming) await claiming
      const results = await Promise.allSettled(
        [...opened.values()].map(async (opening) => {
          const stores = await opening.catch(() => undefined)
          await stores?.close()
        }),
      )
      const errors = results.flatMap((result) =>
        result.status === 'rejected' ? [result.reason] : [],
      )
      for (const other of foreign.values()) errors.push(...(await other.close()))
      return errors
    },
  }
  return opener
}

/** It publishes nothing, because its sections would replace those of the node's own drivers. */
function foreignOpener(
  context: DriverContext,
  namespace: string,
  registry: Driver<never> | undefined,
): PortOpener {
  const { snapshot, command } = silentObserver
  const observer = { ...context.observer, snapshot, command }
  const drivers = registry && { registry: registry as Driver<'registry'> }
  return createPortOpener(
    { ...context, namespace, observer },
    { ...drivers, production: false, succeedsDefaultFile: false, wrap: undefined },
  )
}
