/**
 * Product search. The index follows the table `stock`, so it knows what is sold out. The simulated shop has no table to follow,
 * so there each instance writes the catalog into the index before its first search; writing it again does no harm.
 */
import type { HoldfastNode } from 'holdfast'
import { type Found, type SearchIndex, searchIndex, type TableChanges } from 'holdfast/data'
import { z } from 'zod'
import { descriptionOf, inChinese, priceCents, skus } from '../shared/catalog.ts'

const schema = z.object({
  name: z.string(),
  category: z.string(),
  priceCents: z.number(),
  // The documents of generation 1 lack these.
  chineseName: z.string().optional(),
  scent: z.string().optional(),
  // Those of generation 2 lack these.
  /** The category in both languages. A keyword is for filters, and no text finds it. */
  categoryWords: z.string().optional(),
  inStock: z.boolean().optional(),
})
export type Listing = z.infer<typeof schema>

const facets = ['category', 'scent'] as const
export type Facet = (typeof facets)[number]

export const ProductQuery = z.object({
  q: z.string().optional(),
  /** A product needs one of the values of each facet. */
  category: z.array(z.string()).optional(),
  scent: z.array(z.string()).optional(),
  sort: z.enum(['relevance', 'price-asc', 'price-desc']).optional(),
  /** The `next` of the page before. */
  after: z.string().optional(),
})
export type ProductQuery = z.infer<typeof ProductQuery>
export type ProductSearch = (query: ProductQuery) => Promise<Found<Listing>>

const sorts = {
  relevance: undefined,
  'price-asc': { priceCents: 'asc' },
  'price-desc': { priceCents: 'desc' },
} as const

export interface StockSource {
  readonly changes: TableChanges
  isInStock(sku: string, signal: AbortSignal): Promise<boolean>
}

export function productSearch(node: HoldfastNode, stock?: StockSource): ProductSearch {
  let filling: Promise<SearchIndex<Listing>> | undefined
  return async (query) => {
    filling ??= filledIndex(node, stock).catch((error: unknown) => {
      filling = undefined
      throw error
    })
    const index = await filling
    if ((query.sort ?? 'relevance') === 'relevance') return findProducts(index, query, 'best')
    // Partial matches follow the full ones, each in their own order, which would break an order by price.
    const found = await findProducts(index, query, 'all')
    return found.total > 0 ? found : findProducts(index, query, 'best')
  }
}

async function findProducts(
  index: SearchIndex<Listing>,
  query: ProductQuery,
  match: 'all' | 'best',
): Promise<Found<Listing>> {
  const { q = '', sort = 'relevance', after } = query
  const chosen = facets.filter((facet) => query[facet]?.length)
  const filtersOf = (names: readonly Facet[]) =>
    Object.fromEntries(names.map((facet) => [facet, { any: query[facet] ?? [] }]))
  const [found, ...others] = await Promise.all([
    index.find(q, {
      match,
      prefix: true,
      where: filtersOf(chosen),
      sort: sorts[sort],
      after,
      facets,
      highlight: ['name', 'chineseName'],
    }),
    // A facet is counted without its own filter, so that its other values can still be chosen.
    ...chosen.map((facet) => {
      const where = filtersOf(chosen.filter((other) => other !== facet))
      return index.find(q, { match, prefix: true, where, facets: [facet] })
    }),
  ])
  return { ...found, facets: Object.assign({}, found.facets, ...others.map((one) => one.facets)) }
}

function listingOf(sku: string): Listing {
  const { name, category } = descriptionOf(sku)
  const [scent] = name.split(' ')
  return {
    name,
    category,
    priceCents: priceCents(sku),
    chineseName: inChinese(name),
    scent,
    categoryWords: `${category} ${inChinese(category)}`,
  }
}

async function loadListings(stock: StockSource, changed: readonly string[], signal: AbortSignal) {
  const listings = changed
    .filter((sku) => skus.includes(sku))
    .map(
      async (sku) =>
        [sku, { ...listingOf(sku), inStock: await stock.isInStock(sku, signal) }] as const,
    )
  return new Map(await Promise.all(listings))
}

async function filledIndex(
  node: HoldfastNode,
  stock: StockSource | undefined,
): Promise<SearchIndex<Listing>> {
  const index = searchIndex(node, 'products', {
    // A data folder of 0.5 has generation 1, and one of 0.6 generation 2, with fewer fields.
    generation: 3,
    language: 'english',
    schema,
    fields: {
      name: 'text',
      chineseName: 'text',
      categoryWords: 'text',
      category: 'keyword',
      scent: 'keyword',
      priceCents: 'number',
    },
    ...(stock && {
      source: {
        changes: stock.changes,
        load: (changed, { signal }) => loadListings(stock, changed, signal),
      },
    }),
  })
  if (stock === undefined) await Promise.all(skus.map((sku) => index.set(sku, listingOf(sku))))
  await index.ready({ timeoutMs: 20_000 })
  return index
}
