import { describe, expect, it } from 'vitest'
import {
  adaptiveLimit,
  circuitBreaker,
  hedge,
  policy,
  retry,
  timeout,
} from '../../../src/api/resilience.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../src/testing/with-node.ts'

/** Each attempt takes the next reply. As in `fetch`, an abort of the signal ends a body. */
function server(
  node,
  replies: readonly (readonly [status: number, afterMs?: number, headers?: object])[],
) {
  const cancelled: number[] = []
  let attempts = 0
  async function work({ signal }): Promise<Response> {
    const number = ++attempts
    const [status, afterMs = 1, headers = {}] = replies[Math.min(number, replies.length) - 1]
    await sleep(node.runtime.timers, afterMs)
    if (status === 0) throw new Error('reset')
    const body = new ReadableStream(
      {
        pull(controller) {
          signal.throwIfAborted()
          controller.enqueue(Buffer.from(String(number)))
          controller.close()
        },
        cancel: () => void cancelled.push(number),
      },
      { highWaterMark: 0 },
    )
    return new Response(body, { status, headers })
  }
  return { work, cancelled, attempts: () => attempts }
}

const again = retry({ attemptsMax: 3, idempotent: true })
const hedged = hedge({ delayMs: 10 })
const twice = { execute: (work, signal) => work({ signal }).then(() => work({ signal })) }

describe('a policy and a returned Response', () => {
  it.each([
    ['retry repeats a failure', again, [[503], [500], [200]], [200, '3'], [1, 2]],
    ['retry returns the last failure', again, [[503]], [503, '3'], [1, 2]],
    ['retry leaves 404 alone', again, [[404]], [404, '1'], []],
    ['retry needs idempotent', retry({ attemptsMax: 3 }), [[503]], [503, '1'], []],
    ['retry does not wait an hour', again, [[503, 1, { 'retry-after': '3600' }]], [503, '1'], []],
    ['hedge prefers a slower success', hedged, [[200, 50], [503]], [200, '1'], [2]],
    ['hedge prefers a failure to an error', hedged, [[0, 50], [503]], [503, '2'], []],
    ['hedge cancels a late loser', hedged, [[200, 50], [200]], [200, '2'], [1]],
    ['a foreign retry', twice, [[503], [200]], [200, '2'], [1]],
  ])('%s', (_, rule, replies, expected, discarded) =>
    withNode(async ({ node }) => {
      const { work, cancelled } = server(node, replies)
      const response = await policy(node, 'p', [rule]).run(work)
      await sleep(node.runtime.timers, 100)
      expect([[response.status, await response.text()], cancelled]).toEqual([expected, discarded])
    })(),
  )

  it.each([
    [503, {}, 3],
    [421, {}, 3],
    [200, { 'grpc-status': '14' }, 3],
    [404, {}, 10],
    [429, {}, 10],
    [501, {}, 10],
  ])('a breaker lets %i %o through %i times', (status, headers, expected) =>
    withNode(async ({ node }) => {
      const { work, attempts } = server(node, [[status, 1, headers]])
      const guarded = policy(node, 'p', [
        circuitBreaker({ failureShareMax: 0.5, openMs: 9_000, callsMin: 3 }),
      ])
      for (let call = 0; call < 10; call++) await guarded.run(work).catch(() => {})
      expect(attempts()).toBe(expected)
    })(),
  )

  it(
    'retry waits for Retry-After, and a timeout cancels a late response',
    withNode(async ({ node }) => {
      const { work, cancelled } = server(node, [
        [503, 1, { 'retry-after': '7' }],
        [200, 900],
        [200],
      ])
      const beganMs = node.runtime.clock.monotonicMs()
      await policy(node, 'p', [again, timeout({ timeoutMs: 100 })]).run(work)
      expect(node.runtime.clock.monotonicMs() - beganMs).toBeGreaterThan(7_000)
      await sleep(node.runtime.timers, 1_000)
      expect(cancelled).toEqual([1, 2])
    }),
  )

  it(
    'a fallback replaces a failed response, unless it fails itself',
    withNode(async ({ node }) => {
      const { work, cancelled } = server(node, [[503]])
      const guarded = policy(node, 'p', [timeout({ timeoutMs: 100 })])
      expect(await guarded.run(work, { fallback: (error) => error })).toMatchObject({
        outcome: 'unknown',
        details: { status: 503 },
      })
      const response = await guarded.run(work, { fallback: () => Promise.reject(new Error('no')) })
      expect([await response.text(), cancelled]).toEqual(['2', [1]])
    }),
  )

  it.each([429, 503])('an adaptive limit falls under %i', (status) =>
    withNode(async ({ node }) => {
      const { work, attempts } = server(node, [[status, 20]])
      const guarded = policy(node, 'p', [adaptiveLimit()])
      for (let call = 0; call < 60; call++) await guarded.run(work)
      await Promise.allSettled(Array.from({ length: 20 }, () => guarded.run(work)))
      expect(attempts()).toBe(61)
    })(),
  )
})
