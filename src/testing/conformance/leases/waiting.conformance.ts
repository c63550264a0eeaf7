/** Lease cases for the wait queue: exclusion under contention, order, wake-ups, dead waiters, and the cost of waiting. */
import type { Lease, LeaseRequest, LeaseStore } from '../../../core/ports/lease-store.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { check, checkEqual } from '../assertions.ts'
import { eventually } from '../network-fixture.ts'
import {
  acquire,
  checkTokenOrder,
  expectBusy,
  type LeaseCase,
  type LeaseContext,
  requestFor,
  shortMs,
  waitFor,
  withoutWaitQueue,
  withSessions,
} from './lease-fixture.ts'

export const waitingCases: readonly LeaseCase[] = [
  {
    name: 'never two holders, while 3 processes pass a name among 20 tasks each',
    shows: ['LK-1', 'LK-6'],
    async run(fixture) {
      const { store, another, passMs, unique } = fixture
      const name = unique('lease')
      let last: Lease | undefined
      let holders = 0
      let turns = 0
      const work = async (lease: Lease) => {
        holders += 1
        turns += 1
        check(holders === 1, `${holders} holders at once`)
        if (last) checkTokenOrder(last, lease)
        last = lease
        if (turns % 7 === 0) await passMs(1)
        holders -= 1
      }
      // Each process queues once. A task hands the lease to the next one, and the last releases it.
      const process = async (client: LeaseStore) => {
        for (let round = 0; round < 5; round += 1) {
          let lease = await waitFor(fixture, client, requestFor(fixture, name))
          for (let task = 1; task < 20; task += 1) {
            await work(lease)
            const following = requestFor(fixture, name, { line: { fair: false, wake() {} } })
            const { held, next } = await client.release(lease, following)
            check(held, 'no waiter took it from its holder')
            lease = next?.lease ?? (await waitFor(fixture, client, following))
          }
          await work(lease)
          checkEqual(await client.release(lease), { held: true }, 'the release')
        }
      }
      await Promise.all([store, await another(), await another()].map(process))
      checkEqual(turns, 300, 'turns')
    },
  },
  {
    name: 'a fair line keeps its order, and passes over a dead waiter within turnMs',
    shows: ['LK-6'],
    skip: withoutWaitQueue,
    run: checkFairOrder,
  },
  {
    name: 'dead waiters lose their places together, and the living keep their order',
    shows: ['LK-6'],
    skip: (store) => withoutWaitQueue(store) ?? withSessions(store),
    async run(fixture) {
      const { capacityMax, shared } = fixture.store.capabilities
      const kinds = [
        {},
        ...(capacityMax > 1 ? [{ capacity: 2 }] : []),
        ...(shared ? [{ shared: false }] : []),
      ]
      const others = await Promise.all(Array.from({ length: 20 }, () => fixture.another()))
      await Promise.all(kinds.map((kind) => checkDeadWaiters(fixture, others, kind)))
    },
  },
  {
    name: 'a holder who dies leaves the name to the first waiter, not to a newcomer',
    shows: ['LK-6'],
    skip: (store) => withoutWaitQueue(store) ?? withSessions(store),
    async run(fixture) {
      const { store, another, passMs, unique } = fixture
      const name = unique('lease')
      const other = await another()
      const ttlMs = shortMs(store)
      // It connects now, and not within the short lifetime of the lease.
      await other.release(await acquire(other, requestFor(fixture, unique('lease'))))
      await acquire(store, requestFor(fixture, name, { ttlMs }))
      const first = requestFor(fixture, name, { line: { fair: true, wake() {} } })
      await expectBusy(other, first)
      await passMs(ttlMs + 50)
      await expectBusy(store, requestFor(fixture, name))
      await acquire(other, first)
    },
  },
  {
    name: 'who goes away leaves its place, and the next in line is woken at once',
    shows: ['LK-6'],
    skip: withoutWaitQueue,
    async run(fixture) {
      const { store, another, runtime, unique } = fixture
      const name = unique('lease')
      const one = await another()
      const two = await another()
      const held = await acquire(store, requestFor(fixture, name))
      let wakes = 0
      const wake = () => {
        wakes += 1
      }
      const gone = requestFor(fixture, name, { line: { fair: true, wake } })
      await expectBusy(one, gone)
      const waiter = waitFor(fixture, two, requestFor(fixture, name), true)
      await fixture.passMs(100)
      await one.withdraw(name, gone.attemptId)
      wakes = 0 // those before it may have been spurious
      const startMs = runtime.clock.monotonicMs()
      await store.release(held)
      await waiter
      const tookMs = runtime.clock.monotonicMs() - startMs
      check(tookMs < 0.8 * Math.max(500, store.capabilities.turnMs), `it took ${tookMs} ms`)
      checkEqual(wakes, 0, 'wakes after the withdrawal')
    },
  },
  {
    name: 'waiting costs next to nothing, and 30 processes get their turn soon after the release',
    shows: ['LK-6'],
    skip: withoutWaitQueue,
    async run(fixture) {
      const { store, another, requests, passMs, runtime, unique } = fixture
      if (!requests) return
      const name = unique('lease')
      const held = await acquire(store, requestFor(fixture, name))
      const others = await Promise.all(Array.from({ length: 30 }, () => another()))
      const before = await requests()
      const all = others.map(async (one) => {
        const lease = await waitFor(fixture, one, requestFor(fixture, name))
        await one.release(lease)
      })
      await eventually(fixture, 20_000, 'all are waiting', async () => {
        const attempt = await requests()
        await passMs(500)
        return attempt >= before + 30 && attempt === (await requests())
      })
      const quiet = await requests()
      await passMs(1_500)
      const spent = (await requests()) - quiet
      check(spent <= 10, `${spent} requests in 1.5 s of waiting`)
      const startMs = runtime.clock.monotonicMs()
      await store.release(held)
      await Promise.all(all)
      const tookMs = runtime.clock.monotonicMs() - startMs
      check(tookMs < 5_000, `the line took ${tookMs} ms`)
    },
  },
]

async function checkFairOrder(fixture: LeaseContext): Promise<void> {
  const { store, another, passMs, runtime, unique } = fixture
  const name = unique('lease')
  const { line, turnMs, ttlScope } = store.capabilities
  const held = await acquire(store, requestFor(fixture, name))
  if (line === 'leased') {
    const dead = requestFor(fixture, name, { line: { fair: true, wake() {} } })
    await expectBusy(await another(), dead) // and never retries
  }
  const order: number[] = []
  const waits: Promise<void>[] = []
  for (const index of [0, 1, 2]) {
    const client = await another()
    const attempt = requestFor(fixture, name)
    await expectBusy(client, { ...attempt, line: { fair: true, wake() {} } }) // fixes the queue order
    const turn = async () => {
      const lease = await waitFor(fixture, client, attempt, true)
      order.push(index)
      await client.release(lease)
    }
    waits.push(turn())
  }
  await passMs(200)
  const startMs = runtime.clock.monotonicMs()
  await store.release(held)
  await expectBusy(store, requestFor(fixture, name))
  await Promise.all(waits)
  const tookMs = runtime.clock.monotonicMs() - startMs
  checkEqual(order, [0, 1, 2], 'the order')
  const soonMs = (ttlScope === 'session' ? 0 : turnMs) + 900
  check(tookMs < soonMs, `the line took ${tookMs} ms`)
}

async function checkDeadWaiters(
  fixture: LeaseContext,
  others: readonly LeaseStore[],
  kind: Partial<LeaseRequest>,
): Promise<void> {
  const { store, runtime, unique } = fixture
  const name = unique('lease')
  const request = (): LeaseRequest => requestFor(fixture, name, { ...kind, ttlMs: 120_000 })
  const held = await acquire(store, request())
  if (kind.capacity) await acquire(store, request())
  const living = [9, 10, 14]
  const order: number[] = []
  const waits: Promise<unknown>[] = []
  for (const [index, client] of others.entries()) {
    const attempt = request()
    await expectBusy(client, { ...attempt, line: { fair: true, wake() {} } })
    if (!living.includes(index)) continue
    waits.push(
      waitFor(fixture, client, attempt, true).then((lease) => {
        order.push(index)
        return client.release(lease)
      }),
    )
  }
  // Every dead waiter misses its heartbeat.
  await sleep(runtime.timers, 2.5 * store.capabilities.turnMs)
  await store.release(held)
  await Promise.all(waits)
  checkEqual(order, living, 'the order')
  // The last five have had no turn, so they still block the name unless they were removed with those ahead.
  const { lease } = await store.acquire(request())
  check(lease !== undefined, 'dead waiters at the end of the queue kept their places')
}
