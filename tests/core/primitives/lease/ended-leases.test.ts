import { expect, it } from 'vitest'
import { ClosedError, UnavailableError } from '../../../../src/core/errors/errors.ts'
import type { LeaseStore } from '../../../../src/core/ports/lease-store.ts'
import { leaseHolder } from '../../../../src/core/primitives/lease/lease-holder.ts'
import { name, taken, withLeases } from '../../../scenarios/lease/lease-fixture.sim.ts'

const ttlMs = 300_000

it(
  'frees the name at holdMaxMs, and tells the holder that it came too late',
  withLeases(async ({ another, take, passMs }) => {
    const hung = await another({ ttlMs, holdMaxMs: 2_000 }).acquire(name)
    await passMs(2_100)
    const next = await taken(take())
    expect([await hung.release(), await next.release()]).toEqual([false, true])
  }),
)

it(
  'repeats a failed release until the store is back',
  withLeases(async ({ another, connection, store, passMs }) => {
    const lease = await another({ ttlMs }).acquire(name)
    connection.isDown = true
    await expect(lease.release()).rejects.toThrow(UnavailableError)
    await passMs(60_000)
    connection.isDown = false
    await passMs(4_000)
    expect(await store.read(name)).toEqual([])
  }),
)

it(
  'frees a grant whose answer was lost at the start of a long outage',
  withLeases(async ({ another, connection, store, passMs }) => {
    connection.lost.acquire = 1
    const attempt = another({ ttlMs }).tryAcquire(name)
    connection.isDown = true
    await expect(attempt).rejects.toMatchObject({ outcome: 'unknown' })
    await passMs(60_000)
    expect(await store.read(name)).toHaveLength(1)
    connection.isDown = false
    await passMs(4_000)
    expect(await store.read(name)).toEqual([])
  }),
)

it(
  'makes a last try at waitMs, in case no wake-up came',
  withLeases(async ({ runtime, store, holder, passMs }) => {
    const withoutWakeUps: LeaseStore = {
      ...store,
      async acquire({ line: _line, ...request }) {
        const answer = await store.acquire(request)
        return answer.lease ? answer : { askAgainInMs: 10_000 }
      },
    }
    const first = await holder.acquire(name)
    const waiting = leaseHolder(runtime, withoutWakeUps, { ttlMs }).tryAcquire(name, {
      waitMs: 2_000,
    })
    await passMs(1_500)
    await first.release()
    expect(await (await taken(waiting)).release()).toBe(true)
  }),
)

it(
  'serves other names while one has too many waiters',
  withLeases(async ({ holder }) => {
    await holder.acquire(name)
    const crowd = Promise.allSettled(Array.from({ length: 10_000 }, () => holder.acquire(name)))
    await expect(holder.acquire(name)).rejects.toMatchObject({ code: 'limit-exceeded' })
    expect(await holder.tryAcquire(name)).toBeUndefined()
    expect((await holder.acquire('other')).isHeld()).toBe(true)
    await holder.close(new ClosedError('the test has ended'))
    await crowd
  }),
)

it.each([0, 1])('a lost answer to a release proves no loss, with %i local waiters', (waiters) =>
  withLeases(async ({ holder, connection }) => {
    const lease = await holder.acquire(name)
    const next = waiters > 0 ? holder.acquire(name) : undefined
    connection.lost.release = 1
    expect([await lease.release(), lease.isKnownLost]).toEqual([false, false])
    await (await next)?.release()
  })(),
)
