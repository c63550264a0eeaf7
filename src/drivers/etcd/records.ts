/**
 * A `RecordStore` on etcd, without due times. A version is the revision of the last write plus the base of the namespace.
 *
 * Every write is a compare-and-set on the key's revision. A record that has expired can still be stored, and then
 * counts as absent, so a failed comparison reads the key in the same transaction and the write decides again.
 */
import { isHoldfastError, StoreBusyError, UnavailableError } from '../../core/errors/errors.ts'
import type {
  Addition,
  RecordCapabilities,
  RecordStore,
  RecordWrite,
  StoredRecord,
} from '../../core/ports/record-store.ts'
import { backoffMs } from '../../core/runtime/backoff.ts'
import type { Clock } from '../../core/runtime/clock.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import { applyAddition, serializeByKey } from '../shared/coordination/record-sums.ts'
import { requireName } from '../shared/names.ts'
import {
  requireAddition,
  requirePage,
  requireRecordName,
  requireTake,
  requireWrite,
  retainMsDefault,
} from '../shared/record-arguments.ts'
import type { EtcdClient } from './client.ts'
import type { EtcdStoreOptions } from './leases.ts'
import { keyPrefix, numberBase } from './names.ts'
import {
  type Condition,
  type KeyValue,
  keysBelow,
  type Operation,
  type Transaction,
  type TransactionAnswer,
} from './protocol/transaction.ts'

const capabilities: RecordCapabilities = {
  valueMaxBytes: 1_000_000,
  due: false,
  dueStepMs: 0,
  sharesUserTransaction: false,
  forgets: 'never',
  notes:
    'For coordination, not for bulk data: etcd keeps some gigabytes in all, and each value again for each write until it is ' +
    'compacted. Records expire by the clocks of the client machines: keep them synchronized.',
}

/** The limit of attempts when other processes write concurrently. */
const triesMax = 100
/** The number of cached counters, which this process can add to without reading first. */
const lastSumsMax = 1_000
const conflictBackoff = { baseMs: 2, capMs: 100, jitter: 'full' } as const

export function etcdRecords(
  client: EtcdClient,
  { namespace, runtime }: EtcdStoreOptions,
): RecordStore {
  const { clock, timers, random, tasks } = runtime
  const base = numberBase(client, namespace, clock)
  const expiry = recordExpiry(client, clock)
  const serialize = serializeByKey()
  const lastSums = new Map<string, KeyValue>()
  const spacePrefix = (space: string): string => `${keyPrefix(namespace, 'records/')}${space}\0`
  const wakeKey = (space: string): string => keyPrefix(namespace, 'wakes/') + space

  async function transact(transaction: Transaction): Promise<TransactionAnswer> {
    try {
      return await client.transact(transaction)
    } catch (error) {
      if (!isHoldfastError(error) || error.code !== 'lease-lost') throw error
      expiry.clearLeases()
      throw new UnavailableError('etcd has lost a lease: nothing was written', { cause: error })
    }
  }

  /** @param before the record that is replaced, if it is known. */
  async function toOperations(
    write: RecordWrite,
    before?: LiveRecord,
  ): Promise<readonly Operation[]> {
    const { space, key, expected, expiresInMs, value = before?.value ?? '', wakes } = write
    const wake = wakes ? [{ put: wakeKey(space), value: '' }] : []
    const put = spacePrefix(space) + key
    if (expiresInMs === 0 && expected !== 'absent') return [{ delete: { key: put } }, ...wake]
    let endsMs = before?.endsMs ?? 0
    let lease = before?.stored.lease ?? 0n
    if (expiresInMs !== undefined) {
      endsMs = Math.ceil(clock.wallMs()) + expiresInMs
      lease = await expiry.leaseFor(expiresInMs)
    }
    return [{ put, value: encodeRecord(endsMs, value), lease }, ...wake]
  }

  async function put(write: RecordWrite): Promise<bigint | undefined> {
    const { space, expected, value } = write
    const offset = await base()
    const keys = { key: spacePrefix(space) + write.key }
    const revision = expected === 'absent' ? 0n : expected - offset
    if (revision < 0n) return undefined // a version of another store
    const isAt = (to: bigint): Condition => ({ keys, of: 'mod', is: 'equal', to })
    let seen: KeyValue | undefined
    if (value === undefined) {
      seen = (await client.get(keys)).answers[0]?.found[0]
    } else {
      // Most records have no expiry and so no lease, in which case one round trip is enough.
      const hasNoLease: Condition = { ...isAt(0n), of: 'lease' }
      const success = await toOperations(write)
      const result = await transact({
        compare: [isAt(revision), hasNoLease],
        success,
        failure: [{ get: keys }],
      })
      if (result.succeeded) return offset + result.revision
      seen = result.answers[0]?.found[0]
    }
    for (;;) {
      const live = expiry.decodeLive(seen)
      const isExpected = expected === 'absent' ? !live : live?.stored.modified === revision
      if (!isExpected) return undefined
      const success = await toOperations(write, live)
      const ifSame = [isAt(seen?.modified ?? 0n)]
      const result = await transact({ compare: ifSame, success, failure: [{ get: keys }] })
      if (result.succeeded) return offset + result.revision
      seen = result.answers[0]?.found[0]
    }
  }

  /**
   * Adds to a counter by compare-and-set. An addition with an id also stores its sum under a key of its own, in the
   * same transaction, and a repeat returns that sum.
   */
  async function add(space: string, key: string, addition: Addition): Promise<bigint | undefined> {
    const { id, retainMs = retainMsDefault } = addition
    const record = spacePrefix(space) + key
    const dedupeKey = `${keyPrefix(namespace, 'additions/')}${space}\0${key}\0${id ?? ''}`
    const reads = [record, dedupeKey].map((name) => ({ get: { key: name } }))
    // If this process made the last addition, the cached value saves a round trip.
    const last = lastSums.get(record)
    const readEntries = async () =>
      firstTwoEntries(await client.transact({ compare: [], success: reads }))
    let isCached = last !== undefined
    let entries = isCached ? [last] : await readEntries()
    for (let tries = 1; tries <= triesMax; tries += 1) {
      const [stored, dedupeEntry] = entries
      const before = expiry.decodeLive(dedupeEntry)
      if (id !== undefined && before !== undefined) return BigInt(before.value)
      const live = expiry.decodeLive(stored)
      const sum = applyAddition(key, live?.value, addition)
      if (sum === undefined && isCached) {
        // A refusal is not checked by a write, so it must not rest on a cached value.
        entries = await readEntries()
        isCached = false
        continue
      }
      if (sum === undefined) return undefined
      const value = encodeRecord(live?.endsMs ?? 0, String(sum))
      const lease = live?.stored.lease ?? 0n
      const success: Operation[] = [{ put: record, value, lease }]
      if (id !== undefined) {
        const text = encodeRecord(Math.ceil(clock.wallMs()) + retainMs, String(sum))
        success.push({ put: dedupeKey, value: text, lease: await expiry.leaseFor(retainMs) })
      }
      const isSame = (name: string, seen: KeyValue | undefined): Condition => {
        return { keys: { key: name }, of: 'mod', is: 'equal', to: seen?.modified ?? 0n }
      }
      const ifSame = [isSame(record, stored), isSame(dedupeKey, dedupeEntry)]
      const result = await transact({ compare: ifSame, success, failure: reads })
      if (result.succeeded) {
        const modified = result.revision
        cacheSum({ key: record, value, lease, modified, created: stored?.created ?? modified })
        return sum
      }
      lastSums.delete(record)
      entries = firstTwoEntries(result)
      isCached = false
      await sleep(timers, backoffMs(conflictBackoff, random, 'etcd-add', tries))
    }
    throw new StoreBusyError(
      `"${key}" of ${space} was changed concurrently in each of ${triesMax} attempts; try again`,
    )
  }

  function cacheSum(sum: KeyValue): void {
    lastSums.delete(sum.key)
    lastSums.set(sum.key, sum)
    const [oldest = ''] = lastSums.keys()
    if (lastSums.size > lastSumsMax) lastSums.delete(oldest)
  }

  return {
    capabilities,

    async get(space, key) {
      requireRecordName(space, key)
      const offset = await base()
      const { answers } = await client.get({ key: spacePrefix(space) + key })
      const live = expiry.decodeLive(answers[0]?.found[0])
      return live && { key, value: live.value, version: offset + live.stored.modified }
    },

    async put(write) {
      requireWrite(write, capabilities)
      return put(write)
    },

    async add(space, key, addition) {
      requireRecordName(space, key)
      requireAddition(addition)
      // Prefetches the lease, so that the first addition with an id needs no extra round trip.
      expiry.leaseFor(retainMsDefault).catch(() => {}) // the write that needs it asks again
      return serialize(`${space}\0${key}`, () => add(space, key, addition))
    },

    async take(space, options) {
      requireTake(space, options, capabilities)
      return { records: [] } // never reached: due times are refused
    },

    async list(space, page) {
      requirePage(space, page)
      const offset = await base()
      const all = keysBelow(spacePrefix(space))
      const records: StoredRecord[] = []
      for (let after = page.after ?? ''; ;) {
        const keys = after === '' ? all : { ...all, key: `${spacePrefix(space)}${after}\0` }
        const { answers } = await client.get(keys, { limit: page.limit })
        const entries = answers[0]?.found ?? []
        for (const stored of entries) {
          after = stored.key.slice(spacePrefix(space).length)
          const live = expiry.decodeLive(stored)
          if (live === undefined || records.length === page.limit) continue
          records.push({ key: after, value: live.value, version: offset + stored.modified })
        }
        if (entries.length < page.limit || records.length === page.limit) return records
      }
    },

    watch(space, wake) {
      requireName('space', space, 100)
      const keys = { key: wakeKey(space) }
      const { signal, abort } = stopper()
      tasks.spawn('etcd-record-watch', async () => {
        while (!signal.aborted) {
          try {
            const { revision } = await client.get(keys)
            if (!signal.aborted) wake() // something may have been missed
            for await (const _ of client.watch(keys, { revision: revision + 1n }, signal)) wake()
          } catch (error) {
            if ((error as { code?: string }).code === 'closed') return
            // The client has reported it.
            await sleep(timers, 500, { signal, background: true }).catch(() => {})
          }
        }
      })
      return abort
    },
  }
}

const firstTwoEntries = ({ answers }: TransactionAnswer): (KeyValue | undefined)[] => [
  answers[0]?.found[0],
  answers[1]?.found[0],
]

function stopper(): { readonly signal: AbortSignal; abort(): void } {
  const controller = new AbortController()
  return { signal: controller.signal, abort: () => controller.abort() }
}

// Record expiry in etcd. The value contains the expiry time, and an etcd lease deletes the key some time later. Records with
// similar lifetimes share a lease, which keeps leases few.

interface LiveRecord {
  readonly value: string
  /** In ms since 1970; 0: never. */
  readonly endsMs: number
  readonly stored: KeyValue
}

interface RecordExpiry {
  /** A lease that lasts at least this long. */
  leaseFor(inMs: number): Promise<bigint>
  /** Clears the cached leases, after etcd has reported one as expired. */
  clearLeases(): void
  /** @returns `undefined` if the record is missing or has expired. */
  decodeLive(stored: KeyValue | undefined): LiveRecord | undefined
}

const ttlMinSeconds = 64

const encodeRecord = (endsMs: number, value: string): string => `${endsMs} ${value}`

function recordExpiry(client: EtcdClient, clock: Clock): RecordExpiry {
  const leases = new Map<number, Promise<{ readonly lease: bigint; readonly endMs: number }>>()

  function grantLease(ttlS: number): Promise<{ readonly lease: bigint; readonly endMs: number }> {
    const endMs = clock.monotonicMs() + ttlS * 1_000
    const grant = client.grant(ttlS * 1_000).then(({ lease }) => ({ lease, endMs }))
    leases.set(ttlS, grant)
    grant.catch(() => leases.get(ttlS) === grant && leases.delete(ttlS))
    return grant
  }

  return {
    async leaseFor(inMs) {
      // A lease lasts a power of two of seconds, and at least a quarter longer than needed, so that later records can
      // share it.
      const ttlS = Math.max(ttlMinSeconds, 2 ** Math.ceil(Math.log2((inMs / 1_000) * 1.25)))
      const cached = await (leases.get(ttlS) ?? grantLease(ttlS))
      if (cached.endMs - clock.monotonicMs() >= inMs) return cached.lease
      return (await grantLease(ttlS)).lease
    },
    clearLeases: () => leases.clear(),
    decodeLive(stored) {
      if (stored === undefined) return undefined
      const blank = stored.value.indexOf(' ')
      const endsMs = Number(stored.value.slice(0, blank))
      if (endsMs !== 0 && endsMs <= clock.wallMs()) return undefined
      return { value: stored.value.slice(blank + 1), endsMs, stored }
    },
  }
}
