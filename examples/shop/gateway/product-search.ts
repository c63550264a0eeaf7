/**
 * Product search over the catalog. The catalog is code, so each instance writes it into the index before its first search;
 * writing it again does no harm.
 */
import type { HoldfastNode } from 'holdfast'
import { type Found, type SearchIndex, searchIndex } from 'holdfast/data'
import { z } from 'zod'
import { descriptionOf, priceCents, skus } from '../shared/catalog.ts'

const schema = z.object({ name: z.string(), category: z.string(), priceCents: z.number() })
type Listing = z.infer<typeof schema>

export interface ProductQuery {
  readonly q?: string
  readonly category?: string
  /** The `next` of the page before. */
  readonly after?: string
}
export type ProductSearch = (query: ProductQuery) => Promise<Found<Listing>>

export function productSearch(node: HoldfastNode): ProductSearch {
  let filling: Promise<SearchIndex<Listing>> | undefined
  return async ({ q = '', category, after }) => {
    filling ??= filledIndex(node).catch((error: unknown) => {
      filling = undefined
      throw error
    })
    const where = category === undefined ? {} : { category }
    return (await filling).find(q, { where, after, facets: ['category'], highlight: ['name'] })
  }
}

async function filledIndex(node: HoldfastNode): Promise<SearchIndex<Listing>> {
  const index = searchIndex(node, 'products', {
    schema,
    fields: { name: 'text', category: 'keyword' },
  })
  await Promise.all(
    skus.map((sku) => index.set(sku, { ...descriptionOf(sku), priceCents: priceCents(sku) })),
  )
  return index
}
