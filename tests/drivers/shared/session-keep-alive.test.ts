import { expect, it } from 'vitest'
import { inVirtualTime } from '../../../src/api/testing.ts'
import { UnavailableError } from '../../../src/core/errors/errors.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import {
  keepSessionAlive,
  type LiveSession,
} from '../../../src/drivers/shared/session-keep-alive.ts'

const ttlMs = 3_000

/** A session whose registry answers as `respond` says; `requests` has the times of its renewals. */
function begun(runtime: Runtime, respond: () => boolean) {
  const requests: number[] = []
  const events: string[] = []
  const startedMs = runtime.clock.monotonicMs()
  const session: LiveSession = keepSessionAlive(runtime, {
    id: 's',
    incarnation: 1n,
    ttlMs,
    sentMs: startedMs,
    task: 'renew',
    async keepAlive() {
      requests.push(Math.round(runtime.clock.monotonicMs() - startedMs))
      return respond()
    },
    async close() {
      events.push('closed')
    },
    lost: (why) => events.push(why),
    onEnd: () => events.push('over'),
  })
  return { session, requests, events, startedMs }
}

it('renews at every third of its time to live, and no more once it is closed', () =>
  inVirtualTime(async (_, runtime) => {
    const { session, requests, events } = begun(runtime, () => true)
    await sleep(runtime.timers, 3_500)
    expect(requests).toEqual([1_000, 2_000, 3_000])
    expect(session.lost.aborted).toBe(false)
    await session.close()
    await sleep(runtime.timers, 10_000)
    expect(requests).toHaveLength(3)
    expect(events).toEqual(['over', 'closed'])
  }))

it('out of reach it tries more often, and gives itself up before the registry may', () =>
  inVirtualTime(async (_, runtime) => {
    const { session, requests, events, startedMs } = begun(runtime, () => {
      throw new UnavailableError('nobody there')
    })
    const endedMs = new Promise<number>((resolve) => {
      session.lost.addEventListener('abort', () => resolve(runtime.clock.monotonicMs()))
    })
    expect((await endedMs) - startedMs).toBeLessThan(ttlMs)
    expect(requests.length).toBeGreaterThan(5)
    expect(events).toEqual(['over', 'it was not renewed in time'])
  }))

it('a session that the registry has ended is over at once', () =>
  inVirtualTime(async (_, runtime) => {
    const { session, events } = begun(runtime, () => false)
    await sleep(runtime.timers, 1_100)
    expect(session.lost.reason).toMatchObject({ code: 'lease-lost' })
    expect(events).toEqual(['over', 'the registry ended it'])
  }))
