import { expect, it, vi } from 'vitest'
import { secondChance } from '../../../../src/core/protocols/mesi/second-chance.ts'

it('spares a used line, and lets go of its iterator while there is room', () => {
  const lines = new Map([...'abc'].map((key) => [key, { isUsed: key === 'a' }]))
  const iterators = vi.spyOn(lines, 'entries')
  const victim = secondChance(lines, () => true)
  expect([victim(true), victim(false), victim(true)]).toEqual(['b', undefined, 'c'])
  lines.set('d', { isUsed: false })
  for (let added = 0; added < 2_000; added++) victim(false)
  expect(victim(true)).toBe('a')
  expect(iterators).toHaveBeenCalledTimes(2)
})
