import { describe, expect, it } from 'vitest'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { adaptiveLimit } from '../../../../src/core/resilience/concurrency/adaptive-limit.ts'
import { bulkhead } from '../../../../src/core/resilience/concurrency/bulkhead.ts'
import { loadShedding } from '../../../../src/core/resilience/concurrency/load-shedding.ts'
import { type Policy, policy } from '../../../../src/core/resilience/policy.ts'
import { timeout } from '../../../../src/core/resilience/timeout.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const codeOf = (work: Promise<unknown>): Promise<unknown> =>
  work.then(
    () => 'ok',
    (error: { code?: string }) => error.code,
  )

describe('bulkhead', () => {
  it(
    'BH-1: so many at a time, others in order, and no longer than they want to wait',
    withNode(async ({ node }) => {
      const { clock, timers } = node.runtime
      const bank = policy(node, 'bank', [bulkhead({ concurrency: 2, waitMs: 150 })])
      const startMs = clock.monotonicMs()
      const ends: string[] = []
      let inside = 0
      let insideMax = 0
      const call = async (name: string, signal?: AbortSignal): Promise<void> => {
        const work = async (): Promise<void> => {
          inside += 1
          insideMax = Math.max(insideMax, inside)
          await sleep(timers, 100)
          inside -= 1
          if (name === 'a') throw new Error('a failed call gives its slot back')
        }
        const end = await codeOf(bank.run(work, signal ? { signal } : {}))
        ends.push(`${name} ${end} ${Math.round(clock.monotonicMs() - startMs)}`)
      }
      const cancel = new AbortController()
      const calls = [call('a'), call('b'), call('c', cancel.signal), call('d'), call('e')]
      calls.push(call('f'))
      await sleep(timers, 10)
      cancel.abort()
      await Promise.all(calls)
      expect(insideMax).toBe(2)
      expect(ends.sort()).toEqual([
        'a undefined 100',
        'b ok 100',
        'c cancelled 10',
        'd ok 200',
        'e ok 200',
        'f limit-exceeded 150',
      ])
      expect(inside).toBe(0)
      await Promise.all([call('g'), call('h')])
      expect(ends.slice(-2).every((end) => end.includes('ok'))).toBe(true)
    }),
  )

  it(
    'BH-2: one service that hangs leaves the others as they are',
    withNode(async ({ node }) => {
      const rules = () => [timeout({ timeoutMs: 50 }), bulkhead({ concurrency: 3 })]
      const [sick, well] = [policy(node, 'sick', rules()), policy(node, 'well', rules())]
      const hanging = Array.from({ length: 5 }, () => codeOf(sick.run(() => new Promise(() => {}))))
      expect(await codeOf(well.run(async () => 1))).toBe('ok')
      const ends = await Promise.all(hanging)
      expect(ends.sort()).toEqual([
        'deadline-exceeded',
        'deadline-exceeded',
        'deadline-exceeded',
        'limit-exceeded',
        'limit-exceeded',
      ])
    }),
  )
})

describe('adaptive limit', () => {
  /** A service that does `workers` calls at a time, 10 ms each; the others stand in line there. */
  function service(node: HoldfastNode): {
    workers: number
    waiting: number
    call(): Promise<void>
  } {
    const { clock, timers } = node.runtime
    const freeAt: number[] = []
    const self = {
      workers: 10,
      waiting: 0,
      async call() {
        const nowMs = clock.monotonicMs()
        while (freeAt.length < self.workers) freeAt.push(0)
        freeAt.length = self.workers
        freeAt.sort((a, b) => a - b)
        const endMs = Math.max(nowMs, freeAt[0] ?? 0) + 10
        freeAt[0] = endMs
        self.waiting += 1
        await sleep(timers, endMs - nowMs)
        self.waiting -= 1
      },
    }
    return self
  }

  async function press(node: HoldfastNode, bank: Policy, work: () => Promise<void>, ms: number) {
    const { clock, timers } = node.runtime
    const endMs = clock.monotonicMs() + ms
    let done = 0
    while (clock.monotonicMs() < endMs) {
      for (let call = 0; call < 10; call += 1) {
        void codeOf(bank.run(work)).then((end) => {
          if (end === 'ok') done += 1
        })
      }
      await sleep(timers, 5)
    }
    return { done }
  }

  it(
    'BH-3, BH-4: under twice the load it keeps the line short and the service busy, also after a change',
    withNode(async ({ node }) => {
      const back = service(node)
      const bank = policy(node, 'back', [adaptiveLimit({ concurrencyMax: 500 })])
      await press(node, bank, back.call, 3_000)
      for (const workers of [10, 4, 10]) {
        back.workers = workers
        await press(node, bank, back.call, 5_000)
        const { done } = await press(node, bank, back.call, 1_000)
        const possible = (1_000 / 10) * workers
        const isBusy = done > possible * 0.8
        expect({ workers, isBusy, isLineShort: back.waiting <= workers * 4 }).toEqual({
          workers,
          isBusy: true,
          isLineShort: true,
        })
      }
    }),
  )
})

describe('load shedding', () => {
  it(
    'BH-5: refuses while the event loop is late, and a while later no more',
    withNode(async ({ node }) => {
      const { clock, timers } = node.runtime
      let blockedMs = 0
      // The event loop stands still for a while: virtual time cannot do that by itself.
      const late = {
        ...timers,
        schedule: (delayMs: number, callback: () => void) =>
          timers.schedule(delayMs + blockedMs, callback),
      }
      const rule = loadShedding({ delayMsMax: 100 })
      const runtime = { ...node.runtime, clock, timers: late }
      const executor = rule.executor({ runtime, observer: node.observer }, rule.options)
      const call = (): Promise<unknown> => codeOf(executor.execute(async () => 1))
      expect(await call()).toBe('ok')
      await sleep(timers, 30)
      blockedMs = 400
      expect(await call()).toBe('ok')
      await sleep(timers, 430)
      blockedMs = 0
      expect(await call()).toBe('limit-exceeded')
      for (let poll = 0; poll < 4; poll += 1) {
        await call()
        await sleep(timers, 30)
      }
      expect(await call()).toBe('ok')
    }),
  )

  it(
    'BH-4: does not begin what cannot end in time',
    withNode(async ({ node }) => {
      const { timers } = node.runtime
      const rules = (timeoutMs: number) => [
        timeout({ timeoutMs }),
        loadShedding({ delayMsMax: 100 }),
      ]
      const door = policy(node, 'door', rules(1_000))
      for (let call = 0; call < 50; call += 1) await door.run(() => sleep(timers, 200))
      let begun = false
      const shed = loadShedding({ delayMsMax: 100 })
      const executor = shed.executor(node, shed.options)
      for (let call = 0; call < 50; call += 1) await executor.execute(() => sleep(timers, 200))
      const hopeless = executor.execute(
        async () => {
          begun = true
        },
        { remainingMs: () => 50 },
      )
      await expect(hopeless).rejects.toMatchObject({ outcome: 'not-applied' })
      expect(begun).toBe(false)
    }),
  )
})

it.for([
  bulkhead({ concurrency: 8, waitMs: 60_000 }),
  adaptiveLimit({ concurrencyMax: 8, waitMs: 60_000 }),
])('at twice its capacity, a $rule under a timeout keeps completing calls', (rule) =>
  withNode(async ({ node }) => {
    const { timers } = node.runtime
    const bank = policy(node, 'bank', [timeout({ timeoutMs: 300 }), rule])
    const calls = []
    for (let call = 0; call < 480; call += 1) {
      calls.push(
        bank
          .run(() => sleep(timers, 100))
          .then(
            () => 'ok',
            ({ outcome }) => outcome,
          ),
      )
      await sleep(timers, 6.25)
    }
    const ends = (await Promise.all(calls)).slice(240)
    expect(ends.filter((end) => end === 'ok').length).toBeGreaterThan(100)
    expect(ends).not.toContain('unknown')
  })(),
)
