import { describe, expect, it } from 'vitest'
import { type Runtime, sleep, type Timer } from '../../../../src/api/runtime.ts'
import { simulate } from '../../../../src/api/testing/simulator/node.ts'
import { LeaseLostError } from '../../../../src/core/errors/errors.ts'
import type { LeaseStore } from '../../../../src/core/ports/lease-store.ts'
import { leaseHolder } from '../../../../src/core/primitives/lease/lease-holder.ts'
import {
  name,
  openLeaseStores,
  taken,
  ttlMs,
  withLeases,
} from '../../../scenarios/lease/lease-fixture.sim.ts'

describe('keeping', () => {
  it(
    'LK-3: the lease lives on for as long as it is held, renewed every third of its time',
    withLeases(async ({ take, connection, passMs }) => {
      const lease = await taken(take())
      await passMs(10 * ttlMs)
      expect(lease.isHeld()).toBe(true)
      const renewals = connection.arrived.filter((method) => method === 'renew').length
      expect(renewals).toBeGreaterThanOrEqual(28)
      expect(renewals).toBeLessThanOrEqual(34)
      await lease.release()
    }),
  )

  it(
    'G-11: a hundred leases of a process share one renewal timer, and none when they are given back',
    withLeases(async ({ runtime, store, passMs }) => {
      let timers = 0
      const schedule: typeof runtime.timers.schedule = (...given) => {
        timers += 1
        return runtime.timers.schedule(...given)
      }
      const counting: Runtime = { ...runtime, timers: { ...runtime.timers, schedule } }
      const holder = leaseHolder(counting, { ...store }, { ttlMs })
      const names = Array.from({ length: 100 }, (_, index) => `name-${index}`)
      const held = await Promise.all(names.map((one) => holder.acquire(one)))
      expect(timers).toBe(2) // the other one notices a store that does not answer
      await passMs(10 * ttlMs)
      expect(held.every((lease) => lease.isHeld())).toBe(true)
      await Promise.all(held.map((lease) => lease.release()))
      await passMs(ttlMs)
      timers = 0
      await passMs(10 * ttlMs)
      expect(timers).toBe(0)
    }),
  )

  it(
    'LK-3: without renewals the signal aborts before the store gives the name to another',
    withLeases(async ({ runtime, take, connection, store, passMs }) => {
      const lease = await taken(take())
      const startMs = runtime.clock.monotonicMs()
      connection.isDown = true
      let abortedMs = 0
      lease.signal.addEventListener('abort', () => {
        abortedMs = runtime.clock.monotonicMs()
      })
      await passMs(2 * ttlMs)
      expect(abortedMs).toBeGreaterThan(startMs + 0.9 * ttlMs)
      expect(abortedMs).toBeLessThan(startMs + ttlMs)
      expect(lease.signal.reason).toBeInstanceOf(LeaseLostError)
      expect(() => lease.assertHeld()).toThrow(LeaseLostError)
      connection.isDown = false
      expect(await lease.release()).toBe(false)
      expect(await store.read(name)).toEqual([])
    }),
  )

  it(
    'LK-9: renewal goes on after an outage shorter than the deadline',
    withLeases(async ({ take, connection, passMs }) => {
      const lease = await taken(take())
      for (let outage = 0; outage < 5; outage += 1) {
        connection.isDown = true
        await passMs(0.55 * ttlMs)
        connection.isDown = false
        await passMs(ttlMs / 2)
        expect(lease.isHeld()).toBe(true)
      }
      expect(await lease.release()).toBe(true)
    }),
  )

  it(
    'LK-3: a renewal without an answer is not waited for',
    withLeases(async ({ take, connection, passMs }) => {
      const lease = await taken(take())
      connection.held.renew = new Promise(() => {})
      await passMs(0.4 * ttlMs)
      delete connection.held.renew
      await passMs(2 * ttlMs)
      expect(lease.isHeld()).toBe(true)
      await lease.release()
    }),
  )

  it(
    'LK-3, LK-10: an evicted holder learns it at its next renewal, and who waits here goes on',
    withLeases(async ({ take, another, store, passMs }) => {
      const lease = await taken(take())
      const waiting = take({ waitMs: 10 * ttlMs })
      expect(await store.inspection?.evict(name)).toBe(true)
      const next = await taken(another().tryAcquire(name))
      expect(next.token).toBeGreaterThan(lease.token ?? 0n)
      await passMs(ttlMs / 3 + 50)
      expect(lease.signal.reason).toBeInstanceOf(LeaseLostError)
      expect(lease.isHeld()).toBe(false)
      expect(next.isHeld()).toBe(true)
      await next.release()
      expect(await (await taken(waiting)).release()).toBe(true)
    }),
  )

  it(
    'LK-8, G-3: with the event loop blocked the check at use still tells the truth',
    withLeases(async ({ runtime, store, passMs }) => {
      // No timer of the lease fires any more: that is what a blocked event loop looks like to it.
      const never: Timer = { cancel() {} }
      const timers = { schedule: () => never, defer() {} }
      const lease = await leaseHolder({ ...runtime, timers }, { ...store }, { ttlMs }).acquire(name)
      const { signal } = lease
      await passMs(ttlMs)
      expect(signal.aborted).toBe(false)
      expect(lease.isHeld()).toBe(false)
      expect(lease.remainingMs()).toBe(0)
      expect(() => lease.assertHeld()).toThrow(LeaseLostError)
      expect(signal.aborted).toBe(true)
    }),
  )

  it('LK-8: stopped for longer than its lease, a holder wakes up without it', async () => {
    const report = await simulate({ durationMs: 30_000 }, (world) => {
      const machine = world.machine('m')
      let heldByOther = 0n
      const holder = machine.process('holder', async (runtime) => {
        const { leases } = await openLeaseStores(runtime)
        const lease = await leaseHolder(runtime, leases, { ttlMs }).acquire(name)
        const { signal, token = 0n } = lease
        world.reached('holder has it')
        while (lease.isHeld()) await sleep(runtime.timers, 100)
        if (heldByOther === 0n) world.fail('lost too early', 'nobody else has it yet')
        if (heldByOther <= token) world.fail('token', 'the new token is not larger')
        if (!signal.aborted) await sleep(runtime.timers, 1)
        if (!signal.aborted) world.fail('silent', 'the signal did not abort')
        if (await lease.release()) world.fail('release', 'a late release said it freed the name')
        world.reached('holder knows')
      })
      machine.process('other', async (runtime) => {
        await sleep(runtime.timers, 1_000)
        const { leases } = await openLeaseStores(runtime)
        holder.pause(3 * ttlMs)
        const lease = await leaseHolder(runtime, leases, { ttlMs }).acquire(name)
        heldByOther = lease.token ?? 0n
        await sleep(runtime.timers, 10_000)
        lease.assertHeld()
        world.reached('other kept it')
        await lease.release()
      })
    })
    expect(report.failures).toEqual([])
    expect(report.reached).toEqual({ 'holder has it': 1, 'holder knows': 1, 'other kept it': 1 })
  })

  it(
    'LK-9: holdMaxMs ends the right of a section that hangs, and the name comes free',
    withLeases(async ({ another, take, passMs }) => {
      const hung = await another({ holdMaxMs: 5_000 }).acquire(name)
      await passMs(4_900)
      expect(hung.isHeld()).toBe(true)
      expect(hung.remainingMs()).toBeLessThanOrEqual(100)
      await passMs(101)
      expect(hung.isHeld()).toBe(false)
      expect(hung.signal.reason).toBeInstanceOf(LeaseLostError)
      const next = await taken(take({ waitMs: ttlMs + 500 }))
      await next.release()
    }),
  )

  it(
    'LE-3: where leases live as long as their process, what is lost is given back',
    withLeases(async ({ runtime, store, take, passMs }) => {
      const { capabilities } = store
      const lasting: LeaseStore = {
        ...store,
        capabilities: { ...capabilities, ttlScope: 'session' },
        acquire: (request) => store.acquire({ ...request, ttlMs: 3_600_000 }),
      }
      const holder = leaseHolder(runtime, lasting, { ttlMs, holdMaxMs: 1_000 })
      await holder.acquire(name)
      await passMs(1_050)
      await (await taken(take())).release()
    }),
  )
})
