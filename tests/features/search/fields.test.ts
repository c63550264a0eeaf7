/** The values that fields accept. */
import { expect, it } from 'vitest'
import { first, inShop } from './lifecycle/fixture.ts'

it(
  'a number field refuses an integer that it would round',
  inShop(async ({ start }) => {
    const { index } = await start(first)
    const refused = { code: 'invalid-argument', message: expect.stringContaining('would round') }
    await index.set('1', { price: '9007199254740992' })
    for (const price of ['9007199254740993', '9007199254740993.00', 9007199254740993n]) {
      await expect(index.set('2', { price })).rejects.toMatchObject(refused)
      await expect(index.find('', { where: { price } })).rejects.toMatchObject(refused)
    }
  }),
)
