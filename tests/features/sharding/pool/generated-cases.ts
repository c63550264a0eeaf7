/** Generated SQL gives the answers, errors and tables of the twin, or is refused. */

import { setTimeout } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { readLeaseMs } from '../../../../src/features/sharding/database/ownership.ts'
import { type PoolFixture, rowsOf } from './fixture.ts'
import { generatedSql } from './generated-sql.ts'

const shown = ({ value, reason }) =>
  reason
    ? { error: reason.code ?? reason.stack }
    : { ...value, rows: value.rows.map((row) => JSON.stringify(row)).sort() }

/** @param isAtRest whether the real tables can be compared after each write. */
async function compare(shop: PoolFixture, seed: number, limit: () => number, isAtRest: boolean) {
  const counts = { compared: 0, refused: 0 }
  for (const { text, values, isWrite, isAtomic } of generatedSql(shop.engine, seed)) {
    if (counts.compared + counts.refused >= limit()) break
    // MySQL forbids a subquery on the changed table, but not one on another physical table.
    const explain = () => shop.twin.query(`EXPLAIN ${text}`, values).catch(({ errno }) => errno)
    if (isWrite && shop.engine === 'mysql' && (await explain()) === 1093) continue
    const pool = isAtomic ? shop.atomic : shop.pool
    const [actual] = await Promise.allSettled([shop.run(pool, text, values)])
    if (actual.reason?.outcome === 'invalid') {
      counts.refused++
      continue
    }
    const [expected] = await Promise.allSettled([shop.run(shop.twin, text, values)])
    const label = `seed ${seed}: ${text} [${values}] ${actual.reason?.message ?? ''}`
    expect.soft(shown(actual), label).toEqual(shown(expected))
    counts.compared++
    if (!isWrite || !isAtRest) continue
    const tables = await shop.tables()
    expect(tables.actual, label).toEqual(tables.expected)
  }
  expect(counts.compared).toBeGreaterThan(counts.refused / 2)
  return counts
}

/** @param meanwhile the statements continue until it has ended, or there are ten times as many. */
export async function compareGenerated(
  shop: PoolFixture,
  seed: number,
  count: number,
  meanwhile?: () => Promise<unknown>,
) {
  await shop.reset()
  let limit = meanwhile ? 10 * count : count
  const background = meanwhile?.().finally(() => {
    limit = count
  })
  background?.catch(() => {})
  const counts = await compare(shop, seed, () => limit, !meanwhile).finally(() => background)
  await shop.expectSameTables()
  return counts
}

/** Without statistics, Postgres expects large joins and spends seconds on compiling each. */
export const openWithoutJit = (fixture: PoolFixture, layout = {}) =>
  fixture.open({
    ...layout,
    client: fixture.engine === 'postgres' ? { options: '-c jit=off' } : {},
  })

/** Leaves `b` as if the buckets of `a` were arriving, and `a` as if a migration had altered its first table. */
async function stopHalfway({ real: { a, b }, usersIn }: PoolFixture): Promise<void> {
  const buckets = await rowsOf(
    a,
    "SELECT scope, bucket FROM holdfast_shard_bucket WHERE state = 'owned'",
  )
  const places = buckets.map(({ scope, bucket }) => `'${scope}', ${bucket}`)
  await b.query(`DELETE FROM holdfast_shard_bucket WHERE state <> 'owned'`)
  await b.query(
    `INSERT INTO holdfast_shard_bucket (scope, bucket, state, peer) VALUES ${places.map((place) => `(${place}, 'arriving', 'a')`)}`,
  )
  await b.query(
    `INSERT INTO holdfast_shard_copied VALUES ${usersIn.a.map((user) => `(${places[0]}, '${user}')`)}`,
  )
  await b.query('UPDATE holdfast_shard SET version = version + 1, moving = 1')
  await setTimeout(readLeaseMs + 50)
  const order = (user: number) => `${user}2, ${user}`
  await b.query(`INSERT INTO users (id, email) VALUES ${usersIn.a.map((user) => `(${user}, '')`)}`)
  await b.query(
    `INSERT INTO orders_0 (id, user_id) VALUES ${usersIn.a.map((user) => `(${order(user)})`)}`,
  )
  await b.query(
    `INSERT INTO order_items_0 VALUES ${usersIn.a.map((user) => `(${user}21, ${order(user)}, 1, 1)`)}`,
  )
  await a.query('ALTER TABLE orders_0 ADD COLUMN remark int')
}

export const resharding =
  ({ shop }: PoolFixture, id: string) =>
  async () => {
    for (const databases of [['a'], ['a', 'b']]) {
      const end = await shop.resharding.run({ databases }, { id: `${id}-${databases.length}` })
      expect(end).toMatchObject({ status: 'committed' })
    }
  }

export const migration =
  ({ shop }: PoolFixture) =>
  async () => {
    await shop.migrate('ALTER TABLE orders ADD COLUMN remark varchar(20)')
    await shop.migrate('ALTER TABLE orders DROP COLUMN remark')
  }

// The shop passes the id of an order as the table key, and its first digit is the user.
const by = (id: number) => Number(String(id)[0]) % 3
const byUser = { key: 'user_id', tableShards: { count: 3, by } }

export const layouts = {
  'plain tables': { tableShards: 0 },
  'tables by order': { tableShards: 3 },
  'tables by user': { tableShards: 3, shards: { tables: { orders: byUser, order_items: byUser } } },
}

export function generatedCases(fixture: PoolFixture): void {
  it('answers generated SQL as one database does, also halfway through a move and a migration', {
    timeout: 300_000,
  }, async () => {
    const shop = await openWithoutJit(fixture)
    await compare(shop, 1, () => 60, true)
    await stopHalfway(shop)
    await compare(shop, 2, () => 80, false)
    await shop.same('SELECT id, user_id, cents FROM orders ORDER BY id')
    await shop.same('SELECT * FROM order_items ORDER BY id')
  })
}
