import { expect, it } from 'vitest'
import { requireVersioned, versionedValues } from '../../../src/core/values/versioned.ts'
import { eventRecorder } from '../../../src/testing/event-recorder.ts'

const toTwo = ({ euros }) => ({ amount: euros })
const toThree = ({ amount }) => ({ cents: amount * 100 })
const stored = [{ euros: 2 }, { amount: 2 }, { cents: 200 }].map((value, index) => ({
  version: index + 1,
  value,
}))

it.each([
  ['a list is a chain', [toTwo, toThree], []],
  ['an object is direct', { 1: (old) => toThree(toTwo(old)), 2: toThree }, ['upgradeUnchecked']],
])('%s', async (_, upgrade, warnings) => {
  const { events, observer } = eventRecorder()
  const values = versionedValues({ observer }, 'x', { version: 3, upgrade })
  expect(await Promise.all([...stored, ...stored].map(values.read))).toEqual(
    Array(6).fill({ cents: 200 }),
  )
  expect(events.map(({ name }) => name)).toEqual(warnings)
})

it('refuses a list that does not lead to the present version', () => {
  expect(() => requireVersioned('x', { version: 4, upgrade: [toTwo, toThree] })).toThrow(
    'version 4 needs a list of 3 functions',
  )
})
