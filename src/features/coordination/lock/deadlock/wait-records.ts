/**
 * Publishes what the holder of a lease waits for. It needs only the lease port: a record is the `holder` text of short leases
 * named `lock-wait/DIGEST/0`, `/1` and so on. The text is `CHECKSUM LENGTH JSON`, and may gain only optional fields.
 */

import type { LeaseStore } from '../../../../core/ports/lease-store.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import { digestOf } from '../key-path.ts'

export interface PublishedWait {
  readonly id: string
  readonly sinceMs: number
  readonly process: string
  /** The lease name that it waits for. */
  readonly path: string
  /** The wait cannot end if this many permits are never released: 1 for a lock. */
  readonly blockedAt: number
  /** For a nested call: the holds that it waits for, with their counts. Otherwise the store knows them. */
  readonly siblings?: readonly (readonly [string, number])[]
  /** For a reader: how long a crashed writer or a lost wake-up can keep it from joining other readers. */
  readonly queueMs?: number
}

export interface HoldRecord {
  readonly isReader: boolean
  readonly waits: readonly PublishedWait[]
}

export interface StoredRecord extends HoldRecord {
  /** Grows by one after each complete write. */
  readonly version: number
}

interface Written {
  version: number
  readonly attemptIds: string[]
  /** The node reads its own records from here, because some engines do not keep the `holder` text. */
  record?: StoredRecord
}

const recordTtlMs = 15_000
const chunkLength = 200
const writesAtOnce = 50

/** Identifies one lease. An engine without tokens has only one holder for each name. */
export const holdId = (path: string, token: bigint | undefined): string => `${token ?? 0}@${path}`

export class WaitRecords {
  readonly #runtime: Runtime
  readonly #store: LeaseStore
  readonly #written = new Map<string, Written>()
  readonly #ttlMs: number

  constructor(runtime: Runtime, store: LeaseStore) {
    this.#runtime = runtime
    this.#store = store
    this.#ttlMs = Math.max(recordTtlMs, store.capabilities.ttlMinMs)
  }

  /** The number of records that this node may have in the store. */
  get size(): number {
    return this.#written.size
  }

  /** Replaces all records of this node. */
  async publish(records: ReadonlyMap<string, HoldRecord>): Promise<void> {
    const holds = [...new Set([...this.#written.keys(), ...records.keys()])]
    for (let from = 0; from < holds.length; from += writesAtOnce) {
      await settleAll(
        holds
          .slice(from, from + writesAtOnce)
          .map((hold) => this.#replace(hold, records.get(hold))),
      )
    }
  }

  /** @returns `undefined` also while the record is being replaced. */
  async read(hold: string): Promise<StoredRecord | undefined> {
    if (this.#written.has(hold)) return this.#written.get(hold)?.record
    const first = await this.#readChunk(hold, 0)
    const [header, checksum, length] = /^(\w+) (\d{1,6}) /.exec(first) ?? []
    if (header === undefined) return undefined
    const chunks = Math.ceil((header.length + Number(length)) / chunkLength)
    const rest = await Promise.all(
      Array.from({ length: chunks - 1 }, (_, index) => this.#readChunk(hold, index + 1)),
    )
    const json = first.slice(header.length) + rest.join('')
    return this.#checksumOf(hold, json) === checksum ? JSON.parse(json) : undefined
  }

  #checksumOf(hold: string, json: string): string {
    return digestOf(this.#runtime, hold + json).slice(0, 12)
  }

  /** Successive holders of a lock use the same names, because some engines never forget a name. */
  #nameOf(hold: string, index: number): string {
    return `lock-wait/${digestOf(this.#runtime, hold.replace(/^\d+@lock\//, 'lock/'))}/${index}`
  }

  async #replace(hold: string, record: HoldRecord | undefined): Promise<void> {
    const state = this.#written.get(hold) ?? { version: 0, attemptIds: [] }
    await settleAll(
      state.attemptIds.map((id, index) => this.#store.withdraw(this.#nameOf(hold, index), id)),
    )
    state.attemptIds.length = 0
    if (record === undefined) return void this.#written.delete(hold)
    this.#written.set(hold, state)
    state.record = { ...record, version: state.version }
    const json = toAsciiJson(state.record)
    const text = `${this.#checksumOf(hold, json)} ${json.length} ${json}`
    await settleAll(
      Array.from({ length: Math.ceil(text.length / chunkLength) }, (_, index) => {
        const attemptId = this.#runtime.random.id('lock-wait')
        state.attemptIds.push(attemptId)
        const holder = text.slice(index * chunkLength, (index + 1) * chunkLength)
        return this.#store.acquire({
          name: this.#nameOf(hold, index),
          ttlMs: this.#ttlMs,
          attemptId,
          holder,
        })
      }),
    )
    state.version += 1
  }

  async #readChunk(hold: string, index: number): Promise<string> {
    return (await this.#store.read(this.#nameOf(hold, index)))[0]?.holder ?? ''
  }
}

/** The result can be cut anywhere, without splitting a character or ending in a space. */
const toAsciiJson = (record: StoredRecord): string =>
  JSON.stringify(record).replace(
    /[^!-~]/g,
    (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`,
  )

/** Unlike `Promise.all`, it leaves no write in flight that the next one could overtake. */
async function settleAll(writes: readonly Promise<unknown>[]): Promise<void> {
  await Promise.allSettled(writes)
  await Promise.all(writes)
}
