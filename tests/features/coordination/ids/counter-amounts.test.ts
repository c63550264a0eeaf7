import { describe, expect, it, vi } from 'vitest'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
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

it(
  'a slow call keeps its id, however long another amount waits for it',
  withNode(async ({ node }) => {
    const stock = counter(node, 'stock')
    const records = await node.port('records')
    const add = records.add.bind(records)
    vi.spyOn(records, 'add').mockImplementationOnce((...values) =>
      sleep(node.runtime.timers, 8_000).then(() => add(...values)),
    )
    const slow = stock.add('soap', 5, { id: 'a' })
    await sleep(node.runtime.timers, 100)
    await expect(stock.add('soap', 3, { id: 'a' })).rejects.toMatchObject({ code: 'id-reused' })
    expect(await slow).toBe(5n)
  }),
)
