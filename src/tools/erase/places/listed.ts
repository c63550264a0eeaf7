/**
 * What an erasure finds but must not change: search documents, whose source would bring them back, and the keys of locks, limits
 * and additions, whose deletion would end a guarantee.
 */

import { listStoredShards } from '../../../drivers/shared/search/stored-indexes.ts'
import { searchValues } from '../../../node/encryption/rotation/search-values.ts'
import { readPages, type Store } from '../../move/store.ts'
import type { Erasure } from '../erasure.ts'
import { expiring, inUse, keptId } from '../reasons.ts'

const indexed = inUse('delete the document from the index, or its row if the index follows a table')

export async function listSearchDocuments(erasure: Erasure, store: Store): Promise<void> {
  const { node } = erasure
  const { database, search } = store
  if (database === undefined || search === undefined) return
  const shards = await listStoredShards(database, node.namespace)
  const indexes = shards
    .filter(({ layout }) => layout.includes('; shards '))
    .map((one) => one.index)
  for await (const value of searchValues(node, search, [...new Set(indexes)])) {
    const [, index = '', id = ''] = value.place
    const item = { feature: 'search index', name: index.replace(/@\d+\.\d+$/, '') }
    await erasure.handle(item, erasure.search([id, erasure.decrypt(value)]), indexed)
  }
}

export async function listRateKeys(erasure: Erasure, { rates }: Store): Promise<void> {
  if (rates === undefined) return
  for await (const { items } of readPages(rates.read)) {
    for (const { key } of items)
      await erasure.handle({ feature: 'rate limit', name: '' }, erasure.search([key]), expiring)
  }
}

export async function listKeys(erasure: Erasure, store: Store): Promise<void> {
  for await (const { feature, text } of store.erasure.otherKeys()) {
    const obstacle = feature === 'counter' ? keptId : expiring
    await erasure.handle({ feature, name: '' }, erasure.search([text]), obstacle)
  }
}
