import { describe, expect, it } from 'vitest'
import { inVirtualTime } from '../../../src/api/testing.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { openSqliteStores, type SqliteStores } from '../../../src/drivers/sqlite/stores.ts'
import type { World } from '../../../src/testing/simulator/world.ts'

const hourMs = 3_600_000
const recordA = { space: 's', key: 'a', value: '1', expected: 'absent', dueInMs: 10_000 } as const

/** Another process, which has not seen what the first has seen. */
const opened = (runtime: Runtime): Promise<SqliteStores> =>
  openSqliteStores({ runtime, path: '/due.db', namespace: 'due', durability: 'full' })

/** A queue and a space with one thing in each that falls due in ten seconds. */
function dueInTenSeconds(
  body: (world: World, runtime: Runtime, stores: SqliteStores) => Promise<void>,
): Promise<void> {
  return inVirtualTime(async (world, runtime) => {
    const stores = await opened(runtime)
    await stores.queues.publish('q', { id: 'a', body: '', delayMs: 10_000 })
    await stores.records.put(recordA)
    await body(world, runtime, stores)
    await stores.close()
  })
}

/** Takes for no time at all, so that it can be asked again. */
async function recordsDue({ records }: SqliteStores): Promise<number> {
  return (await records.take('s', { limit: 10, holdMs: 1 })).records.length
}
async function messagesDelayed({ queues }: SqliteStores): Promise<number | undefined> {
  return (await queues.stats('q')).delayed
}

describe('due times while the wall clock is set', () => {
  it('QD-1: a step back delays nothing: time goes on as the monotonic clock counts it', () =>
    dueInTenSeconds(async (world, runtime, stores) => {
      world.faults.stepWallClock('machine', -hourMs)
      await sleep(runtime.timers, 9_000)
      expect([await messagesDelayed(stores), await recordsDue(stores)]).toEqual([1, 0])
      await sleep(runtime.timers, 1_100)
      const other = await opened(runtime)
      for (const each of [stores, other]) {
        expect([await messagesDelayed(each), await recordsDue(each)]).toEqual([0, 1])
        await sleep(runtime.timers, 5)
      }
      await other.close()
    }))

  it('QD-1: a step forward is believed, and later delays run as usual', () =>
    dueInTenSeconds(async (world, runtime, stores) => {
      world.faults.stepWallClock('machine', hourMs)
      expect([await messagesDelayed(stores), await recordsDue(stores)]).toEqual([0, 1])
      world.faults.stepWallClock('machine', -hourMs)
      await stores.queues.publish('q', { id: 'b', body: '', delayMs: 5_000 })
      await sleep(runtime.timers, 4_900)
      expect(await messagesDelayed(stores)).toBe(1)
      await sleep(runtime.timers, 200)
      expect(await messagesDelayed(stores)).toBe(0)
    }))

  it('QD-1: a clock that was ahead before a reboot does not stop time after it', () =>
    inVirtualTime(async (world, runtime) => {
      const host = world.machine('host')
      const seen: string[] = []
      host.process('life', async (own) => {
        const stores = await opened(own)
        if ((await stores.records.get('s', 'a')) === undefined) {
          world.faults.stepWallClock('host', hourMs)
          await stores.records.put(recordA)
          world.faults.stepWallClock('host', -hourMs)
          await new Promise<never>(() => {})
        }
        const sinceMs = own.clock.monotonicMs()
        while ((await recordsDue(stores)) === 0) await sleep(own.timers, 100)
        seen.push(`due after ${Math.round((own.clock.monotonicMs() - sinceMs) / 1_000)} s`)
      })
      await sleep(runtime.timers, 2_000)
      host.crash()
      host.restart()
      await sleep(runtime.timers, 60_000)
      expect(seen).toEqual(['due after 10 s'])
    }))

  it('QD-1, QD-3: a delayed message reaches its consumer when it falls due, not at the next look', () =>
    inVirtualTime(async (_world, runtime) => {
      const { queues, close } = await opened(runtime)
      const sinceMs = runtime.clock.monotonicMs()
      const lateness = new Promise<number>((resolve) => {
        const messageSource = queues.receive(
          'q',
          { inFlightMax: 1, ttlMs: 60_000 },
          {
            delivered({ receipt }) {
              void messageSource.settle(receipt, { outcome: 'done' })
              resolve(runtime.clock.monotonicMs() - sinceMs - 5_000)
            },
            lost() {},
          },
        )
      })
      await queues.publish('q', { id: 'a', body: '', delayMs: 5_000 })
      const lateMs = await lateness
      expect(lateMs).toBeGreaterThanOrEqual(0)
      expect(lateMs).toBeLessThan(100)
      await close()
    }))
})
