import { expect, it } from 'vitest'
import {
  admit,
  rateStateTtlMs,
  withLocalHandlers,
} from '../../../../../src/features/jobs/core/worker/limits.ts'

const rateOf = (algorithm, more = {}) => ({
  rule: { algorithm, count: 10, everyMs: 1_000, ...more },
})
const groupOf = (group, waiting, running = 0, rate = undefined) => ({
  group,
  waiting,
  running,
  rate,
})
const groupCountsOf = (groups, more = {}) => ({ gate: 0, nowMs: 0, running: 0, groups, ...more })

it.each([
  // The algorithm, the stored state, the starts at 5_250 ms, and the next state or the time to wait.
  ['bucket', '', 10, 'bucket 5250 0 10'],
  ['bucket', 'bucket 5000 1 9', 3, 'bucket 5250 0.5 9.5'],
  ['bucket', 'bucket 1000 1 9', 10, 'bucket 5250 0 10'],
  ['bucket', 'bucket 6000 2 8', 2, 'bucket 6000 0 10'],
  ['bucket', 'bucket 5250 0.9999999999 9', 1, expect.any(String)],
  ['bucket', 'bucket 5225 0 10', 0, 75],
  ['bucket', 'fixed-window 5000 8 0 5150', 3, 'bucket 5250 0 10'],
  ['bucket', 'fixed-window 5000 30 0', 2, 'bucket 5250 0.5 9.5'],
  ['fixed-window', undefined, 10, 'fixed-window 5000 10 0 5250'],
  ['fixed-window', 'fixed-window 5000 4 7 5100', 6, 'fixed-window 5000 10 7 5250'],
  ['fixed-window', 'fixed-window 4000 8 7 4100', 10, 'fixed-window 5000 10 8 5250'],
  ['fixed-window', 'fixed-window 5000 10 7 5100', 0, 750],
  ['fixed-window', 'fixed-window 6000 10 0 6000', 0, 1_750],
  ['fixed-window', 'fixed-window 5100 10 0 5100', 0, 750],
  ['fixed-window', 'bucket 5100 6.5 3.5', 6, 'fixed-window 5000 10 0 5250'],
  ['fixed-window', 'bucket 5100 7 3', 7, 'fixed-window 5000 10 0 5250'],
  ['fixed-window', 'bucket 4900 7 3', 10, 'fixed-window 5000 10 3 5250'],
  ['sliding-window', 'sliding-window 4000 8 0 4100', 4, 'sliding-window 5000 4 8 5250'],
  ['sliding-window', 'fixed-window 4000 40 0 4100', 2, 'sliding-window 5000 2 10 5250'],
  ['sliding-window', 'sliding-window 3000 8 0 3100', 10, 'sliding-window 5000 10 0 5250'],
  ['sliding-window', 'sliding-window 6000 0 4 6000', 6, 'sliding-window 6000 6 4 5250'],
  ['sliding-window', 'sliding-window 5000 4 8 5100', 0, 125],
  ['sliding-window', 'sliding-window 5000 10 8 5100', 0, 750],
])('a %s in the state "%s" admits %i', (algorithm, stored, starts, next) => {
  const groupCounts = groupCountsOf([groupOf('', 100)], { rate: stored })
  const { shares, rate, retryInMs, isExhausted } = admit(
    { rate: rateOf(algorithm) },
    groupCounts,
    5_250,
    100,
  )
  expect([shares[0]?.count ?? 0, isExhausted]).toEqual([starts, starts === 0])
  expect(starts === 0 ? retryInMs : rate).toEqual(next)
})

it.each([
  [{}, 7, { a: 1, b: 3, c: 3 }],
  [{}, 100, { a: 1, b: 5, c: 9 }],
  [{ permits: 6 }, 100, { a: 1, b: 2, c: 1 }],
  [{ permits: 1 }, 100, {}],
  [{ groups: { permits: 2 } }, 100, { a: 1, c: 2 }],
  [{ permits: 4, rate: rateOf('bucket') }, 100, { a: 1, b: 1 }],
])('divides %j and %i slots among the groups', (options, slots, counts) => {
  const groupCounts = groupCountsOf([groupOf('a', 1), groupOf('b', 5, 2), groupOf('c', 9)], {
    running: 2,
  })
  const { shares, retryInMs } = admit(options, groupCounts, 0, slots)
  expect(shares).toEqual(Object.entries(counts).map(([group, count]) => ({ group, count })))
  expect(retryInMs).toBe(Infinity)
})

it('waits for the first group whose rate allows a start', () => {
  const groups = [
    groupOf('a', 1, 0, 'bucket 0 0 10'),
    groupOf('b', 1, 0, 'bucket 0 0.5 9.5'),
    groupOf('c', 1, 1),
  ]
  const options = { groups: { permits: 1, rate: rateOf('bucket') } }
  expect(admit(options, groupCountsOf(groups), 0, 5)).toMatchObject({
    shares: [],
    isExhausted: false,
    retryInMs: 50,
  })
})

it('charges a refunded admission only for the jobs that have started', () => {
  const rate = rateOf('bucket')
  const groupCounts = groupCountsOf([
    groupOf('a', 3),
    groupOf('b', 3),
    groupOf('c', 3),
    groupOf('d', 0),
  ])
  const { ratesAfter } = admit({ rate, groups: { rate } }, groupCounts, 0, 9)
  expect(ratesAfter(new Map(Object.entries({ a: 2, b: 1 })))).toEqual({
    rate: 'bucket 0 7 3',
    groups: new Map(Object.entries({ a: 'bucket 0 8 2', b: 'bucket 0 9 1', c: 'bucket 0 10 0' })),
  })
})

it('counts local handlers that the store no longer counts', () => {
  const handler = (group, hasLeaseEnded) => ({ job: { group }, hasLeaseEnded })
  const handlers = [
    handler('a', true),
    handler('a', false),
    handler('b', false),
    handler('z', true),
  ]
  const groupCounts = groupCountsOf([groupOf('a', 1, 3), groupOf('b', 1), groupOf('c', 1, 2)], {
    running: 5,
  })
  expect(withLocalHandlers(groupCounts, handlers)).toEqual(
    groupCountsOf([groupOf('a', 1, 4), groupOf('b', 1, 1), groupOf('c', 1, 2)], { running: 7 }),
  )
})

it('keeps a rate state until it has no more effect', () => {
  const rates = [
    undefined,
    rateOf('fixed-window'),
    rateOf('bucket', { burst: 50 }),
    rateOf('bucket', { everyMs: 3e12 }),
  ]
  expect(rates.map((rate) => rateStateTtlMs({ rate }))).toEqual([
    0, 3_000, 6_000, 3_153_600_000_000,
  ])
})
