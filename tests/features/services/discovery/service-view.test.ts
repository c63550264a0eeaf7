import { describe, expect, it } from 'vitest'
import { CancelledError, ClosedError } from '../../../../src/core/errors/errors.ts'
import { names, withRegistry } from '../../../scenarios/discovery/registry-fixture.sim.ts'

describe('service view', () => {
  it(
    'DS-1: snapshots are immutable and swapped whole; subscribers get the difference',
    withRegistry(async ({ instance, view, pass }) => {
      const orders = view()
      await orders.ready()
      const diffs: string[] = []
      const stop = orders.subscribe(({ added, removed, updated }) => {
        diffs.push([added, removed, updated].map((part) => part.length).join('/'))
      })
      const first = await instance('a')
      await pass(2_000)
      const second = await instance('b')
      await pass(2_000)
      const snapshot = orders.endpoints()
      expect(Object.isFrozen(snapshot)).toBe(true)
      await pass(60_000)
      expect(orders.endpoints()).toBe(snapshot)
      await second.update({ weight: 0 })
      await pass(2_000)
      await first.leave()
      await pass(2_000)
      expect(snapshot.length).toBe(2)
      expect(diffs).toEqual(['1/0/0', '1/0/0', '0/0/1', '0/1/0'])
      stop()
      await second.leave()
      await pass(2_000)
      expect(diffs.length).toBe(4)
    }),
  )

  it(
    'RG-3: an outage longer than any time to live keeps the list, its age exposed',
    withRegistry(async ({ another, instance, pass, events }) => {
      await Promise.all(['a', 'b', 'c'].map((name) => instance(name)))
      const weak = await another()
      const orders = weak.view()
      await orders.ready()
      weak.cut(true)
      await pass(600_000)
      expect([orders.state, names(orders)]).toEqual(['stale', 'a b c'])
      expect(orders.ageMs()).toBeGreaterThan(590_000)
      expect(orders.ageMs()).toBeLessThanOrEqual(600_000)
      weak.cut(false)
      await pass(10_000)
      expect([orders.state, orders.ageMs(), names(orders)]).toEqual(['live', 0, 'a b c'])
      expect(events.filter((name) => /^registry(Lost|Regained)$/.test(name))).toEqual([
        'registryLost',
        'registryRegained',
      ])
    }),
  )

  it(
    'RG-3: all expired at once are held for holdMs and no longer; the first one back is not alone',
    withRegistry(async ({ another, view, pass, until, runtime }) => {
      const weak = await another()
      await Promise.all(['a', 'b', 'c'].map((name) => weak.instance(name)))
      const orders = view({ emptyProtection: { holdMs: 30_000 } })
      await orders.ready()
      weak.cut(true)
      await until(() => orders.state === 'protected')
      const sinceMs = runtime.clock.monotonicMs()
      expect(names(orders)).toBe('a b c')
      await pass(29_000)
      expect(names(orders)).toBe('a b c')
      await until(() => names(orders) === '')
      expect(runtime.clock.monotonicMs() - sinceMs).toBeLessThanOrEqual(30_200)
      expect(orders.state).toBe('live')

      weak.cut(false)
      await until(() => names(orders) === 'a b c')
      weak.cut(true)
      await until(() => orders.state === 'protected')
      const shown: string[] = []
      orders.subscribe(() => shown.push(names(orders)))
      weak.cut(false)
      await until(() => orders.state === 'live')
      expect(new Set(shown)).toEqual(new Set([]))
      expect(names(orders)).toBe('a b c')
    }),
  )

  it(
    'RG-3: the last one that deregisters is believed at once, the one that expires among others too',
    withRegistry(async ({ another, instance, view, pass }) => {
      const weak = await another()
      await weak.instance('a')
      const one = await instance('b')
      const orders = view()
      await orders.ready()
      weak.cut(true)
      await pass(5_000)
      expect([orders.state, names(orders)]).toEqual(['live', 'b'])
      await pass(40_000)
      await one.leave()
      await pass(2_000)
      expect([orders.state, names(orders)]).toEqual(['live', ''])
    }),
  )

  it(
    'RG-3: the list survives a restart on disk, with its age; damage is an event, not an error',
    withRegistry(async ({ another, instance, pass, events, runtime }) => {
      const file = '/var/order.list'
      const one = await instance('a')
      const former = (await another()).view({ file, namespace: 'shop' })
      await former.ready()
      await pass(2_000)
      await former.close()
      await pass(60_000)

      const weak = await another()
      weak.cut(true)
      const orders = weak.view({ file, namespace: 'shop' })
      await orders.ready()
      expect([orders.state, orders.endpoints()[0]?.id]).toEqual(['stale', one.id])
      expect(orders.ageMs()).toBeGreaterThanOrEqual(60_000)
      await orders.close()

      const foreign = weak.view({ file, namespace: 'staging' })
      await pass(5_000)
      expect([foreign.state, names(foreign)]).toEqual(['starting', ''])
      await foreign.close()

      const handle = await runtime.disk.open(file, 'update')
      await handle.writeAt((await handle.sizeBytes()) - 5, new Uint8Array([1]))
      await handle.close()
      const damaged = weak.view({ file })
      await pass(5_000)
      expect([damaged.state, names(damaged)]).toEqual(['starting', ''])
      expect(events).toContain('lastKnownGoodUnusable')
      weak.cut(false)
      await damaged.ready()
      expect(names(damaged)).toBe('a')
      await damaged.close()
    }),
  )

  it(
    'G-10: a list written in a newer format is left alone; entries in a newer format are passed over',
    withRegistry(async ({ registry, instance, view, runtime, events, pass }) => {
      await instance('a')
      const session = await registry.openSession({ ttlMs: 3_000, owner: 'newer' })
      await session.register('service/order/b/99.1', '{"format":2,"address":"b:80"}')
      await session.register('service/order/strange', 'x')
      await runtime.disk.makeDirectory('/var')
      const file = await runtime.disk.open('/var/order.list', 'create')
      await file.writeAt(0, new TextEncoder().encode('holdfast-endpoints 2 00000000\n{}'))
      await file.close()
      const orders = view({ file: '/var/order.list' })
      await orders.ready()
      expect(names(orders)).toBe('a')
      await pass(1_000)
      expect(events.filter((name) => name === 'entryUnreadable').length).toBe(2)
      expect(events).toContain('lastKnownGoodUnusable')
    }),
  )

  it(
    'G-8: ready can be aborted and closed; after close the list stays readable and nothing is called',
    withRegistry(async ({ another, instance, pass }) => {
      const weak = await another()
      weak.cut(true)
      const orders = weak.view()
      const caller = new AbortController()
      const aborted = orders.ready(caller.signal)
      const closed = orders.ready()
      caller.abort()
      await expect(aborted).rejects.toBeInstanceOf(CancelledError)
      const refused = expect(closed).rejects.toBeInstanceOf(ClosedError)
      await orders.close()
      await refused
      weak.cut(false)
      const living = weak.view()
      await instance('a')
      await living.ready()
      await pass(2_000)
      await living.close()
      living.subscribe(() => expect.unreachable('called after close'))
      await instance('b')
      await pass(5_000)
      expect(names(living)).toBe('a')
    }),
  )
})
