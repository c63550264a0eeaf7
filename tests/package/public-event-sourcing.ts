/**
 * The table of aggregates and projections, for `public-api.ts`.
 */
import { aggregate, projection } from '../../src/api/data.ts'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { topic } from '../../src/api/messaging.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import type { SyncSqlite } from '../../src/core/runtime/sqlite/sqlite.ts'
import { any, only, optional, options, signal, text, waiting } from './places.ts'
import { type Made, name, row } from './public-api.ts'

export function ofEventSourcing(node: HoldfastNode, db: object): Pick<Made, 'calls' | 'objects'> {
  const apply = () => 0
  const into = sqlite(db as SyncSqlite)
  const from = aggregate(node, 'account', { initial: 0, apply })
  const tables = { balance: (table: string) => `CREATE TABLE ${table} (cents INT)` }
  const balances = projection(node, 'balances', { from, into, tables, apply })
  const initial = any(0)
  const number = optional(only(1_000))
  const calls = {
    aggregate: row(aggregate, () => [
      only(node),
      name(),
      options({ initial, apply: only(apply), version: number, snapshotVersion: number }),
    ]),
    'aggregate().run': row(from.run, () => [
      text(),
      only(() => [1]),
      options({ id: optional(text()), signal }),
    ]),
    'aggregate().get': row(from.get, () => [text()]),
    'aggregate().read': row(from.read, () => [text(), waiting]),
    'aggregate().events': row(from.events, () => [text(), options({ after: number, signal })]),
    'aggregate().erase': row(from.erase, () => [text('erased'), waiting]),
    'aggregate().publish': row(
      (...values: Parameters<typeof from.publish>) => from.publish(...values).stop(),
      () => [only(topic(node, 'accounts')), options({ map: optional(only(() => 1)) })],
    ),
    projection: row(
      (...values: Parameters<typeof projection>) => projection(...values).stop(),
      () => [
        only(node),
        name(),
        options({
          from: only(from),
          into: only(into),
          apply: only(apply),
          version: number,
          ttlMs: number,
          tables: { good: {}, legal: ['undefined', 'an object'] },
        }),
      ],
    ),
    'projection().wait': row(balances.wait, () => [
      only('1'),
      options({ timeoutMs: number, signal }),
    ]),
    'projection().rebuild': row(balances.rebuild, () => [waiting]),
    'projection().park': row(balances.park, () => [text(), options({ signal })]),
    'projection().resume': row(balances.resume, () => [text(), options({ signal })]),
    'projection().parked': row(balances.parked, () => [waiting]),
  }
  return { calls, objects: { 'aggregate()': from, 'projection()': balances } }
}
