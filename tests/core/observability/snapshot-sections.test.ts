import { expect, it } from 'vitest'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../src/testing/with-node.ts'

it(
  'a section whose engine hangs hides no other, is asked once, and fails until it answers',
  withNode(async ({ node: { observer, publications, runtime } }) => {
    const results: ((value: number) => void)[] = []
    let isHanging = false
    observer.snapshot('locks', () => 'held')
    observer.snapshot('queues/orders', () =>
      isHanging ? new Promise((resolve) => results.push(resolve)) : 1,
    )
    const read = async () => {
      const sinceMs = runtime.clock.monotonicMs()
      const sections = await publications.read()
      expect(runtime.clock.monotonicMs() - sinceMs).toBeLessThan(400)
      expect(sections.locks).toBe('held')
      return sections['queues/orders']
    }
    expect(await read()).toBe(1)
    isHanging = true
    expect([await read(), await read()]).toEqual([1, 1])
    await sleep(runtime.timers, 10_000)
    expect(await read()).toEqual({ error: 'no answer within 10000 ms' })
    expect(results).toHaveLength(1)
    results[0]?.(2)
    await sleep(runtime.timers, 1)
    expect(await read()).toBe(2)
    results[1]?.(3)
    await sleep(runtime.timers, 3_600_000)
    expect(await read(), 'an old answer is not passed off as new').toBeUndefined()
  }),
)

it(
  'of many queues four are asked at a time, and a long turn is no failure',
  withNode(async ({ node: { observer, publications, runtime } }) => {
    let [running, runningMax] = [0, 0]
    const names = Array.from({ length: 100 }, (_, index) => `queues/${index}`)
    for (const name of names) {
      observer.snapshot(name, async () => {
        runningMax = Math.max(runningMax, ++running)
        await sleep(runtime.timers, 600)
        running -= 1
        return 'well'
      })
    }
    for (let second = 0; second < 40; second++) {
      const sections = await publications.read()
      if (second > 15) expect(names.filter((name) => sections[name] !== 'well')).toEqual([])
      await sleep(runtime.timers, 1_000)
    }
    expect(runningMax).toBe(4)
  }),
)
