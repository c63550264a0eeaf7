import { describe, expect, it } from 'vitest'
import { UnavailableError } from '../../../../src/core/errors/application-errors.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import {
  CountWindow,
  TimeWindow,
} from '../../../../src/core/resilience/circuit-breaker/call-window.ts'
import {
  type CircuitBreakerOptions,
  circuitBreaker,
} from '../../../../src/core/resilience/circuit-breaker/circuit-breaker.ts'
import { bulkhead } from '../../../../src/core/resilience/concurrency/bulkhead.ts'
import { type Policy, policy } from '../../../../src/core/resilience/policy.ts'
import { retry } from '../../../../src/core/resilience/retry.ts'
import { timeout } from '../../../../src/core/resilience/timeout.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const options = { failureShareMax: 0.5, openMs: 1_000, callsMin: 4, probes: 2 }
const fails = async (): Promise<never> => {
  throw new UnavailableError('away')
}
const works = async (): Promise<string> => 'ok'
const codeOf = (work: Promise<unknown>): Promise<unknown> =>
  work.then(
    (value) => value,
    (error: { code?: string }) => error.code,
  )

function bankOf(node: HoldfastNode, more: Partial<CircuitBreakerOptions> = {}): Policy {
  return policy(node, 'bank', [circuitBreaker({ ...options, ...more })])
}

async function open(bank: Policy): Promise<void> {
  for (let call = 0; call < 4; call += 1) expect(await codeOf(bank.run(fails))).toBe('unavailable')
  expect(await codeOf(bank.run(works))).toBe('circuit-open')
}

/** Work that ends when the test says so. */
function pending(): { run(): Promise<string>; end(error?: Error): void; readonly begun: number } {
  const ends: ((error?: Error) => void)[] = []
  let begun = 0
  return {
    get begun() {
      return begun
    },
    run: () =>
      new Promise((resolve, reject) => {
        begun += 1
        ends.push((error) => (error ? reject(error) : resolve('ok')))
      }),
    end: (error) => ends.shift()?.(error),
  }
}

describe('circuit breaker', () => {
  it(
    'CB-2: it closes though calls come less often than `openMs`',
    withNode(async ({ node }) => {
      const bank = bankOf(node)
      await open(bank)
      for (let call = 0; call < options.probes; call += 1) {
        await sleep(node.runtime.timers, 60_000)
        expect(await codeOf(bank.run(works))).toBe('ok')
      }
      await open(bank)
    }),
  )

  it(
    'CB-1, CB-2: opens, lets in exactly as many probes as it says, and closes when all succeed',
    withNode(async ({ node }) => {
      const bank = bankOf(node)
      await open(bank)
      await sleep(node.runtime.timers, 1_100)
      const work = pending()
      const probes = [bank.run(work.run), bank.run(work.run)]
      const others = await Promise.all([codeOf(bank.run(works)), codeOf(bank.run(works))])
      expect(others).toEqual(['circuit-open', 'circuit-open'])
      expect(work.begun).toBe(2)
      work.end()
      await probes[0]
      expect(await codeOf(bank.run(works))).toBe('circuit-open')
      work.end()
      await probes[1]
      expect(await codeOf(bank.run(works))).toBe('ok')
    }),
  )

  it(
    'CB-2: a probe that says nothing gives its place back; one that never ends does not stick',
    withNode(async ({ node }) => {
      const bank = bankOf(node, { probes: 1 })
      await open(bank)
      const { timers } = node.runtime
      await sleep(timers, 1_100)
      const declined = bank.run(async () => Promise.reject(refuse('no money')))
      expect(await codeOf(declined)).toBe('refused')
      const broken = bank.run(() => {
        throw new TypeError('thrown at once')
      })
      await expect(broken).rejects.toThrow(TypeError)
      // The second was a failure: it is open again, for twice as long.
      await sleep(timers, 1_900)
      expect(await codeOf(bank.run(works))).toBe('circuit-open')
      await sleep(timers, 400)
      const cancel = new AbortController()
      const hanging = pending()
      const probe = bank.run(hanging.run, { signal: cancel.signal })
      cancel.abort()
      hanging.end(new Error('aborted'))
      await codeOf(probe)
      void bank.run(hanging.run)
      expect(await codeOf(bank.run(works))).toBe('circuit-open')
      await sleep(timers, 1_000)
      expect(await codeOf(bank.run(works))).toBe('circuit-open') // opened again: no answer is one
      await sleep(timers, 4_500)
      expect(await codeOf(bank.run(works))).toBe('ok')
      hanging.end()
    }),
  )

  it(
    'CB-2: probes that succeed after more than openMs close it under steady traffic',
    withNode(async ({ node }) => {
      const { timers } = node.runtime
      const bank = bankOf(node)
      await open(bank)
      const ends: Promise<unknown>[] = []
      for (let call = 0; call < 100; call += 1) {
        ends.push(codeOf(bank.run(() => sleep(timers, 3_000).then(works))))
        await sleep(timers, 100)
      }
      expect(new Set((await Promise.all(ends)).slice(50))).toEqual(new Set(['ok']))
    }),
  )

  it(
    'CB-3: results from before a change do not count after it',
    withNode(async ({ node }) => {
      const bank = bankOf(node)
      const old = pending()
      const late = [1, 2, 3, 4].map(() => codeOf(bank.run(old.run)))
      await open(bank)
      await sleep(node.runtime.timers, 1_100)
      for (let call = 0; call < 2; call += 1) expect(await codeOf(bank.run(works))).toBe('ok')
      for (const _ of late) old.end(new UnavailableError('late'))
      await Promise.all(late)
      for (let call = 0; call < 9; call += 1) expect(await codeOf(bank.run(works))).toBe('ok')
    }),
  )

  it(
    'CB-4: refusals, mistakes and callers who leave are no failures; timeouts and slow calls are',
    withNode(async ({ node }) => {
      const { timers } = node.runtime
      const bank = bankOf(node)
      for (let call = 0; call < 20; call += 1) {
        const declined = bank.run(async () => Promise.reject(refuse('declined')))
        expect(await codeOf(declined)).toBe('refused')
      }
      const [outer, inner] = [timeout({ timeoutMs: 50 }), timeout({ timeoutMs: 50 })]
      const breaker = circuitBreaker(options)
      for (const [name, rules] of Object.entries({ a: [outer, breaker], b: [breaker, inner] })) {
        const slow = policy(node, name, rules)
        for (let call = 0; call < 4; call += 1) {
          const result = slow.run(({ signal }) => sleep(timers, 100, { signal }))
          expect(await codeOf(result)).toBe('deadline-exceeded')
        }
        expect(await codeOf(slow.run(works))).toBe('circuit-open')
      }
      const picky = policy(node, 'picky', [circuitBreaker({ ...options, slowMs: 10 })])
      for (let call = 0; call < 4; call += 1) await picky.run(() => sleep(timers, 20))
      expect(await codeOf(picky.run(works))).toBe('circuit-open')
    }),
  )

  it(
    'CB-2: a probe that the bulkhead behind it refuses, now or later, gives its place back',
    withNode(async ({ node }) => {
      const { timers } = node.runtime
      for (const waitMs of [0, 100]) {
        const full = bulkhead({ concurrency: 1, waitMs })
        const rules = [circuitBreaker({ ...options, probes: 2 }), full]
        const bank = policy(node, `bank ${waitMs}`, rules)
        await open(bank)
        await sleep(timers, 1_100)
        const hanging = pending()
        const first = bank.run(hanging.run)
        for (let call = 0; call < 3; call += 1) {
          expect(await codeOf(bank.run(works))).toBe('limit-exceeded')
        }
        hanging.end()
        await first
        for (let call = 0; call < 3; call += 1) expect(await codeOf(bank.run(works))).toBe('ok')
      }
    }),
  )

  it(
    'CB-7: a retry outside does not try an open circuit',
    withNode(async ({ node }) => {
      const bank = policy(node, 'both', [retry({ attemptsMax: 9 }), circuitBreaker(options)])
      let calls = 0
      const counted = (): Promise<never> => {
        calls += 1
        return fails()
      }
      expect(await codeOf(bank.run(counted))).toBe('circuit-open')
      expect(calls).toBe(4)
    }),
  )
})

describe('windows', () => {
  it('CB-1: by count, the oldest call leaves when a new one comes', () => {
    const window = new CountWindow(4)
    const shape: number[][] = []
    for (const [failed, slow] of [
      [true, false],
      [true, true],
      [false, true],
      [false, false],
      [false, false],
      [false, false],
      [false, false],
    ] as const) {
      window.add(failed, slow)
      shape.push([window.calls, window.failed, window.slow])
    }
    expect(shape).toEqual([
      [1, 1, 0],
      [2, 2, 1],
      [3, 2, 2],
      [4, 2, 2],
      [4, 1, 2],
      [4, 0, 1],
      [4, 0, 0],
    ])
  })

  it('CB-1: by time, all leave after `everyMs`, also after a long rest', () => {
    const window = new TimeWindow(1_000, 5)
    for (let atMs = 5; atMs < 1_000; atMs += 100) window.add(true, false, atMs)
    expect(window.failed).toBe(10)
    window.add(false, false, 1_005)
    expect([window.calls, window.failed]).toEqual([10, 9])
    window.add(false, true, 1_905)
    expect([window.calls, window.failed, window.slow]).toEqual([2, 0, 1])
    window.add(true, false, 9_000_000)
    expect([window.calls, window.failed, window.slow]).toEqual([1, 1, 0])
  })
})
