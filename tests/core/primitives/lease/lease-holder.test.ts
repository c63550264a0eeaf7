import { describe, expect, it } from 'vitest'
import { type Observer, silentObserver } from '../../../../src/api/observability.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import { inVirtualTime } from '../../../../src/api/testing/simulator/node.ts'
import { CancelledError, ClosedError } from '../../../../src/core/errors/errors.ts'
import { leaseHolder } from '../../../../src/core/primitives/lease/lease-holder.ts'
import {
  name,
  openLeaseStores,
  taken,
  ttlMs,
  withLeases,
} from '../../../scenarios/lease/lease-fixture.sim.ts'

describe('taking', () => {
  it(
    'LK-2: tokens grow across releases, and a held name is refused by a return value',
    withLeases(async ({ take }) => {
      const first = await taken(take())
      expect(await take()).toBeUndefined()
      expect(await first.release()).toBe(true)
      const second = await taken(take())
      expect(second.token).toBeGreaterThan(first.token ?? 0n)
      await second.release()
    }),
  )

  it(
    'LK-5: an acquisition whose answer was lost is settled by asking again',
    withLeases(async ({ take, connection, store }) => {
      connection.lost.acquire = 3
      const lease = await taken(take())
      expect(connection.arrived).toEqual(['acquire', 'acquire', 'acquire', 'acquire'])
      expect((await store.read(name))[0]?.token).toBe(lease.token)
      expect(await lease.release()).toBe(true)
    }),
  )

  it(
    'LK-5: cancelled with the answer outstanding, the lease is given back, not left to expire',
    withLeases(async ({ take, connection, passMs, store }) => {
      let respond = (): void => {}
      connection.held.acquire = new Promise((resolve) => {
        respond = resolve
      })
      const cancel = new AbortController()
      const waiting = take({ signal: cancel.signal })
      await passMs(50)
      cancel.abort()
      await expect(waiting).rejects.toThrow(CancelledError)
      expect(await store.read(name)).toHaveLength(1)
      respond()
      await passMs(50)
      expect(await store.read(name)).toEqual([])
    }),
  )

  it(
    'LK-5: a doubt that cannot be settled is told as unknown, and nobody is locked out beyond one TTL',
    withLeases(async ({ take, connection, passMs }) => {
      connection.lost.acquire = 1_000
      await expect(take()).rejects.toMatchObject({ outcome: 'unknown' })
      connection.lost.acquire = 0
      await passMs(ttlMs + 1)
      await (await taken(take())).release()
    }),
  )

  it(
    'LK-3: a lease that ran out before its answer came is not handed out',
    withLeases(async ({ take, connection, passMs }) => {
      connection.held.acquire = passMs(2 * ttlMs)
      await expect(take()).rejects.toMatchObject({
        code: 'deadline-exceeded',
        outcome: 'not-applied',
      })
      connection.held.acquire = passMs(2 * ttlMs)
      const lease = await taken(take({ waitMs: 3 * ttlMs }))
      expect(lease.isHeld()).toBe(true)
      expect(lease.remainingMs()).toBeGreaterThan(ttlMs / 2)
      expect(await lease.release()).toBe(true)
    }),
  )

  it(
    'G-1: a store out of reach is a failure, not a refusal, also for those who would wait for ever',
    withLeases(async ({ take, holder, connection, runtime }) => {
      connection.isDown = true
      await expect(take()).rejects.toMatchObject({ code: 'unavailable' })
      await expect(take({ waitMs: 500 })).rejects.toMatchObject({ code: 'unavailable' })
      const startMs = runtime.clock.monotonicMs()
      await expect(holder.acquire(name)).rejects.toMatchObject({ code: 'unavailable' })
      expect(runtime.clock.monotonicMs() - startMs).toBeLessThan(13_000)
    }),
  )

  it(
    'bad input is refused by name',
    withLeases(async ({ holder, another }) => {
      const refused = { code: 'invalid-argument' }
      await expect(holder.acquire(' ')).rejects.toMatchObject(refused)
      await expect(holder.tryAcquire(name, { waitMs: Number.NaN })).rejects.toMatchObject(refused)
      for (const bad of [{ ttlMs: 1 }, { holdMaxMs: 0 }, { capacity: 1.5 }]) {
        expect(() => another(bad)).toThrow(expect.objectContaining(refused))
      }
    }),
  )
})

describe('giving back', () => {
  it(
    'LK-9: after release nothing renews, and the right is over at once',
    withLeases(async ({ take, connection, passMs }) => {
      const lease = await taken(take())
      const releasing = lease.release()
      expect(lease.isHeld()).toBe(false)
      expect(lease.signal.reason).toBeInstanceOf(ClosedError)
      await releasing
      await passMs(5 * ttlMs)
      expect(connection.arrived).not.toContain('renew')
    }),
  )

  it(
    'LK-4: a release repeated after its answer was lost cannot free the next holder',
    withLeases(async ({ take, another, connection, store }) => {
      const first = await taken(take())
      connection.lost.release = 1
      // The first try takes effect, its answer is lost; before the second somebody else takes over.
      const releasing = first.release()
      const next = await another().acquire(name)
      expect(await releasing).toBe(false)
      expect(connection.arrived.filter((method) => method === 'release')).toHaveLength(2)
      expect((await store.read(name))[0]?.token).toBe(next.token)
      expect(next.isHeld()).toBe(true)
      expect(await next.release()).toBe(true)
    }),
  )

  it(
    'LK-4: releasing twice asks once and gives one answer',
    withLeases(async ({ take, connection }) => {
      const lease = await taken(take())
      expect(await Promise.all([lease.release(), lease.release()])).toEqual([true, true])
      await lease[Symbol.asyncDispose]()
      expect(connection.arrived.filter((method) => method === 'release')).toHaveLength(1)
    }),
  )

  it(
    'a store out of reach fails the release after a bounded effort, and fails no dispose',
    withLeases(async ({ runtime, take, connection }) => {
      const lease = await taken(take())
      connection.isDown = true
      const startMs = runtime.clock.monotonicMs()
      await lease[Symbol.asyncDispose]()
      await expect(lease.release()).rejects.toMatchObject({ code: 'unavailable' })
      expect(runtime.clock.monotonicMs() - startMs).toBeLessThanOrEqual(ttlMs)
    }),
  )

  it(
    'G-8: closing ends waits, and leaves nothing at the store, whatever was on its way',
    withLeases(async ({ holder, connection, passMs, store }) => {
      const held = await holder.acquire('held')
      const other = await holder.acquire('released')
      const waits = ['held', 'held', 'free'].map((one) => holder.acquire(one))
      waits.push(taken(holder.tryAcquire('free, too')) as (typeof waits)[0])
      const ended = Promise.all(
        waits.map((wait) => expect(wait).rejects.toMatchObject({ code: 'closed' })),
      )
      connection.held.release = passMs(200)
      const releasing = other.release()
      await holder.close(new ClosedError('enough'))
      await ended
      expect(held.isHeld()).toBe(false)
      expect(await releasing).toBe(true)
      await passMs(100)
      for (const one of ['held', 'released', 'free', 'free, too']) {
        expect(await store.read(one)).toEqual([])
      }
      await expect(holder.acquire('late')).rejects.toMatchObject({ message: 'enough' })
    }),
  )
})

it('G-12: what is taken, lost and released is told, and what is held is shown', () =>
  inVirtualTime(async (_world, runtime) => {
    const stores = await openLeaseStores(runtime)
    const events: string[] = []
    let read: (() => unknown) | undefined
    const observer: Observer = {
      ...silentObserver,
      event: (event) => void events.push(event),
      snapshot(_section, view) {
        read = view
        return () => {
          read = undefined
        }
      },
    }
    const lost = (of: string): void => void events.push(`${of} is lost`)
    const holder = leaseHolder(runtime, stores.leases, { ttlMs, observer, lost, holder: 'me' })
    const lease = await holder.acquire(name)
    const token = String(lease.token)
    expect(read?.()).toMatchObject({ total: 1, held: [{ name, token, holder: 'me' }] })
    await stores.leases.inspection?.evict(name)
    await sleep(runtime.timers, ttlMs)
    expect(read).toBeUndefined()
    await lease.release()
    expect(events).toEqual(['leaseAcquired', 'leaseLost', 'orders is lost', 'leaseReleased'])
    await stores.close()
  }))
