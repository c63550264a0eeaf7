import { holdfast } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { queue } from 'holdfast/messaging'
import { sleep } from 'holdfast/runtime'
import { inVirtualTime } from 'holdfast/testing'
import { expect, it } from 'vitest'
import { expectRecords, golden, namespace } from './fixture.ts'

const path = '/shop.db'

/** Moves all times in the file, as if it had been written just now. */
async function loadGolden({ sql, clock }) {
  const [, writtenAtMs] = /holdfast_record_sequence" VALUES\('.+?',\d+,(\d+)/.exec(golden.stores)
  const moved = (ms) => Number(ms) - writtenAtMs + clock.wallMs()
  const script = golden.stores.replace(/\b17\d{11}\b/g, moved)
  await (await sql.open({ path, migrations: [script] })).close()
}

function upgraded(body) {
  return () =>
    inVirtualTime(async (_, runtime) => {
      await loadGolden(runtime)
      const node = holdfast({ namespace, otherwise: sqlite(path), runtime })
      await body(node, (ms) => sleep(runtime.timers, ms)).finally(() => node.stop())
    })
}

function received(node, name, options = {}) {
  const got = []
  queue(node, name, options).consume((payload, { attempt }) => void got.push([payload, attempt]), {
    concurrency: 1,
  })
  return got
}

it(
  'sagas, idempotency answers, records and tokens of 0.1 continue',
  upgraded((node) => expectRecords(node, golden.tokens.sqlite)),
)

it(
  'messages of 0.1 keep their order, delays, attempts and ids',
  upgraded(async (node, wait) => {
    const got = received(node, 'orders')
    await node.start()
    await queue(node, 'orders').send('a duplicate', { id: 'seen' })
    await wait(3_500_000)
    expect(got).toEqual([
      ['in flight', 2],
      ['second Grüße 肥皂', 1],
    ])
    await wait(200_000)
    expect(got.slice(2)).toEqual([['third, in an hour', 1]])
    expect(await queue(node, 'orders').stats()).toMatchObject({ waiting: 1, delayed: 1 })
  }),
)

it(
  'messages of 0.1 keep their priorities and versions',
  upgraded(async (node, wait) => {
    const ranked = received(node, 'ranked')
    const versioned = received(node, 'versioned', {
      version: 3,
      upgrade: { 2: (old) => `${old}!` },
    })
    await node.start()
    await wait(1_000)
    expect(ranked.map(([priority]) => priority)).toEqual([0, 4, 5, 9])
    expect(versioned).toEqual([['of version 2!', 1]])
  }),
)

it(
  'dead letters of 0.1 can be read and redriven',
  upgraded(async (node, wait) => {
    const failing = queue(node, 'failing')
    const letters = []
    for await (const letter of failing.deadLetters()) letters.push(letter)
    expect(letters).toMatchObject([
      { id: 'dead-1', attempts: 1, reason: expect.stringContaining('declined') },
    ])
    const got = []
    failing.consume((payload, { headers }) => void got.push([payload, headers]), { concurrency: 1 })
    await node.start()
    expect(await failing.redrive('all')).toBe(1)
    await wait(1_000)
    expect(got).toEqual([[{ n: 0 }, { tenant: 'acme' }]])
  }),
)

it('an upgraded file has the tables of a new one', () =>
  inVirtualTime(async (_, runtime) => {
    await loadGolden(runtime)
    async function tablesOf(path) {
      const node = holdfast({ namespace, otherwise: sqlite(path), runtime })
      const text = `SELECT name, sql FROM sqlite_master
        WHERE name NOT IN ('holdfast_peer', 'holdfast_queue_delayed_follower') ORDER BY name`
      const { rows } = await (await node.port('database')).run({ text, values: [] })
      await node.stop()
      return rows
    }
    expect(await tablesOf(path)).toEqual(await tablesOf('/new.db'))
  }))
