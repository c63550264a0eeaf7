import { expect, it } from 'vitest'
import { byValue, saga } from '../../../../src/api/transactions.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

it(
  'SG-5: the value chooses the way, and an id keeps its way when the rule changes',
  withNode(async ({ node }) => {
    const taken: string[] = []
    const definition = (name: string) =>
      saga<number>(node, name, { version: 1 }).step('pay', { run: () => taken.push(name) })
    const variants = { risky: definition('careful'), otherwise: definition('quick') }
    const above = (limit: number) => byValue({ ...variants, isRisky: (cents) => cents > limit })
    await above(100).run(50, { id: 'a' })
    await above(10).run(50, { id: 'a' })
    await above(10).run(50, { id: 'b' })
    expect(taken).toEqual(['quick', 'careful'])
    expect((await above(10).find('a'))?.name).toBe('quick')
  }),
)
