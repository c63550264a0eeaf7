/** Lease cases for mutual exclusion, increasing tokens, and stale holders. */
import { LeaseLostError } from '../../../core/errors/errors.ts'
import { check, checkEqual, checkRejects } from '../assertions.ts'
import { eventually } from '../network-fixture.ts'
import {
  acquire,
  checkTokenOrder,
  expectBusy,
  type LeaseCase,
  requestFor,
  shortMs,
  withoutTokens,
  withSessions,
} from './lease-fixture.ts'

export const holdingCases: readonly LeaseCase[] = [
  {
    name: 'a name is refused while it is held, and free after the release',
    shows: ['LK-2'],
    async run(fixture) {
      const name = fixture.unique('lease')
      const other = await fixture.another()
      const first = await acquire(fixture.store, requestFor(fixture, name))
      await expectBusy(other, requestFor(fixture, name))
      checkEqual(await fixture.store.release(first), { held: true }, 'the release')
      checkTokenOrder(first, await acquire(other, requestFor(fixture, name)))
    },
  },
  {
    name: 'a repeated attempt gets the lease that it has, its end not moved',
    shows: ['LK-5'],
    async run(fixture) {
      const { store, another, passMs, unique } = fixture
      const request = requestFor(fixture, unique('lease'))
      const first = await acquire(store, request)
      await passMs(500)
      const again = await acquire(store, request)
      checkEqual(again.token, first.token, 'the token')
      const movedMs = again.validUntilMs - first.validUntilMs
      // The two estimates may differ by the latency of the first request.
      check(movedMs < 400, `the end moved by ${movedMs} ms`)
      await expectBusy(await another(), requestFor(fixture, request.name))
    },
  },
  {
    name: 'after expiry the next holder has a larger token, and the old one can neither renew nor release',
    shows: ['LK-2', 'LK-3', 'LK-4'],
    skip: withSessions,
    async run(fixture) {
      const { store, another, runtime, unique } = fixture
      const name = unique('lease')
      const other = await another()
      const ttlMs = shortMs(store)
      const old = await acquire(store, requestFor(fixture, name, { ttlMs }))
      const next = await eventually(fixture, ttlMs * 4, 'the lease ends', async () => {
        return (await other.acquire(requestFor(fixture, name))).lease
      })
      check(runtime.clock.monotonicMs() >= old.validUntilMs, 'the old holder knew before')
      checkTokenOrder(old, next)
      await checkRejects(store.renew(old, ttlMs), LeaseLostError, 'the old holder renews')
      checkEqual(await store.release(old), { held: false }, 'the old holder releases')
      checkEqual((await other.renew(next, ttlMs)).token, next.token, 'the new holder renews')
    },
  },
  {
    name: 'a lease that has ended is lost, though no other holder followed',
    shows: ['LK-3', 'LK-4'],
    skip: withSessions,
    async run(fixture) {
      const { store, passMs, unique } = fixture
      const ttlMs = shortMs(store)
      const one = unique('lease')
      const other = unique('lease')
      const renewed = await acquire(store, requestFor(fixture, one, { ttlMs }))
      const released = await acquire(store, requestFor(fixture, other, { ttlMs }))
      await passMs(ttlMs * 2)
      await checkRejects(store.renew(renewed, ttlMs), LeaseLostError, 'the renewal')
      checkEqual(await store.release(released), { held: false }, 'the release')
    },
  },
  {
    name: 'a renewed lease lives on, and a shorter renewal does not shorten it',
    shows: ['LK-3'],
    skip: withSessions,
    async run(fixture) {
      const { store, another, passMs, unique } = fixture
      const name = unique('lease')
      const ttlMs = shortMs(store)
      const first = await acquire(store, requestFor(fixture, name, { ttlMs }))
      const renewed = await store.renew(first, ttlMs * 10)
      checkEqual(renewed.token, first.token, 'the token')
      const again = await store.renew(renewed, ttlMs)
      check(again.validUntilMs >= renewed.validUntilMs, 'its end is where it was')
      await passMs(ttlMs * 2)
      await expectBusy(await another(), requestFor(fixture, name))
      checkEqual(await store.release(again), { held: true }, 'the release')
    },
  },
  {
    name: 'a repeated release frees no later lease, not even one of the same caller',
    shows: ['LK-4'],
    async run(fixture) {
      const { store, unique } = fixture
      const name = unique('lease')
      const first = await acquire(store, requestFor(fixture, name))
      await store.release(first)
      const second = await acquire(store, requestFor(fixture, name))
      checkEqual(await store.release(first), { held: false }, 'the second release')
      checkEqual((await store.renew(second, shortMs(store))).token, second.token, 'the later lease')
    },
  },
  {
    name: 'a release passes the name on in the same step, under a new token',
    shows: ['LK-2'],
    async run(fixture) {
      const { store, another, unique } = fixture
      const name = unique('lease')
      const first = await acquire(store, requestFor(fixture, name))
      const following = requestFor(fixture, name, { holder: 'till 8' })
      const { held, next } = await store.release(first, following)
      check(held && next?.lease !== undefined, 'the next task has it')
      checkTokenOrder(first, next.lease)
      const other = await another()
      await expectBusy(other, requestFor(fixture, name))
      checkEqual((await other.read(name))[0]?.holder, 'till 8', 'the holder')
      const late = await store.release(first, requestFor(fixture, name))
      check(!late.held && late.next?.lease === undefined, 'a late release passes nothing on')
      checkEqual(await store.release(next.lease), { held: true }, 'the release of the next')
    },
  },
  {
    name: 'a name without history starts above the tokens of any older store',
    shows: ['LK-2'],
    skip: withoutTokens,
    async run(fixture) {
      const { token = 0n } = await acquire(
        fixture.store,
        requestFor(fixture, fixture.unique('lease')),
      )
      const anHourAgo = BigInt(Math.floor(fixture.runtime.clock.wallMs()) - 3_600_000) * 1_024n
      check(token > anHourAgo, `${token} is above ${anHourAgo}`)
      check(token < 2n ** 53n, `${token} is exact as a double`)
    },
  },
  {
    name: 'an attempt that is withdrawn leaves no lease',
    shows: ['LK-5'],
    async run(fixture) {
      const { store, another, unique } = fixture
      const request = requestFor(fixture, unique('lease'))
      await acquire(store, request)
      await store.withdraw(request.name, request.attemptId)
      await store.withdraw(request.name, request.attemptId)
      const next = await acquire(await another(), requestFor(fixture, request.name))
      await store.withdraw(request.name, request.attemptId)
      checkEqual((await store.read(request.name))[0]?.token, next.token, 'the next holder')
    },
  },
  {
    name: 'observers read who holds a name, under which token and for how long',
    shows: ['LK-10'],
    async run(fixture) {
      const { store, another, unique } = fixture
      const name = unique('lease')
      checkEqual(await store.read(name), [], 'a free name')
      const request = requestFor(fixture, name, { holder: 'till 7, "left"' })
      const lease = await acquire(store, request)
      const [seen] = await (await another()).read(name)
      checkEqual(seen?.holder, request.holder, 'the holder')
      checkEqual(seen?.token, lease.token, 'the token')
      const { remainingMs = 1 } = seen ?? {}
      check(remainingMs > 0 && remainingMs <= request.ttlMs, `${remainingMs} ms remain`)
      await store.release(lease)
      checkEqual(await store.read(name), [], 'a name that is free again')
    },
  },
]
