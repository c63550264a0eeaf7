import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import { simulate } from '../../../../src/api/testing/simulator/node.ts'
import { CancelledError, LimitExceededError } from '../../../../src/core/errors/errors.ts'
import { leaseHolder } from '../../../../src/core/primitives/lease/lease-holder.ts'
import {
  name,
  openLeaseStores,
  taken,
  ttlMs,
  withLeases,
} from '../../../scenarios/lease/lease-fixture.sim.ts'

describe('waiting', () => {
  it(
    'LK-6: the tasks of a process are served in the order they came, one after the other',
    withLeases(async ({ holder, take, passMs }) => {
      const first = await taken(take())
      const served: number[] = []
      const waiters = [1, 2, 3, 4, 5].map(async (place) => {
        await passMs(place * 10)
        const lease = await holder.acquire(name)
        served.push(place)
        await passMs(100)
        await lease.release()
      })
      await passMs(200)
      await first.release()
      await Promise.all(waiters)
      expect(served).toEqual([1, 2, 3, 4, 5])
    }),
  )

  it(
    'LK-6: waitMs is kept on the monotonic clock, and giving up leaves no place in line',
    withLeases(async ({ take, another, runtime, connection, passMs }) => {
      const lease = await another().acquire(name)
      const startMs = runtime.clock.monotonicMs()
      expect(await take({ waitMs: 700 })).toBeUndefined()
      expect(runtime.clock.monotonicMs() - startMs).toBeGreaterThanOrEqual(700)
      expect(runtime.clock.monotonicMs() - startMs).toBeLessThan(710)
      await passMs(50)
      expect(connection.arrived.at(-1)).toBe('withdraw')
      await lease.release()
    }),
  )

  it(
    'LK-6, G-8: a cancelled waiter leaves no place and no listener behind',
    withLeases(async ({ take, another, connection, passMs }) => {
      const lease = await another().acquire(name)
      const { signal, listeners, abort } = countedSignal()
      const waiting = take({ waitMs: Number.POSITIVE_INFINITY, signal })
      const refused = expect(waiting).rejects.toThrow(CancelledError)
      await passMs(2_500)
      expect(listeners()).toBe(1)
      abort()
      await refused
      expect(listeners()).toBe(0)
      await passMs(50)
      expect(connection.arrived.at(-1)).toBe('withdraw')
      expect(await lease.release()).toBe(true)
      await (await taken(take({ signal: new AbortController().signal }))).release()
    }),
  )

  it(
    'LK-6: ten thousand waiters of a process ask no more than one, and one too many is refused',
    withLeases(async ({ holder, another, connection, passMs }) => {
      const lease = await another({ ttlMs: 60_000 }).acquire(name)
      const requestCount = (): number =>
        connection.arrived.filter((one) => one === 'acquire').length
      const waits = Array.from({ length: 10_000 }, () => holder.acquire(name))
      await expect(holder.acquire(name)).rejects.toThrow(LimitExceededError)
      const before = requestCount()
      await passMs(25_000)
      expect(requestCount() - before).toBeLessThanOrEqual(3)
      const arrived = connection.arrived.length
      await lease.release()
      for (const wait of waits) await (await wait).release()
      // One question each: it frees the name and asks for the next. Now and then others get a chance.
      expect(connection.arrived.length - arrived).toBeLessThan(10_000 * 1.1)
    }),
  )

  it(
    'LK-6: a busy process lets others in, though nobody asked for a fair line',
    withLeases(async ({ holder, another, passMs }) => {
      let isOver = false
      let turns = 0
      const busy = Array.from({ length: 4 }, async () => {
        while (!isOver) {
          const lease = await holder.acquire(name)
          turns += 1
          await passMs(5)
          await lease.release()
        }
      })
      await passMs(50)
      const other = await taken(another().tryAcquire(name, { waitMs: 1_000 }))
      expect(turns).toBeGreaterThan(10)
      isOver = true
      await other.release()
      await Promise.all(busy)
    }),
  )

  it(
    'LK-6: in a fair line nobody who comes later gets the name first',
    withLeases(
      async ({ holder, another, passMs }) => {
        const served: string[] = []
        const use = async (who: string, from: typeof holder): Promise<void> => {
          const lease = await from.acquire(name)
          served.push(who)
          await passMs(20)
          await lease.release()
        }
        const other = another()
        const uses = [use('here 1', holder)]
        for (const [who, from] of [
          ['there', other],
          ['here 2', holder],
          ['here 3', holder],
        ] as const) {
          await passMs(2)
          uses.push(use(who, from))
        }
        await Promise.all(uses)
        // The name leaves the process although others wait in it.
        expect(served).toEqual(['here 1', 'there', 'here 2', 'here 3'])
      },
      { fair: true },
    ),
  )

  it(
    'LK-5: a hand-over whose answer was lost leaves nobody waiting',
    withLeases(async ({ holder, connection }) => {
      const first = await holder.acquire(name)
      const next = [holder.acquire(name), holder.acquire(name)]
      connection.lost.release = 1
      await first.release()
      for (const wait of next) expect(await (await wait).release()).toBe(true)
    }),
  )

  it(
    'LK-5: a hand-over whose request was lost frees the name before the lease expires',
    withLeases(async ({ holder, store, runtime, connection }) => {
      const first = await holder.acquire(name)
      const waiting = holder.acquire(name)
      const startMs = runtime.clock.monotonicMs()
      connection.dropped.release = 1
      expect(await first.release()).toBe(true)
      const next = await waiting
      expect(runtime.clock.monotonicMs() - startMs).toBeLessThan(ttlMs / 3)
      expect(await store.read(name)).toMatchObject([{ token: next.token }])
      await next.release()
    }),
  )

  it(
    'LX-2: a process has as many permits as there are, and asks for one at a time',
    withLeases(
      async ({ holder, another, passMs }) => {
        const [a, b] = [await holder.acquire(name), await holder.acquire(name)]
        const waits = [holder.acquire(name), holder.acquire(name)]
        expect(await holder.tryAcquire(name)).toBeUndefined()
        const outside = another().acquire(name)
        await passMs(10)
        await a.release()
        const third = await waits[0]
        await b.release()
        expect(await third?.release()).toBe(true)
        await (await outside).release()
        await (await waits[1])?.release()
      },
      { capacity: 2 },
    ),
  )

  it(
    'LX-2: permits are asked for at the same time, and who is refused shares one place in line',
    withLeases(
      async ({ runtime, holder, connection, passMs }) => {
        const { clock } = runtime
        const startMs = clock.monotonicMs()
        connection.held.acquire = passMs(100)
        const first = await Promise.all(Array.from({ length: 20 }, () => holder.acquire(name)))
        expect(clock.monotonicMs() - startMs).toBeLessThan(150)
        const waits = [holder.acquire(name)]
        await passMs(10)
        const before = connection.arrived.length
        for (let index = 0; index < 50; index += 1) waits.push(holder.acquire(name))
        await passMs(10)
        expect(connection.arrived.length).toBe(before)
        for (const lease of first) await lease.release()
        for (const wait of waits) await (await wait).release()
      },
      { capacity: 20 },
    ),
  )

  it('LK-6: a waiter that dies is skipped within a bound', async () => {
    const report = await simulate({ durationMs: 60_000 }, (world) => {
      const machine = world.machine('m')
      let releasedMs = Number.POSITIVE_INFINITY
      machine.process('holder', async (runtime) => {
        const { leases } = await openLeaseStores(runtime)
        const lease = await leaseHolder(runtime, leases, { ttlMs }).acquire(name)
        await sleep(runtime.timers, 3_000)
        dying.kill()
        await lease.release()
        releasedMs = world.nowMs()
        await sleep(runtime.timers, 10_000)
      })
      const dying = machine.process('dying', async (runtime) => {
        await sleep(runtime.timers, 1_000)
        const { leases } = await openLeaseStores(runtime)
        await leaseHolder(runtime, leases, { ttlMs }).acquire(name)
        world.fail('dead', 'the dead one was served')
      })
      machine.process('patient', async (runtime) => {
        await sleep(runtime.timers, 2_000)
        const { leases } = await openLeaseStores(runtime)
        const lease = await leaseHolder(runtime, leases, { ttlMs }).acquire(name)
        const waitedMs = world.nowMs() - releasedMs
        if (waitedMs > leases.capabilities.turnMs + 100) {
          world.fail('late', `waited ${waitedMs} ms for a dead one`)
        }
        world.reached('served')
        await lease.release()
      })
    })
    expect(report.failures).toEqual([])
    expect(report.reached).toEqual({ served: 1 })
  })
})

function countedSignal(): { signal: AbortSignal; listeners(): number; abort(): void } {
  const cancel = new AbortController()
  let listeners = 0
  const { signal } = cancel
  const add = signal.addEventListener.bind(signal)
  const remove = signal.removeEventListener.bind(signal)
  signal.addEventListener = (...given: Parameters<typeof add>): void => {
    listeners += 1
    add(...given)
  }
  signal.removeEventListener = (...given: Parameters<typeof remove>): void => {
    listeners -= 1
    remove(...given)
  }
  return { signal, listeners: () => listeners, abort: () => cancel.abort() }
}
