import { expect, it } from 'vitest'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { counter } from '../../../../src/features/coordination/ids/counter.ts'
import { sequence } from '../../../../src/features/coordination/ids/sequence.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

it(
  'a sequence keeps growing when step is raised and lowered',
  withNode(async ({ another }) => {
    let last = 0n
    for (const step of [10, 1_000, 1, 4]) {
      await using node = another()
      for (let count = 0; count < 12; count += 1) {
        const number = await sequence(node, 'customer', { step }).next()
        expect(number).toBeGreaterThan(last)
        last = number
      }
    }
  }),
)

it(
  'a counter remembers an amount as long as its id after retainMs was raised',
  withNode(async ({ node, another }) => {
    await using later = another()
    const [before, after] = [counter(node, 'stock', { retainMs: 1_000 }), counter(later, 'stock')]
    expect(await before.tryAdd('soap', -1, { min: 0, id: 'a' })).toBeUndefined()
    await after.add('soap', -1, { id: 'a' })
    expect(await before.add('soap', -1, { id: 'a' })).toBe(-1n)
    await sleep(node.runtime.timers, 5_000)
    await expect(after.add('soap', 1, { id: 'a' })).rejects.toMatchObject({ code: 'id-reused' })
  }),
)
