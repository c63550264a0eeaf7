/** SQL that only Postgres has, and that changes its meaning if it is split without care. */
import { setTimeout } from 'node:timers/promises'
import { expect, it } from 'vitest'
import type { PoolFixture } from './fixture.ts'

/** One statement a line. `$1` is 7. */
const merged = `
  SELECT id FROM orders ORDER BY now() - date_trunc('year', created_at), id
  SELECT count(*) FROM (SELECT current_timestamp - date_trunc('year', created_at) AS age FROM orders) o GROUP BY age
  WITH r AS (SELECT random() AS x) SELECT count(DISTINCT x) FROM orders, r
  WITH s AS (SELECT random()::numeric AS x FROM orders) SELECT (SELECT sum(x) FROM s) = (SELECT sum(x) FROM s)
  SELECT $1::numeric, sum(cents) / $1 AS a, sum(cents / $1) FROM orders; -- the first use decides
  SELECT count(DISTINCT status), coalesce(sum(cents), 7) / 2 FROM orders WHERE id < 0
  SELECT id, null, $1 AS n FROM users UNION ALL SELECT id, created_at, cents FROM orders ORDER BY 1
  SELECT json_agg(o) FROM (SELECT id, cents FROM orders WHERE id = 21) o
  SELECT jsonb_agg(to_jsonb(o.*) ORDER BY id) FILTER (WHERE cents > 500) FROM orders o
  SELECT count(*), sum(id) FROM (SELECT u.id FROM users u LEFT JOIN orders o ON user_id = u.id AND cents > 800 ORDER BY 1 OFFSET 1) page
  SELECT * FROM (SELECT * FROM (SELECT id FROM orders ORDER BY id DESC) a) b LIMIT 15
  SELECT '1' AS k, coalesce(min(cents), '1') FROM orders GROUP BY 1
  SELECT DISTINCT ON (user_id, now() - created_at) id FROM orders ORDER BY user_id, now() - created_at
  SELECT count(DISTINCT u.*) FROM users u
  SELECT array_agg(EXISTS (SELECT 1 FROM orders WHERE user_id = u.id) ORDER BY id) FROM users u
  SELECT to_char(created_at::date, 'MM-DD'), count(*) FROM orders GROUP BY created_at::date ORDER BY 1`

const refusals = [
  ['SELECT u.count FROM users u', /not a column/],
  ['SELECT x FROM users, random() x', /random/],
  [
    'SELECT (SELECT name FROM users WHERE id = user_id) FROM (SELECT * FROM orders ORDER BY id LIMIT 5) o',
    /Repeat its ORDER BY/,
  ],
  ["INSERT INTO users (id, email) VALUES (unnest(array[20, 21]), 'a')", /returns a set/],
  ["DELETE FROM order_items WHERE ctid = '(0,1)'", /ctid/],
  [
    'WITH r AS (SELECT random() AS x) UPDATE orders SET cents = x * 1e6 FROM r WHERE user_id = 2',
    /random/,
  ],
  ['DELETE FROM order_items WHERE random() < 0.5', /random/],
  ['SELECT * FROM users WHERE id = (SELECT ceil(random() * max(id)) FROM users)', /random/],
  ['SELECT count(DISTINCT (status, cents)) FROM orders', /row value/],
] as const

const schema = [
  'CREATE DOMAIN "Level" AS int NOT NULL DEFAULT 1',
  'CREATE TABLE events (user_id int, year int) PARTITION BY LIST (year)',
  'CREATE TABLE events_1 PARTITION OF events FOR VALUES IN (1)',
  'CREATE VIEW first_events AS SELECT * FROM events_1',
  'CREATE TABLE cards (user_id int DEFAULT 9, day date UNIQUE, code text, level "Level", photo bytea)',
  'CREATE UNIQUE INDEX ON cards (code) WHERE level = 1',
  'CREATE UNIQUE INDEX ON users (lower(email))',
]

export function postgresSqlCases(fixture: PoolFixture): void {
  it('groups by a column of USING', () =>
    fixture.same(
      'SELECT user_id, count(*) FROM orders JOIN order_items USING (user_id) GROUP BY user_id ORDER BY 1',
    ))

  if (fixture.engine !== 'postgres') return

  it.each(merged.trim().split(/\n\s*/))('merges %s', (text) =>
    fixture.same(text, text.includes('$1') ? [7] : []),
  )

  it.each(refusals)('refuses %s', (text, reason) =>
    fixture.refused(text, reason, [], fixture.atomic),
  )

  it('runs a MERGE that needs only the default database', async () => {
    const { same, refused, real } = fixture
    const merge = (
      source: string,
    ) => `MERGE INTO notes n USING ${source} v (id, body) ON n.id = v.id
      WHEN MATCHED THEN DELETE WHEN NOT MATCHED THEN INSERT VALUES (v.id, v.body)`
    for (const _ of [1, 2]) {
      expect(await same(merge('(VALUES (900, ?))'), ['users'])).toMatchObject({ count: 1 })
      await same('SELECT * FROM notes ORDER BY id')
    }
    await refused(merge('(SELECT id, email FROM users)'), /MERGE names users/)
    await real.a.query('CREATE VIEW "Addresses" AS SELECT id, email FROM users')
    await refused(merge('"Addresses"'), /users/).finally(() =>
      real.a.query('DROP VIEW "Addresses"'),
    )
  })

  it('groups by one now() in query()', async () => {
    const groups = await fixture.shop.query((tables) =>
      tables
        .selectFrom('users')
        .select(({ fn }) => fn('now').as('at'))
        .groupBy('at'),
    )
    expect(groups).toHaveLength(1)
  })

  it('minds partitions, domains, binary values and all unique indexes', async () => {
    const { same, refused, atomic } = await fixture.open({
      schema,
      shards: { tables: { events: 'user_id', cards: 'user_id' } },
    })
    for (const text of [
      'SELECT * FROM events_1',
      'INSERT INTO events_1 VALUES (1, 1)',
      'SELECT * FROM first_events',
    ])
      await refused(text, /partition events_1 may use events/)

    await same(
      "INSERT INTO cards SELECT id, date '2024-01-01' + id, id, 1, ? FROM users WHERE id < 7",
      [Buffer.from('\\x41')],
      atomic,
    )
    await same("INSERT INTO users VALUES (20, 'U1@example.com') ON CONFLICT DO NOTHING")
    for (const [rows, reason] of [
      ["(8, null, 'x'), (8, null, '1')", /conflicts on code/],
      ["(8, timestamp '2024-01-02 10:00'), (8, null)", /conflicts on day/],
      ["(7, '2025-01-01'), (8, '2025-1-1')", /the same day/],
    ] as const)
      await refused(`INSERT INTO cards VALUES ${rows} ON CONFLICT DO NOTHING`, reason, [], atomic)
    await same(
      "INSERT INTO cards (day) VALUES ('2024-01-02') ON CONFLICT (day) DO UPDATE SET level = 2",
    )
    await same("INSERT INTO cards VALUES (8, '2024-01-03') ON CONFLICT DO NOTHING")
    await same('SELECT id, c.* FROM users LEFT JOIN cards c ON user_id = id ORDER BY id')
  })

  it('asks for a retry of a broadcast if another has committed since its snapshot', async () => {
    const { pool, real, withConnection } = await fixture.open()
    await withConnection(pool, async (open) => {
      const write = () => open.query('UPDATE products SET price = 8 WHERE id = 1')
      await open.query('BEGIN ISOLATION LEVEL REPEATABLE READ')
      await open.query('SELECT count(*) FROM orders')
      await pool.query('UPDATE products SET price = 7 WHERE id = 2')
      await expect(write()).rejects.toMatchObject({ code: '40001' })
      await open.query('ROLLBACK')
      await open.query('BEGIN ISOLATION LEVEL REPEATABLE READ')
      await write()
      await open.query('COMMIT')
    })
    for (const database of [real.a, real.b]) {
      const { rows } = await database.query('SELECT price::int FROM products ORDER BY id LIMIT 2')
      expect(rows).toEqual([{ price: 8 }, { price: 7 }])
    }
  })
}

export function searchPathCases(fixture: PoolFixture): void {
  it
    .runIf(fixture.engine === 'postgres')
    .each([['SET search_path = staging'], ['BEGIN', 'SET LOCAL search_path = staging']])(
    'does not cache the tables that one connection sees after %s',
    async (...settings) => {
      const { pool, same, withConnection } = await fixture.open({
        schema: ['CREATE SCHEMA staging', 'CREATE TABLE staging.users (name text, id int)'],
      })
      await same('SELECT * FROM users ORDER BY id')
      await withConnection(pool, async (connection) => {
        for (const text of settings) await connection.query(text)
        // A star checks the catalog once its columns are a second old.
        await setTimeout(1_050)
        await expect(connection.query('SELECT * FROM users ORDER BY id')).rejects.toThrow()
      })
      await same('SELECT * FROM users ORDER BY id')
      await same("INSERT INTO users (id, email) VALUES (50, 'u50@example.com')")
    },
  )
}
