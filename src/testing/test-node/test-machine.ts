/**
 * What outlives a process under test: its clock and its store. It runs one process at a time.
 */

import { randomBytes } from 'node:crypto'
import { MemoryStore } from './memory-store.ts'
import { Pacer } from './pacer.ts'
import { RealDatabases } from './real-databases.ts'
import { Scopes } from './scopes.ts'
import { Timeline } from './timeline.ts'

/** Long enough for a dead process's leases to expire, but shorter than topics' deduplication window. */
const downtimeMs = 120_000

/** Returns 12 random letters and digits, independent of any seed or clock. */
export const newSalt = (): string =>
  (randomBytes(8).readBigUInt64BE() % 36n ** 12n).toString(36).padStart(12, '0')

export class TestMachine {
  readonly idSuffix: string = `~${newSalt()}`
  readonly scopes: Scopes = new Scopes()
  readonly store: MemoryStore = new MemoryStore()
  readonly timeline: Timeline
  readonly pacer: Pacer
  readonly databases: RealDatabases
  #isClosed = false

  constructor(startMs: number) {
    this.timeline = new Timeline(startMs)
    this.pacer = new Pacer(this.timeline, this.scopes, this.store)
    this.databases = new RealDatabases(this.pacer, this.scopes, this.timeline)
    this.pacer.onCommit = () => this.databases.wakeListeners()
  }

  /** Prepares for the next process. JavaScript cannot stop a function, so handlers in real waits get to finish first. */
  async clearAfterCrash(): Promise<void> {
    this.pacer.reset()
    await this.pacer.advance(0)
    this.scopes.handlers.clear()
    this.pacer.reset()
    this.timeline.reset(downtimeMs)
  }

  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.pacer.close()
    this.databases.close()
    this.scopes.close()
    this.store.close()
  }
}
