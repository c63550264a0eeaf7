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

export interface WaitRecords {
  /** The number of records that this node may have in the store. */
  readonly size: number
  /** Replaces all records of this node. */
  publish(records: ReadonlyMap<string, HoldRecord>): Promise<void>
  /** @returns `undefined` also while the record is being replaced. */
  read(hold: string): Promise<StoredRecord | undefined>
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

export function createWaitRecords(runtime: Runtime, store: LeaseStore): WaitRecords {
  const written = new Map<string, Written>()
  const ttlMs = Math.max(recordTtlMs, store.capabilities.ttlMinMs)
  const checksumOf = (hold: string, json: string): string =>
    digestOf(runtime, hold + json).slice(0, 12)
  /** Successive holders of a lock use the same names, because some engines never forget a name. */
  const nameOf = (hold: string, index: number): string =>
    `lock-wait/${digestOf(runtime, hold.replace(/^\d+@lock\//, 'lock/'))}/${index}`

  async function replace(hold: string, record: HoldRecord | undefined): Promise<void> {
    const state = written.get(hold) ?? { version: 0, attemptIds: [] }
    await settleAll(state.attemptIds.map((id, index) => store.withdraw(nameOf(hold, index), id)))
    state.attemptIds.length = 0
    if (record === undefined) return void written.delete(hold)
    written.set(hold, state)
    state.record = { ...record, version: state.version }
    const json = toAsciiJson(state.record)
    const text = `${checksumOf(hold, json)} ${json.length} ${json}`
    await settleAll(
      Array.from({ length: Math.ceil(text.length / chunkLength) }, (_, index) => {
        const attemptId = runtime.random.id('lock-wait')
        state.attemptIds.push(attemptId)
        const holder = text.slice(index * chunkLength, (index + 1) * chunkLength)
        return store.acquire({ name: nameOf(hold, index), ttlMs, attemptId, holder })
      }),
    )
    state.version += 1
  }

  const readChunk = async (hold: string, index: number): Promise<string> =>
    (await store.read(nameOf(hold, index)))[0]?.holder ?? ''

  return {
    get size() {
      return written.size
    },
    async publish(records) {
      const holds = [...new Set([...written.keys(), ...records.keys()])]
      for (let from = 0; from < holds.length; from += writesAtOnce) {
        await settleAll(
          holds.slice(from, from + writesAtOnce).map((hold) => replace(hold, records.get(hold))),
        )
      }
    },
    async read(hold) {
      if (written.has(hold)) return written.get(hold)?.record
      const first = await readChunk(hold, 0)
      const [header, checksum, length] = /^(\w+) (\d{1,6}) /.exec(first) ?? []
      if (header === undefined) return undefined
      const chunks = Math.ceil((header.length + Number(length)) / chunkLength)
      const rest = await Promise.all(
        Array.from({ length: chunks - 1 }, (_, index) => readChunk(hold, index + 1)),
      )
      const json = first.slice(header.length) + rest.join('')
      return checksumOf(hold, json) === checksum ? JSON.parse(json) : undefined
    },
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
