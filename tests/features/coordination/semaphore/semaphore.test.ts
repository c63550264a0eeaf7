import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import { readWriteLock } from '../../../../src/features/coordination/semaphore/read-write-lock.ts'
import { semaphore } from '../../../../src/features/coordination/semaphore/semaphore.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const ttlMs = 3_000

describe('semaphore', () => {
  it(
    'LX-2: never more than its permits in all processes together, and all get their turn',
    withNode(async ({ node, another }) => {
      const other = another()
      let inside = 0
      let insideMax = 0
      let turns = 0
      const work = async (): Promise<void> => {
        inside += 1
        insideMax = Math.max(insideMax, inside)
        await sleep(node.runtime.timers, 30)
        inside -= 1
        turns += 1
      }
      const options = { ttlMs, permits: 3 }
      const uses = Array.from({ length: 24 }, (_, index) =>
        semaphore(index % 2 === 0 ? node : other, 'bank', options).run('acme', work),
      )
      await Promise.all(uses)
      expect([insideMax, turns]).toEqual([3, 24])
      await other.stop()
    }),
  )

  it(
    'LX-2: the permit of a holder that gives no sign of life comes free',
    withNode(async ({ node, another }) => {
      const bank = semaphore(node, 'bank', { ttlMs, permits: 2 })
      const first = await bank.acquire('acme')
      const lazy = semaphore(another(), 'bank', { ttlMs, permits: 2, holdMaxMs: 1_000 })
      const second = await lazy.acquire('acme')
      expect(await bank.tryAcquire('acme')).toBeUndefined()
      const third = await bank.tryAcquire('acme', { waitMs: ttlMs + 1_500 })
      expect(third?.isHeld()).toBe(true)
      expect([first.isHeld(), second.isHeld()]).toEqual([true, false])
    }),
  )
})

describe('read-write lock', () => {
  it(
    'LX-1: readers are together, a writer is alone, and a waiting writer is not overtaken',
    withNode(async ({ node, another }) => {
      const prices = readWriteLock(node, 'prices', { ttlMs })
      const others = readWriteLock(another(), 'prices', { ttlMs })
      const readers = [await prices.read.acquire('eu'), await others.read.acquire('eu')]
      expect(await prices.write.tryAcquire('eu')).toBeUndefined()
      const writing = others.write.acquire('eu')
      await sleep(node.runtime.timers, 50)
      expect(await prices.read.tryAcquire('eu')).toBeUndefined()
      const reading = prices.read.acquire('eu')
      for (const reader of readers) expect(await reader.release()).toBe(true)
      const writer = await writing
      expect(writer.token).toBeGreaterThan(0n)
      expect(await prices.read.tryAcquire('eu')).toBeUndefined()
      expect(await writer.release()).toBe(true)
      expect((await reading).isHeld()).toBe(true)
    }),
  )
})
