/**
 * Publishes the buckets, their sizes and a running resharding. The databases are read only when the console requests them.
 */
import { errorText } from '../../../core/errors/describe-error.ts'
import { ConfigurationError, UnavailableError } from '../../../core/errors/errors.ts'
import { decisions } from '../../../core/primitives/decision/decision.ts'
import { timeoutExecutor } from '../../../core/resilience/timeout.ts'
import type { OpenOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { keysPerPage, readKeyPage } from '../database/catalog.ts'
import { isHeld, readHoldings } from '../database/ownership.ts'
import type { Shard } from '../database/shard.ts'
import type { Router } from '../map/router.ts'
import type { CanonicalKey } from '../map/shard-key.ts'
import { bucketsAt, findMap, type ShardSet } from '../map/shard-map.ts'
import type { Resharding } from '../resharding/resharding.ts'
import type { DatabaseStatus, RowCount, ShardsStatus } from './types.ts'

/** Below the console's limit for a command, so that one silent database does not hide the others. */
const timeoutMs = 1_500

export function publishShards(
  set: ShardSet,
  open: OpenOnce<Router>,
  resharding: Resharding,
  signal: AbortSignal,
): void {
  const { name } = set
  const { observer, runtime } = set.node
  let count: RowCount | undefined

  async function snapshot() {
    const opened = await open.attempt
    const owners = opened?.allBuckets().map((bucket) => opened.owners[bucket] ?? '') ?? []
    const buckets = [...set.shards.keys()].map((shard) => [shard, bucketsAt(owners, shard).length])
    return { name, placement: set.placement.placement, buckets: Object.fromEntries(buckets) }
  }

  async function status(): Promise<ShardsStatus> {
    const map = (await findMap(set))?.map
    const prefix = `resharding/${name}/`
    const id = (map?.resharding ?? (await findUnsettled(set, prefix)))?.slice(prefix.length)
    const step = id === undefined ? undefined : (await resharding.find(id))?.steps[0]
    const databases = [...set.shards.values()].map((shard) =>
      readDatabase(set, shard, bucketsAt(map?.owners ?? [], shard.name)),
    )
    return {
      databases: await Promise.all(databases),
      resharding: id === undefined ? undefined : { id, ...step },
      count,
    }
  }

  async function beginCount(): Promise<void> {
    const router = await open()
    if (count !== undefined && count.endedAtMs === undefined) return
    const current: RowCount = { rows: {} }
    count = current
    runtime.tasks.spawn('count-rows', async () => {
      await countRows(router, current.rows, signal).catch((error: unknown) => {
        current.error = errorText(error)
      })
      current.endedAtMs = runtime.clock.wallMs()
    })
  }

  for (const unpublish of [
    observer.snapshot(`shards/${name}`, snapshot),
    observer.command(`shards/${name}/status`, { access: 'view' }, status),
    observer.command(`shards/${name}/count`, { access: 'act' }, beginCount),
  ])
    signal.addEventListener('abort', unpublish)
}

/** A resharding is in the map only after it has checked every database. */
async function findUnsettled({ node }: ShardSet, prefix: string): Promise<string | undefined> {
  const all = await decisions(node.runtime, await node.port('records')).list({ prefix, limit: 100 })
  return all.find(({ status }) => status !== 'settled')?.key
}

/** @param mapped its buckets according to the map. A database without any need not be a shard yet. */
async function readDatabase(
  { node }: ShardSet,
  shard: Shard,
  mapped: readonly number[],
): Promise<DatabaseStatus> {
  const { name } = shard
  try {
    const read = timeoutExecutor(node.runtime, { timeoutMs }).execute(() => readHoldings(shard))
    const held = [...(await read).buckets].filter(([, bucket]) => isHeld(bucket))
    const buckets = held.map(([at, { state, peer }]) =>
      state === 'owned' ? ([at] as const) : ([at, peer] as const),
    )
    return { name, buckets }
  } catch (error) {
    if (mapped.length === 0 && error instanceof ConfigurationError) return { name, buckets: [] }
    return { name, buckets: mapped.map((at) => [at]), error: errorText(error) }
  }
}

/** SQL cannot compute a bucket, so this reads the index of the shard key, one page at a time. */
async function countRows(
  router: Router,
  rows: RowCount['rows'],
  signal: AbortSignal,
): Promise<void> {
  const views = await router.locate(router.allBuckets(), signal)
  for (const { shard, buckets } of views) {
    for (const table of router.set.tables) {
      let after: CanonicalKey | undefined
      do {
        signal.throwIfAborted()
        const page = await readKeyPage(shard, table, router.kinds, { after, isCounted: true })
        for (const { key, count } of page) {
          const bucket = router.bucketOf(key)
          if (isHeld(buckets.get(bucket))) rows[bucket] = (rows[bucket] ?? 0) + count
        }
        after = page[keysPerPage - 1]?.key
      } while (after !== undefined)
    }
  }
  if ((await Promise.all(views.map((view) => router.confirm(view)))).includes(false))
    throw new UnavailableError('buckets moved during the count')
}
