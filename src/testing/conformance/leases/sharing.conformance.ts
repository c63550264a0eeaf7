/** Lease cases for shared leases: semaphores and read-write locks. */
import { LeaseLostError, outcomeOf } from '../../../core/errors/errors.ts'
import { check, checkEqual, checkRejects } from '../assertions.ts'
import { eventually } from '../network-fixture.ts'
import {
  acquire,
  checkTokenOrder,
  expectBusy,
  type LeaseCase,
  requestFor,
  shortMs,
  waitFor,
  withoutPermits,
  withoutReaders,
  withSessions,
} from './lease-fixture.ts'

export const sharingCases: readonly LeaseCase[] = [
  {
    name: 'a semaphore of 3 gives 3 and never 4, while 12 tasks of 3 processes want it',
    shows: ['LK-1'],
    skip: withoutPermits,
    async run(fixture) {
      const { store, another, passMs, unique } = fixture
      const name = unique('lease')
      const stores = [store, await another(), await another()]
      let holders = 0
      let peak = 0
      const task = async (client: typeof store) => {
        for (let turn = 0; turn < 8; turn += 1) {
          const lease = await waitFor(fixture, client, requestFor(fixture, name, { capacity: 3 }))
          holders += 1
          peak = Math.max(peak, holders)
          // The first holders wait for a third: on a slow engine, short turns may never overlap.
          await eventually(fixture, 10_000, 'three holders at once', () => peak >= 3)
          await passMs(2)
          holders -= 1
          checkEqual(await client.release(lease), { held: true }, 'the release')
        }
      }
      await Promise.all(Array.from({ length: 4 }, () => stores.map(task)).flat())
      checkEqual(peak, 3, 'holders at once')
    },
  },
  {
    name: 'permits of the dead come back, with larger tokens; the dead can neither renew nor release',
    shows: ['LK-2', 'LK-4'],
    skip: (store) => withoutPermits(store) ?? withSessions(store),
    async run(fixture) {
      const { store, another, unique } = fixture
      const name = unique('lease')
      const other = await another()
      const ttlMs = shortMs(store)
      const dead = await acquire(store, requestFor(fixture, name, { capacity: 3, ttlMs }))
      const alive = await acquire(store, requestFor(fixture, name, { capacity: 3 }))
      const third = await acquire(store, requestFor(fixture, name, { capacity: 3 }))
      await expectBusy(other, requestFor(fixture, name, { capacity: 3 }))
      checkEqual(
        (await other.read(name))[0]?.token,
        third.token,
        'the latest is the first to be read',
      )
      const next = await eventually(fixture, ttlMs * 4, 'the permit is back', async () => {
        return (await other.acquire(requestFor(fixture, name, { capacity: 3 }))).lease
      })
      const { token = 0n } = third
      check(next.token === undefined || next.token > token, `${next.token} follows ${token}`)
      await checkRejects(store.renew(dead, ttlMs), LeaseLostError, 'the dead renew')
      checkEqual(await store.release(dead), { held: false }, 'the dead release')
      checkEqual((await store.renew(alive, ttlMs)).token, alive.token, 'a neighbour renews')
      checkEqual((await other.read(name)).length, 3, 'holders')
    },
  },
  {
    name: 'a waiting process hears of a free permit at once, though the first waiter is dead',
    shows: ['LK-6'],
    skip: withoutPermits,
    async run(fixture) {
      const { store, another, runtime, unique } = fixture
      const name = unique('lease')
      const capacity = 3
      const held = await acquire(store, requestFor(fixture, name, { capacity }))
      for (let more = 1; more < capacity; more += 1) {
        await acquire(store, requestFor(fixture, name, { capacity }))
      }
      const line = { fair: true, wake() {} }
      if (store.capabilities.line === 'leased') {
        await expectBusy(await another(), requestFor(fixture, name, { capacity, line }))
      }
      const waiter = waitFor(
        fixture,
        await another(),
        requestFor(fixture, name, { capacity }),
        true,
      )
      await fixture.passMs(100)
      const startMs = runtime.clock.monotonicMs()
      await store.release(held)
      await waiter
      const tookMs = runtime.clock.monotonicMs() - startMs
      check(tookMs < store.capabilities.turnMs + 700, `it took ${tookMs} ms`)
    },
  },
  {
    name: 'a permit is passed on within its process, under a new token',
    shows: ['LK-2'],
    skip: withoutPermits,
    async run(fixture) {
      const { store, another, unique } = fixture
      const name = unique('lease')
      const permit = () => requestFor(fixture, name, { capacity: 2 })
      const first = await acquire(store, permit())
      await acquire(store, permit())
      const { held, next } = await store.release(first, permit())
      check(held && next?.lease !== undefined, 'the next task has it')
      checkTokenOrder(first, next.lease)
      await expectBusy(await another(), permit())
      checkEqual(await store.release(next.lease), { held: true }, 'the release of the next')
    },
  },
  {
    name: 'a name used in two ways is refused, or never has more holders than the smaller capacity',
    shows: ['LK-1'],
    skip: withoutPermits,
    async run(fixture) {
      const { store, another, unique } = fixture
      const other = await another()
      for (const [first, second] of [
        [{}, { capacity: 3 }],
        [{ capacity: 3 }, {}],
      ]) {
        const name = unique('lease')
        const lease = await acquire(store, requestFor(fixture, name, first))
        const result = await other
          .acquire(requestFor(fixture, name, second))
          .catch((error: unknown) => outcomeOf(error))
        const refusal = result === 'invalid' || (typeof result === 'object' && !result.lease)
        check(refusal, 'the second way is refused')
        checkEqual(await store.release(lease), { held: true }, 'the release')
      }
    },
  },
  {
    name: 'of two capacities the smaller counts, until its last holder has left',
    shows: ['LX-2'],
    skip: withoutPermits,
    async run(fixture) {
      const { store, unique } = fixture
      const name = unique('lease')
      const permit = (capacity: number) => requestFor(fixture, name, { capacity })
      const smaller = await acquire(store, permit(2))
      await acquire(store, permit(3))
      await expectBusy(store, permit(3))
      await store.release(smaller)
      await acquire(store, permit(3))
      await acquire(store, permit(3))
    },
  },
  {
    name: 'a renewed permit outlives its first end',
    shows: ['LX-2', 'LK-3'],
    skip: (store) => withoutPermits(store) ?? withSessions(store),
    async run(fixture) {
      const { store, passMs, unique } = fixture
      const ttlMs = 2 * shortMs(store)
      const first = await acquire(
        store,
        requestFor(fixture, unique('lease'), { capacity: 2, ttlMs }),
      )
      const renewed = await store.renew(first, 50 * ttlMs)
      await passMs(ttlMs + 50)
      checkEqual(await store.release(renewed), { held: true }, 'the release')
    },
  },
  {
    name: 'readers are together, a writer is alone, and a waiting writer is not overtaken',
    shows: [],
    skip: withoutReaders,
    async run(fixture) {
      const { store, another, unique } = fixture
      const name = unique('lease')
      const other = await another()
      const reader = () => requestFor(fixture, name, { shared: true })
      const first = await acquire(store, reader())
      const second = await acquire(other, reader())
      const writer = requestFor(fixture, name, { shared: false })
      const written = waitFor(fixture, other, writer)
      await fixture.passMs(100)
      await expectBusy(store, reader())
      checkEqual(await store.release(first), { held: true }, 'the first reader')
      await expectBusy(store, reader())
      checkEqual(await other.release(second), { held: true }, 'the second reader')
      const alone = await written
      await expectBusy(store, reader())
      await expectBusy(store, requestFor(fixture, name, { shared: false }))
      checkEqual(await other.release(alone), { held: true }, 'the writer')
      await acquire(store, reader())
      await acquire(other, reader())
    },
  },
]
