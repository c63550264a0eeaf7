/**
 * The table of the distributed hash table's calls, for `public-api.ts`.
 */
import { dht } from '../../src/api/data.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { any, only, optional, options, text, waiting } from './places.ts'
import { type Made, name, row } from './public-api.ts'

export function ofHashTables(node: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  const table = dht(node, 'thumbnails', { copies: 3 })
  const calls = {
    dht: row(dht, () => [
      only(node),
      name(),
      options({ copies: only(3), retainMs: optional(only(5)), version: optional(only(1)) }),
    ]),
    'dht().get': row(table.get, () => [text(), waiting]),
    'dht().set': row(table.set, () => [text(), any(1)]),
  }
  return { calls, objects: { 'dht()': table } }
}
