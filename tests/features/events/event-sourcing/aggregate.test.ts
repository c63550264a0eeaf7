/** History, revisions, erasure, publishing and deploys of aggregates. */
import { expect, it } from 'vitest'
import { z } from 'zod'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import type { SyncSqlite } from '../../../../src/core/runtime/sqlite/sqlite.ts'
import { lossless } from '../../../../src/core/values/codecs/lossless.ts'
import {
  aggregate,
  getEventStore,
} from '../../../../src/features/events/event-sourcing/aggregate.ts'
import type { PublishedEvent } from '../../../../src/features/events/event-sourcing/publisher.ts'
import { createSnapshots } from '../../../../src/features/events/event-sourcing/snapshots.ts'
import { topic } from '../../../../src/features/messaging/topic/topic.ts'
import { type NodeFixture, withNode } from '../../../../src/testing/with-node.ts'
import { userDatabase } from '../../../scenarios/user-database.sim.ts'

interface Fixture extends NodeFixture {
  readonly events: Record<string, unknown>[]
  ask(text: string): Record<string, unknown>[]
  pass(ms: number): Promise<void>
}

function test(name: string, body: (given: Fixture) => Promise<void>) {
  it(name, () => {
    const connection = userDatabase()
    const events: Fixture['events'] = []
    const event = (event: string, fields?: object) => void events.push({ event, ...fields })
    const ask = (text: string) => connection.prepare(text).all()
    const options = { database: sqlite(connection as unknown as SyncSqlite), observe: [{ event }] }
    return withNode((given) => {
      const pass = (ms: number) => sleep(given.node.runtime.timers, ms)
      return body({ ...given, events, ask, pass })
    }, options)()
  })
}

const sum = { initial: 0, apply: (total: number, amount: number) => total + amount }
const toCents = { version: 2, upgrade: [(euros: unknown) => Number(euros) * 100] } as const
const code = (work: Promise<unknown>) => work.catch((error) => error.code)

async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const list: Item[] = []
  for await (const item of items) list.push(item)
  return list
}

/** Commands of "ann" with the event 1, as 0.5 stored them. */
const rowsOf05 = (
  count: number,
) => `WITH RECURSIVE n(i) AS (SELECT 1 UNION SELECT i + 1 FROM n WHERE i < ${count})
  INSERT INTO holdfast_event (aggregate, key, revision, id, events, at)
  SELECT 'test/a', 'ann', i, i, '[{"version":1,"value":1}]', 5 FROM n`

test('CQ-1: the history has each event with the facts of its command', async ({ node, ask }) => {
  const accounts = aggregate(node, 'a', { ...sum, ...toCents })
  await node.start()
  ask(rowsOf05(300))
  await accounts.run('ann', () => [7, 8], { id: 'x', metadata: { user: '李', trace: undefined } })
  const history = await all(accounts.events('ann'))
  expect(history).toHaveLength(302)
  expect(history[299]).toEqual({
    event: 100,
    revision: 300,
    id: '300',
    at: new Date(5),
    metadata: {},
  })
  const last = { revision: 301, id: 'x', metadata: { user: '李' } }
  expect(await all(accounts.events('ann', { after: 300 }))).toMatchObject([
    { event: 7, ...last },
    { event: 8, ...last },
  ])
  expect(await all(accounts.events('bob'))).toEqual([])
  for (const metadata of [{ user: 7 }, new Map(), { user: 'x'.repeat(8_000) }]) {
    expect(await code(accounts.run('ann', () => [1], { metadata } as never))).toBe(
      'invalid-argument',
    )
  }

  const inspect = (input: unknown, access: 'view' | 'act' = 'act') =>
    node.publications.run(
      { name: 'aggregates/a/events', input, access, timeoutMs: 100 },
      node.signal,
    )
  const command = {
    revision: 2,
    id: '2',
    atMs: 5,
    metadata: {},
    events: [{ version: 1, value: 1 }],
  }
  expect(await inspect({ key: 'ann', after: 1, limit: 1 })).toEqual({
    json: JSON.stringify({ commands: [command], next: 2 }),
  })
  expect(await inspect({ key: 'ann' }, 'view')).toMatchObject({ error: { code: 'forbidden' } })
  expect(await inspect(null)).toMatchObject({ error: { code: 'invalid-argument' } })
})

test('CQ-1: of two commands that expect one revision, one commits, and its repeat too', async ({
  node,
  another,
}) => {
  await using other = another()
  const sides = [node, other].map((at) => aggregate(at, 'a', sum))
  const both = () =>
    Promise.all(
      sides.map(({ run }, at) => run('ann', () => [5], { id: `${at}`, expectedRevision: 0 })),
    )
  const ends = await both()
  expect(ends.map(({ status, revision }) => `${status} ${revision}`).sort()).toEqual([
    'committed 1',
    'rolled-back 1',
  ])
  expect(await both()).toEqual(ends)
  expect(await sides[0].read('ann')).toEqual({ state: 5, revision: 1 })
})

test('CQ-1: a command without events is stored only if it has an id', async ({ node, ask }) => {
  const accounts = aggregate(node, 'a', sum)
  const none = await accounts.run('ann', () => [])
  expect(none).toEqual({ status: 'committed', state: 0, revision: 0, position: '0' })
  expect(await getEventStore('a', accounts).positionOf('0')).toMatchObject({ position: 0 })
  const first = await accounts.run('ann', () => [1])
  expect(await accounts.run('ann', () => [])).toEqual(first)
  await accounts.run('ann', () => [], { id: 'once' })
  expect(await accounts.run('ann', () => [9], { id: 'once' })).toMatchObject({ state: 1 })
  expect(ask('SELECT seq FROM holdfast_event')).toHaveLength(2)
})

test('CQ-5: with writeVersion, the previous version reads what the next one writes', async ({
  node,
  another,
}) => {
  await using one = another()
  await using two = another()
  const older = aggregate(node, 'a', sum)
  const asGiven = aggregate(one, 'a', { ...sum, ...toCents, writeVersion: 1 })
  const downgrade = (cents: number) => cents / 100
  const converting = aggregate(two, 'a', { ...sum, ...toCents, writeVersion: 1, downgrade })
  expect(await asGiven.run('ann', () => [1])).toMatchObject({ state: 100 })
  expect(await converting.run('ann', () => [200])).toMatchObject({ state: 300 })
  expect(await older.get('ann')).toBe(3)
  expect(() => aggregate(node, 'b', { ...sum, version: 2, writeVersion: 1 })).toThrow('`upgrade`')
  expect(() => aggregate(node, 'b', { ...sum, writeVersion: 2 })).toThrow('writeVersion')
})

test('CQ-5: publish sends the form of writeVersion, and gives map the present one', async ({
  node,
  another,
  pass,
}) => {
  const upgrade = [(n: unknown) => Number(n) * 10, (n: unknown) => Number(n) * 100]
  const third = { ...sum, version: 3, upgrade }
  const writers = [sum, { ...sum, version: 2, upgrade: upgrade.slice(0, 1) }, third]
  for (const [index, options] of writers.entries()) {
    await using writer = another()
    await aggregate(writer, 'a', options).run('ann', () => [[1, 20, 3_000][index] as number])
  }
  async function published(name: string, options: object, map?: unknown) {
    const got: unknown[] = []
    await using own = another()
    const target = topic<PublishedEvent<number>>(own, name)
    target.group('g').consume(({ event }) => void got.push(event))
    const accounts = aggregate(own, 'a', { ...third, writeVersion: 2, ...options })
    accounts.publish(target, { from: 'oldest', map } as never)
    await own.start()
    await pass(2_000)
    return got
  }
  await node.start()
  const downgrade = (n: number) => n / 100
  expect(await published('converted', { downgrade })).toEqual([10, 20, 30])
  expect(await published('as-stored', {})).toEqual([10, 20, 3_000])
  expect(await published('mapped', { downgrade }, (all: object) => all)).toEqual([
    1_000, 2_000, 3_000,
  ])
  const direct = { 1: (n: number) => n * 1_000, 2: upgrade[1] }
  expect(await published('unknown-form', { upgrade: direct, schema: z.number() })).toEqual([])
})

test('CQ-5: no snapshot of 0.5 or of another version of the events is used', async ({
  node,
  another,
  ask,
}) => {
  const older = aggregate(node, 'a', { ...sum, snapshotVersion: 1 })
  await node.start()
  ask(rowsOf05(40))
  ask(`INSERT INTO holdfast_event_snapshot VALUES ('test/a', 'ann', 1, 40, '999')`)
  for (const version of [2, 2_001]) {
    expect(await older.get('ann')).toBe(40)
    await using next = another()
    const upgrade = { 1: toCents.upgrade[0] }
    expect(
      await aggregate(next, 'a', { ...sum, snapshotVersion: 1, version, upgrade }).get('ann'),
    ).toBe(4_000)
  }
  expect(await older.get('ann')).toBe(40)
})

test('CQ-5: a snapshot uses the codec, unless that would change the state', async ({
  node,
  another,
  ask,
  events,
}) => {
  aggregate(node, 'a', sum)
  await node.start()
  ask(rowsOf05(40))
  async function replays(codec: typeof lossless, snapshotVersion: number) {
    await using reader = another()
    let calls = 0
    function apply(state: Map<number, bigint>, event: number) {
      calls += 1
      // Only a codec keeps a cycle.
      return state.set(event, (state.get(event) ?? 0n) + 1n).set(0, state as never)
    }
    const { get } = aggregate(reader, 'a', { initial: new Map(), apply, codec, snapshotVersion })
    expect((await get('ann')).get(1)).toBe(40n)
    return calls
  }
  expect([await replays(lossless, 1), await replays(lossless, 1)]).toEqual([40, 0])
  const lossy = { encode: (value: unknown) => value, decode: (value: unknown) => value }
  expect([await replays(lossy, 2), await replays(lossy, 2)]).toEqual([40, 40])
  expect(events.filter(({ event }) => event === 'aggregateSnapshotFailed')).toHaveLength(2)
})

test('CQ-5: erase empties every row, and keeps positions and ids', async ({ another, ask }) => {
  await using node = another({ secrets: ['s'.repeat(32), 'unencrypted'] })
  const accounts = aggregate(node, 'a', { ...sum, snapshotVersion: 1 })
  const store = getEventStore('a', accounts)
  await node.start()
  ask(rowsOf05(300))
  await accounts.run('ann', () => [1], { id: 'last', metadata: { user: 'ann' } })
  await accounts.run('bob', () => [2])
  const erased = await accounts.erase('ann')
  expect(await accounts.erase('ann')).toEqual(erased)
  expect(await accounts.erase('nobody')).toEqual({ position: '0' })
  expect(ask('SELECT * FROM holdfast_event_snapshot')).toEqual([])
  const rows = ask(`SELECT revision, events FROM holdfast_event WHERE key = 'ann'`)
  const bodies = rows.map(({ revision, events }) =>
    node.encryption.decrypt(String(events), ['event', 'a', 'ann', String(revision)]),
  )
  expect(bodies).toEqual(Array(302).fill('[]'))
  expect((await store.readKey('ann', 300)).commands.map(({ isErasure }) => isErasure)).toEqual([
    false,
    true,
  ])
  expect(await accounts.run('ann', () => [1], { id: 'last' })).toMatchObject({
    state: 0,
    revision: 302,
  })
  expect(await accounts.get('bob')).toBe(2)
  expect(await code(accounts.run('ann', () => [], { id: 'holdfast:erasure:1' }))).toBe(
    'invalid-argument',
  )
})

test('CQ-5: a command or a snapshot that has read a key before its erasure stores nothing of it', async ({
  node,
  another,
  ask,
}) => {
  await using other = another()
  const eraser = aggregate(other, 'a', sum)
  const accounts = aggregate(node, 'a', sum)
  const store = getEventStore('a', accounts)
  await accounts.run('ann', () => [7])
  const { append } = store
  store.append = async (command) => {
    store.append = append
    await eraser.erase('ann')
    return append(command)
  }
  expect(await accounts.run('ann', (total) => [total + 1])).toMatchObject({ state: 1, revision: 3 })
  const definition = { snapshotVersion: 1, version: 1, codec: undefined }
  await createSnapshots(node, store, definition).save('ann', 1, 7)
  expect(ask('SELECT * FROM holdfast_event_snapshot')).toEqual([])
})

test('CQ-5: a repeat finishes an erasure of 0.6 that was interrupted', async ({ node, ask }) => {
  const accounts = aggregate(node, 'a', sum)
  await accounts.run('ann', () => [7])
  const id = 'holdfast:erasure:1'
  await getEventStore('a', accounts).append({ key: 'ann', revision: 2, id, events: '[]' })
  expect([await accounts.get('ann'), await all(accounts.events('ann'))]).toEqual([0, []])
  await accounts.erase('ann')
  expect(ask('SELECT DISTINCT events FROM holdfast_event')).toEqual([{ events: '[]' }])
})

test('CQ-2: publish sends each event once to a group, also if its checkpoint is lost', async ({
  node,
  another,
  ask,
  pass,
}) => {
  await aggregate(node, 'a', sum).run('ann', () => [1])
  const got: Record<string, PublishedEvent<number>[]> = { now: [], oldest: [] }
  for (const from of ['now', 'oldest'] as const) {
    topic<PublishedEvent<number>>(node, from)
      .group('g')
      .consume((payload) => void got[from].push(payload))
  }
  await node.start()
  function publishing() {
    const at = another()
    const accounts = aggregate(at, 'a', sum)
    for (const from of ['now', 'oldest'] as const) accounts.publish(topic(at, from), { from })
    return { at, accounts }
  }
  const first = publishing()
  await first.accounts.run('ann', () => [2, 3], { id: 'x', metadata: { user: 'u' } })
  await first.at.start()
  await pass(2_000)
  await first.at.stop()
  ask(`UPDATE holdfast_event_publisher SET position = 0, id = '' WHERE topic = 'oldest'`)
  const second = publishing()
  await second.at.start()
  await pass(2_000)
  await second.accounts.erase('ann')
  await pass(2_000)
  await second.at.stop()
  expect(got.oldest.map(({ event }) => event)).toEqual([1, 2, 3, undefined])
  expect(got.now).toEqual(got.oldest.slice(1))
  const at = expect.stringMatching(/Z$/)
  expect(got.now[0]).toEqual({
    key: 'ann',
    event: 2,
    revision: 2,
    id: 'x',
    at,
    metadata: { user: 'u' },
  })
  expect(got.now[2]).toMatchObject({ key: 'ann', isErasure: true, revision: 3 })
})

test('CQ-2: a publisher names the command that stops it, and goes on after the repair', async ({
  node,
  events,
  pass,
}) => {
  const accounts = aggregate(node, 'a', sum)
  const amounts = topic<number>(node, 'amounts')
  const got: number[] = []
  amounts.group('g').consume((amount) => void got.push(amount))
  let poison = 3
  accounts.publish(amounts, {
    map({ event }) {
      if (event === poison) throw new Error('poison')
      return event === 1 ? undefined : event
    },
  })
  for (const amount of [1, 2, 3, 4])
    await accounts.run('ann', () => [amount], { id: `of ${amount}` })
  await node.start()
  await pass(2_000)
  expect(got).toEqual([2])
  expect(events).toContainEqual(
    expect.objectContaining({ event: 'backgroundFailed', key: 'ann', id: 'of 3' }),
  )
  expect((await node.publications.read())['event-publishers/a/amounts']).toMatchObject({
    checkpoint: 2,
    lagMs: expect.toSatisfy((ms) => ms >= 2_000),
  })
  poison = 0
  await pass(10_000)
  expect(got).toEqual([2, 3, 4])
  expect(events).toContainEqual(expect.objectContaining({ event: 'backgroundRecovered' }))
  expect(() => accounts.publish({} as never)).toThrow('expected a topic')
  expect(() => accounts.publish(amounts, { from: 'then' } as never)).toThrow("'now' or 'oldest'")
})

test('run rejects an event that fits the store, but not a message of its publisher', async ({
  node,
  ask,
}) => {
  const notes = aggregate(node, 'a', { initial: 0, apply: (count, _: string) => count + 1 })
  notes.publish(topic(node, 'noted'))
  await notes.run('ann', () => ['x'.repeat(261_000)])
  await expect(notes.run('ann', () => ['x'.repeat(262_100)])).rejects.toMatchObject({
    outcome: 'invalid',
    message: expect.stringContaining('the message for topic "noted"'),
  })
  expect(ask('SELECT seq FROM holdfast_event')).toHaveLength(1)
})
