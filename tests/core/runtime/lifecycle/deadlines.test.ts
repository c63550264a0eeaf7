import { describe, expect, it } from 'vitest'
import type { Timers } from '../../../../src/core/runtime/clock.ts'
import {
  createDeadline,
  createDeadlines,
} from '../../../../src/core/runtime/lifecycle/deadlines.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { inVirtualTime } from '../../../../src/testing/world.ts'

describe.each([false, true])('deadlines with areFixed: %s', (areFixed) => {
  it.each([[[10, 20, 30, 40]], [[40, 10, 30, 20]], [[10, 50, 20, 60, 70]]])(
    'reaches each of %j on time',
    (delays) =>
      inVirtualTime(async (_, { clock, timers }) => {
        const pending = createDeadlines(clock, timers, { areFixed })
        const beganMs = clock.monotonicMs()
        const reached: number[] = []
        for (const delayMs of delays) {
          const deadline = createDeadline(beganMs + delayMs, (nowMs) => {
            pending.remove(deadline)
            reached.push(Math.round(nowMs - beganMs))
          })
          pending.add(deadline)
        }
        await sleep(timers, 100)
        expect(reached).toEqual(delays.toSorted())
      }),
  )
})

it('keepsAlive holds a foreground timer only while a deadline is pending', () =>
  inVirtualTime(async (_, { clock, timers }) => {
    const foreground = new Set<object>()
    const schedule: Timers['schedule'] = (delayMs, callback, options) => {
      const timer = timers.schedule(delayMs, callback, options)
      if (!options?.background) foreground.add(timer)
      return { cancel: () => void (foreground.delete(timer) && timer.cancel()) }
    }
    const pending = createDeadlines(clock, { ...timers, schedule }, { keepsAlive: true })
    const deadline = createDeadline(clock.monotonicMs() + 9_000, () => {})
    for (const _round of [1, 2]) {
      pending.add(deadline)
      await sleep(timers, 10)
      expect(foreground.size).toBe(1)
      pending.remove(deadline)
      await sleep(timers, 10)
      expect(foreground.size).toBe(0)
    }
  }))
