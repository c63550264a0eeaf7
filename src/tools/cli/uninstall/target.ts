/**
 * A store on the command line of `holdfast uninstall`, and the connections that were opened to it.
 */
import { InvalidArgumentError, isHoldfastError } from '../../../core/errors/errors.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import { loadSqlite } from '../../../core/runtime/nodejs/sqlite/sqlite-library.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { type SyncDatabase, toSqliteValue } from '../../../core/runtime/sqlite/sqlite.ts'
import { numberPlaceholders } from '../../../core/runtime/text/sql-text.ts'
import { openStore, type Store, type StoreAddress } from '../../move/store.ts'
import type { Target } from '../../uninstall/uninstall.ts'

export class OpenTarget implements Target {
  readonly place: string
  readonly isFile: boolean
  readonly #address: StoreAddress
  readonly #runtime: Runtime
  readonly #stores = new Map<string, Store>()
  #file: SyncDatabase | undefined

  constructor(runtime: Runtime, address: StoreAddress) {
    this.place = address.place
    this.isFile = address.driver.name === 'sqlite'
    this.#address = address
    this.#runtime = runtime
  }

  async openStore(namespace: string): Promise<Store | undefined> {
    const known = this.#stores.get(namespace)
    if (known !== undefined) return known
    try {
      const store = await openStore('the store', this.#address, {
        runtime: this.#runtime,
        namespace,
      })
      this.#stores.set(namespace, store)
      return store
    } catch (error) {
      const isApplications = this.isFile && isHoldfastError(error) && error.code === 'configuration'
      if (isApplications) return undefined
      throw error
    }
  }

  async openDatabase(): Promise<DatabaseStore | undefined> {
    const [store] = this.#stores.values()
    if (!this.isFile) return store?.database
    const file = loadSqlite().open(this.place)
    this.#file = file
    file.exec('PRAGMA busy_timeout = 5000')
    const old = file
      .prepare("SELECT 1 FROM sqlite_master WHERE name = 'holdfast_work_queue'")
      .run([])
    if (old.rows.length > 0)
      throw new InvalidArgumentError(`${this.place} is a store of release 0.1; delete the file`)
    return {
      dialect: 'sqlite',
      async run({ text, values }) {
        const { rows } = file.prepare(numberPlaceholders(text, '?')).run(values.map(toSqliteValue))
        return { rows, changed: rows.length }
      },
      listen: () => () => {},
      notify() {},
    }
  }

  async close(): Promise<void> {
    this.#file?.close()
    for (const store of this.#stores.values()) await store.close()
  }
}
