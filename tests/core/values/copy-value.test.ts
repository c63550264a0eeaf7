import { expect, it } from 'vitest'
import { copyValue } from '../../../src/core/values/copy-value.ts'

const make = () => ({
  at: new Date(5),
  rows: [{ cents: 1n }],
  byName: new Map([['a', { n: 1 }]]),
  tags: new Set(['a']),
  bytes: Buffer.from('a'),
})

it('keeps the types, and shares nothing that can change', () => {
  const value = make()
  const copy = copyValue(value)
  value.at.setTime(6)
  value.rows[0].cents = 2n
  value.byName.get('a').n = 2
  value.tags.clear()
  value.bytes.fill(0)
  expect(copy).toStrictEqual(make())
})

it('keeps cycles, and shares instances of other classes', () => {
  const value = { money: new (class Money {})() }
  value.self = value
  const copy = copyValue(value)
  expect(copy.self).toBe(copy)
  expect(copy.money).toBe(value.money)
})
