/** What a resharding does about misplaced rows and equal unique values, and what its pause costs. */
import { expect, it } from 'vitest'
import { byHash, byList } from '../../../../src/api/data.ts'
import type { Connected } from '../connect.mjs'
import type { Fixture } from '../fixture.ts'
import { committed, countIn, hasState, hooked, inTurn, moving } from './moving.ts'

const orders = 'CREATE TABLE orders (id INT PRIMARY KEY, user_id INT, code VARCHAR(20) UNIQUE)'
const tables = { orders: 'user_id' }

export function misplacedCases(fixture: Fixture): void {
  lateUpdateCases(fixture)

  it('refuses misplaced rows and duplicates that would meet, before anything moves', async () => {
    const { a, b, c } = await fixture.databases(['a', 'b', 'c'], orders)
    const { node, resharding } = fixture.open({
      databases: { a, b, c },
      tables,
      placement: byList({ a: ['1'], b: ['2'] }),
      accept: ['unique-index:orders.code'],
    })
    await node.start()
    const run = (lists: Record<string, string[]>) =>
      resharding.run({
        databases: Object.keys(lists),
        placement: byList(lists),
        pauseMaxMs: 10_000,
      })
    await a.ask("INSERT INTO orders VALUES (1, 1, 'x'), (3, 2, NULL)")
    await b.ask("INSERT INTO orders VALUES (2, 2, 'x')")
    expect(await run({ a: ['1', '2'] })).toMatchObject({
      reason: expect.stringContaining('orders in "a" has rows of the key "2"'),
    })
    await a.ask('UPDATE orders SET user_id = 1')
    for (const name of ['a', 'c'])
      expect(await run({ [name]: ['1', '2'] })).toMatchObject({
        reason: expect.stringContaining('the unique orders (code)'),
      })
    expect(await countIn(a, 'holdfast_shard WHERE token > 0')).toBe(0)
    expect(await run({ a: ['1'], c: ['2'] })).toEqual(committed)
  })

  it.each([
    ['the target before the copy', 'b', (a: Connected) => hasState(a, 'leaving')],
    [
      'the target after the copy',
      'b',
      async (_: Connected, b: Connected) => (await countIn(b, 'orders')) > 0,
    ],
    ['the source after the switch', 'a', (a: Connected) => hasState(a, 'left')],
  ] as const)('keeps a row that is misplaced in %s', async (_, name, isDue) => {
    const { a, b, start } = await moving(
      fixture,
      tables,
      [orders],
      ['INSERT INTO orders VALUES (1, 1, NULL)'],
    )
    const place = { a, b }[name]
    let written: Promise<unknown> | undefined
    async function misplace(): Promise<void> {
      if (!written && (await isDue(a, b)))
        written ??= place.ask('INSERT INTO orders VALUES (2, 1, NULL)')
      await written
    }
    const { run, query } = await start({ databases: { a: hooked(a, misplace), b } })
    expect(await run()).toMatchObject({
      reason: expect.stringContaining(`"${name}" has rows of the key "1"`),
    })
    expect(await countIn(place, 'orders WHERE id = 2')).toBe(1)
    expect(
      await query((all) => all.selectFrom('orders').select('id').where('id', '=', 1).limit(9)),
    ).toHaveLength(1)
    await place.ask('DELETE FROM orders')
    expect(await run()).toEqual(committed)
    expect([await countIn(a, 'orders'), await countIn(b, 'orders')]).toEqual([0, 1])
  })
}

function lateUpdateCases(fixture: Fixture): void {
  it('keeps a row that was updated at the source after its last copy', async () => {
    const { a, b, start } = await moving(
      fixture,
      tables,
      [orders],
      ['INSERT INTO orders VALUES (1, 1, NULL)'],
    )
    let written: Promise<unknown> | undefined
    async function update(): Promise<void> {
      if (!written && (await hasState(a, 'left')))
        written ??= a.ask("UPDATE orders SET code = 'late'")
      await written
    }
    const { run } = await start({ databases: { a: hooked(a, update), b } })
    expect(await run()).toMatchObject({ reason: expect.stringContaining('"1" that were updated') })
    expect(await countIn(a, "orders WHERE code = 'late'")).toBe(1)
    await a.ask('DELETE FROM orders')
    expect(await run()).toEqual(committed)
    expect(await countIn(b, 'orders')).toBe(1)
  })
}

export function pauseCases(fixture: Fixture): void {
  /** The key has a row in every table, and one of them changes just before the pause. */
  async function roundTripsInPause(count: number): Promise<number> {
    const names = Array.from({ length: count }, (_, at) => `orders_${at}`)
    const { a, b } = await fixture.databases(
      ['a', 'b'],
      'CREATE TABLE plans (id INT PRIMARY KEY)',
      ...names.map(
        (name) =>
          `CREATE TABLE ${name} (id SERIAL PRIMARY KEY, user_id INT, cents INT, plan INT, FOREIGN KEY (plan) REFERENCES plans (id))`,
      ),
    )
    for (const [at, name] of names.entries())
      await a.ask(`INSERT INTO ${name} VALUES (${at + count}, 1, 0, NULL)`)
    let [sent, inPause] = [0, 0]
    const counted = (database: Connected): Connected => ({
      ...database,
      async session() {
        const session = await database.session()
        const client = session.tx as { query(...request: unknown[]): unknown }
        async function query(...request: unknown[]) {
          const text = JSON.stringify(request)
          if (
            /pg_advisory_xact_lock\(|MAX_EXECUTION_TIME.*holdfast_shard_bucket/.test(text) &&
            (await hasState(a, 'leaving'))
          ) {
            await shard(1).transaction((tx) =>
              inTurn(tx, ['UPDATE orders_0 SET cents = cents + 1']),
            )
            sent = 0
          }
          sent += 1
          if (text.includes("SET state = 'owned'")) inPause = sent
          return client.query(...request)
        }
        return { ...session, tx: { query } }
      },
    })
    const { node, shard, resharding } = fixture.open(
      {
        databases: { a, b },
        moverDatabases: { a: counted(a), b: counted(b) },
        placement: byHash({ buckets: 1 }),
        tables: { orders: { key: 'user_id', tableShards: { count, key: 'id', by: 'modulo' } } },
      },
      `${fixture.records()}${count}`,
    )
    await node.start()
    expect(await resharding.run({ databases: ['b'], pauseMaxMs: 15_000 })).toEqual(committed)
    expect(await countIn(b, 'orders_0 WHERE cents > 0')).toBe(1)
    return inPause
  }

  it('pauses for as many round trips with many table shards as with few', async () => {
    const few = await roundTripsInPause(2)
    expect(few).toBeGreaterThan(0)
    expect(await roundTripsInPause(8)).toBe(few)
  })
}
