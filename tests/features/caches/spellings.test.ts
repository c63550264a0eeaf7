/** Keys that a followed table takes for the same row. */
import { expect, it } from 'vitest'
import { keysToRemove, spellingTags } from '../../../src/features/caches/invalidation/spellings.ts'
import { inVirtualTime } from '../../../src/testing/world.ts'

const mappingOf = (comparison) => ({ key: String, source: { comparison: () => comparison } })
const [text, number] = [mappingOf({ foldsText: true }), mappingOf({ foldsNumbers: true })]

it.for([
  [text, 'Łódź', 'lodz'],
  [text, 'Đà Nẵng', 'DA NANG'],
  [text, 'Ærø', 'aero'],
  [text, 'straße', 'Strasse  '],
  [text, 'カップ', 'かっぷ'],
  [text, 'ＡＢ订单', 'ab订单'],
  [number, 'price/4.50', 'price/04.5'],
])('a change under one spelling removes the other: %#', ([mapping, one, other]) =>
  inVirtualTime(async (_, runtime) => {
    for (const [row, key] of [
      [one, other],
      [other, one],
    ]) {
      const removed = keysToRemove(runtime, mapping, row)
      const own = [key, ...spellingTags(runtime, [mapping], key)]
      expect(own.some((stored) => removed.includes(stored))).toBe(true)
    }
  }),
)

it('gives plain keys no tag', () =>
  inVirtualTime(async (_, runtime) => {
    for (const key of ['soap', 'SKU-007', 'new york', '订单', 'ann@example.com'])
      expect(spellingTags(runtime, [text], key)).toEqual([])
    expect(spellingTags(runtime, [number], 'product:420')).toEqual([])
  }))
