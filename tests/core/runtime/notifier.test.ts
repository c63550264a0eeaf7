import { expect, it } from 'vitest'
import { inVirtualTime } from '../../../src/api/testing.ts'
import { notifier, subscribers, topicSubscribers } from '../../../src/core/runtime/notifier.ts'

it('wakes who waits, at once', () =>
  inVirtualTime(async (_, { clock, timers }) => {
    const changes = notifier(timers)
    timers.schedule(30, changes.notify)
    const startedMs = clock.monotonicMs()
    await changes.wait({ timeoutMs: 1_000 })
    expect(clock.monotonicMs() - startedMs).toBeCloseTo(30, 0)
  }))

it('keeps what came while nobody waited, once, unless it is cleared', () =>
  inVirtualTime(async (_, { clock, timers }) => {
    const changes = notifier(timers)
    const waitedMs = async (): Promise<number> => {
      const startedMs = clock.monotonicMs()
      await changes.wait({ timeoutMs: 50 })
      return Math.round(clock.monotonicMs() - startedMs)
    }
    changes.notify()
    changes.notify()
    expect(await waitedMs()).toBe(0)
    expect(await waitedMs()).toBe(50)
    changes.notify()
    changes.clear()
    expect(await waitedMs()).toBe(50)
  }))

it('ends on abort and leaves no timer behind', () =>
  inVirtualTime(async (_, { timers }) => {
    let running = 0
    const counted = {
      ...timers,
      schedule: (...[delayMs, callback, options]: Parameters<typeof timers.schedule>) => {
        running += 1
        const timer = timers.schedule(delayMs, callback, options)
        return {
          cancel() {
            running -= 1
            timer.cancel()
          },
        }
      },
    }
    const changes = notifier(counted)
    const stop = new AbortController()
    timers.schedule(5, () => stop.abort())
    await changes.wait({ timeoutMs: 1_000, signal: stop.signal })
    await changes.wait({ timeoutMs: 1_000, signal: stop.signal })
    expect(running).toBe(0)
  }))

it('one callback given twice is two subscriptions', () => {
  const changes = subscribers<number>()
  const heard: number[] = []
  const callback = (value: number): void => void heard.push(value)
  const leave = changes.add(callback)
  changes.add(callback)
  changes.notify(1)
  leave()
  leave()
  changes.notify(2)
  expect(heard).toEqual([1, 1, 2])
})

it('a topic is there as long as somebody subscribes, and changes are told', () => {
  let changed = 0
  const hints = topicSubscribers(() => changed++)
  const heard: string[] = []
  const first = hints.add('a', () => heard.push('first'))
  const second = hints.add('a', () => heard.push('second'))
  hints.add('b', () => heard.push('b'))
  expect([changed, hints.topics]).toEqual([2, ['a', 'b']])
  hints.notify('a')
  hints.notify('nobody')
  first()
  expect(changed).toBe(2)
  second()
  second()
  expect([changed, hints.topics]).toEqual([3, ['b']])
  hints.notifyAll()
  expect(heard).toEqual(['first', 'second', 'b'])
})
