/**
 * The table of search, for `public-api.ts`.
 */
import { Client } from '@opensearch-project/opensearch'
import { z } from 'zod'
import { searchEngines, searchIndex } from '../../src/api/data.ts'
import { opensearch } from '../../src/api/drivers/opensearch.ts'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { only, optional, options, signal, text } from './places.ts'
import { type Made, name, row } from './public-api.ts'

const schema = z.object({ name: z.string(), price: z.number() })
const fields = { name: 'text', price: 'number' } as const
const client = new Client({ node: 'http://127.0.0.1:9200' })

export function ofSearch(node: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  const index = searchIndex(node, 'products', { schema, fields })
  const count = optional(only(1))
  const calls = {
    searchIndex: row(searchIndex, () => [
      only(node),
      name(),
      options({
        schema: optional(only(schema)),
        fields: only(fields),
        language: optional(only('english')),
        generation: count,
        source: optional(only(undefined)),
        shards: count,
        copies: count,
        confirmedBy: count,
      }),
    ]),
    'searchIndex().set': row(index.set, () => [text(), only({ name: 'soap', price: 1 })]),
    'searchIndex().delete': row(index.delete, () => [text()]),
    'searchIndex().find': row(index.find, () => [
      { good: 'soap', legal: ['empty text', '"__proto__"', 'a lone surrogate'] },
      options({
        where: optional({ good: { price: 1 }, legal: ['an object'] }),
        facets: optional({ good: ['price'], legal: ['a list'] }),
        highlight: optional({ good: ['name'], legal: ['a list'] }),
        limit: count,
        after: optional(only(undefined)),
        partial: optional(only(true)),
        timeoutMs: optional(only(5_000)),
        signal,
      }),
    ]),
    'searchIndex().ready': row(index.ready, () => [
      optional(options({ timeoutMs: optional(only(5_000)), signal })),
    ]),
    'searchIndex().status': row(index.status, () => []),
    'searchIndex().drop': row(index.drop, () => [optional(options({ generation: only(2) }))]),
    searchEngines: row(searchEngines, () => [only([sqlite('/search.db')])]),
    opensearch: row(opensearch, () => [only(client)]),
  }
  return { calls, objects: { 'searchIndex()': index } }
}
