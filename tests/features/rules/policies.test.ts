import { describe, expect, it } from 'vitest'
import {
  adaptiveLimit,
  bulkhead,
  circuitBreaker,
  hedge,
  loadShedding,
  policy,
  retry,
  timeout,
} from '../../../src/api/resilience.ts'
import { UnavailableError } from '../../../src/core/errors/application-errors.ts'
import { withRules } from './fixture.ts'

const ok = async () => 'ok'
const down = () => Promise.reject(new UnavailableError('down'))
const outcome = (call) => call.catch(({ code }) => code)
const breaker = (more = {}) =>
  circuitBreaker({ failureShareMax: 0.5, openMs: 60_000, callsMin: 2, ...more })

/** A policy `p` on a node that has opted in. */
const withPolicy = (list, body) =>
  withRules(async ({ join, pass }) => {
    const { node, rules } = join()
    const guarded = policy(node, 'p', list)
    await body({
      rules,
      pass,
      run: (work, options?) => outcome(guarded.run(work, options)),
      set: (values, options?) => rules.set('policy/p', values, options),
      circuit: async () => (await rules.list())[0]?.processes[0]?.circuit,
    })
  })

describe('a policy under a rule', () => {
  it(
    'refuses calls while its circuit is forced open, also without a breaker',
    withPolicy([retry({ attemptsMax: 3 })], async ({ run, set, pass, circuit }) => {
      await expect(set({ circuit: 'ajar' })).rejects.toThrow('expected "open" or "closed"')
      await set({ circuit: 'open' }, { forMs: 5_000 })
      expect([await run(ok), await circuit()]).toEqual(['circuit-open', 'open'])
      expect(await run(ok, { fallback: ({ outcome }) => outcome })).toBe('not-applied')
      await pass(5_001)
      expect([await run(ok), await circuit()]).toEqual(['ok', undefined])
    }),
  )

  it(
    'makes every call while its circuit is forced closed, and judges anew afterwards',
    withPolicy([breaker()], async ({ run, set, rules, circuit }) => {
      await Promise.all([run(down), run(down)])
      expect(await circuit()).toBe('open')
      await set({ circuit: 'closed' })
      for (let calls = 0; calls < 5; calls += 1) expect(await run(down)).toBe('unavailable')
      await rules.unset('policy/p')
      expect([await run(down), await circuit()]).toEqual(['unavailable', 'closed'])
      expect([await run(down), await circuit()]).toEqual(['unavailable', 'open'])
    }),
  )

  it(
    'keeps the window and an open circuit when a number changes',
    withPolicy([breaker({ callsMin: 10 })], async ({ run, set, pass, circuit }) => {
      await Promise.all([run(down), run(down)])
      await set({ callsMin: 3 })
      await run(down)
      await set({ failureShareMax: 0.9, count: 50, openMs: 20_000 })
      await pass(19_000)
      expect(await run(ok)).toBe('circuit-open')
      await pass(8_000)
      expect([await run(ok), await run(ok), await circuit()]).toEqual(['ok', 'ok', 'half-open'])
      // No further probe would be admitted.
      await set({ probes: 1 })
      expect([await circuit(), await run(ok)]).toEqual(['closed', 'ok'])
    }),
  )

  it(
    'counts a lowered openMs from when the circuit opened, with its share of jitter',
    withPolicy([breaker({ openMs: 86_400_000 })], async ({ run, set, pass }) => {
      await Promise.all([run(down), run(down)])
      await set({ openMs: 10_000 })
      await pass(9_000)
      expect(await run(ok)).toBe('circuit-open')
      await pass(2_001)
      expect(await run(ok)).toBe('ok')
    }),
  )

  it(
    'refuses an option of a breaker that would have no effect',
    withPolicy([breaker()], async ({ set }) => {
      await expect(set({ callsMin: 500 })).rejects.toThrow('the window holds 100 calls')
      await expect(set({ slowShareMax: 0.1 })).rejects.toThrow('expected slowMs')
      await set({ callsMin: 500, everyMs: 10_000 })
      await expect(set({ count: 1_000 })).rejects.toThrow('no effect beside everyMs')
    }),
  )

  it(
    'does not call a call slow that began before slowMs was set',
    withPolicy([breaker({ callsMin: 1 })], async ({ run, set, pass, circuit }) => {
      await pass(10_000)
      const running = run(() => pass(500))
      await set({ slowMs: 1_000, slowShareMax: 0.4 })
      await running
      expect(await circuit()).toBe('closed')
      await run(() => pass(1_500))
      expect(await circuit()).toBe('open')
    }),
  )

  it.for([
    [bulkhead({ concurrency: 2, waitMs: 60_000 }), 'concurrency'],
    [adaptiveLimit({ concurrencyMax: 2, waitMs: 60_000 }), 'concurrencyMax'],
  ] as const)(
    'counts calls in flight against a new limit, and tells waiters: %#',
    ([rule, limit]) =>
      withPolicy([rule], async ({ run, set, pass }) => {
        let started = 0
        const work = (durationMs) => () => {
          started += 1
          return pass(durationMs).then(ok)
        }
        const calls = [5_000, 30_000, 30_000, 30_000].map((durationMs) => run(work(durationMs)))
        await set({ [limit]: 1 })
        await pass(10_000)
        expect(started).toBe(2)
        await set({ [limit]: 2, ...(limit === 'concurrencyMax' && { concurrencyMin: 2 }) })
        await pass(1)
        expect(started).toBe(3)
        await set({ waitMs: 9_000 })
        expect(await Promise.all(calls)).toEqual(['ok', 'ok', 'ok', 'limit-exceeded'])
      })(),
  )

  it(
    'names an option by its rule where it is ambiguous',
    withPolicy(
      [
        timeout({ timeoutMs: 60_000 }),
        retry({ attemptsMax: 3 }),
        hedge({ delayMs: 50_000 }),
        timeout({ timeoutMs: 9_000 }),
        loadShedding({ delayMsMax: 100 }),
      ],
      async ({ run, set, pass, rules }) => {
        await expect(set({ timeoutMs: 5 })).rejects.toThrow('timeout1.timeoutMs or timeout2.')
        await expect(set({ budgetShare: 1 })).rejects.toThrow('retry.budgetShare or hedge.')
        await expect(set({ idempotent: 1 })).rejects.toThrow('no option "idempotent"')
        let attempts = 0
        const counted = (work) => () => {
          attempts += 1
          return work()
        }
        await set({ attemptsMax: 2, delayMsMax: 500 })
        await set({ 'retry.attemptsMax': 1, 'timeout2.timeoutMs': 500, delayMs: 100 })
        await run(counted(down))
        expect(attempts).toBe(1)
        expect(await run(counted(() => pass(1_000)))).toBe('deadline-exceeded')
        expect(attempts).toBe(3)
        await rules.unset('policy/p', { names: ['retry.attemptsMax'] })
        await run(counted(down))
        expect(attempts).toBe(6)
      },
    ),
  )

  it(
    'checks a value beside the earlier overrides',
    withPolicy([adaptiveLimit()], async ({ set }) => {
      await set({ concurrencyMin: 50 })
      await expect(set({ concurrencyMax: 10 })).rejects.toThrow('concurrencyMin is 50')
    }),
  )
})
