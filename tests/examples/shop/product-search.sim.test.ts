import { holdfast } from 'holdfast'
import { searchIndex } from 'holdfast/data'
import { sqlite } from 'holdfast/drivers/sqlite'
import { inVirtualTime } from 'holdfast/testing'
import { expect, it } from 'vitest'
import { productSearch } from '../../../examples/shop/gateway/product-search.ts'
import { descriptionOf, priceCents, skus } from '../../../examples/shop/shared/catalog.ts'

it('two gateways that fill the index at once find each product once', async () => {
  await inVirtualTime(async (_, runtime) => {
    const nodes = [1, 2].map(() =>
      holdfast({ namespace: 'shop', runtime, search: sqlite('/search.db') }),
    )
    const responses = await Promise.all(nodes.map((node) => productSearch(node)({ q: 'kelp' })))
    for (const { facets } of responses)
      expect(facets).toEqual({ category: { bath: 5, home: 5 }, scent: { Kelp: 10 } })
    await Promise.all(nodes.map((node) => node.stop()))
  })
})

it('rebuilds an index with the fields of 0.5, and finds a name at every keystroke', async () => {
  await inVirtualTime(async (_, runtime) => {
    const start = () => holdfast({ namespace: 'shop', runtime, search: sqlite('/search.db') })
    const before = start()
    const old = searchIndex(before, 'products', { fields: { name: 'text', category: 'keyword' } })
    await Promise.all(
      skus.map((sku) => old.set(sku, { ...descriptionOf(sku), priceCents: priceCents(sku) })),
    )
    await before.stop()

    const node = start()
    const search = productSearch(node)
    for (const name of ['jasmine incense', '茉莉线香'])
      for (let length = 1; length <= name.length; length += 1) {
        const q = name.slice(0, length)
        const { hits } = await search({ q, scent: ['Jasmine'], sort: 'price-desc' })
        expect(
          hits.map(({ id }) => id),
          q,
        ).toContain('sku-087')
      }
    await node.stop()
  })
})
