/**
 * The table of shards, for `public-api.ts`.
 */
import * as data from '../../src/api/data.ts'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import type { SyncSqlite } from '../../src/core/runtime/sqlite/sqlite.ts'
import { loadBuilder } from '../../src/features/sharding/query/builder.ts'
import { userDatabase } from '../scenarios/user-database.sim.ts'
import { notYet, only, optional, options, reason, signal, text, waiting } from './places.ts'
import { type Made, name, row } from './public-api.ts'

// Virtual time does not wait for an import.
await loadBuilder('sqlite')

export function ofShards(node: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  const schema = 'CREATE TABLE orders (user_id TEXT); CREATE TABLE kinds (id INT PRIMARY KEY)'
  const databases = { a: sqlite(userDatabase(schema) as never as SyncSqlite) }
  const [placement, tables] = [data.byHash({ buckets: 2 }), { orders: 'user_id' }]
  const orders = data.shards(node, 'orders', { databases, placement, tables, broadcast: ['kinds'] })
  const { resharding } = orders
  const limit = optional(only(1_000))
  const input = options({
    databases: only(['a']),
    placement: optional(only(placement)),
    pauseMaxMs: limit,
  })
  const id = optional(text())
  const lists = () => [only({ a: ['a', 'b'] })]
  const calls = {
    shards: row(data.shards, () => [
      only(node),
      name(),
      options({
        databases: only(databases),
        moverDatabases: optional(only(databases)),
        placement: only(placement),
        tables: only(tables),
        broadcast: { good: ['kinds'], legal: ['undefined', 'a list'] },
        generatedIds: { good: ['orders.user_id'], legal: ['undefined', 'a list'] },
        accept: { good: ['missing-guard'], legal: ['undefined', 'a list'] },
        defaultDatabase: optional(only('a')),
        rowsMax: limit,
        timeoutMs: limit,
      }),
    ]),
    byHash: row(data.byHash, () => [options({ buckets: only(8) })]),
    byRing: row(data.byRing, () => []),
    byRange: row(data.byRange, lists),
    byList: row(data.byList, lists),
    byPrefix: row(data.byPrefix, lists),
    composite: row(data.composite, () => [only([placement, placement])]),
    'shards().shard': row(orders.shard, () => [{ good: 'ann', legal: ['"__proto__"', '-1'] }]),
    // SQLite refuses the legal arguments too.
    'shards().migrate': row(orders.migrate, () => [
      {
        good: 'SELECT 1',
        legal: [],
        either: ['empty text', '"__proto__"', '10 MB of text', 'a lone surrogate'],
      },
      notYet(options({ id: notYet(id), signal: notYet(signal) })),
    ]),
    'shards().pool': row(orders.pool, () => [
      notYet(options({ acrossShards: notYet(optional(only('refuse'))), max: notYet(limit) })),
    ]),
    'shards().explain': row(orders.explain, () => [
      {
        good: 'SELECT 1',
        legal: [],
        either: ['empty text', '"__proto__"', '10 MB of text', 'a lone surrogate'],
      },
      notYet({ good: [], legal: ['undefined', 'a list'] }),
      notYet(options({ signal: notYet(signal) })),
    ]),
    'shards().check': row(orders.check, () => [waiting]),
    'shards().verify': row(orders.verify, () => [waiting]),
    'shards().each': row(orders.each, () => [only(() => {}), waiting]),
    'shards().broadcast': row(orders.broadcast, () => [only(() => {}), waiting]),
    'shards().query': row(orders.query, () => [
      only((all: data.ShardedTables) => all.selectFrom('orders').select('user_id').limit(1)),
      waiting,
    ]),
    'resharding.begin': row(resharding.begin, () => [input, options({ id })]),
    'resharding.run': row(resharding.run, () => [input, options({ id, signal })]),
    'resharding.wait': row(resharding.wait, () => [notYet(text()), waiting]),
    'resharding.find': row(resharding.find, () => [text()]),
    'resharding.cancel': row(resharding.cancel, () => [text(), reason]),
  }
  return { calls, objects: { 'shards()': orders, resharding } }
}
