/** Recursive queries, views and shorthands, compared with one database. */
import { expect, it } from 'vitest'
import { type PoolFixture, range } from './fixture.ts'

const schema = [
  `CREATE TABLE pages (id int PRIMARY KEY, user_id int NOT NULL, parent_id int, title varchar(20), is_deleted boolean NOT NULL DEFAULT false,
    FOREIGN KEY (parent_id) REFERENCES pages (id) ON DELETE CASCADE)`,
  'CREATE VIEW live_pages AS SELECT * FROM pages WHERE NOT is_deleted',
  "CREATE VIEW titles (author, heading) AS SELECT user_id, concat('第', title) FROM live_pages",
  'CREATE VIEW spending AS SELECT u.id AS buyer, sum(cents) AS cents FROM users u JOIN orders o ON o.user_id = u.id GROUP BY u.id',
  'CREATE VIEW top_orders AS SELECT id, user_id FROM orders ORDER BY cents DESC, id LIMIT 5',
  'CREATE VIEW newest AS SELECT id, user_id FROM pages ORDER BY title DESC',
  'CREATE VIEW twins AS SELECT a.user_id FROM orders a JOIN orders b ON a.cents = b.cents',
  "CREATE VIEW questions AS SELECT id, user_id, 'it''s 😀?' AS mark FROM pages",
]

const subtree = (
  clause = '',
) => `WITH RECURSIVE t AS (SELECT id FROM pages WHERE user_id = 2 AND id = 22
  UNION ALL SELECT p.id FROM pages p JOIN t ON p.parent_id = t.id) ${clause}`

async function openPages(fixture: PoolFixture) {
  const shop = await fixture.open({
    tableShards: 0,
    schema,
    shards: { tables: { pages: 'user_id' } },
  })
  for (const user of range(4)) {
    const rows = range(4, 10 * user + 1).map(
      (id, at) => `(${id}, ${user}, ${at === 0 ? 'NULL' : id - 1}, 'page ${id}', ${at === 2})`,
    )
    for (const client of [shop.twin, shop.pool])
      await client.query(`INSERT INTO pages VALUES ${rows}`)
  }
  return shop
}

export function oneKeyCases(fixture: PoolFixture): void {
  const isPostgres = fixture.engine === 'postgres'

  it('runs recursive queries and views', async () => {
    const shop = await openPages(fixture)
    const queries = [
      `${subtree()} SELECT p.title FROM t JOIN pages p ON p.id = t.id ORDER BY 1`,
      `WITH RECURSIVE up AS (SELECT * FROM live_pages WHERE user_id = 3 AND id = 32
        UNION ALL SELECT p.* FROM live_pages p JOIN up ON p.id = up.parent_id) SELECT id FROM up ORDER BY id`,
      ...range(4).map((user) => `SELECT * FROM titles WHERE author = ${user} ORDER BY heading`),
      'SELECT p.id, s.cents FROM live_pages p JOIN spending s ON s.buyer = p.user_id WHERE s.buyer = 3 ORDER BY 1',
      'SELECT author, max(t.heading) AS last FROM titles t GROUP BY author ORDER BY 1',
      'SELECT * FROM spending ORDER BY cents, buyer LIMIT 3',
      // The limit of the view applies before the condition.
      ...range(3).map((user) => `SELECT id FROM top_orders WHERE user_id = ${user} ORDER BY id`),
      ...(fixture.engine === 'mariadb'
        ? [
            `${subtree('CYCLE id RESTRICT').replace('t AS', 't (id) AS')} SELECT * FROM t ORDER BY id`,
          ]
        : []),
      'SELECT id FROM newest WHERE user_id = 3',
      'SELECT * FROM questions WHERE user_id = 3 ORDER BY id',
      "UPDATE users SET name = 'author' WHERE id = 2 AND id IN (SELECT author FROM titles)",
      ...(isPostgres
        ? [
            `${subtree('SEARCH DEPTH FIRST BY id SET place CYCLE id SET is_loop USING path')} SELECT * FROM t ORDER BY place`,
          ]
        : []),
    ]
    for (const text of queries) expect(await shop.same(text), text).not.toHaveProperty('error')
    expect(await shop.shop.explain('SELECT * FROM titles WHERE author = 3')).toMatchObject({
      kind: 'read',
      keys: ['3'],
    })
    await shop.refused('SELECT * FROM twins WHERE user_id = 1', /needs rows of orders from other/)
    await shop.refused('DELETE FROM live_pages WHERE user_id = 1', /live_pages may use pages/)
    await shop.refused(
      'WITH pages AS (SELECT 1) SELECT * FROM live_pages WHERE user_id = 1',
      /live_pages may use pages/,
    )

    for (const client of [shop.twin, shop.real.a, shop.real.b])
      await client.query(
        'CREATE OR REPLACE VIEW titles (author, heading) AS SELECT 3, concat(title, title) FROM pages',
      )
    await shop.same('SELECT * FROM titles WHERE author = 3 ORDER BY heading')

    if (!isPostgres)
      return shop.refused('SELECT * FROM questions', /only be in a query of one shard key/)
    for (const client of [shop.real.a, shop.real.b])
      await client.query('ALTER TABLE pages ENABLE ROW LEVEL SECURITY')
    await shop.same('SELECT id FROM live_pages WHERE user_id = 3 ORDER BY id')
    await shop.refused('SELECT id FROM live_pages', /row security of its owner/)
  })

  const joined = 'orders o JOIN users u ON u.id = o.user_id'
  const shorthands = [
    `SELECT o.id FROM orders o JOIN (SELECT status, avg(cents) AS mean FROM orders GROUP BY status) c ON c.status = o.status
      WHERE cents > mean ORDER BY 1`,
    'SELECT id, rank() OVER w, sum(cents) OVER w AS total FROM orders WINDOW w AS (PARTITION BY user_id ORDER BY cents, id) ORDER BY id',
    `SELECT id, sum(cents) OVER (v ROWS 1 PRECEDING) AS near FROM orders
      WINDOW w AS (PARTITION BY user_id), v AS (w ORDER BY id) ORDER BY count(*) OVER w, id LIMIT 7`,
  ]
  const ofPostgres = [
    `SELECT j.cents FROM (${joined}) AS j WHERE j.user_id = 3 ORDER BY 1`,
    `SELECT email, sum(cents) FROM (${joined}) j GROUP BY 1 ORDER BY 1`,
    `SELECT * FROM (SELECT o.id, u.id FROM ${joined}) x ORDER BY 1`,
    `SELECT * FROM (SELECT o.id, u.id FROM ${joined} ORDER BY cents, o.id LIMIT 4) x`,
    `WITH x AS (SELECT count(*), count(name) FROM users) SELECT x.*, p.id FROM x, products p ORDER BY 3`,
    `SELECT * FROM (SELECT * FROM (SELECT o.id, u.id, cents FROM ${joined}) x (id)) y ORDER BY cents, 1`,
  ]

  it.each([...shorthands, ...(isPostgres ? ofPostgres : [])])('runs %s', async (text) => {
    // Arrays keep the values of two outputs with one name.
    const query = (client) => client.query({ text, rowMode: 'array' }).then(({ rows }) => rows)
    expect(await fixture.same(text)).not.toHaveProperty('error')
    if (isPostgres) expect(await query(fixture.pool)).toEqual(await query(fixture.twin))
  })

  it('refuses a named window that spans shards', () =>
    fixture.refused(
      'SELECT rank() OVER w FROM orders WINDOW w AS (ORDER BY cents)',
      /spans shards/,
    ))
}
