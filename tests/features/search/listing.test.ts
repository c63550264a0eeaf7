import { expect, it } from 'vitest'
import { searchIndex } from '../../../src/features/search/search-index.ts'
import { withNode } from '../../../src/testing/with-node.ts'
import {
  expectBestMatches,
  expectFiltersToNarrow,
  expectJoinedAndSplitWords,
  expectListings,
  expectNumbers,
  expectPrefixes,
} from '../../scenarios/search/listing-cases.sim.ts'

it(
  'SE-1: a word is found joined or split, and Chinese by its characters',
  withNode(({ node }) => expectJoinedAndSplitWords(node)),
)

it(
  'SE-1: each beginning of a name finds it, also beyond its stem',
  withNode(({ node }) => expectPrefixes(node)),
)

it(
  'SE-1: documents with all words come first, and then those with some',
  withNode(({ node }) => expectBestMatches(node)),
)

it(
  'SE-1: a decimal number or a version is one word, also while it is typed',
  withNode(({ node }) => expectNumbers(node)),
)

it(
  'SE-2: a filter finds as many documents as its facet has counted, whatever the page size',
  withNode(({ node }) => expectFiltersToNarrow(node)),
)

for (const shards of [1, 3]) {
  it(
    `SE-2, SE-3: filters, sorting and pages of ${shards} shard(s) agree with the rows`,
    withNode(({ node }) => expectListings(node, shards)),
  )
}

it(
  'a common word supplies candidates only if the rarer ones give too few',
  withNode(async ({ node }) => {
    const fields = { name: 'text', shop: 'keyword', price: 'number' } as const
    const index = searchIndex(node, 'products', { fields })
    const add = (count, name, shop) =>
      Array.from({ length: count }, (_, price) => index.set(name + price, { name, shop, price }))
    await Promise.all([...add(2_100, 'soap', 'large'), ...add(12, 'kelp', 'small')])
    expect((await index.find('kelp soap')).total).toBe(12)
    expect((await index.find('kelp soap', { limit: 50 })).total).toBe(12)
    expect((await index.find('kelp soap', { where: { price: 3 } })).total).toBe(1)
    expect((await index.find('kelp soap', { where: { shop: 'large' } })).total).toBe(2_100)
    expect((await index.find('soap', { where: { price: { min: 50 } } })).total).toBe(2_050)
  }),
)

it(
  'an index of format 1 has partial matches, prefixes, lists of numbers and sorting',
  withNode(async ({ node }) => {
    const layout = 'format 1; shards 1; copies 1; name: text, sizes: number'
    const store = await node.port('search')
    await store.open({ index: 'old', layout, shards: 1, copies: 1, shard: 0, copy: 0 })
    const index = searchIndex(node, 'old', { fields: { name: 'text', sizes: 'number' } })
    await index.set('a', { name: 'Kelp soap', sizes: [1, 9] })
    await index.set('b', { name: 'Salt soap', sizes: 5 })
    const ids = async (...asked) => (await index.find(...asked)).hits.map(({ id }) => id).join()
    expect(await ids('salt for soap')).toBe('b,a')
    expect(await ids('soap ke', { prefix: true, match: 'all' })).toBe('a')
    expect(await ids('siz', { prefix: true })).toBe('')
    expect(await ids('', { where: { sizes: { min: 6 } } })).toBe('a')
    expect(await ids('soap', { sort: { sizes: 'desc' } })).toBe('a,b')
    expect(await store.layoutOf('old')).toBe(layout)
  }),
)

it(
  'no text is syntax for the engine, and the longest ones are answered',
  withNode(async ({ node }) => {
    const index = searchIndex(node, 'products', { fields: { name: 'text' } })
    await index.set('a', { name: 'near or not 茶' })
    const syllables = Array.from({ length: 990 }, (_, at) => String.fromCodePoint(0xac00 + at))
    const characters = Array.from({ length: 990 }, (_, at) => String.fromCodePoint(0x4e00 + at))
    const codes = Array.from({ length: 120 }, (_, at) => `ab${at}-c`)
    const long = [syllables.join(''), characters.join(''), codes.join('-'), codes.join(' ')]
    for (const text of ['NEAR(', 'OR *', '" NOT', "terms:^or';--", ...long.map((it) => `茶 ${it}`)])
      expect((await index.find(text, { prefix: true })).total, text.slice(0, 9)).toBe(1)
  }),
)
