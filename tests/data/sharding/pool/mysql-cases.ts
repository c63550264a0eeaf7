import { expect, it } from 'vitest'
import type { PoolFixture } from './fixture.ts'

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
