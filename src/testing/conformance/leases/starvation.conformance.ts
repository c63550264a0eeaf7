/** Lease cases for waiters that are not fair: a long wait gives priority, and the priority of dead waiters lapses. */
import {
  type LeaseRequest,
  type LeaseStore,
  overtakingMsMax,
} from '../../../core/ports/lease-store.ts'
import { check, checkEqual } from '../assertions.ts'
import {
  acquire,
  checkTokenOrder,
  expectBusy,
  type LeaseCase,
  type LeaseContext,
  requestFor,
  waitFor,
  withoutWaitQueue,
  withSessions,
} from './lease-fixture.ts'

/** A waiter that ignores wake-ups loses every race, like one that is far from the store. */
const line = { fair: false, wake() {} }

export const starvationCases: readonly LeaseCase[] = [
  {
    name: 'neither a newcomer nor a handover overtakes a head that is fair or has waited for over 100 ms',
    shows: ['LK-6'],
    skip: withoutWaitQueue,
    async run(fixture) {
      const far = await fixture.another()
      for (const kind of kindsOf(fixture.store)) {
        await checkPriority(fixture, far, kind, { fair: false, handsOver: false })
        await checkPriority(fixture, far, kind, { fair: false, handsOver: true })
        await checkPriority(fixture, far, kind, { fair: true, handsOver: true })
      }
    },
  },
  {
    name: 'a waiter that loses a race keeps its position and its waiting time',
    shows: ['LK-6'],
    skip: withoutWaitQueue,
    async run(fixture) {
      const { store } = fixture
      const far = await fixture.another()
      for (const kind of kindsOf(store)) {
        let { held, request } = await takeAll(fixture, kind)
        const first = request({ line, holder: 'first' })
        await expectBusy(far, first)
        for (let races = 0; ; races += 1) {
          check(races <= 5, 'the waiter was still overtaken after 200 ms')
          await fixture.passMs(40)
          await store.release(held)
          const { lease } = await store.acquire(request())
          if (!lease) break
          held = lease
          const second = request({ line, holder: 'second' })
          await expectBusy(far, second)
          await expectBusy(far, first)
          const waiters = await store.inspection?.waiters?.(first.name)
          check(waiters?.[0]?.holder !== 'second', 'the waiter lost its position')
          await far.withdraw(second.name, second.attemptId)
        }
        await acquire(far, first)
      }
    },
  },
  {
    name: 'the store reports its waiters in order, and the age of a lease',
    shows: ['LK-10'],
    skip: ({ inspection }) => (inspection?.waiters ? undefined : 'inspection.waiters is absent'),
    async run(fixture) {
      for (const kind of kindsOf(fixture.store)) await checkReports(fixture, kind)
    },
  },
  {
    name: 'dead waiters that are not fair do not block a name for a turn each',
    shows: ['LK-6'],
    skip: (store) => withoutWaitQueue(store) ?? withSessions(store),
    async run(fixture) {
      const { store, runtime } = fixture
      const dead = await fixture.another()
      const checkKind = async (kind: Partial<LeaseRequest>): Promise<void> => {
        const { held, request } = await takeAll(fixture, kind)
        const waiters = Array.from({ length: 10 }, () => request({ line }))
        await waitLong(fixture, dead, waiters)
        await store.release(held)
        const startMs = runtime.clock.monotonicMs()
        await waitFor(fixture, store, request())
        const tookMs = runtime.clock.monotonicMs() - startMs
        check(tookMs < 6 * store.capabilities.turnMs, `10 dead waiters cost ${tookMs} ms`)
      }
      await Promise.all(kindsOf(store).map(checkKind))
    },
  },
]

const kindsOf = ({ capabilities }: LeaseStore): readonly Partial<LeaseRequest>[] =>
  capabilities.capacityMax > 1 ? [{}, { capacity: 2 }] : [{}]

/** Takes a new name up to its capacity. Returns one of the leases, and a factory of requests for that name. */
async function takeAll(fixture: LeaseContext, kind: Partial<LeaseRequest>) {
  const name = fixture.unique('lease')
  const request = (overrides?: Partial<LeaseRequest>): LeaseRequest =>
    requestFor(fixture, name, { ...kind, ...overrides })
  if (kind.capacity) await acquire(fixture.store, request())
  return { held: await acquire(fixture.store, request()), request }
}

/** Queues the requests for longer than they may be overtaken, and repeats them if the store asks for that. */
async function waitLong(
  fixture: LeaseContext,
  store: LeaseStore,
  requests: readonly LeaseRequest[],
): Promise<void> {
  const longMs = overtakingMsMax + 20
  const due: LeaseRequest[] = []
  for (const request of requests) if ((await expectBusy(store, request)) < longMs) due.push(request)
  await fixture.passMs(longMs)
  for (const request of due) await expectBusy(store, request)
}

async function checkPriority(
  fixture: LeaseContext,
  far: LeaseStore,
  kind: Partial<LeaseRequest>,
  { fair, handsOver }: { readonly fair: boolean; readonly handsOver: boolean },
): Promise<void> {
  const { store } = fixture
  const { held, request } = await takeAll(fixture, kind)
  const head = request({ line: { ...line, fair } })
  await (fair ? expectBusy(far, head) : waitLong(fixture, far, [head]))
  const successor = request({ line })
  const released = await store.release(held, handsOver ? successor : undefined)
  checkEqual(released.held, true, 'the release')
  check(released.next?.lease === undefined, 'a handover overtook the head of the queue')
  await expectBusy(store, request())
  const lease = await acquire(far, head)
  checkTokenOrder(held, lease)
  await far.release(lease)
  checkTokenOrder(lease, await waitFor(fixture, store, successor))
}

async function checkReports(fixture: LeaseContext, kind: Partial<LeaseRequest>): Promise<void> {
  const { store, runtime } = fixture
  const startMs = runtime.clock.monotonicMs()
  const { held, request } = await takeAll(fixture, kind)
  const queued = ['web 1', 'web 2'].map((holder) => request({ line, holder }))
  await waitLong(fixture, store, queued)
  const waiters = (await store.inspection?.waiters?.(held.name)) ?? []
  const holders = await store.read(held.name)
  const elapsedMs = runtime.clock.monotonicMs() - startMs
  checkEqual(
    waiters.map(({ holder }, index) => holder ?? queued[index]?.holder),
    ['web 1', 'web 2'],
    'the waiters',
  )
  for (const ageMs of [
    ...waiters.map((one) => one.waitedMs),
    ...holders.map((one) => one.heldMs),
  ]) {
    if (ageMs === undefined) continue
    check(ageMs >= 100 && ageMs <= elapsedMs + 20, `an age of ${ageMs} ms after ${elapsedMs} ms`)
  }
  for (const { name, attemptId } of queued) await store.withdraw(name, attemptId)
  checkEqual(await store.inspection?.waiters?.(held.name), [], 'the waiters after their withdrawal')
}
