import { expect, it } from 'vitest'
import {
  isolationMsAfter,
  tryIsolate,
} from '../../../../../src/features/jobs/core/worker/crash-isolation.ts'

function setUp(forMs) {
  const time = { ms: 1_000 }
  const runtime = { clock: { monotonicMs: () => time.ms } }
  const first = tryIsolate(runtime, forMs)
  function tryAfter(afterMs, ownMs = 1) {
    time.ms = 1_000 + afterMs
    return tryIsolate(runtime, ownMs).retryInMs
  }
  return { first, tryAfter }
}

it.each([
  [4_000, 1, 0, 25],
  [4_000, 1, 300, 300],
  [4_000, 1, 3_999, 1_000],
  [4_000, 1, 4_000, undefined],
  [1, 4_000, 3_999, 1_000],
])(
  'suspects of %i ms and %i ms, %i ms apart, retry in %s ms',
  (firstMs, ownMs, afterMs, retryInMs) => {
    expect(setUp(firstMs).tryAfter(afterMs, ownMs)).toBe(retryInMs)
  },
)

it('spreads the retries over at most 5 s, until the suspect has ended', () => {
  const { first, tryAfter } = setUp(60_000)
  expect(Array.from({ length: 6 }, () => tryAfter(2_000))).toEqual([
    1_000, 2_000, 3_000, 4_000, 5_000, 5_000,
  ])
  first.end()
  expect(tryAfter(2_000)).toBeUndefined()
})

it('isolates four times as long after each crash, up to an hour', () => {
  expect([2, 3, 6, 7, 1_000].map(isolationMsAfter)).toEqual([
    4_000, 16_000, 1_024_000, 3_600_000, 3_600_000,
  ])
})
