/**
 * Visits the engine of each port. Work is searched where it starts before where it goes, so that an item which moves on during
 * the run is met again.
 */
import { silentObserver } from '../../core/observability/observer.ts'
import type { Driver, DriverContext, NodePort } from '../../core/ports/driver.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { recordPorts } from '../../core/ports/record-ports.ts'
import { parseMark } from '../../core/ports/transfer/move-mark.ts'
import { openStore, type Store } from '../move/store.ts'
import { Erasure } from './erasure.ts'
import { eraseInCaches } from './places/caches.ts'
import { eraseInJobs } from './places/jobs.ts'
import { listKeys, listRateKeys, listSearchDocuments } from './places/listed.ts'
import { eraseInQueues, eraseInTopics } from './places/messages.ts'
import { eraseInRecords } from './places/records.ts'
import { eraseInOutboxes, eraseInTables } from './places/tables.ts'
import type { ErasureReport } from './types.ts'

export interface RunOptions {
  readonly values: readonly string[]
  readonly isConfirmed: boolean
  readonly databases: readonly Driver<'database'>[]
  readonly signal: AbortSignal | undefined
}

type Search = (erasure: Erasure, store: Store) => Promise<void>

const searches: readonly (readonly [NodePort, Search])[] = [
  ['queues', eraseInQueues],
  ['logs', eraseInTopics],
  ['jobs', eraseInJobs],
  ['cache', eraseInCaches],
  ['search', listSearchDocuments],
  ['rates', listRateKeys],
]

const expiresThere =
  "wait until the engine's retention is over, or delete it with that engine's tools"
const remedies: Partial<Record<NodePort, string>> = {
  cache:
    'delete the keys with cache.delete(), call cache.clear(), or wait until the entries expire',
  search: 'find the documents with search(), and delete them',
  queues: 'let the consumers empty the queues, and discard the dead letters',
}

const notCovered: ErasureReport['notCovered'] = [
  {
    what: "backups, and the engine's own logs and free space",
    remedy: 'keep them for a limited time, and erase again after a restore',
  },
  {
    what: 'your own tables, logs and traces, and cookies and files that processes or clients keep',
    remedy: 'erase them where they are',
  },
]

export async function runErasure(node: HoldfastNode, options: RunOptions): Promise<ErasureReport> {
  const erasure = new Erasure(node, options.values, options.isConfirmed, options.signal)
  const engines = new Engines(erasure)
  try {
    await engines.inDatabases(options.databases, eraseInOutboxes)
    for (const [port, search] of searches) await engines.inPort(port, search)
    await engines.inRecords()
    // A row is kept while its transaction or run is unfinished.
    await engines.inDatabases(options.databases, eraseInTables)
    await engines.inPort('leases', async () => {})
    await engines.inEach(listKeys)
    return {
      ...erasure.result(),
      notCovered: [...notCovered, ...(await engines.oldCopies())],
      engines: engines.names,
    }
  } finally {
    await engines.close()
  }
}

/** Opens each driver once. */
class Engines {
  readonly names: Record<string, string> = {}
  readonly #erasure: Erasure
  readonly #stores = new Map<Driver<never>, Promise<Store>>()
  readonly #context: DriverContext

  constructor(erasure: Erasure) {
    const { runtime, namespace } = erasure.node
    this.#erasure = erasure
    this.#context = { runtime, namespace, observer: silentObserver }
  }

  inPort(port: NodePort, search: Search): Promise<void> {
    const erasure = this.#erasure
    const what = `the port ${port}`
    return erasure.searchIn(what, async () => {
      if (erasure.node.driverOf === undefined) throw new TypeError('the node hides its drivers')
      const driver = await erasure.node.driverOf(port)
      if (driver === undefined) return
      if (driver.transfer === undefined) {
        const reason = `Holdfast cannot list what ${driver.name} stores`
        return erasure.skip(what, reason, remedies[port] ?? expiresThere)
      }
      const address = { driver, place: driver.name }
      const context = { ...this.#context, isErasure: true }
      const opening = this.#stores.get(driver) ?? openStore('the store', address, context)
      this.#stores.set(driver, opening)
      const store = await opening
      this.names[port] = driver.name
      await search(erasure, store)
    })
  }

  /** Ports that share an engine are searched together. */
  async inRecords(): Promise<void> {
    const searched = new Set<Store>()
    for (const port of ['records', ...recordPorts] as const) {
      await this.inPort(port, async (erasure, store) => {
        // It throws if the port's data is on an engine that the node was not given.
        if (port !== 'records') await erasure.node.port(port)
        if (searched.has(store)) return
        searched.add(store)
        await eraseInRecords(erasure, store, port)
      })
    }
  }

  async inEach(search: Search): Promise<void> {
    for (const store of await this.#opened())
      await this.#erasure.searchIn(`the keys on ${store.place}`, () => search(this.#erasure, store))
  }

  async inDatabases(
    drivers: readonly Driver<'database'>[],
    search: typeof eraseInTables,
  ): Promise<void> {
    const erasure = this.#erasure
    const { node } = erasure
    await erasure.searchIn('the port database', async () => {
      const driver = await node.driverOf?.('database')
      if (driver === undefined) return
      // Your own SQLite connection has no transfer.
      if (driver.transfer === undefined) return search(erasure, await node.port('database'))
      await this.inPort(
        'database',
        async (_, { database }) => database && search(erasure, database),
      )
    })
    for (const [index, driver] of drivers.entries()) {
      await erasure.searchIn(`database ${index + 1} of the option databases`, async () => {
        const opened = await driver.open({ ...this.#context, ports: ['database'] })
        await search(erasure, opened.database).finally(() => opened.close())
      })
    }
  }

  /** `holdfast move` leaves the data in its source. */
  async oldCopies(): Promise<ErasureReport['notCovered']> {
    const sources = new Set<string>()
    await this.inEach(async (_, store) => {
      for (const mark of Object.values(parseMark(await store.readMark()).ports))
        if (mark?.state === 'arrived') sources.add(mark.peer)
    })
    return [...sources].map((peer) => ({
      what: `the copy that "holdfast move" has left in ${this.#erasure.matcher.mask(peer)}`,
      remedy: 'remove it with "holdfast uninstall"',
    }))
  }

  async close(): Promise<void> {
    for (const store of await this.#opened()) await store.close()
  }

  /** The others are reported as not searched. */
  async #opened(): Promise<readonly Store[]> {
    const results = await Promise.allSettled(this.#stores.values())
    return results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []))
  }
}
