import { expect, it } from 'vitest'
import { searchIndex } from '../../../src/features/search/search-index.ts'
import { withNode } from '../../../src/testing/with-node.ts'

const fields = { name: 'text', price: 'number' } as const
const weighted = {
  generation: 2,
  fields: { ...fields, name: { kind: 'text', weight: 3 } },
} as const
const ids = Array.from({ length: 14 }, (_, at) => `p${10 + at}`)

async function fill(index): Promise<void> {
  const names = ['kelp soap', 'soap']
  await Promise.all(ids.map((id, at) => index.set(id, { name: names[at < 5 ? 0 : 1], price: 3 })))
}

async function pagedIds(indexes, text, options): Promise<string[]> {
  const found: string[] = []
  let after: string | undefined
  for (let number = 0; number < ids.length; number += 1) {
    const page = await indexes[number % indexes.length].find(text, { ...options, limit: 2, after })
    found.push(...page.hits.map(({ id }) => id))
    after = page.next
    if (after === undefined) break
  }
  return found
}

it(
  'SE-3: pages continue between generations that score differently',
  withNode(async ({ node, another }) => {
    const old = searchIndex(node, 'products', { fields })
    await fill(old)
    await node.start()
    await using other = another()
    const next = searchIndex(other, 'products', weighted)
    await other.start()
    await next.ready()
    for (const [text, options] of [
      ['', {}],
      ['soap', {}],
      ['soap', { sort: { price: 'asc' } }],
      ['kelp soap', { match: 'best' }],
    ] as const) {
      const expected = await pagedIds([old], text, options)
      expect(expected.toSorted()).toEqual(ids)
      expect(await pagedIds([old, next, next], text, options), text).toEqual(expected)
    }
  }),
)

it(
  'an index of 0.5 keeps the cursors of 0.5, which another generation refuses if they have scores',
  withNode(async ({ node, another }) => {
    const layout = 'format 1; shards 1; copies 1; name: text, price: number'
    const store = await node.port('search')
    await store.open({ index: 'products', layout, shards: 1, copies: 1, shard: 0, copy: 0 })
    const old = searchIndex(node, 'products', { fields })
    await fill(old)
    const { next: after } = await old.find('soap')
    expect(after).toMatch(/^[\d._]+~p\d+$/)
    await using other = another()
    const next = searchIndex(other, 'products', weighted)
    await other.start()
    await next.ready()
    await expect(next.find('soap', { after })).rejects.toMatchObject({
      outcome: 'invalid',
      message: expect.stringContaining('another generation'),
    })
    expect(await pagedIds([old, next], '', {})).toEqual(ids)
  }),
)
