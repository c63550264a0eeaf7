/**
 * Record cases for network faults. A lost reply gives an unknown outcome, never a conflict, and a client library's retries
 * apply nothing twice.
 */
import { outcomeOf } from '../../../core/errors/errors.ts'
import type { RecordStore, Taken } from '../../../core/ports/record-store.ts'
import { check, checkEqual } from '../assertions.ts'
import {
  checkLostReply,
  eventually,
  type FaultyNetwork,
  type NetworkContext,
} from '../network-fixture.ts'
import { creation, mustPut, type RecordCase, shortMs, withoutDue } from './record-fixture.ts'

/** Clients prepare a statement when they first use it, which needs a reply: so each connection of a pool does it now. */
async function warmUp(call: (round: number) => Promise<unknown>): Promise<void> {
  for (let round = 0; round < 10; round += 1) await call(round)
}

/** Lets a call take effect but drops its reply. Returns the value or outcome that the caller saw. */
async function withoutReply(
  fixture: NetworkContext<RecordStore>,
  network: FaultyNetwork,
  call: () => Promise<unknown>,
  done: () => Promise<unknown>,
): Promise<unknown> {
  network.hold('replies')
  const observed = call().then((value) => ({ value }), outcomeOf)
  try {
    await eventually(fixture, 5_000, 'the engine has done it', done)
    network.reset()
  } finally {
    network.heal()
  }
  return observed
}

export const faultCases: readonly RecordCase[] = [
  {
    name: 'what was acknowledged is there after the engine was killed, and versions go on growing',
    shows: ['G-4'],
    async run(fixture) {
      const { store, restart, unique } = fixture
      if (!restart || store.capabilities.forgets === 'on-restart') return
      const space = unique('records')
      const gone = await mustPut(store, creation(space, 'gone'))
      const end = { space, key: 'gone', expected: gone, expiresInMs: 0 }
      const last = await mustPut(store, end)
      const keys = Array.from({ length: 50 }, (_, index) => `k${index}`)
      const versions = await Promise.all(keys.map((key) => mustPut(store, creation(space, key))))
      const payment = { by: 5, id: 'payment' }
      checkEqual(await store.add(space, 'n', payment), 5n, 'the sum')
      await restart()
      const sum = await eventually(fixture, 15_000, 'the store is back', () =>
        store.add(space, 'n', payment).catch(() => undefined),
      )
      checkEqual(sum, 5n, 'the repeat of an addition')
      const there = await store.list(space, { limit: 100 })
      checkEqual(there.length, 51, 'records')
      const found = await Promise.all(keys.map((key) => store.get(space, key)))
      const kept = found.map((record) => record?.version)
      checkEqual(kept, versions, 'their versions')
      check((await mustPut(store, creation(space, 'gone'))) > last, 'a new life has a larger one')
    },
  },
  {
    name: 'a write whose reply was lost is an unknown outcome, and took effect once',
    shows: [],
    needsNetwork: true,
    async run(fixture) {
      const { store, another, network, unique } = fixture
      if (!network) return
      const space = unique('records')
      const other = await another()
      let expected = await mustPut(store, creation(space, 'k'))
      await warmUp(async () => {
        expected = await mustPut(store, { space, key: 'k', value: '1', expected })
      })
      const mine = async () => (await other.get(space, 'k'))?.value === 'mine'
      const write = () => store.put({ space, key: 'k', value: 'mine', expected })
      const before = expected
      const observed = await withoutReply(fixture, network, write, mine)
      checkLostReply(observed, (version: bigint) => version > before, 'what the writer heard')
      const record = await eventually(fixture, 10_000, 'the store is back', () =>
        store.get(space, 'k').catch(() => undefined),
      )
      checkEqual(record.value, 'mine', 'the value')
    },
  },
  {
    name: 'an addition whose reply was lost is repeated by its id, and counts once',
    shows: ['IK-1'],
    needsNetwork: true,
    async run(fixture) {
      const { store, another, network, unique } = fixture
      if (!network) return
      const space = unique('records')
      const other = await another()
      await warmUp(() => store.add(space, 'n', { by: 1 }))
      const add = () => store.add(space, 'n', { by: 10, id: 'once' })
      const observed = await withoutReply(fixture, network, add, async () => {
        return (await other.get(space, 'n'))?.value === '20'
      })
      checkLostReply(observed, (sum: bigint) => sum === 20n, 'what the caller heard')
      const again = await eventually(fixture, 10_000, 'the store is back', () =>
        add().catch(() => 0n),
      )
      checkEqual(again, 20n, 'the answer of the repeat')
      checkEqual((await other.get(space, 'n'))?.value, '20', 'the number')
    },
  },
  {
    name: 'records taken by a take whose reply was lost come back after holdMs',
    shows: [],
    needsNetwork: true,
    skip: withoutDue,
    async run(fixture) {
      const { store, another, network, unique } = fixture
      if (!network) return
      const space = unique('records')
      const other = await another()
      const first = await mustPut(store, creation(space, 'k', { dueInMs: 0 }))
      const take = () => store.take(space, { limit: 1, holdMs: shortMs(store) })
      await warmUp(() => store.take(unique('other'), { limit: 1, holdMs: 60_000 }))
      const observed = await withoutReply(fixture, network, take, async () => {
        return (await other.get(space, 'k'))?.version !== first
      })
      checkLostReply(observed, ({ records }: Taken) => records.length === 1, 'what the taker heard')
      await eventually(fixture, 10_000, 'the record comes back', async () => {
        return (await other.take(space, { limit: 1, holdMs: 60_000 })).records[0]
      })
    },
  },
  {
    name: 'while unavailable, a store fails with an error of ours; afterwards it works and its watches, too',
    shows: ['G-8'],
    needsNetwork: true,
    async run(fixture) {
      const { store, another, network, passMs, unique } = fixture
      if (!network) return
      const space = unique('records')
      const other = await another()
      let wakes = 0
      const stop = store.watch(space, () => {
        wakes += 1
      })
      await mustPut(store, creation(space, 'k'))
      network.cut()
      await passMs(100)
      const observed = await store.get(space, 'k').then(() => 'a record', outcomeOf)
      check(
        observed === 'not-applied' || observed === 'unknown',
        `while unavailable it said ${observed}`,
      )
      network.heal()
      await eventually(fixture, 10_000, 'the store is back', () =>
        store.get(space, 'k').catch(() => undefined),
      )
      const before = wakes
      let writes = 0
      await eventually(fixture, 10_000, 'a wake', async () => {
        writes += 1
        await mustPut(other, creation(space, `w${writes}`, { wakes: true }))
        await passMs(50)
        return wakes > before
      })
      stop()
    },
  },
]
