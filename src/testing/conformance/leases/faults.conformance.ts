/** Lease cases for lost replies and engine crashes: outcomes are reported accurately, and no lease is leaked. */
import { outcomeOf } from '../../../core/errors/errors.ts'
import type { Lease, LeaseAnswer, Released } from '../../../core/ports/lease-store.ts'
import { check, checkEqual } from '../assertions.ts'
import { checkLostReply, eventually } from '../network-fixture.ts'
import {
  acquire,
  checkTokenOrder,
  type LeaseCase,
  type LeaseContext,
  requestFor,
  shortMs,
  withoutTokens,
} from './lease-fixture.ts'

/** Lets a call take effect but drops its reply. Returns the value or outcome that the caller saw. */
async function withoutReply(
  { network }: LeaseContext,
  call: () => Promise<unknown>,
  done: () => Promise<unknown>,
): Promise<unknown> {
  network?.hold('replies')
  const observed = call().then((value) => ({ value }), outcomeOf)
  try {
    await done()
    network?.reset()
  } finally {
    network?.heal()
  }
  return observed
}

/** A client prepares its statements on each connection when it first uses them, which needs a reply. */
async function warmUp(fixture: LeaseContext): Promise<void> {
  const { store, unique } = fixture
  for (let round = 0; round < 3; round += 1) {
    await store.release(await acquire(store, requestFor(fixture, unique('lease'))))
  }
}

export const faultCases: readonly LeaseCase[] = [
  {
    name: 'an acquisition whose reply was lost is found again by its attempt',
    shows: ['LK-5'],
    needsNetwork: true,
    async run(fixture) {
      const { store, another, network, unique } = fixture
      if (!network) return
      const request = requestFor(fixture, unique('lease'))
      const other = await another()
      await warmUp(fixture)
      let seen: bigint | undefined
      const observed = await withoutReply(
        fixture,
        () => store.acquire(request),
        () =>
          eventually(fixture, 4_000, 'the engine has done it', async () => {
            const [holder] = await other.read(request.name)
            seen = holder?.token
            return holder
          }),
      )
      const isFirst = ({ lease }: LeaseAnswer) => lease?.token === seen
      checkLostReply(observed, isFirst, 'what the caller heard')
      const lease = await eventually(fixture, 10_000, 'the store is back', () =>
        store.acquire(request).then(
          (result) => result.lease,
          () => undefined,
        ),
      )
      checkEqual(lease.token, seen, 'the token')
      checkEqual(await store.release(lease), { held: true }, 'the release')
    },
  },
  {
    name: 'a release whose reply was lost is an unknown outcome, never a lost lease',
    shows: ['LK-4'],
    needsNetwork: true,
    async run(fixture) {
      const { store, another, network, unique } = fixture
      if (!network) return
      const name = unique('lease')
      const other = await another()
      await warmUp(fixture)
      const lease = await acquire(store, requestFor(fixture, name))
      const observed = await withoutReply(
        fixture,
        () => store.release(lease),
        () =>
          eventually(fixture, 4_000, 'the name is free', async () => {
            return (await other.read(name)).length === 0
          }),
      )
      checkLostReply(observed, ({ held }: Released) => held, 'what the caller heard')
      await acquire(other, requestFor(fixture, name))
    },
  },
  {
    name: 'while unavailable, every call fails with an error of ours, and works again afterwards',
    shows: ['G-8'],
    needsNetwork: true,
    async run(fixture) {
      const { store, network, unique, passMs } = fixture
      if (!network) return
      const request = requestFor(fixture, unique('lease'))
      const lease = await acquire(store, request)
      network.cut()
      await passMs(100)
      const calls = [
        store.acquire(requestFor(fixture, unique('lease'))),
        store.renew(lease, request.ttlMs),
        store.release(lease),
        store.read(request.name),
      ]
      const observed = await Promise.all(
        calls.map((call) => call.then(() => 'an answer', outcomeOf)),
      )
      network.heal()
      for (const one of observed)
        check(one === 'not-applied' || one === 'unknown', `it said ${one}`)
      await eventually(fixture, 10_000, 'the store is back', () =>
        store.read(request.name).catch(() => false),
      )
    },
  },
  {
    name: 'tokens grow over a kill of the engine',
    shows: ['LK-2'],
    skip: withoutTokens,
    async run(fixture) {
      const { store, restart, unique } = fixture
      if (!restart) return
      const name = unique('lease')
      const before: Lease = await acquire(
        store,
        requestFor(fixture, name, { ttlMs: shortMs(store) }),
      )
      await restart()
      if (store.capabilities.ttlScope === 'session') {
        // A session lease would otherwise last as long as this process.
        const released = () => store.release(before).catch(() => undefined)
        await eventually(fixture, 20_000, 'it is given back', released)
      }
      const after = await eventually(fixture, 20_000, 'the name is to be had', () =>
        store.acquire(requestFor(fixture, name)).then(
          ({ lease }) => lease,
          () => undefined,
        ),
      )
      checkTokenOrder(before, after)
    },
  },
]
