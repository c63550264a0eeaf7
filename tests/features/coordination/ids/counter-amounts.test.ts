import { describe, expect, it } from 'vitest'
import { counter } from '../../../../src/features/coordination/ids/counter.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

describe('counter', () => {
  it(
    'refuses another amount under an id that was applied, and only then',
    withNode(async ({ node }) => {
      const stock = counter(node, 'stock')
      await stock.add('soap', 5)
      const order = { min: 0, id: 'order-7' }
      expect(await stock.tryAdd('soap', -9, order)).toBeUndefined()
      expect([
        await stock.tryAdd('soap', -2, order),
        await stock.tryAdd('soap', -2, order),
      ]).toEqual([3n, 3n])
      await expect(stock.add('soap', 2, order)).rejects.toMatchObject({ code: 'id-reused' })
      await expect(stock.add('soap', -10, { min: 0 })).rejects.toMatchObject({
        code: 'limit-exceeded',
      })
      expect(await stock.get('soap')).toBe(3n)
    }),
  )
})

it(
  'of overlapping calls with one id, those with another amount than the winner are refused',
  withNode(async ({ node }) => {
    const stock = counter(node, 'stock')
    await stock.tryAdd('rejected first', -1, { min: 0, id: 'a' })
    for (const key of ['new', 'rejected first']) {
      const amounts = [1, 2, 1, 3]
      const results = await Promise.all(
        amounts.map((by) => stock.add(key, by, { id: 'a' }).catch(({ code }) => code)),
      )
      const total = await stock.get(key)
      expect(results).toContain(total)
      expect(results).toEqual(amounts.map((by) => (BigInt(by) === total ? total : 'id-reused')))
    }
  }),
)
