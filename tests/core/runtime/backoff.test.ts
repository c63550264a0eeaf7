import { expect, it } from 'vitest'
import {
  type Backoff,
  backoffMs,
  exponentialMs,
  withJitterMs,
} from '../../../src/core/runtime/backoff.ts'

const fixedRandom = (share: number) => ({
  fraction: () => share,
  bytes: (_: string, length: number) => new Uint8Array(length),
  id: () => '',
})
const range = (backoff: Backoff, failures: number, lastMs?: number): readonly number[] =>
  [0, 1].map((share) => backoffMs(backoff, fixedRandom(share), 'test', failures, lastMs))

it('each kind of jitter has its range, and the cap holds', () => {
  const limits = { baseMs: 10, capMs: 100 }
  expect(range(limits, 3)).toEqual([0, 40])
  expect(range({ ...limits, jitter: 'equal' }, 3)).toEqual([20, 40])
  expect(range({ ...limits, jitter: 'equal' }, 9)).toEqual([50, 100])
  expect(range({ ...limits, jitter: 'decorrelated' }, 1)).toEqual([10, 30])
  expect(range({ ...limits, jitter: 'decorrelated' }, 3)).toEqual([10, 60])
  expect(range({ ...limits, jitter: 'decorrelated' }, 5, 80)).toEqual([10, 100])
})

it('a million failures are no overflow', () => {
  expect(exponentialMs({ baseMs: 10, capMs: 5_000 }, 1_000_000)).toBe(5_000)
})

it('a spread delay lies around the regular one', () => {
  const delays = [0, 0.5, 1].map((share) =>
    Math.round(withJitterMs(100, 0.2, fixedRandom(share), 'test')),
  )
  expect(delays).toEqual([80, 100, 120])
})

it('without jitter, doubles exactly up to the cap', () => {
  const backoff = { baseMs: 100, capMs: 500, jitter: 'none' } as const
  const random = { fraction: () => 0.25 } as never
  expect([1, 2, 3, 4].map((failures) => backoffMs(backoff, random, 'test', failures))).toEqual([
    100, 200, 400, 500,
  ])
})
