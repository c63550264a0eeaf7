/**
 * Product search over the catalog. The catalog is code, so each instance writes it into the index before its first search;
 * writing it again does no harm.
 */
import type { HoldfastNode } from 'holdfast'
import { type Found, type SearchIndex, searchIndex } from 'holdfast/data'
import { z } from 'zod'
import { descriptionOf, inChinese, priceCents, skus } from '../shared/catalog.ts'

const schema = z.object({
  name: z.string(),
  category: z.string(),
  priceCents: z.number(),
  // The documents of generation 1 lack these.
  chineseName: z.string().optional(),
  scent: z.string().optional(),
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

export function productSearch(node: HoldfastNode): ProductSearch {
  let filling: Promise<SearchIndex<Listing>> | undefined
  return async (query) => {
    filling ??= filledIndex(node).catch((error: unknown) => {
      filling = undefined
      throw error
    })
    return findProducts(await filling, query)
  }
}

async function findProducts(
  index: SearchIndex<Listing>,
  query: ProductQuery,
): Promise<Found<Listing>> {
  const { q = '', sort = 'relevance', after } = query
  const chosen = facets.filter((facet) => query[facet]?.length)
  const filtersOf = (names: readonly Facet[]) =>
    Object.fromEntries(names.map((facet) => [facet, { any: query[facet] ?? [] }]))
  const [found, ...others] = await Promise.all([
    index.find(q, {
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
      return index.find(q, { prefix: true, where, facets: [facet] })
    }),
  ])
  return { ...found, facets: Object.assign({}, found.facets, ...others.map((one) => one.facets)) }
}

function listingOf(sku: string): Listing {
  const { name, category } = descriptionOf(sku)
  const [scent] = name.split(' ')
  return { name, category, priceCents: priceCents(sku), chineseName: inChinese(name), scent }
}

async function filledIndex(node: HoldfastNode): Promise<SearchIndex<Listing>> {
  const index = searchIndex(node, 'products', {
    // A data folder of 0.5 has generation 1, with fewer fields.
    generation: 2,
    language: 'english',
    schema,
    fields: {
      name: 'text',
      chineseName: 'text',
      category: 'keyword',
      scent: 'keyword',
      priceCents: 'number',
    },
  })
  await Promise.all(skus.map((sku) => index.set(sku, listingOf(sku))))
  await index.ready({ timeoutMs: 20_000 })
  return index
}
