import { expect, it } from 'vitest'
import { lock, readWriteLock } from '../../../../src/api/coordination.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import { backgroundLock } from '../../../../src/features/coordination/lock/lock.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const busy = { code: 'busy', outcome: 'not-applied' }

async function secondsOf({ runtime: { clock } }, work: Promise<unknown>) {
  const startMs = clock.monotonicMs()
  await work
  return Math.round((clock.monotonicMs() - startMs) / 1_000)
}

it(
  'run throws busy after waitMs, without calling its function',
  withNode(async ({ node }) => {
    const { read, write } = readWriteLock(node, 'prices')
    await write.acquire('eu')
    for (const side of [read, write]) {
      for (const seconds of [0, 2]) {
        const run = side.run('eu', () => expect.unreachable(), { waitMs: seconds * 1_000 })
        expect(await secondsOf(node, expect(run).rejects.toMatchObject(busy))).toBe(seconds)
      }
      expect(await side.run('us', () => 'done', { waitMs: 0 })).toBe('done')
      await expect(side.run('us', () => {}, { waitMs: -1 })).rejects.toMatchObject({
        outcome: 'invalid',
      })
    }
  }),
)

it(
  'acquireAll has one waitMs for all keys, and gives back those that it had',
  withNode(async ({ node }) => {
    const seats = lock(node, 'seat')
    const [first] = [await seats.acquire('a'), await seats.acquire('b')]
    void sleep(node.runtime.timers, 2_000).then(first.release)
    const all = seats.acquireAll(['a', 'b'], { waitMs: 3_000 })
    expect(await secondsOf(node, expect(all).rejects.toMatchObject(busy))).toBe(3)
    expect(await seats.tryAcquire('a')).toBeDefined()
  }),
)

for (const [method, key] of [
  ['acquire', 'a'],
  ['tryAcquire', 'a'],
  ['acquireAll', ['a', 'b']],
]) {
  it(
    `a stop waits for the release after ${method}, and refuses the next waiter`,
    withNode(async ({ node }) => {
      const seats = lock(node, 'seat')
      const held = await seats[method](key)
      const next = seats.run('a', () => 'entered').catch(({ code }) => code)
      const released = sleep(node.runtime.timers, 4_000).then(held.release)
      expect(await secondsOf(node, node.stop())).toBe(4)
      expect([await released, await next]).toEqual([true, 'closed'])
    }),
  )
}

it(
  'a stop does not wait for a lost key',
  withNode(async ({ node }) => {
    await lock(node, 'seat', { holdMaxMs: 2_000 }).acquire('a')
    expect(await secondsOf(node, node.stop())).toBe(2)
  }),
)

it(
  'a stop waits neither for a background lock nor for a caller that has only some keys',
  withNode(async ({ node }) => {
    await backgroundLock(node, 'archiver', 30_000).acquire('a')
    const leases = await node.port('leases')
    await leases.acquire({ name: 'lock/seat/b', ttlMs: 60_000, attemptId: 'another-process' })
    const all = lock(node, 'seat')
      .acquireAll(['a', 'b'])
      .catch(({ code }) => code)
    await sleep(node.runtime.timers, 1_000)
    expect(await secondsOf(node, node.stop())).toBe(0)
    expect(await all).toBe('closed')
  }),
)
