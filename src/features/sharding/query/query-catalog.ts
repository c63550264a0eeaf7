/**
 * One cache of the catalog for `query()` and the pool. Each database is read on its own, so one that is down delays nobody.
 *
 * A *reading* is what one database has answered about its tables, with the time of the request. The catalog is merged from the
 * readings that are known, which need not be those of all databases. During a migration they can differ.
 *
 * Callers compare catalogs by identity, and plans are cached for each catalog object. So the object is replaced only if its
 * content changes, or after `invalidate`.
 *
 * For example, a migration adds a column to `orders`. A `SELECT *` whose reading is older than `starFreshMs` reads the catalog
 * again while it runs with the old columns. `withCatalog` then gets a new catalog object, drops the result, and repeats the
 * query.
 */

import { ClosedError, outcomeOf } from '../../../core/errors/errors.ts'
import { type Outage, trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import type { QueryResult, Statement } from '../database/dialects.ts'
import { type Shard, shardError } from '../database/shard.ts'
import type { Router } from '../map/router.ts'
import { getShard, type ShardSet } from '../map/shard-map.ts'
import type { ReadTarget } from '../pool/types.ts'
import { factsText, selectFacts } from './catalog-facts.ts'
import { logicalCatalog, type QueryCatalog } from './logical-catalog.ts'
import { unsupported } from './tree.ts'

export type { QueryCatalog }

export interface CatalogCache {
  /** Returns the same object until the schema changes. Waits only at first and after `invalidate`, for the targets or else for any database. */
  get(targets?: readonly ReadTarget[]): Promise<QueryCatalog>
  /** The catalog as these databases had it at most this long ago. Reads through the targets, so it is safe in a transaction. */
  current(targets: readonly ReadTarget[], ageMaxMs: number): Promise<QueryCatalog>
  /** Whether `get` answers without waiting. */
  isLoaded(): boolean
  invalidate(): void
}

/** A catalog in use is read again in the background after this time. */
const refreshMs = 10_000
const caches = new WeakMap<Router, CatalogCache>()

export function catalogOf(router: Router): CatalogCache {
  const cache = caches.get(router) ?? createCache(router)
  caches.set(router, cache)
  return cache
}

/** A new column appears in `*` within twice this time. */
const starFreshMs = 1_000

/**
 * Runs a read with the cached catalog, and again if that turns out to be stale.
 * @param starred the tables whose `*` the read spells out. Their columns are checked while it runs.
 */
export async function withCatalog<Result>(
  router: Router,
  targets: readonly ReadTarget[],
  starred: readonly string[],
  read: (catalog: QueryCatalog) => Promise<Result>,
): Promise<Result> {
  const cache = catalogOf(router)
  let catalog = await cache.get(targets)
  for (;;) {
    const assumed = catalog
    try {
      for (const table of starred) requireSettled(table, assumed)
      if (starred.length === 0) return await read(assumed)
      const [result, current] = await Promise.all([
        read(assumed),
        cache.current(targets, starFreshMs),
      ])
      if (current === assumed) return result
      catalog = current
    } catch (error) {
      // A rejected statement may be due to a stale catalog, as after a column was dropped. It is repeated only if the catalog
      // changes.
      if (outcomeOf(shardError('', error)) !== 'invalid') throw error
      // In a transaction that the error has aborted, this fails too.
      catalog = await cache.current(targets, 0).catch(() => assumed)
      if (catalog === assumed) throw error
    }
  }
}

function requireSettled(table: string, { renamed }: QueryCatalog): void {
  if (!renamed.has(table)) return
  throw unsupported(
    `* of ${table}, whose physical tables differ in the columns ${renamed.get(table)?.join(' and ')}`,
    'the names of other columns, until the migration has altered all tables',
  )
}

const serialized = (catalog: QueryCatalog): string =>
  JSON.stringify(Object.values(catalog).map((items) => [...items]))

const outages = new WeakMap<Shard, Outage>()

/** Statements go on with the old catalog, so nothing else would show that it cannot be read. */
function reported<Result>(
  { node, name }: ShardSet,
  shard: Shard,
  refresh: Promise<Result>,
): Promise<Result> {
  const task = `catalog refresh of the shards "${name}" in "${shard.name}"`
  const outage = outages.get(shard) ?? trackOutage(node, { task })
  outages.set(shard, outage)
  refresh.then(outage.recovered, (error) => error instanceof ClosedError || outage.failed(error))
  return refresh
}

/** The facts of one database, and when they were requested. */
interface Reading {
  readonly text: string
  readonly atMs: number
  /**
   * Set once a call of `current` has begun to replace this reading. If that call fails, the flag stays, but only spares other
   * calls their checks until the reading is twice as old as they allow.
   */
  isChecking?: boolean
}

function createCache({ set, owners }: Router): CatalogCache {
  const { clock } = set.node.runtime
  const tables = [...set.tables.keys(), ...set.broadcast]
  /** By database. `invalidate` replaces the map, which is how a read in flight notices it. */
  let known = new Map<string, Reading>()
  let catalog: QueryCatalog | undefined
  let loading: Promise<QueryCatalog> | undefined
  let refreshAtMs = 0

  /** Reads one database, and returns the catalog that results. @param atMs when the caller began its request. */
  async function read(
    shard: Shard,
    atMs: number,
    run: (statement: Statement) => Promise<QueryResult>,
  ): Promise<QueryCatalog> {
    const into = known
    const text = factsText((await run(selectFacts(shard, tables))).rows)
    // `invalidate` was called meanwhile, so the answer may be from before the change of the schema.
    if (into !== known) return read(shard, clock.monotonicMs(), run)
    const before = known.get(shard.name)
    // Answers can arrive out of order, and an older one must not replace a newer one.
    if (catalog && before && before.atMs > atMs) return catalog
    known.set(shard.name, { text, atMs })
    if (catalog && before?.text === text) return catalog
    // This database's schema has changed, so the others have probably been migrated too. Their older readings are dropped, or the
    // merged catalog would keep showing the old schema.
    if (before) {
      for (const [name, other] of known) if (other.atMs < atMs) known.delete(name)
    }
    const facts = [...set.shards.keys()].map((name) => JSON.parse(known.get(name)?.text ?? '[]'))
    const next = logicalCatalog(set, shard.dialect.name, facts)
    for (const column of next.retyped)
      if (!catalog?.retyped.has(column))
        set.node.observer.event('shardColumnTypesDiffered', { name: set.name, column })
    if (!catalog || serialized(next) !== serialized(catalog)) catalog = next
    return catalog
  }

  /**
   * Reads all databases that own buckets, and resolves with the first answer. The later ones update the catalog as they arrive.
   */
  function load(): Promise<QueryCatalog> {
    const nowMs = clock.monotonicMs()
    refreshAtMs = nowMs + refreshMs
    const shards = [...new Set(owners)].map((name) => getShard(set, name))
    return Promise.any(shards.map((shard) => reported(set, shard, read(shard, nowMs, shard.run))))
      .catch(({ errors }: AggregateError) => Promise.reject(errors[0]))
      .finally(() => {
        loading = undefined
      })
  }

  async function get(targets?: readonly ReadTarget[]): Promise<QueryCatalog> {
    // The first read goes through the caller's connections, because its transaction may hold the last free one.
    if (!catalog && targets) {
      refreshAtMs = clock.monotonicMs() + refreshMs
      return current(targets, 0)
    }
    if (catalog && clock.monotonicMs() < refreshAtMs) return catalog
    loading ??= load()
    loading.catch(() => {}) // reported for each database
    // An old catalog is returned at once, and the refresh continues in the background.
    return catalog ?? loading
  }

  async function current(targets: readonly ReadTarget[], ageMaxMs: number): Promise<QueryCatalog> {
    const nowMs = clock.monotonicMs()
    async function check({ view: { shard }, use, useAsOwner = use }: ReadTarget): Promise<void> {
      const entry = known.get(shard.name)
      if (entry && nowMs - entry.atMs < ageMaxMs) return
      // Concurrent reads rely on this check, rather than each making its own.
      if (entry && nowMs - entry.atMs < 2 * ageMaxMs && entry.isChecking) return
      if (entry) entry.isChecking = true
      // All sessions share the result, so it must not depend on the settings of one.
      await read(shard, nowMs, (statement) =>
        useAsOwner(async (tx) => shard.dialect.run(tx, statement)),
      )
    }
    await Promise.all(targets.map(check))
    return catalog ?? get()
  }

  return {
    get,
    current,
    isLoaded: () => catalog !== undefined,
    invalidate() {
      known = new Map()
      catalog = undefined
    },
  }
}
