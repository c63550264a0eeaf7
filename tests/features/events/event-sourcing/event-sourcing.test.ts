import { expect, it } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import type { SyncSqlite } from '../../../../src/core/runtime/sqlite/sqlite.ts'
import {
  aggregate,
  type Decided,
} from '../../../../src/features/events/event-sourcing/aggregate.ts'
import { type NodeFixture, withNode } from '../../../../src/testing/with-node.ts'
import {
  account,
  addToBalance,
  type Booking,
  bank,
  book,
} from '../../../scenarios/event-sourcing/bank.sim.ts'
import { userDatabase } from '../../../scenarios/user-database.sim.ts'

function fixture() {
  const connection = userDatabase()
  const events: Record<string, unknown>[] = []
  const ask = (text: string) => connection.prepare(text).all()
  const cents = () => ask('SELECT sum(cents) AS cents FROM balance')[0]?.cents
  return { database: sqlite(connection as unknown as SyncSqlite), events, ask, cents }
}

function test(
  name: string,
  body: (given: NodeFixture & ReturnType<typeof fixture>) => Promise<void>,
) {
  it(name, () => {
    const own = fixture()
    const event = (event: string, fields?: object) => void own.events.push({ event, ...fields })
    const options = { database: own.database, observe: [{ event }] }
    return withNode((given) => body({ ...given, ...own }), options)()
  })
}

const positionOf = (end: Decided<unknown>): string => ('position' in end ? end.position : '')
const code = (work: Promise<unknown>) => work.catch((error) => error.code)

it(
  "CQ-1: in the node's own file, one of two withdrawals at once is refused, and a repeat is not",
  withNode(async ({ node, another }) => {
    await using other = another()
    const [here, there] = [aggregate(node, 'a', account), aggregate(other, 'a', account)]
    await here.run('ann', book(5))
    await there.get('ann')
    const both = () =>
      Promise.all([here.run('ann', book(-5), { id: '1' }), there.run('ann', book(-5), { id: '2' })])
    const ends = await both()
    expect(ends.map(({ status }) => status).sort()).toEqual(['committed', 'rolled-back'])
    expect(await both()).toEqual(ends)
  }),
)

test('CQ-1: nothing is stored that could not be replayed', async ({ node, ask }) => {
  const validate = (value: unknown) =>
    value === 'bad' ? { issues: [{ message: 'bad' }] } : { value }
  const { run } = aggregate(node, 'a', {
    schema: { '~standard': { version: 1, vendor: 'test', validate } },
    initial: 0,
    apply: (state, event) => (event === 'forgotten' ? (undefined as never) : state),
  })
  expect(await code(run('k', () => ['good', 'bad']))).toBe('schema-mismatch')
  for (const events of [['forgotten'], [Symbol()], ['x'.repeat(300_000)], Promise.resolve([])]) {
    expect(await code(run('k', () => events as never))).toBe('invalid-argument')
  }
  expect(await code(run('k\0', () => []))).toBe('invalid-argument')
  expect(await code(run('k', () => [], { signal: AbortSignal.abort() }))).toBe('cancelled')
  expect(ask('SELECT * FROM holdfast_event')).toEqual([])
})

test('CQ-1: an event that would lose a part is refused', async ({ node, ask }) => {
  const { run } = aggregate(node, 'a', { initial: 0, apply: (state) => state })
  for (const event of [{ cents: () => 1 }, { seats: new WeakSet() }]) {
    expect(await code(run('k', () => [event]))).toBe('invalid-argument')
  }
  expect(ask('SELECT * FROM holdfast_event')).toEqual([])
})

test('CQ-1: a snapshot replaces those of earlier versions', async ({ node, another, ask }) => {
  await using other = another()
  const [old, next] = [node, other].map((at, index) =>
    aggregate(at, 'a', { ...account, snapshotVersion: index + 1 }),
  )
  for (let count = 0; count < 33; count += 1) await old.run('ann', book(1))
  await next.get('ann')
  expect(ask('SELECT version FROM holdfast_event_snapshot')).toEqual([{ version: 2_000_002 }])
})

/** The stored format: rows like these must stay readable. */
const golden = (
  count: number,
) => `WITH RECURSIVE n(i) AS (SELECT 1 UNION SELECT i + 1 FROM n WHERE i < ${count})
  INSERT INTO holdfast_event (aggregate, key, revision, id, events, at)
  SELECT 'test/account', 'ann', i, i, '[{"version":1,"value":{"cents":1,"number":' || i || '}}]', 0 FROM n`

test('CQ-5: old events are upgraded, and an old process refuses new ones', async ({
  node,
  another,
  ask,
}) => {
  await using newer = another()
  const old = aggregate(node, 'account', account)
  await node.start()
  ask(golden(2))
  const { run } = aggregate<number, number>(newer, 'account', {
    version: 2,
    upgrade: { 1: (booking) => (booking as Booking).cents },
    initial: 0,
    apply: (sum, cents) => sum + cents,
  })
  expect(await run('ann', () => [5])).toMatchObject({ state: 7 })
  expect(await code(old.run('ann', book(1)))).toBe('format-too-new')
})

test('CQ-5: a snapshot saves the replay, unless it is damaged, of another version, or lossy', async ({
  node,
  another,
  ask,
}) => {
  aggregate(node, 'account', account)
  await node.start()
  ask(golden(260))
  async function replays(snapshotVersion: number, extra?: unknown) {
    await using reader = another()
    let calls = 0
    const apply = ({ count }: { count: number }) => {
      calls += 1
      return { count: count + 1, extra }
    }
    const { get } = aggregate(reader, 'account', { initial: { count: 0 }, apply, snapshotVersion })
    expect(await get('ann')).toEqual({ count: 260, extra })
    return calls
  }
  expect([await replays(1), await replays(1), await replays(2)]).toEqual([260, 0, 260])
  ask(`UPDATE holdfast_event_snapshot SET state = '{'`)
  expect([await replays(1), await replays(1)]).toEqual([260, 0])
  const dates = new Set([new Date(0)])
  expect([await replays(3, dates), await replays(3, dates)]).toEqual([260, 0])
  const instance = new (class Money {})()
  expect([await replays(4, instance), await replays(4, instance)]).toEqual([260, 260])
})

test('SC-5: events and snapshots are encrypted', async ({ another, ask }) => {
  await using node = another({ secrets: ['s'.repeat(32)] })
  const accounts = aggregate(node, 'account', account)
  for (let count = 0; count < 33; count++) await accounts.run('ann', book(1))
  const rows = ask(
    'SELECT events FROM holdfast_event UNION SELECT state FROM holdfast_event_snapshot',
  )
  expect(rows.filter(({ events }) => String(events).startsWith('hf1.'))).toHaveLength(34)
  expect(await accounts.get('ann')).toEqual({ cents: 33, number: 33 })
})

test('CQ-3, CQ-4: a poison event is named and holds up only what follows it', async ({
  node,
  database,
  events,
  cents,
}) => {
  let poison = 100
  const { accounts, balances } = bank(node, database, {
    apply(tx, booking, ...rest) {
      addToBalance(tx, booking, ...rest)
      if (booking.cents === poison) throw new Error('poison')
    },
  })
  for (const sum of [1, 10, 100]) await accounts.run('ann', book(sum), { id: `of ${sum}` })
  const last = positionOf(await accounts.run('bob', book(1_000)))
  await node.start()
  expect(await code(balances.wait(last, { timeoutMs: 500 }))).toBe('deadline-exceeded')
  expect(cents()).toBe(11)
  expect(events).toContainEqual(
    expect.objectContaining({ event: 'projectionBlocked', id: 'of 100' }),
  )
  poison = 0
  await balances.wait(last)
  expect(cents()).toBe(1_111)
  expect(await code(balances.wait('999'))).toBe('invalid-argument')
})

test('CQ-3: a new version resumes its rebuild beside the old one, which then stops writing', async ({
  node,
  another,
  database,
  ask,
  cents,
}) => {
  await using newer = another()
  const { accounts, balances } = bank(node, database)
  const interrupted = new AbortController()
  let calls = 0
  const doubled = bank(newer, database, {
    version: 2,
    apply(tx, booking, ...rest) {
      calls += 1
      interrupted.abort()
      addToBalance(tx, { ...booking, cents: booking.cents * 2 }, ...rest)
    },
  }).balances
  const deposit = async () => balances.wait(positionOf(await accounts.run('ann', book(1))))
  await node.start()
  ask(golden(260))
  await balances.wait('260')
  expect(await code(doubled.rebuild({ signal: interrupted.signal }))).toBe('cancelled')
  await deposit()
  expect(cents()).toBe(261)
  await newer.start()
  await doubled.rebuild()
  await deposit()
  expect([cents(), calls]).toEqual([524, 262])
})

test('CQ-3: a rebuild ends though new events reach the live copy before each of its batches', async ({
  node,
  another,
  database,
  cents,
}) => {
  await using other = another()
  const { accounts } = bank(node, database)
  let deposits = 0
  const transaction: typeof database.transaction = async (work) => {
    if (++deposits > 10) throw new Error('it does not catch up')
    await accounts.run('ann', book(1))
    await sleep(node.runtime.timers, 100)
    return database.transaction(work)
  }
  await node.start()
  await bank(other, { ...database, transaction }).balances.rebuild()
  await sleep(node.runtime.timers, 100)
  expect(cents()).toBe(deposits)
})

test('CQ-3: a rebuild that writes the live table changes nothing', async ({
  node,
  database,
  cents,
}) => {
  const { accounts, balances } = bank(node, database, {
    apply: (tx, booking, key) => addToBalance(tx, booking, key, { balance: 'balance' }),
  })
  await node.start()
  await balances.wait(positionOf(await accounts.run('ann', book(1))))
  await expect(balances.rebuild()).rejects.toThrow('wrote a live table')
  await balances.wait(positionOf(await accounts.run('ann', book(1))))
  expect(cents()).toBe(2)
})

test('OB-7: after a restore of the events it stops until it is rebuilt', async ({
  node,
  database,
  events,
  ask,
  cents,
}) => {
  const { accounts, balances } = bank(node, database)
  await node.start()
  ask(golden(3))
  await balances.wait('3')
  ask('DELETE FROM holdfast_event WHERE seq > 1')
  ask('UPDATE sqlite_sequence SET seq = 1')
  await accounts.run('ann', book(10))
  await sleep(node.runtime.timers, 100)
  expect(JSON.stringify(events)).toContain('call rebuild()')
  await balances.rebuild()
  await balances.wait(positionOf(await accounts.run('ann', book(100))))
  expect(cents()).toBe(111)
})
