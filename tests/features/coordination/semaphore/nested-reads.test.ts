import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import { readWriteLock } from '../../../../src/features/coordination/semaphore/read-write-lock.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { recordedEvents } from '../../../scenarios/recorded-events.sim.ts'

describe('nested locks', () => {
  it(
    'a nested reader passes a waiting writer and keeps it out; another reader waits',
    withNode(async ({ node }) => {
      const { read, write } = readWriteLock(node, 'prices', { ttlMs: 10_000 })
      const pass = (ms) => sleep(node.runtime.timers, ms)
      const order = []
      const writer = pass(100).then(() => write.run('eu', () => order.push('writer')))
      const stranger = pass(300).then(() => read.run('eu', () => order.push('stranger')))
      const inner = await read.run('eu', async () => {
        await pass(500)
        await read.run('eu', () => order.push('nested'))
        return read.acquire('eu')
      })
      await pass(500)
      expect([order, inner.isHeld()]).toEqual([['nested'], true])
      expect([await inner.release(), inner.signal.aborted]).toEqual([true, true])
      await Promise.all([writer, stranger])
      expect(order).toEqual(['nested', 'writer', 'stranger'])
    }),
  )

  const events = recordedEvents()
  it(
    'a task that waits for itself is reported once, with the key',
    withNode(
      async ({ node }) => {
        const { read, write } = readWriteLock(node, 'prices', { ttlMs: 60_000 })
        const reader = await read.acquire('eu')
        const writer = write.acquire('eu')
        await sleep(node.runtime.timers, 50_000)
        expect(events.of('lockWaitLong')).toMatchObject([
          { name: 'prices', key: 'eu', holder: expect.stringContaining('/') },
        ])
        await reader.release()
        await (await writer).release()
      },
      { observe: events.observe },
    ),
  )
})
