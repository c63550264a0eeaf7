import { expect, it } from 'vitest'
import { hedge } from '../../../src/core/resilience/hedge.ts'
import { policy } from '../../../src/core/resilience/policy.ts'
import { timeout } from '../../../src/core/resilience/timeout.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../src/testing/with-node.ts'

it(
  'RY-5: asks again when the first is slow; the first answer counts, and the loser is told',
  withNode(async ({ node }) => {
    const { clock, timers } = node.runtime
    const search = policy(node, 'search', [hedge({ delayMs: 50 })])
    const events: number[] = []
    const takes = (...durations: number[]) =>
      search.run(async ({ attempt, signal }) => {
        signal.addEventListener('abort', () => events.push(attempt))
        await sleep(timers, durations[attempt - 1] ?? 0, { signal })
        return attempt
      })
    const startMs = clock.monotonicMs()
    expect(await takes(40)).toBe(1)
    expect(await takes(1_000, 20)).toBe(2)
    expect(clock.monotonicMs() - startMs).toBe(110)
    expect(events).toEqual([1])
    expect(await takes(60, 1_000)).toBe(1)
    expect(events).toEqual([1, 2])
  }),
)

it(
  'RY-5: a failure waits for the other; when all is slow, the budget bounds the load',
  withNode(async ({ node }) => {
    const { timers } = node.runtime
    const search = policy(node, 'search', [hedge({ delayMs: 50, budgetShare: 0.1 })])
    const one = search.run(async ({ attempt }) => {
      await sleep(timers, attempt === 1 ? 60 : 100)
      if (attempt === 1) throw new Error('the first failed')
      return attempt
    })
    expect(await one).toBe(2)
    let calls = 0
    const slow = Array.from({ length: 500 }, () =>
      search.run(async () => {
        calls += 1
        await sleep(timers, 500)
      }),
    )
    await Promise.all(slow)
    expect(calls).toBeLessThanOrEqual(500 + 50 + 11)
    expect(calls).toBeGreaterThan(500)
  }),
)

it(
  'RY-5: starts no second attempt after a timeout or an abort',
  withNode(async ({ node }) => {
    const { timers } = node.runtime
    const search = policy(node, 'search', [timeout({ timeoutMs: 20 }), hedge({ delayMs: 50 })])
    const lookUp = policy(node, 'look-up', [hedge({ delayMs: 50 })])
    const attempts: number[] = []
    async function work({ attempt }: { attempt: number }): Promise<void> {
      attempts.push(attempt)
      await sleep(timers, 100)
    }
    await expect(search.run(work)).rejects.toMatchObject({ code: 'deadline-exceeded' })
    const controller = new AbortController()
    timers.schedule(20, () => controller.abort())
    await lookUp.run(work, { signal: controller.signal })
    expect(attempts).toEqual([1, 1])
  }),
)
