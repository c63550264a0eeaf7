/** Generated SQL gives the answers, errors and tables of the twin, or is refused. */
import { expect, it } from 'vitest'
import type { PoolFixture } from './fixture.ts'
import { generatedSql } from './generated-sql.ts'

const shown = ({ value, reason }) =>
  reason
    ? { error: reason.code ?? reason.stack }
    : { ...value, rows: value.rows.map((row) => JSON.stringify(row)).sort() }

/** @param meanwhile the statements continue until it has ended, or there are ten times as many. */
export async function compareGenerated(
  shop: PoolFixture,
  seed: number,
  count: number,
  meanwhile?: () => Promise<unknown>,
) {
  await shop.reset()
  // Without statistics, Postgres expects large joins and spends seconds on compiling them.
  if (shop.engine === 'postgres')
    for (const pool of [shop.twin, shop.real.a, shop.real.b]) {
      const names =
        pool === shop.twin
          ? ['orders', 'order_items']
          : ['orders', 'order_items'].flatMap((table) =>
              [1, 2, 3].flatMap((key) => shop.shop.shard(key).tables(table)),
            )
      await pool.query(`ANALYZE users, products, ${names}`)
    }
  let isBusy = meanwhile !== undefined
  const background = meanwhile?.().finally(() => {
    isBusy = false
  })
  background?.catch(() => {})
  const counts = { compared: 0, refused: 0 }
  try {
    for (const { text, values, isWrite, isAtomic } of generatedSql(shop.engine, seed)) {
      if (counts.compared + counts.refused >= (isBusy ? 10 * count : count)) break
      // MySQL forbids a subquery on the changed table, but not one on another physical table.
      if (
        isWrite &&
        shop.engine === 'mysql' &&
        (await shop.twin.query(`EXPLAIN ${text}`, values).catch(({ errno }) => errno)) === 1093
      )
        continue
      const [actual] = await Promise.allSettled([
        shop.run(isAtomic ? shop.atomic : shop.pool, text, values),
      ])
      if (actual.reason?.outcome === 'invalid') {
        counts.refused++
        continue
      }
      const [expected] = await Promise.allSettled([shop.run(shop.twin, text, values)])
      const label = `seed ${seed}: ${text} [${values}] ${actual.reason?.message ?? ''}`
      expect.soft(shown(actual), label).toEqual(shown(expected))
      counts.compared++
      if (!isWrite || meanwhile) continue
      const tables = await shop.tables()
      expect(tables.actual, label).toEqual(tables.expected)
    }
  } finally {
    await background
  }
  await shop.expectSameTables()
  expect(counts.compared).toBeGreaterThan(count / 3)
  return counts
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
  it('answers generated SQL as one database does', () => compareGenerated(fixture, 1, 150))
}
