/**
 * The catalogue as a cache before the inventory: customers look far more often than they buy, and may go on looking while
 * the inventory is unavailable. Orders never read it. It follows the table `stock`, so a sale or an UPDATE by hand removes the entry.
 */
import type { HoldfastNode } from 'holdfast'
import { type Cache, cache, lru, type TableChanges } from 'holdfast/data'
import type { Client } from 'holdfast/services'
import { priceCents } from '../shared/catalog.ts'
import type { inventory } from '../shared/contracts.ts'

export interface CatalogueEntry {
  readonly sku: string
  readonly priceCents: number
  readonly inStock: boolean
}

export type Catalogue = Cache<CatalogueEntry | null, never>

export function catalogue(
  node: HoldfastNode,
  stock: Client<(typeof inventory)['procedures']>,
  follows: readonly TableChanges[],
): Catalogue {
  return cache(node, 'catalogue', {
    freshMs: follows.length > 0 ? 600_000 : 5_000,
    follows,
    staleMs: 60_000,
    near: lru({ entriesMax: 1_000 }),
    outbox: false,
    async load(sku, { signal }) {
      const level = await stock.level({ sku }, { signal })
      return level && { sku, priceCents: priceCents(sku), inStock: level.available > 0 }
    },
  })
}
