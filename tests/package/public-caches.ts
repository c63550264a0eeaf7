/**
 * The table of caches, for `public-api.ts`.
 */
import { cache, lfu, lru, tableChanges } from '../../src/api/data.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { any, notYet, only, optional, options, signal, text, waiting } from './places.ts'
import { type Made, name, row, work } from './public-api.ts'

export function ofCaches(node: HoldfastNode, tx: object): Pick<Made, 'calls' | 'objects'> {
  const rows = cache(node, 'rows', { freshMs: 1_000, load: work })
  const number = optional(only(500))
  const paired = (good: unknown) => notYet(optional(only(good)))
  const tag = { good: 'a', legal: [...text().legal, 'empty text', 'a lone surrogate'] }
  const key = { ...tag, legal: [...tag.legal, '-1'] }
  const list = { good: ['a'], legal: ['a list'] }
  const calls = {
    cache: row(cache, () => [
      only(node),
      name(),
      options({
        freshMs: only(1_000),
        staleMs: number,
        absentMs: number,
        timeoutMs: number,
        concurrency: number,
        entriesMax: number,
        version: number,
        load: paired(work),
        loadAll: optional(only(undefined)),
        save: optional(only(work)),
        saveEveryMs: optional(only(undefined)),
        near: optional(only(lru({ entriesMax: 5 }))),
        coherence: optional(only('invalidate')),
        ttlMs: optional(only(undefined)),
        outbox: optional(only(false)),
      }),
    ]),
    tableChanges: row(
      (...values: Parameters<typeof tableChanges>) => tableChanges(...values).stop(),
      () => [only(node), name(), options({ table: text(), key: text(), everyMs: number })],
    ),
    lru: row(lru, () => [
      options({ entriesMax: only(5), bytesMax: optional(only(undefined)), outageMs: number }),
    ]),
    lfu: row(lfu, () => [options({ entriesMax: only(5) })]),
    'cache().get': row(rows.get, () => [key, waiting]),
    'cache().getAll': row(rows.getAll, () => [list, waiting]),
    'cache().deleteTag': row(rows.deleteTag, () => [tag]),
    'cache().clear': row(rows.clear, () => []),
    'cache().set': row(rows.set, () => [
      key,
      any(1),
      options({ freshMs: number, tags: optional(list) }),
    ]),
    'cache().delete': row(rows.delete, () => [key]),
    'cache().invalidate': row(rows.invalidate, () => [only(tx), notYet(key)]),
    'cache().warm': row(rows.warm, () => [
      list,
      options({ signal, count: paired(5), everyMs: paired(5) }),
    ]),
  }
  return { calls, objects: { 'cache()': rows } }
}
