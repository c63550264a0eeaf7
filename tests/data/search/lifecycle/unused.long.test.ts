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
