import { setTimeout } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { byHash, byRange } from '../../../../src/api/data.ts'
import { dialects } from '../../../../src/features/sharding/database/dialects.ts'
import { readLeaseMs } from '../../../../src/features/sharding/database/ownership.ts'
import { runSteps } from '../../../../src/features/sharding/database/shard.ts'
import { dropChanges } from '../../../../src/features/sharding/resharding/rows/row-copy.ts'
import { type PoolFixture, range, rowsOf } from './fixture.ts'
import { layouts } from './generated-cases.ts'

const tickets = (name: string) =>
  `CREATE TABLE ${name} (id int PRIMARY KEY, user_id int NOT NULL, state enum('open', 'closed'), urgent boolean,
    code varchar(9) UNIQUE, seat int(4) ZEROFILL, due datetime) CHARACTER SET utf8mb4`

export function mysqlCases(fixture: PoolFixture): void {
  it('recognizes a group in another spelling', () =>
    fixture.same(
      'SELECT DATE(created_at), count(*) FROM orders GROUP BY date( created_at ) ORDER BY 1',
    ))

  if (fixture.engine === 'postgres') return

  it.each([
    "SELECT DATE_FORMAT(created_at, '%Y-%m') AS m, count(*) FROM orders GROUP BY m ORDER BY m",
    String.raw`SELECT id FROM orders ORDER BY IF(cents > 500, 'é''\\?', 'F'), id`,
    'SELECT id, cents * 2 AS twice FROM orders HAVING twice > 900 ORDER BY id',
    'SELECT id FROM orders ORDER BY 1.0, id DESC',
    'SELECT user_id, count(*) FROM orders GROUP BY user_id LIMIT 5',
    'SELECT EXISTS(SELECT 1 FROM orders WHERE user_id = 1)',
    'SELECT (SELECT max(cents) FROM orders)',
  ])('answers %s', async (text) => {
    expect(await fixture.same(text)).toHaveProperty('rows')
  })

  it('repeats no rows for a subquery inside an outer join', async () => {
    const { same } = await fixture.open(layouts['tables by user'])
    for (const select of [
      'SELECT',
      'SELECT /*+ QB_NAME(items) */',
      'SELECT /*+ SEMIJOIN() */',
      '/* items */ SELECT',
      'WITH one AS (SELECT 1) -- items\n SELECT',
    ]) {
      const hasItems = `${select} o2.id FROM order_items i2 JOIN orders o2 ON i2.order_id = o2.id`
      for (const condition of [
        `o.id IN (${hasItems})`,
        `EXISTS (${hasItems} WHERE o2.id = o.id)`,
      ]) {
        const answer = await same(`SELECT i.id FROM orders o
          LEFT JOIN order_items i ON o.id = i.order_id AND ${condition} WHERE o.cents > 1 ORDER BY 1`)
        expect(answer.count, select).toBe(42)
      }
    }
  })

  it('keeps the types of min and max during a resharding', async () => {
    const { same, real } = await fixture.open({
      schema: ['CREATE TABLE parcels (user_id int PRIMARY KEY, weight float, pieces int)'],
      client: { supportBigNumbers: true, bigNumberStrings: true },
      shards: { tables: { parcels: 'user_id' } },
    })
    for (const user of range(8))
      await same(`INSERT INTO parcels VALUES (${user}, 0.${user}, ${user})`)
    for (const pool of [real.a, real.b])
      await pool.query('UPDATE holdfast_shard SET version = version + 1, moving = 1')
    await setTimeout(readLeaseMs + 50)
    const { rows } = await same('SELECT min(weight) AS least, max(pieces) AS most FROM parcels')
    expect(rows).toEqual([{ least: 0.1, most: 8 }])
    await same('SELECT max(weight) FROM parcels WHERE user_id = 1 GROUP BY weight')
    await same('WITH p (n) AS (SELECT pieces FROM parcels) SELECT max(n) AS most FROM p')
    await same('SELECT max(w) FROM (SELECT weight AS w FROM parcels WHERE user_id = 1) AS p')
    await same('SELECT min(weight) AS least FROM parcels WHERE user_id = 1 FOR UPDATE')
  })

  it('moves buckets beside an open transaction on one that stays', async () => {
    const { shop, usersIn, expectSameTables } = await fixture.open({
      shards: { placement: byHash({ buckets: 32 }), timeoutMs: 10_000 },
    })
    const move = (databases) => shop.resharding.run({ databases }, { id: `to-${databases}` })
    await shop.shard(usersIn.a[0]).transaction(async () => {
      expect(await move(['a'])).toMatchObject({ status: 'committed' })
    })
    await expectSameTables()
  })

  it('splits a range beside an open transaction on another one', async () => {
    const { shop, same, expectSameTables } = await fixture.open({
      schema: ['CREATE TABLE parcels (id int PRIMARY KEY)'],
      shards: {
        tables: { parcels: 'id' },
        placement: byRange({ a: ['', '50'], b: ['50', ''] }),
        timeoutMs: 5_000,
      },
    })
    for (const id of [1, 30, 60, 90]) await same(`INSERT INTO parcels VALUES (${id})`)
    const placement = byRange({ a: ['', '20'], b: ['20', ''] })
    await shop.shard(90).transaction(async () => {
      const result = await shop.resharding.run(
        { databases: ['a', 'b'], placement },
        { id: 'split' },
      )
      expect(result).toMatchObject({ status: 'committed' })
    })
    await expectSameTables()
  })

  it('writes a broadcast table after another row was written since its snapshot', async () => {
    const { same, withConnection } = await fixture.open()
    await same((pool) =>
      withConnection(pool, async (open) => {
        await open.query('BEGIN')
        await open.query('SELECT count(*) FROM orders')
        await pool.query('UPDATE products SET price = 7 WHERE id = 2')
        await open.query('UPDATE products SET price = 8 WHERE id = 1')
        await open.query('COMMIT')
      }),
    )
  })

  it('writes a key whose bucket has changed since its snapshot', async () => {
    const { same, withConnection, real, usersIn } = await fixture.open()
    await same((pool) =>
      withConnection(pool, async (open) => {
        await open.query('BEGIN')
        await open.query('SELECT count(*) FROM orders')
        await real.a.query('UPDATE holdfast_shard_bucket SET pause_ms = pause_ms + 1')
        await open.query("UPDATE users SET name = 'late' WHERE id = ?", [usersIn.a[0]])
        await open.query('COMMIT')
      }),
    )
  })

  it('does not hide the rows of a key that has arrived since its snapshot', async () => {
    const { shop, pool, withConnection, usersIn, expectSameTables } = await fixture.open()
    await withConnection(pool, async (open) => {
      await open.query('BEGIN')
      await open.query('SELECT name FROM users WHERE id = ?', [usersIn.a[0]])
      await shop.resharding.run({ databases: ['a'] }, { id: 'to-a' })
      const write = async () => {
        await open.query('INSERT INTO orders (id, user_id, cents) VALUES (9001, ?, 1)', [
          usersIn.b[0],
        ])
        return (await open.query('SELECT name FROM users WHERE id = ?', [usersIn.b[0]]))[0]
      }
      // MariaDB's own check of the foreign key comes first.
      await expect(write()).rejects.toMatchObject({ errno: expect.toBeOneOf([1213, 1020]) })
      await open.query('ROLLBACK')
    })
    await expectSameTables()
  })

  it('deletes from the change log beside the entry of an open transaction', async () => {
    const { real, withConnection } = await fixture.open()
    const insert = 'INSERT INTO holdfast_shard_change (scope, bucket, shard_key) VALUES'
    await real.a.query(`${insert} ${range(900).map(() => "('s', -1, '1')")}`)
    const dialect = dialects.mysql
    const shard = { dialect, scope: 's', sql: (text, ...values) => ({ text, values }) }
    await withConnection(real.a, async (open) => {
      await open.query('BEGIN')
      await open.query(`${insert} ('s', 0, '1')`)
      await runSteps(dialect, real.a, dropChanges(shard, 'times'))
      await open.query('COMMIT')
    })
    expect(await rowsOf(real.a, 'SELECT bucket FROM holdfast_shard_change')).toEqual([
      { bucket: 0 },
    ])
  })

  it('refuses to change the base of a generated column whose unique values would become equal', async () => {
    const { pool, usersIn } = await fixture.open()
    const alter = (actions: string) => pool.query(`ALTER TABLE users ${actions}`)
    const generated = (name: string, value: string) =>
      `ADD ${name} varchar(20) COLLATE utf8mb4_bin GENERATED ALWAYS AS (${value}) STORED`
    await alter('ADD score decimal(4, 2)')
    await pool.query(`UPDATE users SET score = 1.1 WHERE id = ${usersIn.a[0]}`)
    await pool.query(`UPDATE users SET score = 1.2 WHERE id = ${usersIn.b[0]}`)
    await alter(
      `${generated('made', "concat('#', score)")}, ${generated('again', 'upper(made)')} UNIQUE`,
    )
    await expect(alter('MODIFY score int')).rejects.toThrow(/would miss a duplicate/)
    await alter('MODIFY score decimal(4, 1)')
  })

  it('refuses sql_select_limit', () => fixture.refused('SET sql_select_limit = 2', /Use LIMIT/))

  it('keeps the meaning of enums, zero dates and collations, or refuses', async () => {
    const { same, refused, atomic } = await fixture.open({
      schema: ['tickets', 'tickets_0', 'tickets_1'].map(tickets),
      shards: {
        tables: { tickets: { key: 'user_id', tableShards: { count: 2, key: 'id', by: 'modulo' } } },
      },
    })
    await same(`INSERT IGNORE INTO tickets (id, user_id, state, urgent, due)
      VALUES (1, 1, 'open', 1, 0), (2, 1, 'closed', 0, NULL), (3, 1, 'open', 0, '2024-01-01')`)
    await same('SELECT count(*) FROM tickets GROUP BY due ORDER BY due')
    await same(
      async (pool) =>
        (await pool.query('INSERT INTO tickets (id, user_id) VALUES (4, 2), (5, 2)'))[0].info,
    )
    const page = (user: number) =>
      `SELECT * FROM (SELECT id, state, urgent FROM tickets WHERE user_id = ${user} ORDER BY id LIMIT 1) AS sub`
    await same(`${page(1)} UNION ALL ${page(2)}`)
    await refused('DELETE FROM tickets WHERE state = ?', /ENUM/, [1])
    await refused('SELECT sum(state) FROM tickets WHERE user_id = 1 FOR UPDATE', /ENUM/)
    await refused("DELETE FROM tickets WHERE seat LIKE '00%'", /ZEROFILL/)
    const upsert = "INSERT IGNORE INTO tickets (id, user_id, code) VALUES (6, 1, 'e'), (7, 2, 'é')"
    await refused(upsert, /the same code/, [], atomic)
  })
}
