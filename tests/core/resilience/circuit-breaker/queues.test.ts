import { describe, expect, it } from 'vitest'
import {
  adaptiveLimit,
  bulkhead,
  circuitBreaker,
  loadShedding,
  policy,
  retry,
  timeout,
} from '../../../../src/api/resilience.ts'
import { upstream } from '../../../../src/api/services.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

/** A single counted failure or slow call opens it. */
const strict = circuitBreaker({
  failureShareMax: 0,
  slowShareMax: 0,
  slowMs: 400,
  callsMin: 1,
  openMs: 600_000,
})
const breaker = circuitBreaker({ failureShareMax: 0.5, openMs: 600_000 })
const queue = bulkhead({ concurrency: 2, waitMs: 60_000 })
const limit = timeout({ timeoutMs: 1_000 })
const codeOf = (call) => call.catch(({ code }) => code)
const burst = (call) => Promise.all(Array.from({ length: 40 }, () => codeOf(call())))
const taking =
  (node, durationMs) =>
  ({ signal }) =>
    sleep(node.runtime.timers, durationMs, { signal }).then(() => 'ok')

describe('a circuit breaker beside a queue', () => {
  it.for([
    [limit, strict, queue],
    [limit, queue, strict],
    [strict, limit, queue],
    [limit, strict, adaptiveLimit({ concurrencyMax: 2, waitMs: 60_000 })],
    [limit, strict, retry({ attemptsMax: 2 }), queue],
    [limit, queue, retry({ attemptsMax: 2 }), strict],
    [limit, strict, queue, timeout({ timeoutMs: 5_000 })],
  ])('stays closed when a burst to a healthy service times out: %#', (rules) =>
    withNode(async ({ node }) => {
      const guarded = policy(node, 'p', rules)
      const call = () => guarded.run(taking(node, 300))
      expect(new Set(await burst(call))).toEqual(new Set(['ok', 'deadline-exceeded']))
      expect(await call()).toBe('ok')
    })(),
  )

  it(
    'stays closed when the deadline is that of an upstream',
    withNode(async ({ node }) => {
      const stock = upstream(node, 'stock', {
        endpoints: ['a:80'],
        timeoutMs: 1_000,
        policy: policy(node, 'p', [strict, queue]),
      })
      const call = () => stock.run(taking(node, 300))
      expect(new Set(await burst(call))).toEqual(new Set(['ok', 'deadline-exceeded']))
      expect(await call()).toBe('ok')
    }),
  )

  it(
    'does not count calls that are shed for lack of time',
    withNode(async ({ node }) => {
      const guarded = policy(node, 'p', [strict, loadShedding({ delayMsMax: 60_000 })])
      const stock = upstream(node, 'stock', { endpoints: ['a:80'], policy: guarded })
      await stock.run(taking(node, 300))
      await expect(stock.run(taking(node, 300), { timeoutMs: 10 })).rejects.toThrow('was not made')
      expect(await stock.run(taking(node, 300))).toBe('ok')
    }),
  )

  it.for([
    [limit, breaker, queue],
    [breaker, limit, queue],
    [limit, breaker, queue, timeout({ timeoutMs: 200 })],
  ])('opens when steady calls queue behind a service that hangs: %#', (rules) =>
    withNode(async ({ node }) => {
      const guarded = policy(node, 'p', rules)
      const calls: Promise<string>[] = []
      for (let index = 0; index < 100; index += 1) {
        calls.push(codeOf(guarded.run(taking(node, 60_000))))
        await sleep(node.runtime.timers, 30)
      }
      expect((await Promise.all(calls)).at(-1)).toBe('circuit-open')
    })(),
  )
})
