import { describe, expect, it, vi } from 'vitest'
import { UnavailableError } from '../../../src/core/errors/application-errors.ts'
import { InvalidArgumentError, refuse } from '../../../src/core/errors/errors.ts'
import { bulkhead } from '../../../src/core/resilience/concurrency/bulkhead.ts'
import type { ForeignPolicy } from '../../../src/core/resilience/foreign-policy.ts'
import { policy } from '../../../src/core/resilience/policy.ts'
import { retry } from '../../../src/core/resilience/retry.ts'
import { timeout } from '../../../src/core/resilience/timeout.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../src/testing/with-node.ts'

describe('policy', () => {
  it(
    'concurrent calls exceed no listener limit, of its own signal or of the caller',
    withNode(async ({ node }) => {
      const warn = vi.spyOn(process, 'emitWarning')
      const bank = policy(node, 'bank', [retry({ attemptsMax: 2, budgetShare: 1 })])
      async function work({ attempt, signal }): Promise<void> {
        await sleep(node.runtime.timers, 100, { signal })
        if (attempt === 1) throw new UnavailableError('away', { details: { retryAfterMs: 5_000 } })
      }
      for (const options of [{}, { signal: new AbortController().signal }]) {
        const calls: Promise<void>[] = []
        for (let index = 0; index < 20; index += 1) {
          calls.push(bank.run(work, options))
          await sleep(node.runtime.timers, 5)
          // The first ten use up the retry budget, and the others refill it.
          if (index === 9) await sleep(node.runtime.timers, options.signal ? 0 : 200)
        }
        await Promise.allSettled(calls)
      }
      expect(warn).not.toHaveBeenCalled()
      warn.mockRestore()
    }),
  )

  it(
    'a call that has ended is forgotten; one in flight hears of the stop through all rules',
    withNode(async ({ node }) => {
      const room = bulkhead({ concurrency: 2 })
      const ended = await policy(node, 'gate', [room]).run(async ({ signal }) => signal)
      const bank = policy(node, 'bank', [
        room,
        retry({ attemptsMax: 2 }),
        timeout({ timeoutMs: 9_000 }),
      ])
      const running = bank
        .run(({ signal }) => sleep(node.runtime.timers, 5_000, { signal }))
        .catch((error) => error.cause)
      await node.stop({ drainMs: 0 })
      expect(await running).toMatchObject({ code: 'closed' })
      expect(ended.aborted).toBe(false)
    }),
  )

  it(
    'a policy of another library stands among the rules, and passes signal and deadline on',
    withNode(async ({ node }) => {
      const twice: ForeignPolicy = {
        execute: (work, signal = AbortSignal.abort()) =>
          work({ signal }).catch(() => work({ signal })),
      }
      const bank = policy(node, 'bank', [timeout({ timeoutMs: 100 }), twice])
      const seen: unknown[] = []
      const late = bank.run(({ attempt, signal, remainingMs }) => {
        seen.push([attempt, signal.aborted, Math.round(remainingMs() ?? -1)])
        return sleep(node.runtime.timers, 5_000, { signal })
      })
      await expect(late).rejects.toMatchObject({ code: 'deadline-exceeded' })
      await sleep(node.runtime.timers, 1)
      expect(seen).toEqual([
        [1, false, 100],
        [2, true, 0],
      ])
    }),
  )

  it(
    'the first rule is the outermost: a timeout outside bounds all attempts, one inside each',
    withNode(async ({ node }) => {
      const { clock, timers } = node.runtime
      const bank = policy(node, 'bank', [
        timeout({ timeoutMs: 2_000 }),
        retry({ attemptsMax: 5, idempotent: true }),
        timeout({ timeoutMs: 500 }),
      ])
      const attempts: number[] = []
      const startMs = clock.monotonicMs()
      const slow = bank.run(async ({ attempt, signal }) => {
        attempts.push(attempt)
        await sleep(timers, 60_000, { signal })
      })
      await expect(slow).rejects.toMatchObject({ code: 'deadline-exceeded', outcome: 'unknown' })
      expect(clock.monotonicMs() - startMs).toBeLessThanOrEqual(2_000)
      expect(attempts.length).toBeGreaterThan(2)
    }),
  )

  it(
    'the fallback answers when it gives up, and hides neither a refusal nor a mistake',
    withNode(async ({ node }) => {
      const bank = policy(node, 'bank', [retry({ attemptsMax: 2 })])
      const fallback = (): string => 'later'
      let attempts = 0
      const failing = (error: Error) => async (): Promise<string> => {
        attempts += 1
        throw error
      }
      expect(await bank.run(failing(new UnavailableError('away')), { fallback })).toBe('later')
      expect(attempts).toBe(2)
      const declined = bank.run(failing(refuse('card declined')), { fallback })
      await expect(declined).rejects.toMatchObject({ code: 'refused', message: 'card declined' })
      const wrong = bank.run(failing(new InvalidArgumentError('no card')), { fallback })
      await expect(wrong).rejects.toMatchObject({ code: 'invalid-argument' })
      expect(attempts).toBe(4)
    }),
  )

  it(
    'after several attempts the error keeps its code, unless one of them may have happened',
    withNode(async ({ node }) => {
      const bank = policy(node, 'bank', [retry({ attemptsMax: 2, idempotent: true })])
      const errors: Error[] = [new UnavailableError('1'), new UnavailableError('2')]
      const next = async (): Promise<never> => {
        throw errors.shift() ?? new Error('too many attempts')
      }
      await expect(bank.run(next)).rejects.toMatchObject({
        code: 'unavailable',
        details: { attempts: 2, stoppedBy: 'attempts' },
      })
      errors.push(new Error('reset'), new UnavailableError('3'))
      await expect(bank.run(next)).rejects.toMatchObject({ code: 'outcome-unknown' })
    }),
  )

  it(
    'each failed attempt is an event that says what comes next',
    withNode(async ({ another }) => {
      const events: object[] = []
      const event = (name: string, fields?: object): void => void events.push({ name, ...fields })
      const node = another({ observe: [{ event }] })
      const bank = policy(node, 'bank', [retry({ attemptsMax: 2 })])
      const failing = bank.run(async () => Promise.reject(new UnavailableError('away')))
      await expect(failing).rejects.toThrow('away')
      const policyName = { policy: 'bank', error: 'UnavailableError: away' }
      expect(events).toMatchObject([
        { name: 'attemptFailed', ...policyName, attempt: 1, attemptsMax: 2 },
        { name: 'retriesStopped', ...policyName, attempts: 2, stoppedBy: 'attempts' },
      ])
      await node.stop()
    }),
  )

  it(
    'stopping waits for work in flight, then aborts it',
    withNode(async ({ another }) => {
      const node = another()
      const { timers } = node.runtime
      const bank = policy(node, 'bank', [retry({ attemptsMax: 3 })])
      const quick = bank.run(async ({ signal }) => sleep(timers, 100, { signal }))
      const slow = bank.run(async ({ signal }) => sleep(timers, 60_000, { signal }))
      const aborted = expect(slow).rejects.toBeDefined()
      await node.stop({ drainMs: 1_000 })
      await quick
      await aborted
      await expect(bank.run(async () => 1)).rejects.toMatchObject({ code: 'closed' })
    }),
  )

  it(
    'equal rules are the same policy; wrong ones say what was expected',
    withNode(async ({ node }) => {
      const rules = (timeoutMs: number) => [timeout({ timeoutMs }), retry({ attemptsMax: 2 })]
      const bank = policy(node, 'bank', rules(100))
      expect(policy(node, 'bank', rules(100))).toBe(bank)
      expect(() => policy(node, 'bank', rules(200))).toThrow('another rules.0.options.timeoutMs')
      for (const wrong of [null, [], [null], [{ rule: 'timeout' }], 'retry']) {
        expect(() => policy(node, 'wrong', wrong as never)).toThrow(InvalidArgumentError)
      }
      for (const wrong of [null, undefined, {}, { timeoutMs: Number.NaN }, { timeoutMs: -1 }]) {
        expect(() => timeout(wrong as never)).toThrow(InvalidArgumentError)
      }
      for (const wrong of [null, {}, { attemptsMax: 1e300 }, { attemptsMax: 2, budgetShare: 2 }]) {
        expect(() => retry(wrong as never)).toThrow(InvalidArgumentError)
      }
    }),
  )
})
