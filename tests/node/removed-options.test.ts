import { holdfast } from 'holdfast'
import { expect, it } from 'vitest'

// With a warning only, the first two would open another store, and leave the data behind.
it.each([
  ['path', 'shop.db', 'otherwise: sqlite(path)'],
  ['work', { name: 'a driver' }, 'queues'],
  ['observer', { event() {} }, 'observe'],
  ['registrationTtlMs', 5_000, 'ttlMs of serve()'],
  ['sagas', { retainMs: 1_000 }, 'retainMs of saga()'],
])('holdfast() refuses the removed option %s, and names its replacement', (name, value, advice) => {
  const create = () => holdfast({ namespace: 'shop', [name]: value })
  expect(create).toThrow(`has no option "${name}"`)
  expect(create).toThrow(advice)
})
