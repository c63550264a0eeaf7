/**
 * The router caches where the buckets are. It is not notified of moves: the database that a bucket has left names the next
 * one, and the router follows that redirect.
 */
import { UnavailableError } from '../../../core/errors/errors.ts'
import { abortedWaitError, untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import {
  arrivingBuckets,
  completeMove,
  type Holdings,
  isHeld,
  listMoves,
  notAShardError,
  readHoldings,
  readLeaseMs,
  selectHead,
} from '../database/ownership.ts'
import type { Shard } from '../database/shard.ts'
import { type StoredTables, watchTables } from '../routing/stored-tables.ts'
import type { CanonicalKey, KeyKind } from './shard-key.ts'
import { getShard, openMap, type ShardSet, type StoredMap } from './shard-map.ts'
import { bucketFinder, isRetired, RangeSplitError, splitPeer } from './split-ranges.ts'

export interface ShardView extends Holdings {
  readonly shard: Shard
  /** Monotonic time before which no row can have come or gone by a move. */
  validUntilMs: number
}

/** Returns the shard, or a stand-in that reads the newest rows on a connection which the caller holds. */
type Via = (shard: Shard) => Shard

export interface Router extends StoredTables {
  readonly set: ShardSet
  readonly kinds: readonly KeyKind[]
  /** The types of the table key, for each table with table shards. */
  readonly tableKinds: ReadonlyMap<string, readonly KeyKind[]>
  readonly owners: readonly string[]
  /** These two change when a range is split, so ask again for each attempt. */
  bucketOf(key: CanonicalKey): number
  allBuckets(): readonly number[]
  /** The shards that hold these buckets, if that is known. It may be out of date. */
  cachedViews(buckets: readonly number[]): readonly ShardView[] | undefined
  /** Queries the databases until it finds the shards that hold these buckets. */
  locate(buckets: readonly number[], signal?: AbortSignal, via?: Via): Promise<readonly ShardView[]>
  /** Returns whether the view has been accurate from its creation until now. */
  confirm(view: ShardView, via?: Via): boolean | Promise<boolean>
  /** Reads the map again, as a database that fails may have been retired. @returns whether to try again. */
  reload(error?: unknown): Promise<boolean>
}

const hopsMax = 100

export function createRouter(set: ShardSet, { map, version }: StoredMap): Router {
  const owners = [...map.owners]
  const cache = new ViewCache(set, owners)
  let { splits } = map
  const liveBuckets = () => [...owners.keys()].filter((bucket) => !isRetired(splits, bucket))
  let bucketOf = bucketFinder(set.placement, splits)
  let allBuckets = liveBuckets()
  let mapVersion = version
  let reloading: Promise<boolean> | undefined

  /** Asks one database, and notes where those of its buckets have gone that it no longer holds. */
  async function follow(name: string, buckets: readonly number[], via?: Via): Promise<void> {
    const view = await cache.refresh(name, via)
    const peers = new Set<string>()
    for (const bucket of buckets) {
      if (owners[bucket] !== name || isHeld(view.buckets.get(bucket))) continue
      const { peer } = view.buckets.get(bucket) ?? {}
      // A reload that is under way may have read the map before the split.
      for (let left = 2; peer === splitPeer && !isRetired(splits, bucket) && left > 0; left--)
        await reloadOnce()
      const subject = `the range of bucket ${bucket} of "${set.name}" has been split`
      if (isRetired(splits, bucket)) throw new RangeSplitError(subject)
      if (peer === splitPeer) throw new UnavailableError(`${subject}, and the map cannot be read`)
      // The view may come from a request that was sent before the bucket arrived.
      const next = peer ?? (await readHoldings(view.shard)).buckets.get(bucket)?.peer
      if (next === undefined) throw notAShardError(view.shard)
      owners[bucket] = getShard(set, next).name
      peers.add(next)
    }
    if (peers.size === 0) return
    // The mover may have died between the switch in the source and that in the target.
    for (const move of listMoves(view, 'left').filter(({ peer }) => peers.has(peer))) {
      const target = await cache.refresh(move.peer, via)
      const waiting = arrivingBuckets(target, move)
      if (waiting.length > 0)
        await target.shard.write(completeMove(target.shard, waiting, move.moveId))
    }
  }

  async function reload(): Promise<boolean> {
    const stored = await openMap(set).catch(() => undefined)
    reloading = undefined
    if (stored === undefined || stored.version === mapVersion) return false
    mapVersion = stored.version
    Object.assign(owners, stored.map.owners)
    splits = stored.map.splits
    bucketOf = bucketFinder(set.placement, splits)
    allBuckets = liveBuckets()
    return true
  }

  function reloadOnce(): Promise<boolean> {
    reloading ??= reload()
    return reloading
  }

  return {
    set,
    kinds: map.kinds,
    owners,
    ...watchTables(set, map),
    cachedViews: (buckets) => cache.holdersOf(buckets),
    confirm: (view, via) => cache.confirm(view, via),
    tableKinds: new Map(map.tableShards?.map(({ table, kinds }) => [table, kinds])),
    bucketOf: (key) => bucketOf(key),
    allBuckets: () => allBuckets,
    async locate(buckets, signal, via) {
      let missing = buckets
      for (let hop = 0; hop < hopsMax; hop++) {
        if (signal?.aborted) throw abortedWaitError(signal)
        const requests = cache.ownersOf(missing).map((name) => follow(name, missing, via))
        await untilAborted(Promise.all(requests), signal)
        const located = cache.holdersOf(buckets)
        if (located !== undefined) return located
        const notHeld = buckets.filter((bucket) => !cache.isAtOwner(bucket))
        // Otherwise two databases claim one bucket, and all are asked again.
        missing = notHeld.length > 0 ? notHeld : buckets
      }
      throw notLocatedError(set, owners, missing, cache.findRival(missing))
    },
    reload: async (error) => error instanceof RangeSplitError || reloadOnce(),
  }
}

/** A database that holds a bucket which belongs to another. */
interface Rival {
  readonly name: string
  readonly bucket: number
}

function notLocatedError(
  set: ShardSet,
  owners: readonly string[],
  [first]: readonly number[],
  rival: Rival | undefined,
): Error {
  if (rival === undefined)
    return new UnavailableError(`no database of "${set.name}" holds bucket ${first}`)
  const { name, bucket } = rival
  return new UnavailableError(
    `"${name}" and "${owners[bucket]}" both hold bucket ${bucket} of "${set.name}", as after a failover or restore that lost a move; in the outdated database, delete the rows that have moved, set the state of their buckets in holdfast_shard_bucket to 'left' and their peer to the other database, and increment holdfast_shard.version`,
  )
}

/** The last known view of each database. */
class ViewCache {
  readonly #set: ShardSet
  /** The router changes this array in place. */
  readonly #owners: readonly string[]
  readonly #views = new Map<string, ShardView>()
  readonly #inFlight = new Map<string, Promise<ShardView>>()
  /** The list of all buckets is one array until the map changes, so reads of all shards need not walk it. */
  readonly #answers = new WeakMap<readonly number[], readonly ShardView[]>()

  constructor(set: ShardSet, owners: readonly string[]) {
    this.#set = set
    this.#owners = owners
  }

  isAtOwner(bucket: number): boolean {
    return isHeld(this.#views.get(this.#owners[bucket] ?? '')?.buckets.get(bucket))
  }

  ownersOf(buckets: readonly number[]): string[] {
    const names = buckets.map((bucket) => this.#owners[bucket] ?? '')
    return names.length === 1 ? names : [...new Set(names)]
  }

  /** A read of both databases would have the bucket's rows twice. Usually one of the views is only out of date. */
  findRival(buckets: readonly number[]): Rival | undefined {
    for (const name of this.ownersOf(buckets)) {
      const held = this.#views.get(name)?.buckets
      const bucket = buckets.find((at) => this.#owners[at] !== name && isHeld(held?.get(at)))
      if (bucket !== undefined) return { name, bucket }
    }
    return undefined
  }

  holdersOf(buckets: readonly number[]): readonly ShardView[] | undefined {
    const earlier = this.#answers.get(buckets)
    if (earlier?.every((view) => this.#views.get(view.shard.name) === view)) return earlier
    if (!buckets.every((bucket) => this.isAtOwner(bucket))) return undefined
    if (buckets.length > 1 && this.findRival(buckets)) return undefined
    const found = this.ownersOf(buckets).map((name) => this.#views.get(name) as ShardView)
    if (buckets.length > 1) this.#answers.set(buckets, found)
    return found
  }

  /** Callers share one request, unless they read through a connection of their own. */
  refresh(name: string, via?: Via): Promise<ShardView> {
    const shard = getShard(this.#set, name)
    const reader = via?.(shard) ?? shard
    if (reader !== shard) return this.#fetch(shard, reader)
    const request =
      this.#inFlight.get(name) ??
      this.#fetch(shard, shard).finally(() => this.#inFlight.delete(name))
    this.#inFlight.set(name, request)
    return request
  }

  confirm(view: ShardView, via?: Via): boolean | Promise<boolean> {
    const nowMs = this.#set.node.runtime.clock.monotonicMs()
    return nowMs < view.validUntilMs || this.#confirmLate(view, nowMs, via)
  }

  async #confirmLate(view: ShardView, nowMs: number, via?: Via): Promise<boolean> {
    const { shard } = view
    const reader = via?.(shard) ?? shard
    if (reader !== shard) return (await this.#fetch(shard, reader)) === view
    // A request in flight was sent too early to confirm the view, but it may extend the lease.
    await this.#inFlight.get(shard.name)
    if (nowMs < view.validUntilMs) return true
    return (await this.refresh(shard.name)) === view
  }

  /** One version has one view, so callers can compare views by identity. */
  async #fetch(shard: Shard, reader: Shard): Promise<ShardView> {
    const requestedMs = this.#set.node.runtime.clock.monotonicMs()
    let view = this.#views.get(shard.name)
    if (view) {
      const { rows } = await reader.run(selectHead(shard))
      if (view.version !== Number(rows[0]?.version)) view = undefined
    }
    if (view === undefined) {
      const holdings = await readHoldings(reader)
      // Another request may have read this version meanwhile.
      view = this.#views.get(shard.name)
      if (view?.version !== holdings.version)
        view = { ...holdings, shard, validUntilMs: Number.NEGATIVE_INFINITY }
      this.#views.set(shard.name, view)
    }
    if (!view.isMoving) view.validUntilMs = requestedMs + readLeaseMs
    return view
  }
}
