/**
 * One cache of the catalog for `query()` and the pool. Each database is read on its own, so one that is down delays nobody.
 */
import type { QueryResult, Statement } from '../dialects.ts'
import type { ReadTarget } from '../pool/types.ts'
import type { Router } from '../router.ts'
import type { Shard } from '../shard.ts'
import { getShard } from '../shard-map.ts'
import { factsText, selectFacts } from './catalog-facts.ts'
import { logicalCatalog, type QueryCatalog } from './logical-catalog.ts'

export type { QueryCatalog }

export interface CatalogCache {
  /** Returns the same object until the schema changes. Waits only at first and after `invalidate`. */
  get(): Promise<QueryCatalog>
  /** The catalog as these databases had it at most this long ago. Reads through the targets, so it is safe in a transaction. */
  current(targets: readonly ReadTarget[], ageMaxMs: number): Promise<QueryCatalog>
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

function createCache({ set, owners }: Router): CatalogCache {
  const { clock } = set.node.runtime
  const tables = [...set.tables.keys(), ...set.broadcast]
  let known = new Map<string, { readonly text: string; readonly atMs: number }>()
  let catalog: QueryCatalog | undefined
  let loading: Promise<QueryCatalog> | undefined
  let refreshAtMs = 0

  async function read(
    shard: Shard,
    atMs: number,
    run: (statement: Statement) => Promise<QueryResult>,
  ): Promise<QueryCatalog> {
    const into = known
    const text = factsText((await run(selectFacts(shard, tables))).rows)
    if (into !== known) return read(shard, clock.monotonicMs(), run)
    const before = known.get(shard.name)
    if (catalog && before && before.atMs > atMs) return catalog
    known.set(shard.name, { text, atMs })
    if (catalog && before?.text === text) return catalog
    // What the other databases had before this change is no longer evidence.
    for (const [name, other] of known) if (before && other.atMs < atMs) known.delete(name)
    const facts = [...set.shards.keys()].map((name) => JSON.parse(known.get(name)?.text ?? '[]'))
    catalog = logicalCatalog(set, shard.dialect.name, facts)
    return catalog
  }

  function load(): Promise<QueryCatalog> {
    const nowMs = clock.monotonicMs()
    refreshAtMs = nowMs + refreshMs
    const shards = [...new Set(owners)].map((name) => getShard(set, name))
    return Promise.any(shards.map((shard) => read(shard, nowMs, shard.run)))
      .catch(({ errors }: AggregateError) => Promise.reject(errors[0]))
      .finally(() => {
        loading = undefined
      })
  }

  async function get(): Promise<QueryCatalog> {
    if (catalog && clock.monotonicMs() < refreshAtMs) return catalog
    loading ??= load()
    loading.catch(() => {}) // the caller's own statement reports a database that is down
    return catalog ?? loading
  }

  return {
    get,
    async current(targets, ageMaxMs) {
      const oldestMs = clock.monotonicMs() - ageMaxMs
      const stale = targets.filter(
        ({ view }) => !((known.get(view.shard.name)?.atMs ?? oldestMs) > oldestMs),
      )
      await Promise.all(
        stale.map(({ view: { shard }, use }) =>
          read(shard, oldestMs + ageMaxMs, (statement) =>
            use(async (tx) => shard.dialect.run(tx, statement)),
          ),
        ),
      )
      return catalog ?? get()
    },
    invalidate() {
      known = new Map()
      catalog = undefined
    },
  }
}
