import { expect, it } from 'vitest'
import { z } from 'zod'
import { requireVersioned, versionedValues } from '../../../src/core/values/versioned.ts'

const toTwo = ({ euros }) => ({ amount: euros })
const toThree = ({ amount }) => ({ cents: amount * 100 })
const stored = [{ euros: 2 }, { amount: 2 }, { cents: 200 }].map((value, index) => ({
  version: index + 1,
  value,
}))

it('a list is a chain', async () => {
  const values = versionedValues('x', { version: 3, upgrade: [toTwo, toThree] })
  expect(await Promise.all(stored.map(values.read))).toEqual(Array(3).fill({ cents: 200 }))
})

it('refuses an object with several functions, which may be meant as a chain', () => {
  const upgrade = { 1: toTwo, 2: toThree }
  expect(() => requireVersioned('x', { version: 3, upgrade })).toThrow('expected a list')
  requireVersioned('x', { version: 3, upgrade: { 2: toThree } })
  requireVersioned('x', { version: 3, upgrade, schema: z.unknown() })
})

it('refuses a list that does not lead to the present version', () => {
  expect(() => requireVersioned('x', { version: 4, upgrade: [toTwo, toThree] })).toThrow(
    'version 4 needs a list of 3 functions',
  )
})
