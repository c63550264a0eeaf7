/**
 * The SQLite stores behind a network: one process on a separate machine opens the file and serves it. This exposes code to the
 * failures of a remote store: refused connections, lost responses, and restarts from what is on disk.
 *
 * It models Holdfast's stores on a real in-memory SQLite, including durability and crashes. It does not model authentication,
 * several servers for one file, or connection limits.
 */

import type { Driver, DriverStores } from '../../core/ports/driver.ts'
import type { HitCount, RateAnswer } from '../../core/ports/rate-store.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { SqlFile } from '../../core/runtime/sql.ts'
import {
  createLink,
  type Link,
  type LinkOptions,
} from '../../drivers/cluster/connection/client-connection.ts'
import { leaseService, remoteLeases } from '../../drivers/cluster/connection/remote-leases.ts'
import { recordService, remoteRecords } from '../../drivers/cluster/connection/remote-records.ts'
import {
  registryService,
  remoteRegistry,
} from '../../drivers/cluster/connection/remote-registry.ts'
import { type LinkService, linkServer } from '../../drivers/cluster/connection/server-connection.ts'
import { sqliteCacheCapabilities, sqliteCacheEngine } from '../../drivers/sqlite/cache/cache.ts'
import { databaseFromFile } from '../../drivers/sqlite/database.ts'
import { sqliteJobs } from '../../drivers/sqlite/jobs/jobs.ts'
import { sqliteLeases } from '../../drivers/sqlite/leases/leases.ts'
import { sqliteLogEngine } from '../../drivers/sqlite/logs/logs.ts'
import { migrations } from '../../drivers/sqlite/migrations.ts'
import { sqliteQueues } from '../../drivers/sqlite/queues/queues.ts'
import { sqliteRates } from '../../drivers/sqlite/rates/rates.ts'
import { sqliteRecords } from '../../drivers/sqlite/records/records.ts'
import { sqliteRegistryEngine } from '../../drivers/sqlite/registry/registry.ts'
import type { Process, World } from '../simulator/world.ts'
import { clockTable, openContinuedClock } from './continued-clock.ts'
import { embeddedCapabilities } from './embedded-capabilities.ts'
import { cacheService, remoteCache } from './remote-cache.ts'
import { jobService, remoteJobs } from './remote-jobs.ts'
import { logService, remoteLogs } from './remote-logs.ts'
import { remoteQueues } from './remote-queues.ts'
import { servedLeases } from './served-leases.ts'
import { queueService } from './served-queues.ts'

/** Clients poll, because the server sends no notification when a session ends. */
const registryPollMs = 2_000
const path = '/store.db'

type EmbeddedPort =
  'leases' | 'registry' | 'records' | 'queues' | 'logs' | 'cache' | 'rates' | 'jobs'

export interface EmbeddedEngineOptions {
  /** The store's machine. Default `store`. */
  readonly machine?: string
  /** The store's port. Default 4_000. */
  readonly port?: number
  /**
   * With `full`, a power cut of the store's machine loses no acknowledged write. With `relaxed`, it can lose the latest ones,
   * as a Redis failover does. Default `full`.
   */
  readonly durability?: 'full' | 'relaxed'
}

export interface EngineClientOptions {
  /** Namespaces are isolated from each other. Default `world`. */
  readonly namespace?: string
  /** The timeout for connecting. Default 1_000. */
  readonly connectTimeoutMs?: number
  /** After this long without a response, the outcome is unknown. Default 3_000. */
  readonly answerTimeoutMs?: number
}

export type EmbeddedEngineStores = DriverStores<EmbeddedPort>

export interface EmbeddedEngine extends Driver<EmbeddedPort> {
  /** The store's process, to kill or pause. */
  readonly process: Process
  /** The machines that the engine runs on, for injecting faults manually. */
  readonly machines: readonly string[]
  /** Kills the store's process and restarts it from what is on disk. */
  restart(): Promise<void>
  /** Creates store clients for a process that has no node. They connect on the first call, and reconnect when needed. */
  connect(runtime: Runtime, options?: EngineClientOptions): EmbeddedEngineStores
}

/** Serves the SQLite stores from a simulated machine, so that nodes reach them over a faulty network. */
export function embeddedEngine(world: World, options: EmbeddedEngineOptions = {}): EmbeddedEngine {
  const { machine = 'store', port = 4_000, durability = 'full' } = options
  const address = `${machine}:${port}`
  const capabilities = embeddedCapabilities(durability)

  function connect(runtime: Runtime, settings: EngineClientOptions = {}): EmbeddedEngineStores {
    const { namespace = 'world', ...timeouts } = settings
    const linkOptions: LinkOptions = { ...timeouts, namespace, address: () => address }
    const connection: Link = createLink(runtime, linkOptions)
    const queues = remoteQueues(runtime, connection, capabilities.queues)
    const logs = remoteLogs(runtime, connection, capabilities.logs)
    return {
      leases: remoteLeases(runtime, connection, capabilities.leases),
      registry: remoteRegistry(runtime, connection, capabilities.registry, registryPollMs),
      records: remoteRecords(runtime, connection, capabilities.records),
      queues,
      logs,
      cache: remoteCache(runtime, connection, sqliteCacheCapabilities(durability)),
      jobs: remoteJobs(runtime, connection),
      rates: {
        capabilities: { forgets: 'what the store forgets' },
        take: (requests: unknown) => connection.call<RateAnswer>('rates.take', requests),
        change: (change: unknown) => connection.call<void>('rates.change', change),
        count: (request: unknown) => connection.call<HitCount>('rates.count', request),
      },
      async close() {
        await Promise.all([queues.close(), logs.close()])
        connection.close()
      },
    }
  }

  const process = world
    .machine(machine)
    .process('server', (runtime) => serve(runtime, address, durability))
  return {
    name: 'sqlite behind a network',
    offers: {
      leases: true,
      registry: true,
      records: true,
      queues: true,
      logs: true,
      cache: true,
      rates: true,
      jobs: true,
    },
    process,
    machines: [machine],
    async restart() {
      process.kill()
      process.restart()
    },
    connect,
    open: async ({ runtime, namespace }) => connect(runtime, { namespace }),
  }
}

type Durability = 'full' | 'relaxed'

async function serve(runtime: Runtime, address: string, durability: Durability): Promise<never> {
  let opening: Promise<{ file: SqlFile; runtime: Runtime }> | undefined
  const services = new Map<string, Promise<LinkService>>()

  async function open(): Promise<{ file: SqlFile; runtime: Runtime }> {
    const rawFile = await runtime.sql.open({
      path,
      migrations: [...migrations, clockTable],
    })
    const { file, clock } = await openContinuedClock(rawFile, runtime.clock)
    // The stores relax durability for state whose owners would die with the machine. Here the lease holders and consumers run
    // elsewhere, so that setting is overridden.
    const run: SqlFile['run'] = (batch) => file.run({ ...batch, durability })
    return { file: { ...file, run }, runtime: { ...runtime, clock } }
  }

  async function openService(namespace: string): Promise<LinkService> {
    opening ??= open()
    const opened = await opening.catch((error: unknown) => {
      opening = undefined // the next call tries again
      throw error
    })
    return storeService(opened.file, opened.runtime, namespace, durability)
  }

  await linkServer(runtime, {
    address,
    service(namespace) {
      const cached = services.get(namespace)
      if (cached !== undefined) return cached
      const created = openService(namespace)
      services.set(namespace, created)
      created.catch(() => services.delete(namespace))
      return created
    },
  })
  return new Promise<never>(() => {})
}

async function storeService(
  file: SqlFile,
  runtime: Runtime,
  namespace: string,
  durability: Durability,
): Promise<LinkService> {
  const { clock } = runtime
  const options = { runtime, namespace, durability }
  const queues = sqliteQueues(file, options)
  const { take, change, count } = sqliteRates(file, options)
  const parts = [
    leaseService(servedLeases(await sqliteLeases(file, options), clock)),
    registryService(sqliteRegistryEngine(file, options)),
    recordService(sqliteRecords(file, options)),
    queueService({ file, clock, namespace, queues }),
    cacheService(sqliteCacheEngine(file, options)),
    jobService(sqliteJobs(file, databaseFromFile(file), { ...options, path })),
    logService(sqliteLogEngine(file, options)),
    { calls: { 'rates.take': take, 'rates.change': change, 'rates.count': count }, sources: {} },
  ]
  return {
    calls: Object.assign({}, ...parts.map(({ calls }) => calls)),
    sources: Object.assign({}, ...parts.map(({ sources }) => sources)),
  }
}
