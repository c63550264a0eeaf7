/** What takes many minutes of virtual time. */
import { expect, it } from 'vitest'
import { first, inShop, second } from './fixture.ts'

it(
  'the generation of a deploy that was rolled back before its switch is dropped',
  inShop(async ({ start, pass, stored }) => {
    const { index } = await start(first)
    await index.set(1, { name: 'soap' })
    await (await start(second)).node.stop()
    await pass(630_000)
    expect([(await index.find('')).total, await stored()]).toEqual([1, ['', '@state']])
  }),
)

it(
  'an index whose source was removed can be rebuilt by the processes that write to it',
  inShop(async ({ insert, follow, start, pass }) => {
    insert(2)
    const worker = await follow(first)
    await worker.index.ready()
    await worker.node.stop()
    const { index } = await start(second)
    await index.set(3, { name: 'soap', brand: 'Zest' })
    await pass(630_000)
    expect((await index.find('soap', { where: { brand: 'Zest' } })).total).toBe(1)
    expect((await index.find('soap')).total).toBe(3)
  }),
)
