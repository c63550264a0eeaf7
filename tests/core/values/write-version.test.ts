/** The option `writeVersion` of features that write back what they have read. */
import { expect, it } from 'vitest'
import { configuration } from '../../../src/features/coordination/configuration/configuration.ts'
import { store } from '../../../src/features/stores/store/store.ts'
import { withNode } from '../../../src/testing/with-node.ts'

type Price = { amount: number; currency?: string }
const next = (upgrade: (old: Price) => Price) => ({
  version: 2,
  writeVersion: 1,
  upgrade: { 1: (old: unknown) => upgrade(old as Price) },
})
const addCurrency = next((old) => ({ currency: 'EUR', ...old }))
const toCents = next(({ amount }) => ({ amount: amount * 100 }))
const double = (price?: Price): Price => ({ ...price, amount: 2 * (price?.amount ?? 0) })

it(
  'the previous version reads what the next one has updated',
  withNode(async ({ node, another }) => {
    await using other = another()
    await store<Price>(node, 'prices').set('tea', { amount: 1 })
    await store<Price>(other, 'prices', addCurrency).update('tea', double)
    expect(await store(node, 'prices').get('tea')).toEqual({ amount: 2, currency: 'EUR' })

    const initial = { amount: 1 }
    await configuration<Price>(other, 'fee', { initial, ...addCurrency }).update(double)
    const fee = await configuration<Price>(node, 'fee', { initial }).update(double)
    expect(fee).toEqual({ amount: 4, currency: 'EUR' })
  }),
)

it(
  'an upgrade that converts needs a downgrade, so that no value is converted twice',
  withNode(async ({ node, another }) => {
    await using careless = another()
    await using careful = another()
    await store<Price>(node, 'prices').set('tea', { amount: 1 })
    await expect(store<Price>(careless, 'prices', toCents).update('tea', double)).rejects.toThrow(
      'expected the option downgrade',
    )
    const downgrade = ({ amount }: Price) => ({ amount: amount / 100 })
    const prices = store<Price>(careful, 'prices', { ...toCents, downgrade })
    await prices.update('tea', double)
    expect(await prices.get('tea')).toEqual({ amount: 200 })
    expect(await store(node, 'prices').get('tea')).toEqual({ amount: 2 })
  }),
)
