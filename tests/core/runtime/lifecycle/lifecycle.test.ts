import { describe, expect, it } from 'vitest'
import { createLifecycle } from '../../../../src/core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../../../src/core/runtime/lifecycle/open-once.ts'

describe('lifecycle', () => {
  it('stops once: new work ends, then the drain, then work in flight, then resources', async () => {
    const seen = []
    const lifecycle = createLifecycle('queue "orders"', {
      drain: async (drainMs) =>
        seen.push([drainMs, lifecycle.stopping.aborted, lifecycle.signal.aborted]),
      close: (reason) => seen.push([reason.message, lifecycle.signal.aborted]),
    })
    lifecycle.stopping.addEventListener('abort', () => void lifecycle.running.stop())
    await Promise.all([
      lifecycle.running.stop({ drainMs: 5 }),
      lifecycle.running[Symbol.asyncDispose](),
    ])
    expect(seen).toEqual([
      [5, true, false],
      ['queue "orders" was stopped', true],
    ])
  })

  it('closes after a failed drain, and a bad argument stops nothing', async () => {
    let isClosed = false
    const lifecycle = createLifecycle('x', {
      drain: () => Promise.reject(new Error('drain')),
      close: () => {
        isClosed = true
      },
    })
    await expect(lifecycle.running.stop({ drainMs: -1 })).rejects.toMatchObject({
      outcome: 'invalid',
    })
    expect(lifecycle.stopping.aborted).toBe(false)
    await expect(lifecycle.running.stop()).rejects.toThrow('drain')
    expect(isClosed).toBe(true)
  })

  it('has a signal for any number of listeners', async () => {
    const warnings = []
    const heard = (warning) => warnings.push(warning)
    process.on('warning', heard)
    const { signal } = createLifecycle('x')
    for (let n = 0; n < 50; n++) signal.addEventListener('abort', () => {})
    await new Promise((resolve) => process.nextTick(resolve))
    process.off('warning', heard)
    expect(warnings).toEqual([])
  })
})

describe('openOnce', () => {
  it('shares an attempt, and forgets one that failed', async () => {
    let calls = 0
    const opened = openOnce(async () => (++calls === 1 ? Promise.reject(new Error('no')) : calls))
    expect(await opened.settled()).toBeUndefined()
    const first = await Promise.allSettled([opened(), opened()])
    expect(first.map(({ status }) => status)).toEqual(['rejected', 'rejected'])
    expect(await Promise.all([opened(), opened()])).toEqual([2, 2])
    expect(opened.current).toBe(2)
  })

  it('does not forget a newer attempt for a stale one', async () => {
    let calls = 0
    const opened = openOnce(async () => ++calls)
    const stale = opened()
    opened.forget(stale)
    await opened()
    opened.forget(stale)
    expect([await opened(), opened.current]).toEqual([2, 2])
  })
})
