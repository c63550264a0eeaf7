/** A connection of MySQL with named locks. It outlasts the transaction that borrows it. */
import { pagesOf } from '../sql/list.ts'
import type { Connection } from './context.ts'

export const namesPerStatement = 1_000

export class LockSession {
  readonly names: Set<string> = new Set()
  /** Its `release` can only close it. */
  readonly lent: Connection
  readonly #connection: Connection
  #isReleased = false

  constructor(connection: Connection) {
    this.#connection = connection
    this.lent = { ...connection, release: (isClean) => isClean || this.#end(false) }
  }

  /** Never rejects, because closing the connection frees the locks too. */
  async release(): Promise<void> {
    try {
      for (const page of pagesOf([...this.names], namesPerStatement))
        if (!this.#isReleased) await this.lent.ask(`DO ${page.map(releaseSql)}`)
      this.#end(true)
    } catch {
      this.#end(false)
    }
  }

  #end(isClean: boolean): void {
    if (!this.#isReleased) this.#connection.release(isClean)
    this.#isReleased = true
  }
}

export const releaseSql = (name: string): string => `RELEASE_LOCK('${name}')`
