import { expect, it } from 'vitest'
import { createReceiverLimiter } from '../../../../src/features/messaging/webhook/receiver-limiter.ts'

it('BN-4: attempts that fail together pause a receiver once, and a failed probe doubles the pause', () => {
  let nowMs = 0
  const places = createReceiverLimiter({ monotonicMs: () => nowMs })
  const silent = { hasResponded: false, tookMs: 1 }
  for (let attempt = 0; attempt < 40; attempt++) places.tryAcquire('partner')
  for (let attempt = 0; attempt < 40; attempt++) places.release('partner', silent)
  expect(places.tryAcquire('partner')).toBe(10_010)
  nowMs = 10_000
  expect(places.tryAcquire('partner')).toBe(0)
  places.release('partner', silent)
  expect(places.tryAcquire('partner')).toBe(20_010)
})
