/** Upserts that can conflict with a row of another shard key, and inserts whose keys a database computes. */
import { expect, it } from 'vitest'
import type { PoolFixture } from './fixture.ts'

const members = (name: string) =>
  `CREATE TABLE ${name} (org int NOT NULL, id int, email varchar(9), nick varchar(9), n int DEFAULT 0,
    PRIMARY KEY (org, id), CONSTRAINT ${name}_email UNIQUE (email), CONSTRAINT ${name}_nick UNIQUE (nick))`

export function upsertCases(fixture: PoolFixture): void {
  const isPostgres = fixture.engine === 'postgres'

  it('changes the row that one database would change, or refuses', async () => {
    const shop = await fixture.open({
      tableShards: 0,
      schema: ['members', 'guests', 'guests_0', 'guests_1'].map(members),
      shards: {
        tables: {
          members: 'org',
          guests: { key: 'org', tableShards: { count: 2, key: 'id', by: 'modulo' } },
        },
      },
    })
    const [[a], [b]] = [shop.usersIn.a, shop.usersIn.b]
    async function same(text: string, values: unknown[] = [], outcome = 'count') {
      expect(await shop.same(text, values, shop.atomic), text).toHaveProperty(outcome)
      await shop.same('SELECT * FROM members UNION ALL SELECT * FROM guests ORDER BY 1, 2, 3, 4, 5')
    }
    const refused = (text: string, reason: RegExp) => shop.refused(text, reason, [], shop.atomic)
    const into = 'INSERT INTO members (org, id, email, nick)'
    const onId = isPostgres ? 'ON CONFLICT (org, id) DO UPDATE SET' : 'ON DUPLICATE KEY UPDATE'
    await same(`${into} VALUES (${a}, 1, 'ann', 'a'), (${b}, 1, 'bob', 'b')`)
    await same(`INSERT INTO guests (org, id, email) VALUES (${a}, 1, 'ann')`)

    // The database computes these keys.
    await same('INSERT INTO members (org, id) VALUES (? + 0, 2), (?, 3), (abs(?), 4)', [b, a, a])
    await same(`INSERT INTO guests (org, id) VALUES (${a}, 1 + 1), (${b} + 0, 3), (${b}, 2 * 2)`)

    await same(
      `${into} VALUES (${b}, 1, 'bob', 'b') ${onId} nick = concat(members.nick, 'x'), n = 1`,
    )
    await same(`${into} VALUES (${b}, 1, 'bob', 'c') ${onId} nick = 'a'`, [], 'error')
    await refused(
      `${into} VALUES (${b}, 5, 'ann', NULL), (${b}, 6, 'cy', NULL) ${isPostgres ? 'ON CONFLICT (email) DO UPDATE SET' : onId} n = 1`,
      /conflicts on email with a row that has another shard key/,
    )
    await refused(
      `${into} VALUES (${b}, 5, (SELECT max(name) FROM products), NULL) ${isPostgres ? 'ON CONFLICT DO NOTHING' : `${onId} n = 1`}`,
      /takes email from a subquery/,
    )
    if (!isPostgres) {
      await refused(`${into} VALUES (${b}, 5, 'ann', NULL) ${onId} n = 1`, /conflicts on email/)
      await refused(`${into} SELECT ${b}, 5, 'ann', NULL ${onId} n = 1`, /selects its rows/)
      return
    }

    // On Postgres, one row runs under the key of the row that it meets.
    const bump = 'DO UPDATE SET n = members.n + excluded.id RETURNING *'
    await same(`${into} VALUES (?, 5, ?, NULL) ON CONFLICT (email) ${bump}`, [b, 'ann'])
    await same(
      `INSERT INTO members VALUES (${b}, 5, 'ann'::text) ON CONFLICT ON CONSTRAINT members_email ${bump}`,
    )
    await same(`${into} VALUES (${b}, 5, 'new', 'a') ON CONFLICT DO NOTHING`)
    await same(
      `${into} VALUES (${b}, 5, 'ann', NULL) ON CONFLICT (email) DO UPDATE SET nick = 'bx'`,
      [],
      'error',
    )
    await same(`${into} VALUES (${b}, 5, 'new', 'a') ON CONFLICT (email) ${bump}`, [], 'error')
    await same(
      `${into} SELECT ${b}, 7, 'dee', NULL UNION ALL SELECT ${a}, 7, 'eve', NULL ON CONFLICT (email) ${bump}`,
    )
    for (const text of [
      `${into} VALUES (${b}, 5, 'ann', NULL) ON CONFLICT (email) DO UPDATE SET n = excluded.org`,
      `${into} VALUES (${b}, 5, 'ann', NULL) ON CONFLICT (email) DO UPDATE SET org = excluded.org`,
      `${into} VALUES (${b}, 5, 'ann', NULL) ON CONFLICT (email) DO UPDATE SET n = length(excluded::text)`,
      `${into} VALUES (${b}, 5, lower('ANN'), NULL) ON CONFLICT (email) DO NOTHING`,
      `${into} VALUES (${b}, (SELECT id FROM users WHERE id = ${b}), 'ann', NULL) ON CONFLICT (email) DO NOTHING`,
      `INSERT INTO guests VALUES (${b}, 1, 'ann') ON CONFLICT (email) DO NOTHING`,
    ])
      await refused(text, /conflicts on email/)
    await refused(
      `${into} VALUES (${b}, 1, 'bob', 'a') ${onId} nick = (SELECT 'z')`,
      /has the same nick as a row of another key/,
    )

    // The pool's catalog does not have this index yet.
    await same('UPDATE members SET n = 100 * org + id')
    for (const pool of [shop.twin, shop.real.a, shop.real.b])
      await pool.query('CREATE UNIQUE INDEX ON members (n)')
    await same(
      `INSERT INTO members (org, id, n) VALUES (${b}, 9, ${100 * a + 1}) ON CONFLICT (n) DO UPDATE SET nick = 'met'`,
    )
  })
}
