/**
 * `RecordStore` on a Redis Cluster. The records of a space are sharded by key over 16 buckets, each a complete store in its
 * own slot. A call for one record costs one round trip, while `list` and `take` query every bucket.
 */
import { Buffer } from 'node:buffer'
import type { EntryStore } from '../../../core/ports/data/entry-store.ts'
import type { RecordStore, Taken, TakeOptions } from '../../../core/ports/record-store.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import {
  requireAddition,
  requirePage,
  requireRecordName,
  requireTake,
  requireWrite,
} from '../../shared/record-arguments.ts'
import type { RedisConnection } from '../client.ts'
import type { StoredSettings } from '../namespace/settings.ts'
import { dueScript } from '../record-scripts.ts'
import {
  type RedisRecords,
  type RedisRecordsOptions,
  recordKeys,
  recordTag,
  redisRecords,
} from '../records.ts'
import { crc16 } from './slots.ts'

export interface ClusterRecordsOptions extends RedisRecordsOptions {
  readonly settings: StoredSettings
  /** Whether new spaces are sharded. A space that was created on a single server stays in one slot. */
  readonly spreads: boolean
}

interface Bucket {
  readonly number: number | undefined
  readonly store: RedisRecords
}

/** Part of the stored format. */
export const bucketCount = 16
/** When `take` should be called again if a bucket did not answer. */
const retryMs = 1_000

export function clusterRecords(
  connection: RedisConnection,
  options: ClusterRecordsOptions,
): RecordStore {
  const { namespace, settings, spreads } = options
  const unsharded = redisRecords(connection, options)
  const { capabilities } = unsharded
  const allBuckets = Array.from({ length: bucketCount }, (_, number) => ({
    number,
    store: redisRecords(connection, { ...options, bucket: number }),
  }))
  const layouts = new Map<string, () => Promise<readonly Bucket[]>>()

  async function readLayout(space: string): Promise<readonly Bucket[]> {
    const tag = recordTag(namespace, space)
    const isStored = await connection.command('EXISTS', `${connection.keyPrefix}${tag}:versions`)
    const initial = { buckets: spreads && isStored === 0 ? bucketCount : 1 }
    const { buckets } = await settings.declare(`${tag}:layout`, { initial })
    return buckets === 1 ? [{ number: undefined, store: unsharded }] : allBuckets
  }

  function getBuckets(space: string): Promise<readonly Bucket[]> {
    const layout = layouts.get(space) ?? openOnce(() => readLayout(space))
    layouts.set(space, layout)
    return layout()
  }

  async function getStore(space: string, key: string): Promise<RedisRecords> {
    const buckets = await getBuckets(space)
    return (buckets[crc16(key) % buckets.length] as Bucket).store
  }

  /** Reads the due times of all buckets and takes the earliest records. A failing bucket does not block the others. */
  async function take(space: string, { limit, holdMs }: TakeOptions): Promise<Taken> {
    const failures: unknown[] = []
    const onFailure = (error: unknown): undefined => void failures.push(error)
    const dueTimes = (await getBuckets(space)).map(async (bucket) => {
      const keys = recordKeys(recordTag(namespace, space, bucket.number))
      const times = await connection.script(dueScript, keys, [limit + 1]).catch(onFailure)
      return ((times ?? []) as readonly number[]).map((inMs) => ({ bucket, inMs }))
    })
    // Each bucket is then asked for as many records as it has among the earliest `limit` that are due.
    const soonest = (await Promise.all(dueTimes)).flat().sort((a, b) => a.inMs - b.inMs)
    const due = soonest.slice(0, limit).filter(({ inMs }) => inMs <= 0)
    const takes = [...new Set(due.map(({ bucket }) => bucket))].map(async (bucket) => {
      const share = due.filter((entry) => entry.bucket === bucket).length
      const taken = await bucket.store.take(space, { limit: share, holdMs }).catch(onFailure)
      return [
        bucket,
        { rest: Array.from(taken?.records ?? []), nextInMs: taken?.nextInMs },
      ] as const
    })
    const taken = new Map(await Promise.all(takes))
    // The records are returned in the order of their due times, across the buckets.
    const records = due.flatMap(({ bucket }) => taken.get(bucket)?.rest.shift() ?? [])
    const outage = connection.outages('the search for due records in the Redis Cluster')
    if (failures.length === 0) outage.recovered()
    else if (records.length === 0) throw failures.at(-1)
    else outage.failed(failures[0])
    // The next call is due at the earliest of a retry, the next record of a bucket that was not asked, and that of one
    // that was.
    const nextInMs = Math.min(
      failures.length > 0 ? retryMs : Number.POSITIVE_INFINITY,
      soonest.find(({ bucket }) => !taken.has(bucket))?.inMs ?? Number.POSITIVE_INFINITY,
      ...[...taken.values()].flatMap((result) => result.nextInMs ?? []),
    )
    return Number.isFinite(nextInMs) ? { records, nextInMs: Math.max(0, nextInMs) } : { records }
  }

  const entries: EntryStore = {
    get: async (space, key, needsVersion) =>
      (await getStore(space, key)).entries.get(space, key, needsVersion),
    put: async (space, write) => (await getStore(space, write.key)).entries.put(space, write),
    async keys(space, range) {
      const found = await listAcrossBuckets(
        await getBuckets(space),
        range,
        async (store, { after, limit }) => {
          const from = after === undefined ? range.from : `${after}\x01`
          return (await store.entries.keys(space, { ...range, from, limit })).map((key) => ({
            key,
          }))
        },
      )
      return found.map(({ key }) => key)
    },
    async sweep(space, limit) {
      const buckets = await getBuckets(space)
      const share = Math.ceil(limit / buckets.length)
      const delays = await Promise.all(
        buckets.map(({ store }) => store.entries.sweep(space, share)),
      )
      return delays.filter((delayMs) => delayMs !== undefined).sort((a, b) => a - b)[0]
    },
  }

  return {
    capabilities,
    entries,
    watch: unsharded.watch,
    async get(space, key) {
      requireRecordName(space, key)
      return (await getStore(space, key)).get(space, key)
    },
    async put(write) {
      requireWrite(write, capabilities)
      return (await getStore(write.space, write.key)).put(write)
    },
    async add(space, key, addition) {
      requireRecordName(space, key)
      requireAddition(addition)
      return (await getStore(space, key)).add(space, key, addition)
    },
    async take(space, takeOptions) {
      requireTake(space, takeOptions, capabilities)
      return take(space, takeOptions)
    },
    async listDue(space, page) {
      requirePage(space, { after: page.prefix, limit: page.limit })
      const pages = (await getBuckets(space)).map(({ store }) => store.listDue(space, page))
      const all = (await Promise.all(pages)).flat()
      return all.sort((a, b) => a.dueInMs - b.dueInMs).slice(0, page.limit)
    },
    async list(space, page) {
      requirePage(space, page)
      return listAcrossBuckets(await getBuckets(space), page, (store, chunk) =>
        store.list(space, chunk),
      )
    },
  }
}

/** Merges the buckets in key order. Each is read in chunks slightly larger than its share of the page. */
async function listAcrossBuckets<Item extends { readonly key: string }>(
  buckets: readonly Bucket[],
  page: Parameters<RecordStore['list']>[1],
  list: (store: RedisRecords, chunk: typeof page) => Promise<readonly Item[]>,
): Promise<readonly Item[]> {
  const limit = Math.min(page.limit, Math.ceil((1.5 * page.limit) / buckets.length) + 2)
  async function readChunk(store: RedisRecords, after: string | undefined) {
    const chunk = await list(store, after === undefined ? { limit } : { after, limit })
    return chunk.map((record, index) => {
      return { store, record, order: Buffer.from(record.key), mayContinue: index === limit - 1 }
    })
  }
  const fetched = (
    await Promise.all(buckets.map(({ store }) => readChunk(store, page.after)))
  ).flat()
  // Descending, so that `pop` gives the smallest key. When the last key of a full chunk is taken, its bucket is read
  // further.
  const sort = () => fetched.sort((a, b) => Buffer.compare(b.order, a.order))
  const records: Item[] = []
  for (let next = sort().pop(); next !== undefined; next = fetched.pop()) {
    records.push(next.record)
    if (records.length === page.limit) break
    if (!next.mayContinue) continue
    fetched.push(...(await readChunk(next.store, next.record.key)))
    sort()
  }
  return records
}
