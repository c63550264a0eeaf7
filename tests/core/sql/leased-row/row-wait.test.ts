import { expect, test } from 'vitest'
import { RowWait } from '../../../../src/core/sql/leased-row/row-wait.ts'

const context = { runtime: { clock: { monotonicMs: () => 0 } }, observer: { event() {} } }

test('the queued transactions of a frozen holder share one TTL', async () => {
  const wait = new RowWait({ token: 3n, holder: { context, ttlMs: 1_000, isHeld: () => true } })
  const ended = []
  for (const blocker of [
    { id: 'first', token: 1n, idleMs: 1_000 },
    { id: 'queued', token: 1n, idleMs: 0 },
    { id: 'other', token: 2n, idleMs: 0 },
  ]) {
    const end = async () => ended.push(blocker.id) > 0
    await wait.handle({ ...blocker, end })
    await wait.handle({ ...blocker, end })
  }
  expect(ended).toEqual(['first', 'queued'])
})

test('a transaction whose token and age are hidden is spared', async () => {
  const holder = { context, ttlMs: 1_000, sinceMs: 0, isHeld: () => true }
  expect(await new RowWait({ token: 3n, holder }).handle({ id: 'a', idleMs: 1_000 })).toBe(false)
})
