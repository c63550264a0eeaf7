import { describe, expect, it } from 'vitest'
import {
  CancelledError,
  ClosedError,
  InvalidArgumentError,
} from '../../../../src/core/errors/errors.ts'
import { silentObserver } from '../../../../src/core/observability/observer.ts'
import type { Registry } from '../../../../src/core/ports/registry.ts'
import { sharedSession } from '../../../../src/core/primitives/registration/shared-session.ts'
import { names, ttlMs, withRegistry } from '../../../scenarios/discovery/registry-fixture.sim.ts'

describe('registration', () => {
  it(
    'an instance that registers is found, with all it says of itself',
    withRegistry(async ({ instance, view }) => {
      const one = await instance('a', { weight: 5, metadata: { zone: 'x' } })
      expect(one.isRegistered).toBe(true)
      const orders = view()
      expect([orders.state, orders.ageMs()]).toEqual(['starting', Number.POSITIVE_INFINITY])
      await orders.ready()
      expect([orders.state, orders.ageMs()]).toEqual(['live', 0])
      expect(orders.endpoints()).toEqual([
        { id: one.id, address: 'a:80', weight: 5, instance: 'a', metadata: { zone: 'x' } },
      ])
    }),
  )

  it(
    'RG-5: weight and metadata change in place: same endpoint, never off the list',
    withRegistry(async ({ instance, view, pass }) => {
      const one = await instance('a')
      const orders = view()
      await orders.ready()
      let wasAway = false
      orders.subscribe(() => {
        wasAway ||= orders.endpoints()[0]?.id !== one.id
      })
      await one.update({ weight: 9 })
      await one.update({ metadata: { version: '2' } })
      await one.update({ weight: undefined, metadata: undefined })
      await pass(2_000)
      const [endpoint] = orders.endpoints()
      expect(endpoint).toMatchObject({ id: one.id, weight: 9, metadata: { version: '2' } })
      expect(wasAway).toBe(false)
      await expect(one.update({ weight: -1 })).rejects.toThrow(/weight is -1/)
    }),
  )

  it(
    'RG-1: after a lost session the instance registers anew, and remains the same endpoint',
    withRegistry(async ({ another, view, pass, events }) => {
      const weak = await another()
      const one = await weak.instance('a')
      const orders = view({ emptyProtection: { holdMs: 0 } })
      await orders.ready()
      weak.cut(true)
      const wish = one.update({ weight: 3 })
      await pass(20_000)
      expect(one.isRegistered).toBe(false)
      expect(names(orders)).toBe('')
      weak.cut(false)
      await wish
      await pass(2_000)
      expect(orders.endpoints()).toMatchObject([{ id: one.id, weight: 3 }])
      expect(events).toContain('registrySessionLost')
    }),
  )

  it(
    'RG-1: a late deregistration of the old incarnation leaves the new one listed',
    withRegistry(async ({ another, instance, view, pass }) => {
      const former = await another()
      const old = await former.instance('a')
      const orders = view()
      await orders.ready()
      const next = await instance('a', { address: 'a:81' })
      await pass(2_000)
      expect(orders.endpoints()).toMatchObject([{ id: next.id, address: 'a:81' }])
      expect(await old.leave()).toBe(true)
      await pass(2_000)
      expect(orders.endpoints()).toMatchObject([{ id: next.id }])
      await next.leave()
      await pass(2_000)
      expect(names(orders)).toBe('')
    }),
  )

  it(
    'RG-4: an older incarnation that still lives does not come back when the newer one leaves',
    withRegistry(async ({ another, instance, view, pass }) => {
      await (await another()).instance('a')
      const orders = view()
      const next = await instance('a')
      await pass(2_000)
      await next.leave()
      await pass(2_000)
      expect(names(orders)).toBe('')
    }),
  )

  it(
    'registers as soon as the registry is back; the wait can be aborted and leaves nothing',
    withRegistry(async ({ another, instance, view, pass, runtime }) => {
      const weak = await another()
      weak.cut(true)
      const caller = new AbortController()
      const given = weak.instance('b', { signal: caller.signal })
      const kept = weak.instance('a')
      await pass(30_000)
      caller.abort()
      await expect(given).rejects.toBeInstanceOf(CancelledError)
      const backAtMs = runtime.clock.monotonicMs()
      weak.cut(false)
      const one = await kept
      expect(runtime.clock.monotonicMs() - backAtMs).toBeLessThanOrEqual(10_100)
      await pass(20_000)
      const orders = view()
      await orders.ready()
      expect(names(orders)).toBe('a')
      await one.leave()
      await expect(one.update({ weight: 2 })).rejects.toBeInstanceOf(ClosedError)
      expect(one.isRegistered).toBe(false)
      await expect(instance('x/y')).rejects.toBeInstanceOf(InvalidArgumentError)
    }),
  )

  it(
    'leaving while the registry is away ends with the session, and the entry lapses',
    withRegistry(async ({ another, view, pass, events }) => {
      const weak = await another()
      const one = await weak.instance('a')
      const orders = view({ emptyProtection: { holdMs: 0 } })
      await orders.ready()
      weak.cut(true)
      expect(await one.leave()).toBe(false)
      expect(events).toContain('registrationFailed')
      weak.cut(false)
      await pass(60_000)
      expect(names(orders)).toBe('')
    }),
  )

  it(
    'RG-7: all entries of a process are in one session, and a short hiccup costs none of them',
    withRegistry(async ({ another, registry, pass, events }) => {
      const weak = await another()
      await Promise.all(['a', 'b', 'c'].map((name) => weak.instance(name)))
      weak.cut(true)
      await pass(ttlMs / 2)
      weak.cut(false)
      await pass(10_000)
      const entries = await registry.list('service/')
      expect(entries).toHaveLength(3)
      expect(new Set(entries.map(({ incarnation }) => incarnation)).size).toBe(1)
      expect(events).not.toContain('registrySessionLost')
    }),
  )

  it(
    'a time to live that the registry cannot keep is the answer of every registration',
    withRegistry(async ({ registry, runtime }) => {
      const opening = async (): Promise<Registry> => registry
      const about = { ttlMs: 1, owner: 'a', observer: silentObserver }
      const session = sharedSession(runtime, { registry: opening, ...about })
      for (const name of ['a', 'b']) {
        const entry = session.register({ prefix: 'x/', name, value: '1' })
        await expect(entry.registered()).rejects.toThrow(/ttlMs is 1; expected/)
        expect(await entry.leave()).toBe(false)
      }
      await session.close()
    }),
  )
})
