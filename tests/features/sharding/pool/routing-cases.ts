import { expect, it } from 'vitest'
import type { PoolFixture } from './fixture.ts'

/** SQL and its values. With a pattern, it must be refused. */
type Case = string | readonly [text: string, valuesOrReason: unknown[] | RegExp]

async function check(shop: PoolFixture, cases: readonly Case[], through = shop.pool) {
  for (const one of cases) {
    const [text, more] = typeof one === 'string' ? [one] : one
    await (more instanceof RegExp
      ? shop.refused(text, more, [], through)
      : shop.same(text, more, through))
  }
}

const orders = 'INSERT INTO orders (id, user_id, cents)'

export function routedReadCases(fixture: PoolFixture): void {
  const isPostgres = fixture.engine === 'postgres'

  it('follows one key through joins, subqueries and foreign keys', () =>
    check(fixture, [
      'SELECT i.id, rank() OVER (ORDER BY i.id) AS place FROM orders o JOIN order_items i ON i.order_id = o.id WHERE o.user_id = 2 ORDER BY 1',
      'SELECT count(*) AS n FROM orders JOIN order_items USING (user_id) WHERE USER_ID = 3',
      'WITH users AS (SELECT id FROM orders WHERE user_id = 3) SELECT * FROM users WHERE id = 31',
      'WITH w (id, user_id) AS (SELECT user_id, id FROM orders) SELECT * FROM w WHERE id = 5 ORDER BY 2',
      `WITH RECURSIVE w AS (SELECT 21 AS id UNION ALL SELECT o.id FROM orders o JOIN w ON o.id = w.id + 1 WHERE o.user_id = 2)
       SELECT * FROM w ORDER BY id`,
      'SELECT o.*, count(*) AS n FROM orders o JOIN order_items i ON i.order_id = o.id WHERE o.user_id = 2 GROUP BY o.id ORDER BY o.id',
      'SELECT id FROM users WHERE id = 8 AND id NOT IN (SELECT user_id FROM orders)',
      'WITH w AS (SELECT * FROM orders) SELECT id FROM w ORDER BY id LIMIT 3',
      'SELECT n.id FROM notes n JOIN products p ON p.id = n.id',
      isPostgres
        ? 'SELECT public.orders.id, row_to_json(orders) FROM public.orders WHERE public.orders.user_id = 2 ORDER BY 1'
        : 'SELECT id FROM orders FORCE INDEX (PRIMARY) WHERE user_id = 2 ORDER BY 1',
    ]))

  it('lets the database decide what an odd key equals', async () => {
    for (const value of [null, '02', ' 2', '2abc', 2.5, '2.0', true, 2n ** 70n, ''])
      await fixture.same('SELECT id FROM orders WHERE user_id = ? ORDER BY id', [value])
    for (const value of isPostgres ? [[], [2, null], [2, 3], '{2,3}', [[2], [3]], null] : [])
      await fixture.same('SELECT id FROM users WHERE id = ANY (?::int[]) ORDER BY id', [value])
  })

  it("gives the database's errors for unknown names", () =>
    check(fixture, [
      'SELECT nothing FROM orders WHERE user_id = 2',
      'SELECT * FROM orders, nothing',
      'UPDATE orders SET nothing = 1 WHERE id = 999',
      'INSERT INTO users (id, nothing) VALUES (9, 1)',
      ['SELECT * FROM orders_0', /physical table of orders/],
      ['SELECT * FROM orders, notes', /combines the sharded table orders with notes/],
    ]))

  it('locks rows with and without their keys', async () => {
    await check(fixture, [
      'SELECT id FROM orders WHERE id = 21 LIMIT 1 FOR UPDATE',
      'SELECT id FROM orders WHERE id = 999 FOR UPDATE',
      'SELECT o.id FROM orders o JOIN users u ON u.id = o.user_id WHERE u.id = 2 ORDER BY 1 DESC FOR UPDATE',
      ['SELECT id FROM orders ORDER BY id LIMIT 1 FOR UPDATE', /several shard keys/],
      ['SELECT id FROM orders WHERE user_id = 2 FOR UPDATE SKIP LOCKED', /physical tables/],
    ])
    await check(
      fixture,
      ['SELECT id FROM users WHERE id < 7 ORDER BY id DESC FOR UPDATE'],
      fixture.atomic,
    )
    await fixture.withConnection(fixture.pool, async (connection) => {
      const [user] = fixture.usersIn.a
      await connection.query('BEGIN')
      await connection.query(`SELECT id FROM orders WHERE user_id = ${user} FOR UPDATE`)
      for (const table of ['orders_0', 'orders_1'])
        await expect(
          fixture.real.a.query(`SELECT id FROM ${table} WHERE user_id = ${user} FOR UPDATE NOWAIT`),
        ).rejects.toThrow(/lock/i)
      await connection.query('ROLLBACK')
    })
  })
}

export function routedWriteCases(fixture: PoolFixture): void {
  const isPostgres = fixture.engine === 'postgres'
  const returning = fixture.engine === 'mysql' ? '' : 'RETURNING id'
  const upsert = isPostgres ? 'ON CONFLICT (id) DO UPDATE SET' : 'ON DUPLICATE KEY UPDATE'

  it('splits an INSERT, whole or not at all', () =>
    check(fixture, [
      [`${orders} VALUES (?, 2, ?), (102, ?, 2), (103, 2, ?) ${returning}`, [101, 1, '2', 3]],
      `${orders} VALUES (104, 2, 1), (21, 2, 1)`,
      [`${orders} VALUES (100 + ?, 1 + 1, 1), (106, 2, 1)`, [5]],
      'INSERT INTO order_items SELECT id + 5000, 22, user_id, product_id, 9 FROM order_items WHERE user_id = 2',
      ['INSERT INTO orders (user_id) VALUES (2)', /no value for orders.id/],
      [`${orders} VALUES (107, 2, (SELECT count(*) FROM users))`, /not confined/],
    ]))

  it('refuses an upsert that conflicts with a row of another key', () =>
    check(fixture, [
      `${orders} VALUES (21, 2, 1), (110, 2, 1), (23, 2, 1) ${upsert} cents = orders.cents + 1 ${returning}`,
      `${orders} VALUES (21, 2, 1), (22, 2, 1), (21, 2, 1) ${upsert} cents = 7 ${returning}`,
      ...[1, 3, 4, 5].map(
        (user): Case => [
          `${orders} VALUES (21, ${user}, 1) ${upsert} cents = 1`,
          /another shard key/,
        ],
      ),
      [`${orders} VALUES (120, 2, 1), (120, 3, 1) ${upsert} cents = 1`, /different keys/],
      [`${orders} VALUES (21, 2, 1) ${upsert} user_id = 3`, /change the shard key/],
    ]))

  it('lets a key be set only to its own value', () =>
    check(fixture, [
      ['UPDATE orders SET id = ?, user_id = ?, cents = 1 WHERE id = ?', [31, '3', 31]],
      'UPDATE orders SET user_id = 4 WHERE id = 999',
      ['UPDATE orders SET user_id = 4 WHERE id = 31', /change the shard key/],
      ['UPDATE orders SET id = id + 1 WHERE user_id = 3', /change the table key/],
    ]))

  it('changes several physical tables as one', () =>
    check(fixture, [
      'DELETE FROM orders WHERE user_id = 5 AND id = (SELECT m FROM (SELECT max(id) AS m FROM orders WHERE user_id = 5 AND id < 53) t)',
      isPostgres
        ? 'DELETE FROM orders WHERE id IN (SELECT id FROM orders WHERE user_id = 6 ORDER BY id LIMIT 2)'
        : 'DELETE FROM orders WHERE orders.user_id = 6 ORDER BY orders.id LIMIT 2',
      isPostgres
        ? "DELETE FROM order_items USING users u WHERE u.id = user_id AND email = 'u7@example.com'"
        : "DELETE order_items FROM order_items JOIN users u ON u.id = user_id AND email = 'u7@example.com'",
      ['UPDATE products SET price = (SELECT count(*) FROM orders)', /broadcast table products/],
    ]))

  it.runIf(isPostgres)('runs writes in WITH, and distributes selected rows', () =>
    check(fixture, [
      `WITH o AS (${orders} VALUES (131, 4, 1) RETURNING *) INSERT INTO order_items SELECT 1311, id, user_id, 1, 1 FROM o`,
      'WITH gone AS (DELETE FROM orders WHERE user_id = 4 AND id = 131 RETURNING cents) SELECT * FROM gone',
      ['WITH gone AS (DELETE FROM orders RETURNING id) SELECT * FROM gone', /write in WITH/],
      [
        `${orders} SELECT * FROM unnest(?::int[], ?::int[], ?::numeric[]) RETURNING id`,
        [
          [141, 142],
          [4, 4],
          [1.5, 2],
        ],
      ],
      'INSERT INTO orders SELECT id + 1000, user_id, status, cents, created_at FROM orders WHERE user_id = 4',
      'INSERT INTO order_items VALUES (9000, 41, (SELECT user_id FROM orders WHERE id = 41), 1, 1)',
      `${orders} VALUES (41, 4, 1) ON CONFLICT ON CONSTRAINT orders_pkey DO NOTHING`,
      [`${orders} VALUES (150, ?, 1)`, ['four']],
    ]),
  )
}

export function routedSchemaCases(fixture: PoolFixture): void {
  const isPostgres = fixture.engine === 'postgres'
  const define = (name: string, body: string) =>
    `CREATE FUNCTION ${name}() RETURNS bigint ${isPostgres ? `LANGUAGE sql AS 'SELECT ${body}'` : `READS SQL DATA RETURN (SELECT ${body})`}`
  const visits = (name: string) =>
    `CREATE TABLE ${name} (user_id int, day date ${isPostgres ? "DEFAULT '2024-05-01'" : ''}, code varchar(9) ${isPostgres ? '' : 'COLLATE utf8mb4_bin'},
      size ${isPostgres ? 'text' : "enum('small', 'Large')"}, is_new boolean, PRIMARY KEY (user_id, day, code))`

  it('handles composite keys, enums, views and functions', async () => {
    const shop = await fixture.open({
      tableShards: 0,
      schema: [
        ...['visits', 'visits_0', 'visits_1'].map(visits),
        ...(isPostgres ? [] : ['CREATE TABLE badges (id int AUTO_INCREMENT PRIMARY KEY)']),
        'CREATE VIEW buyers AS SELECT id FROM users',
        'CREATE VIEW nested AS SELECT id FROM buyers',
        'CREATE VIEW cheap AS SELECT id FROM products WHERE price < 3',
        define('order_count', 'count(*) FROM orders'),
        define('seven', '7'),
      ],
      shards: {
        tables: {
          ...(isPostgres ? {} : { badges: 'id' }),
          visits: { key: 'user_id', tableShards: { count: 2, key: ['day', 'code'] } },
        },
      },
    })
    const day = new Date(2024, 4, 1)
    for (const [at, code] of [7, '07', '7a', "it's\\?", 'é', 'b'].entries())
      await shop.same('INSERT INTO visits VALUES (1, ?, ?, ?, true)', [
        day,
        code,
        at % 2 ? 'small' : 'Large',
      ])
    await check(shop, [
      ...(isPostgres
        ? ["INSERT INTO visits (user_id, code) VALUES (1, 'x'), (1, 'y') RETURNING *"]
        : []),
      ['SELECT * FROM visits WHERE user_id = 1 AND day = ? ORDER BY size, code', [day]],
      [
        "SELECT code FROM visits WHERE user_id = 1 AND day = '2024-05-01' AND code = ? ORDER BY code",
        [7],
      ],
      [
        "SELECT code FROM visits WHERE user_id = 1 AND day = '2024-05-01' AND code IN (?, 'é', '7', 'b') ORDER BY code",
        ["it's\\?"],
      ],
      'SELECT code FROM visits ORDER BY size, code',
      'SELECT * FROM cheap ORDER BY id',
      'SELECT seven() AS n FROM users WHERE id = 2',
      'SELECT * FROM nested ORDER BY id',
      ['SELECT order_count()', /order_count may use orders/],
    ])
    await shop.real.a.query('CREATE VIEW recent AS SELECT id FROM orders')
    await shop.refused('DELETE FROM recent', /recent may use orders/)
    for (const url of isPostgres ? [] : [shop.urls.a, shop.urls.b]) {
      const users = `${new URL(url).pathname.slice(1)}.users`
      expect((await shop.run(shop.pool, `SELECT ${users}.id FROM ${users}`)).count).toBe(8)
    }
    for (const row of isPostgres
      ? []
      : [
          'badges VALUES (0)',
          'badges VALUES (3000000000)',
          "visits VALUES (1, '2024-02-30', 'a', 1, 1)",
          "visits VALUES (1, '2024-02-03', 'far too long', 1, 1)",
        ])
      await shop.refused(`INSERT IGNORE INTO ${row}`, /would not store/)
    if (!isPostgres)
      await shop.same(
        async (pool) =>
          (await pool.query('INSERT INTO badges VALUES (5), (1), (8), (2), (3), (4)'))[0].insertId,
        [],
        shop.atomic,
      )
    const typeCast = (field) => `${field.type} ${field.length === 1} ${field.string()}`
    if (!isPostgres)
      await shop.same(
        async (pool) =>
          (await pool.query({ sql: 'SELECT is_new FROM visits WHERE user_id = 1', typeCast }))[0],
      )
  })
}
