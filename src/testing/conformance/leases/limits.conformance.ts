/** Lease cases for argument validation, inspection and eviction. */
import { InvalidArgumentError, LeaseLostError } from '../../../core/errors/errors.ts'
import type { LeaseRequest, LeaseStore } from '../../../core/ports/lease-store.ts'
import { check, checkEqual, checkRejects } from '../assertions.ts'
import {
  acquire,
  checkTokenOrder,
  type LeaseCase,
  requestFor,
  waitFor,
  withoutPermits,
  withoutWaitQueue,
} from './lease-fixture.ts'

const withoutInspection = (store: LeaseStore): string | undefined =>
  store.inspection ? undefined : 'the store has no inspection'

export const limitCases: readonly LeaseCase[] = [
  {
    name: 'arguments out of range are refused before anything happens',
    shows: ['G-8'],
    async run(fixture) {
      const { store, unique } = fixture
      const name = unique('lease')
      const invalid: Partial<LeaseRequest>[] = [
        { name: '' },
        { name: ' ' },
        { name: 'x'.repeat(513) },
        { name: 'a\0b' },
        { name: '\ud800' },
        { ttlMs: store.capabilities.ttlMinMs - 1 },
        { ttlMs: 86_400_001 },
        { ttlMs: Number.NaN },
        { attemptId: '' },
        { attemptId: 'a b' },
        { attemptId: 'x'.repeat(65) },
        { holder: 'x'.repeat(201) },
        { capacity: 0 },
        { capacity: store.capabilities.capacityMax + 1 },
        { capacity: 1, shared: true },
      ]
      for (const more of invalid) {
        const call = store.acquire(requestFor(fixture, name, more))
        await checkRejects(call, InvalidArgumentError, JSON.stringify(more).slice(0, 60))
      }
      const lease = await acquire(store, requestFor(fixture, name))
      const elsewhere = store.release(lease, requestFor(fixture, unique('lease')))
      await checkRejects(elsewhere, InvalidArgumentError, 'a next of another name')
      await checkRejects(store.renew(lease, 0), InvalidArgumentError, 'a renewal for 0 ms')
      checkEqual(await store.release(lease), { held: true }, 'the lease is untouched')
    },
  },
  {
    name: 'names and holders of any characters come back as they were',
    shows: [],
    async run(fixture) {
      const { store, unique } = fixture
      const odd = `${unique('lease')} {a}*[b]?\\ 'c' "d" %_ é 🐙\n${'x'.repeat(400)}`
      const request = requestFor(fixture, odd, { holder: `{"pid": 7}, 'é' 🐙\n\\` })
      const lease = await acquire(store, request)
      checkEqual(lease.name, odd, 'the name')
      checkEqual((await store.read(odd))[0]?.holder, request.holder, 'the holder')
      const names = store.inspection ? await listNames(store, odd.slice(0, -300)) : [odd]
      checkEqual(names, [odd], 'the list')
      checkEqual(await store.release(lease), { held: true }, 'the release')
    },
  },
  {
    name: 'the list has every name that is held, and none that is free',
    shows: ['LK-10'],
    skip: withoutInspection,
    async run(fixture) {
      const { store, another, unique } = fixture
      const prefix = unique('lease')
      const many = Array.from({ length: 250 }, (_, index) => `${prefix}/${index}`)
      const leases = await Promise.all(
        many.map((name) => acquire(store, requestFor(fixture, name))),
      )
      await acquire(store, requestFor(fixture, `other-${prefix}/0`))
      const freed = leases.splice(0, 50)
      await Promise.all(freed.map((lease) => store.release(lease)))
      const expected = leases.map(({ name }) => name)
      if (withoutPermits(store) === undefined) {
        const name = `${prefix}/permits`
        expected.push(name)
        await acquire(store, requestFor(fixture, name, { capacity: 3 }))
      }
      checkEqual(await listNames(await another(), prefix), expected.toSorted(), 'the list')
    },
  },
  {
    name: 'an evicted holder has lost its lease, and the first waiter gets the name',
    shows: ['LK-10'],
    skip: (store) => withoutInspection(store) ?? withoutWaitQueue(store),
    async run(fixture) {
      const { store, another, unique } = fixture
      const name = unique('lease')
      const other = await another()
      checkEqual(await other.inspection?.evict(name), false, 'a free name')
      const old = await acquire(store, requestFor(fixture, name))
      const waiter = waitFor(fixture, other, requestFor(fixture, name), true)
      await fixture.passMs(100)
      checkEqual(await other.inspection?.evict(name), true, 'the eviction')
      await checkRejects(store.renew(old, 1_000), LeaseLostError, 'the evicted renews')
      checkEqual(await store.release(old), { held: false }, 'the evicted releases')
      checkTokenOrder(old, await waiter)
    },
  },
  {
    name: 'an eviction takes a semaphore from all its holders',
    shows: ['LK-10'],
    skip: (store) => withoutInspection(store) ?? withoutPermits(store),
    async run(fixture) {
      const { store, unique } = fixture
      const name = unique('lease')
      const permit = () => acquire(store, requestFor(fixture, name, { capacity: 2 }))
      const holders = [await permit(), await permit()]
      checkEqual(await store.inspection?.evict(name), true, 'the eviction')
      checkEqual(await store.read(name), [], 'holders')
      const next = await permit()
      for (const old of holders) {
        checkTokenOrder(old, next)
        checkEqual(await store.release(old), { held: false }, 'the evicted releases')
      }
    },
  },
]

async function listNames(store: LeaseStore, prefix: string): Promise<readonly string[]> {
  const names = new Set<string>()
  for (let after: string | undefined; ;) {
    const page = await store.inspection?.list(prefix, after === undefined ? {} : { after })
    check(page !== undefined, 'there is a list')
    for (const name of page.names) names.add(name)
    if (page.next === undefined) return [...names].toSorted()
    after = page.next
  }
}
