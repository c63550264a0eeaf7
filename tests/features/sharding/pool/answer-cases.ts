/** Answers that depend on an implied order, on settings, or on the types of fields. */
import { sql } from 'kysely'
import { expect, it, onTestFinished } from 'vitest'
import { readWriteSplit } from '../../../../src/api/data.ts'
import { type PoolFixture, rowsOf } from './fixture.ts'

export function rewrittenAnswerCases(fixture: PoolFixture): void {
  const page = '(SELECT id, user_id, cents AS c FROM orders ORDER BY cents DESC, 1 LIMIT 9)'
  const users = 'LEFT JOIN users u ON u.id = o.user_id'

  it.each([
    [`SELECT o.id, email FROM ${page} o ${users}`, 'c DESC', ''],
    [`WITH o AS ${page} SELECT o.id FROM o ${users} WHERE (u.id > 1)`, 'c DESC', 'LIMIT 4'],
    [`SELECT id FROM (SELECT o.* FROM (SELECT * FROM ${page} p) o ${users}) j`, 'c DESC', ''],
    [
      'SELECT p.id FROM (SELECT id FROM products ORDER BY id DESC LIMIT 3) p JOIN order_items ON (product_id = p.id)',
      '1 DESC',
      '',
    ],
  ])('keeps the order of the subquery in %s', async (text, order, limit) => {
    expect(await rowsOf(fixture.pool, `${text} ${limit}`)).toEqual(
      await rowsOf(fixture.twin, `${text} ORDER BY ${order} ${limit}`),
    )
  })

  it.each([
    `SELECT email FROM (SELECT user_id FROM orders ORDER BY cents LIMIT 5) o ${users}`,
    `SELECT ${fixture.engine === 'postgres' ? 'array_agg' : 'group_concat'}(email) FROM ${page} o ${users}`,
  ])('refuses the order in %s', (text) => fixture.refused(text, /Repeat its ORDER BY/))

  it.each([
    [
      'SELECT *, count(*) OVER () AS n FROM orders WHERE cents > ? ORDER BY id LIMIT ? OFFSET 2',
      [300, 4],
    ],
    [`SELECT o.id, COUNT(*) over(), count(1) OVER () + 1 FROM orders o ${users} ORDER BY 1`, []],
    [
      'SELECT DISTINCT status, count(*) OVER () n FROM orders WHERE user_id IN (1, 2, 3) ORDER BY 1',
      [],
    ],
    ['SELECT count(*) OVER () FROM users LIMIT 2', []],
    ['SELECT id, count(*) OVER () FROM orders WHERE cents < 0', []],
  ])('counts all rows in %s', async (text, values) => {
    expect(await fixture.same(text, values)).toHaveProperty('rows')
  })

  it('refuses a window that counts groups', () =>
    fixture.refused('SELECT count(*) OVER () FROM orders GROUP BY status', /window/))
}

export function postgresAnswerCases(fixture: PoolFixture): void {
  if (fixture.engine !== 'postgres') return

  it.each([
    'SELECT id, (cents / 7::float8)::text FROM orders ORDER BY 1 + cents / 1e9::float8, id',
    'SELECT count(DISTINCT array[1 + cents / 1e9::float8]) FROM orders',
    'SELECT max(created_at::timestamptz)::text, min(created_at::text) FROM orders GROUP BY status ORDER BY 1',
  ])('merges under lossy output formats: %s', async (text) => {
    const answers = await fixture.same((pool) =>
      fixture.withConnection(pool, async (client) => {
        // Postgres reads the IST of India as that of Israel.
        await client.query(
          "SET DateStyle = 'SQL, DMY'; SET TimeZone = 'Asia/Kolkata'; SET extra_float_digits = -12",
        )
        const all = []
        for (const one of [text, 'BEGIN', text, 'SHOW DateStyle', 'COMMIT'])
          all.push(await rowsOf(client, one))
        return all
      }),
    )
    expect(answers).toHaveLength(5)
  })

  it('refuses to insert selected floats that would be rounded', async () => {
    const { same, refused } = await fixture.open({
      schema: ['CREATE TABLE ratios (user_id int, ratio float8)'],
      shards: { tables: { ratios: 'user_id' } },
    })
    const insert = 'INSERT INTO ratios SELECT user_id, cents / 7.0 FROM orders WHERE id = 21'
    expect(await same(insert)).toMatchObject({ count: 1 })
    await refused(`SET LOCAL extra_float_digits = 0; ${insert}`, /First SET/)
  })
}

export function mysqlAnswerCases(fixture: PoolFixture): void {
  if (fixture.engine === 'postgres') return

  it.each([
    ['UPDATE orders SET cents = 1', true],
    ['UPDATE users SET name = NULL WHERE email = "u2@example.com"', true],
    ['DELETE FROM order_items WHERE quantity = 9', true],
    ['UPDATE orders SET cents = 1 WHERE id = 21', false],
    ['DELETE FROM order_items WHERE id = 211', false],
    ['DELETE FROM order_items WHERE id = 9', false],
    ['UPDATE users SET name = NULL WHERE email = "u2@example.com" LIMIT 1', false],
  ])('applies sql_safe_updates to %s', async (text, isStopped) => {
    const work = (client) =>
      client.query('SET sql_safe_updates = 1').then(() => fixture.run(client, text))
    const { error } = await fixture.same(
      (pool) => fixture.withConnection(pool, work),
      [],
      fixture.atomic,
    )
    expect(error).toBe(isStopped ? 'ER_UPDATE_WITHOUT_KEY_IN_SAFE_MODE' : undefined)
  })

  it.each([
    'SELECT * FROM (SELECT product_id, max(quantity) AS q, count(*) AS n FROM order_items GROUP BY 1) t ORDER BY 1',
    'SELECT u.id, t.quantity FROM users u LEFT JOIN (SELECT DISTINCT quantity FROM order_items) t ON quantity = u.id ORDER BY 1',
    'SELECT id FROM users UNION SELECT quantity FROM order_items ORDER BY 1',
    'SELECT id, (SELECT max(cents) FROM orders) AS top FROM users ORDER BY 1',
    'SELECT id, (SELECT cents FROM orders WHERE user_id = u.id ORDER BY id LIMIT 1) AS top FROM users u ORDER BY 1',
  ])('keeps the integer types of %s', async (text) => {
    const statement = { sql: text, supportBigNumbers: true, bigNumberStrings: true }
    for (const method of ['query', 'execute'])
      await fixture.same(async (pool) => (await pool[method](statement))[0])
  })

  if (fixture.engine === 'mysql')
    it('finds the keys of a write with WITH', () =>
      fixture.same(
        'WITH c AS (SELECT 31 AS id) UPDATE orders SET cents = 2 WHERE id IN (SELECT id FROM c)',
      ))

  it("shows a read-write split's connection only its own warnings", async () => {
    const { a, b } = fixture.definition.databases
    const split = readWriteSplit(fixture.node, 'warnings', { primary: a, replicas: [b] })
    const pool = split.pool()
    onTestFinished(() => pool.end().then(() => split.stop()))
    const [one, other] = [await pool.getConnection(), await pool.getConnection()]
    await expect(one.query('SHOW WARNINGS')).rejects.toThrow('in a transaction')
    await other.query('DELETE FROM notes')
    await one.query('DROP TABLE IF EXISTS absent')
    expect(await rowsOf(other, 'SHOW WARNINGS')).toEqual([])
    await other.query('DELETE FROM notes')
    expect(await rowsOf(one, 'SHOW WARNINGS')).toMatchObject([{ Code: 1051 }])
    await expect(one.query('SELECT @@warning_count')).rejects.toThrow('in a transaction')
  })
}

export function tableShardAnswerCases(fixture: PoolFixture): void {
  if (fixture.engine === 'postgres') return

  it('keeps booleans, and refuses the scores of MATCH', async () => {
    const { same, refused, shop } = await fixture.open({
      schema: ['posts', 'posts_0', 'posts_1'].map(
        (name) =>
          `CREATE TABLE ${name} (id int PRIMARY KEY, user_id int NOT NULL, pinned boolean, body text, FULLTEXT (body))`,
      ),
      shards: {
        tables: { posts: { key: 'user_id', tableShards: { count: 2, key: 'id', by: 'modulo' } } },
      },
      client: {
        typeCast: (field, next) =>
          field.type === 'TINY' && field.length === 1 ? field.string() === '1' : next(),
      },
    })
    await same(
      "INSERT INTO posts (id, user_id, pinned, body) VALUES (1, 1, 1, 'apple'), (2, 1, 0, 'apple pear'), (3, 1, 0, 'plum')",
    )
    const { rows } = await same('SELECT * FROM posts WHERE user_id = 1 ORDER BY id FOR UPDATE')
    expect(rows[0].pinned).toBe(true)

    const match = "MATCH (body) AGAINST ('apple')"
    const found = `FROM posts WHERE user_id = 1 AND ${match}`
    await same(`SELECT id ${found} ORDER BY id`)
    await same(`UPDATE posts SET pinned = 1 WHERE user_id = 1 AND ${match}`)
    for (const text of [
      `SELECT pinned ${found}`,
      `DELETE ${found} > 0.05`,
      `DELETE ${found} LIMIT 1`,
      `SELECT id ${found} FOR UPDATE`,
    ])
      await refused(text, /scores/)
    await refused(`SELECT id ${found} ORDER BY id FOR UPDATE`, /Select the keys/)

    const search = (tables, condition = match) =>
      tables.selectFrom('posts').select('id').where(sql.raw(condition))
    expect(await shop.query((t) => search(t).orderBy('id'))).toEqual([{ id: 1 }, { id: 2 }])
    await refused(() => shop.query((t) => search(t).where('user_id', '=', 1)), /scores/)
    await refused(() => shop.query((t) => search(t, `${match} > 0.05`).orderBy('id')), /scores/)
  })
}
