import { expect, it } from 'vitest'
import { inVirtualTime } from '../../../../src/api/testing.ts'
import { trackOutage } from '../../../../src/core/runtime/lifecycle/outage.ts'
import {
  repeatUntilStopped,
  retryUntilDone,
} from '../../../../src/core/runtime/lifecycle/retry-loop.ts'
import { notifier } from '../../../../src/core/runtime/notifier.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { eventRecorder } from '../../../../src/testing/event-recorder.ts'

function fixture(runtime) {
  const { events, observer } = eventRecorder()
  const stop = new AbortController()
  const options = {
    outage: trackOutage({ runtime, observer }, { task: 'the relay', signal: stop.signal }),
    signal: stop.signal,
    backoff: { baseMs: 100, capMs: 1_000, jitter: 'equal' },
    stream: 'test',
  }
  return { events, stop, options, names: () => events.map(({ name }) => name) }
}

it('reports the first failure, a reminder every 30 s, and the recovery', () =>
  inVirtualTime(async (_, runtime) => {
    const { events, options, names } = fixture(runtime)
    const endMs = runtime.clock.monotonicMs() + 70_000
    const result = await retryUntilDone(runtime, options, async () => {
      if (runtime.clock.monotonicMs() < endMs) throw new Error('down')
      return 'done'
    })
    expect(result).toBe('done')
    expect(names()).toEqual([...Array(3).fill('backgroundFailed'), 'backgroundRecovered'])
    expect(events[0]).toMatchObject({ task: 'the relay', error: 'Error: down', failures: 1 })
    expect(events[3].afterMs).toBeGreaterThanOrEqual(70_000)
  }))

it('reports a call that gets no answer, but not a series of short ones', () =>
  inVirtualTime(async (_, runtime) => {
    const { options, names } = fixture(runtime)
    for (let n = 0; n < 20; n++) await options.outage.track(sleep(runtime.timers, 4_000))
    expect(names()).toEqual([])
    const call = retryUntilDone(runtime, options, () => sleep(runtime.timers, 20_000))
    await sleep(runtime.timers, 5_100)
    expect(names()).toEqual(['backgroundFailed'])
    await call
    expect(names()).toEqual(['backgroundFailed', 'backgroundRecovered'])
  }))

it('throws a final error at once, and the last failure as the cause of an abort', () =>
  inVirtualTime(async (_, runtime) => {
    const { options, stop } = fixture(runtime)
    const cause = new Error('down')
    const fail = () => Promise.reject(cause)
    await expect(retryUntilDone(runtime, { ...options, isFinal: () => true }, fail)).rejects.toBe(
      cause,
    )
    runtime.timers.schedule(3_000, () => stop.abort())
    await expect(retryUntilDone(runtime, options, fail)).rejects.toMatchObject({
      code: 'cancelled',
      cause,
    })
  }))

it('repeats after the pause that a step asks for, or when woken', () =>
  inVirtualTime(async (_, runtime) => {
    const { options, stop } = fixture(runtime)
    const wake = notifier(runtime.timers)
    const startMs = runtime.clock.monotonicMs()
    const pauses = [0, 1_000, Number.POSITIVE_INFINITY, 60_000]
    const seconds = []
    runtime.timers.schedule(7_000, wake.notify)
    runtime.timers.schedule(9_000, () => stop.abort())
    await repeatUntilStopped(runtime, { ...options, wake }, async () => {
      seconds.push(Math.round((runtime.clock.monotonicMs() - startMs) / 1_000))
      return pauses.shift()
    })
    expect(seconds).toEqual([0, 0, 1, 7])
  }))
