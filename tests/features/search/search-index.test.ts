import { expect, it } from 'vitest'
import { z } from 'zod'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { tokenize } from '../../../src/features/search/analyzer.ts'
import type { Found } from '../../../src/features/search/find.ts'
import { searchIndex } from '../../../src/features/search/search-index.ts'
import { withNode } from '../../../src/testing/with-node.ts'
import { expectRankingOfOneIndex } from '../../scenarios/search/reference-ranking.sim.ts'
import { unreliableEngine } from '../../scenarios/search/unreliable-engine.sim.ts'

const schema = z.object({
  name: z.string(),
  tags: z.array(z.string()).default(['plain']).optional(),
  price: z.number().optional(),
  since: z.coerce.date().optional(),
})
const fields = { name: 'text', tags: 'keyword', price: 'number', since: 'date' } as const
const productsOf = (node: HoldfastNode, more = {}) =>
  searchIndex(node, 'products', { schema, fields, shards: 2, ...more })
const ids = ({ hits }: Found<unknown>) => hits.map(({ id }) => id)

it(
  'SE-1, SE-5: four shards rank as one index and as the textbook, for 100 queries',
  withNode(({ node }) => expectRankingOfOneIndex(node)),
)

it('SE-1: case, width and accents make no difference, but the vowels of Hindi do', () => {
  expect(tokenize('CAFÉ cafe\u0301 Ｓｏａｐ Straße "a_b"* हिंदी').join(' ')).toBe(
    'cafe cafe soap strasse a b हिंदी',
  )
})

it(
  'SE-1: a Chinese word is found and marked inside a sentence',
  withNode(async ({ node }) => {
    const products = productsOf(node)
    await products.set('soap', { name: '这块肥皂是用海藻做的' })
    await products.set('other', { name: '肥料和皂角' })
    const { hits } = await products.find('海藻肥皂', { match: 'all', highlight: ['name'] })
    const marked = hits.map(({ highlights }) =>
      highlights.name?.map(({ text, isMatch }) => (isMatch ? `[${text}]` : text)).join(''),
    )
    expect(marked).toEqual(['这块[肥皂]是用[海藻]做的'])
  }),
)

it(
  'SE-6: facets are exact over all shards, and give the most frequent values',
  withNode(async ({ node }) => {
    const products = productsOf(node)
    const since = new Date('2026-01-01')
    for (let price = 0; price < 9; price++) {
      await products.set(`p${price}`, {
        name: 'soap',
        price,
        since,
        tags: price % 2 ? ['__proto__', 'odd', 'odd'] : undefined,
      })
    }
    const { facets } = await products.find('', {
      where: { price: { min: 2 }, since: { max: since } },
      facets: ['tags', 'since'],
      limit: 1,
    })
    expect(JSON.stringify(facets)).toBe(
      '{"tags":{"plain":4,"__proto__":3,"odd":3},"since":{"2026-01-01T00:00:00.000Z":7}}',
    )
    await products.set('many', {
      name: 'soap',
      tags: Array.from({ length: 998 }, (_, at) => `t${at}`),
    })
    const tags = Object.entries((await products.find('', { facets: ['tags'] })).facets.tags)
    expect([tags.length, tags[0], tags.at(-1)]).toEqual([1_000, ['plain', 5], ['t996', 1]])
  }),
)

it(
  'SE-3: pages give each unchanged document once, while writes move the statistics',
  withNode(async ({ node }) => {
    const products = productsOf(node)
    for (let at = 0; at < 20; at++)
      await products.set(`p~${at}`, { name: `soap${' bar'.repeat(at % 4)}` })
    const expected = ids(await products.find('soap', { limit: 100 }))
    const seen: string[] = []
    let after: string | undefined
    do {
      const page = await products.find('soap', { limit: 3, after })
      seen.push(...ids(page))
      await products.set(`rope${seen.length}`, { name: 'rope '.repeat(seen.length) })
      after = page.next
    } while (after !== undefined)
    expect([seen.length, seen]).toEqual([20, expected])
  }),
)

it(
  'SE-2: what is deleted or no longer matches between query and fetch is left out',
  withNode(async ({ node, another }) => {
    const products = productsOf(node)
    for (const id of ['deleted', 'moved', 'renamed'])
      await products.set(id, { name: 'soap', tags: ['mine'] })
    const search = unreliableEngine('/test.db', async (run, { statements }) => {
      if (statements[0]?.sql.includes('version, body FROM')) {
        await products.delete('deleted')
        await products.set('moved', { name: 'soap', tags: ['yours'] })
        await products.set('renamed', { name: 'fine soap', tags: ['mine'] })
      }
      return run()
    })
    await using reader = another({ search })
    const { hits, total } = await productsOf(reader).find('soap', { where: { tags: ['mine'] } })
    expect([total, hits.map(({ document }) => document.name)]).toEqual([3, ['fine soap']])
  }),
)

it(
  'writes of one id take effect in the order of their calls, and stopping waits for them',
  withNode(async ({ node, another }) => {
    const writer = another()
    const products = productsOf(writer)
    const writes = [
      products.set('a', { name: 'soap' }),
      products.delete('a'),
      products.delete('b'),
      products.set('b', { name: 'soap' }),
    ]
    await Promise.all([writer.stop(), ...writes])
    await expect(products.find('')).rejects.toMatchObject({ code: 'closed' })
    expect(ids(await productsOf(node).find(''))).toEqual(['b'])
  }),
)

it(
  'SE-8: bad input is refused by name, and nothing is written',
  withNode(async ({ node }) => {
    const products = productsOf(node)
    const manyWords = Array.from({ length: 33 }, (_, at) => `w${at}`).join(' ')
    for (const [call, message] of [
      [() => products.set('a', { name: 7 as never }), 'name'],
      [() => products.set('a', { name: 'x'.repeat(300_000) }), 'at most 262144'],
      [() => products.set('a', { name: 'x', tags: ['\0'] }), 'NUL'],
      [() => products.find('', { where: { tags: undefined } }), 'where.tags is undefined'],
      [() => products.find('', { where: { tags: [] } }), 'where.tags is 0'],
      [() => products.find('', { where: { price: { below: 1 } as never } }), 'where.price'],
      [() => products.find('', { where: { since: '2026-02-30' as never } }), 'where.since'],
      [
        () => products.find('', { where: { tags: { any: [undefined] } } }),
        'where.tags is undefined',
      ],
      [() => products.find('', { sort: { name: 'asc' } }), 'sort has "name"'],
      [() => products.find('', { sort: { price: 'up' } }), 'sort.price'],
      [() => products.find('', { sort: { price: 'asc' }, after: '0_0~a' }), 'the same search'],
      [() => products.find('', { facets: ['name'] }), 'price, since, tags'],
      [() => products.find('soap', { after: '1_NaN_1~a' }), 'the same search'],
      [() => products.find(manyWords, { match: 'all' }), 'words to find are more than 32'],
    ] as const) {
      await expect(call()).rejects.toMatchObject({
        outcome: 'invalid',
        message: expect.stringContaining(message),
      })
    }
    expect((await products.find('')).total).toBe(0)
  }),
)

it(
  'a definition that does not fit what is stored, or the engine, stops the start',
  withNode(async ({ node, another }) => {
    await productsOf(node).set('a', { name: 'soap' })
    for (const [more, code] of [
      [{ shards: 3 }, 'configuration'],
      [{ copies: 2 }, 'capability-missing'],
    ] as const) {
      await using other = another()
      productsOf(other, more)
      await expect(other.start()).rejects.toMatchObject({ code })
    }
  }),
)
