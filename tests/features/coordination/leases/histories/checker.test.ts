import { expect, it } from 'vitest'
import { mostPassedOver, turnsOf, violationsIn } from './checker.ts'

const turn = (id, fromMs, token, weight = 1) => ({
  id,
  name: 'key',
  weight,
  token,
  fromMs,
  untilMs: fromMs + 10,
})

it.each([
  [[turn('a', 0, '1'), turn('b', 5, '2')], ['key was held by a and b']],
  [[turn('a', 0, '1'), { id: 'a', endMs: 4 }, turn('b', 5, '2')], []],
  [[turn('a', 0, '1'), turn('b', 11, '2'), { id: 'a', endMs: 50 }], []],
  [[turn('a', 0, '2'), turn('b', 11, '2')], ['b has an old token']],
  [['a', 'b', 'c'].map((id) => turn(id, 0, '1', 0.5)), ['key was held by a and b and c']],
])('finds the violations of history %#', (entries, violations) => {
  expect(violationsIn(turnsOf(entries))).toEqual(violations)
})

it('counts how often a contender was passed over', () => {
  expect(
    mostPassedOver(
      [...'abaaabab'].map((who) => ({ who })),
      'b',
    ),
  ).toBe(3)
})
