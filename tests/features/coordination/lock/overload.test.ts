import { describe, expect, it } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { lock } from '../../../../src/features/coordination/lock/lock.ts'
import { semaphore } from '../../../../src/features/coordination/semaphore/semaphore.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

describe.each([
  ['lock', 1, (node) => lock(node, 'hot')],
  ['semaphore', 4, (node) => semaphore(node, 'hot', { permits: 4 })],
])('an overloaded key of a %s', (_, permits, define) => {
  it('keeps working at its capacity, and warns once', () => {
    const events = []
    return withNode(
      async ({ node }) => {
        const { timers } = node.runtime
        const hot = define(node)
        let servedCount = 0
        const work = () => sleep(timers, 100).then(() => (servedCount += 1))
        const calls = []
        for (let call = 0; call < 200 * permits; call += 1) {
          calls.push(hot.run('key', work, { waitMs: 1_000 }).catch(({ outcome }) => outcome))
          await sleep(timers, 50 / permits)
        }
        expect(servedCount).toBeGreaterThan(90 * permits)
        expect(await Promise.all(calls)).toContain('not-applied')
        expect(events.filter((name) => name === 'overloadStarted')).toHaveLength(1)
      },
      { observe: [{ event: (name) => void events.push(name) }] },
    )()
  })

  it('does not warn of a holder that only takes long', () => {
    const events = []
    return withNode(
      async ({ node }) => {
        const hot = define(node)
        for (let permit = 0; permit < permits; permit += 1) await hot.acquire('key')
        await Promise.all(Array.from({ length: 20 }, () => hot.tryAcquire('key', { waitMs: 100 })))
        expect(events).not.toContain('overloadStarted')
      },
      { observe: [{ event: (name) => void events.push(name) }] },
    )()
  })

  it.each([undefined, 500])(
    'sends a flood with waitMs %s to the store as a few requests',
    (waitMs) =>
      withNode(async ({ another }) => {
        const base = sqlite('/leases.db')
        let requestCount = 0
        async function open(context) {
          const { leases, close } = await base.open(context)
          function acquire(request) {
            requestCount += 1
            return leases.acquire(request)
          }
          return { leases: { ...leases, acquire }, close }
        }
        const node = another({ leases: { ...base, open } })
        const hot = define(node)
        await node.start()
        const tries = Array.from({ length: 2_000 }, () => hot.tryAcquire('key', { waitMs }))
        const granted = (await Promise.all(tries)).filter((held) => held !== undefined)
        expect(granted).toHaveLength(permits)
        expect(requestCount).toBeLessThan(100)
        await Promise.all(granted.map((held) => held.release()))
        expect(await hot.tryAcquire('key')).toBeDefined()
      })(),
  )
})
