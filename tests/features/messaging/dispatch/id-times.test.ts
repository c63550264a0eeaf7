import { expect, it } from 'vitest'
import { IdTimes } from '../../../../src/features/messaging/dispatch/id-times.ts'

it('knows exactly the ids of its window, however many there are', () => {
  const times = new IdTimes(30_000)
  const wrong = []
  for (let atMs = 0; atMs < 60_000; atMs++) {
    if (times.get(`order-${atMs}`, atMs) !== undefined) wrong.push(atMs)
    times.set(`order-${atMs}`, atMs)
  }
  for (let atMs = 0; atMs < 60_000; atMs++) {
    if (times.get(`order-${atMs}`, 60_000) !== (atMs >= 30_000 ? atMs : undefined)) wrong.push(atMs)
  }
  expect(wrong).toEqual([])
})
