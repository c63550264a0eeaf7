import { join } from 'node:path'
import { createPool } from 'mysql2/promise'
import { expect, it, onTestFinished, vi } from 'vitest'
import { byHash, shards } from '../../../../src/api/data.ts'
import { mariadb } from '../../../../src/api/drivers/mariadb.ts'
import { mysql } from '../../../../src/api/drivers/mysql.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { holdfast } from '../../../../src/index.ts'
import { type PoolFixture, range, rowsOf } from './fixture.ts'

/** Starts another process, with further shards in the databases of the shop. */
async function start(fixture: PoolFixture, name: string, options: object) {
  const otherwise = sqlite(join(fixture.folder, `${name}.db`))
  const node = holdfast({ namespace: name, otherwise, observe: [] })
  onTestFinished(() => node.stop({ drainMs: 0 }))
  const event = vi.spyOn(node.observer, 'event')
  const { databases } = fixture.definition
  const set = shards(node, name, { databases, placement: byHash({ buckets: 8 }), ...options })
  await node.start()
  return { node, set, warnings: event.mock.calls.filter(([type]) => type === 'shardGuardMissing') }
}

async function everywhere({ twin, real }: PoolFixture, ...texts: string[]) {
  for (const pool of [twin, real.a, real.b]) for (const text of texts) await pool.query(text)
}

export function mysqlUpgradeCases(fixture: PoolFixture): void {
  if (fixture.engine === 'postgres') return

  it('keeps insertId for shards of an earlier release, until guard: true', async () => {
    await everywhere(fixture, 'CREATE TABLE tallies (id int PRIMARY KEY, n int)')
    const open = (options = {}) =>
      start(fixture, 'tallies', { tables: { tallies: 'id' }, ...options })
    const records = await (await open({ guard: false })).node.port('records')
    const { value, version: expected } = await records.get('shards', 'tallies')
    const old = JSON.stringify({ ...JSON.parse(value), hasFullGuard: undefined })
    await records.put({ space: 'shards', key: 'tallies', value: old, expected })

    const { set, warnings } = await open()
    const write = (text: string) => set.shard(1).transaction((tx) => rowsOf(tx, text))
    const next =
      'INSERT INTO tallies VALUES (1, LAST_INSERT_ID(7)) ON DUPLICATE KEY UPDATE n = LAST_INSERT_ID(n + 1)'
    expect([await write(next), await write(next)]).toMatchObject([{ insertId: 7 }, { insertId: 8 }])
    expect(warnings).toHaveLength(1)

    await open({ guard: true })
    expect((await open()).warnings).toEqual([])
    await expect(write('UPDATE tallies SET id = 2')).rejects.toThrow('a changed shard key')
  })
}

export function lowercaseKeyCases(fixture: PoolFixture): void {
  if (fixture.engine === 'postgres') return

  it("shards and reshards by text in Prisma's collation", async () => {
    const { real, same, refused } = fixture
    const names = ['pins', 'pins_0', 'pins_1']
    await everywhere(
      fixture,
      ...names.map(
        (name) =>
          `CREATE TABLE ${name} (id varchar(20) PRIMARY KEY, owner varchar(20) NOT NULL, n int, KEY (owner)) COLLATE utf8mb4_unicode_ci`,
      ),
    )
    const tables = { pins: { key: 'owner', tableShards: { count: 2, key: 'id' } } }
    const alone = { databases: { a: fixture.definition.databases.a } }
    const many = range(1_100).map((at) => `('${at}', 'k${at}', 0)`)
    await real.a.query(`INSERT INTO pins VALUES ${many}, ('x', 'zoe', 0), ('y', 'Zoe', 0)`)
    await expect(start(fixture, 'mixed', { ...alone, tables: { pins: 'owner' } })).rejects.toThrow(
      /Zoe.*utf8mb4_bin/,
    )

    await (await start(fixture, 'pins', { ...alone, tables })).node.stop()
    const { set } = await start(fixture, 'pins', { tables, accept: ['primary-key:pins.id'] })
    const pool = set.pool()
    const insert = 'INSERT INTO pins (id, owner, n) VALUES (?, ?, 0)'
    const owners = ['ab', 'a-b', 'a_b', 'a.b', 'a@b', 'a:b', 'a0', '07', 'zoe']
    for (const owner of owners) await same(insert, [`p${owner}`, owner], pool)
    async function compare() {
      for (const owner of ['zoe', 'ZOË', 'A_B ']) {
        await same('UPDATE pins SET n = n + 1 WHERE owner = ?', [owner], pool)
        await same('SELECT * FROM pins WHERE id = ?', [`p${owner}`], pool)
        const { rows } = await same('SELECT * FROM pins WHERE owner = ?', [owner], pool)
        expect(rows).toHaveLength(1)
        expect(
          await set.query((db) => db.selectFrom('pins').selectAll().where('owner', '=', owner)),
        ).toEqual(rows)
      }
      await same('SELECT * FROM pins WHERE owner = 7', [], pool)
      await same('SELECT * FROM pins ORDER BY owner', [], pool)
    }
    const [end] = await Promise.all([set.resharding.run({ databases: ['a', 'b'] }), compare()])
    expect(end).toMatchObject({ status: 'committed' })
    expect(await rowsOf(real.b, 'SELECT id FROM pins_0 UNION SELECT id FROM pins_1')).not.toEqual(
      [],
    )
    await compare()
    await refused(insert, /utf8mb4_bin/, ['q', 'Zoe'], pool)
    await refused(insert, /utf8mb4_bin/, ['Q', 'zoe'], pool)
    const zoe = set.shard('zoe')
    await expect(
      zoe.transaction((tx) =>
        tx.query(`INSERT INTO ${zoe.table('pins', 'q')} VALUES ('q', 'Zoe', 0)`),
      ),
    ).rejects.toThrow('another shard key')

    await everywhere(
      fixture,
      ...names.map(
        (name) => `ALTER TABLE ${name} CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_bin`,
      ),
    )
    await same(
      insert,
      ['Q', 'Zoe'],
      (await start(fixture, 'pins', { tables, accept: ['primary-key:pins.id'] })).set.pool(),
    )
    await same("SELECT * FROM pins WHERE owner = 'Zoe'", [], pool)
  })
}

export function mysqlOrderCases(fixture: PoolFixture): void {
  if (fixture.engine === 'postgres') return

  it.each(['+id', '+1'])('ignores the sign in ORDER BY %s', (item) =>
    fixture.same(`SELECT -id AS id, +cents, +(cents + 1) * 2 FROM orders ORDER BY ${item} LIMIT 4`),
  )

  it('refuses an ordered RETURNING of several tables', () =>
    fixture.refused(
      'DELETE FROM orders WHERE user_id = 2 ORDER BY id RETURNING id',
      /leave out ORDER BY/,
    ))

  it('filters by MATCH across shards, and refuses its scores', async () => {
    await everywhere(
      fixture,
      'CREATE TABLE essays (id int PRIMARY KEY, body text, FULLTEXT (body))',
    )
    const pool = (await start(fixture, 'essays', { tables: { essays: 'id' } })).set.pool()
    await fixture.same("INSERT INTO essays (id, body) VALUES (1, 'apple')", [], pool)
    const match = "MATCH (body) AGAINST ('apple')"
    await fixture.same(`SELECT id FROM essays WHERE ${match} ORDER BY id`, [], pool)
    for (const clause of ['WHERE', 'ORDER BY'])
      await fixture.refused(`SELECT id FROM essays ${clause} ${match} LIMIT 1`, /scores/, [], pool)
  })
}

export function sqlModeCases(fixture: PoolFixture): void {
  if (fixture.engine === 'postgres') return

  it.each(['ANSI_QUOTES', 'NO_BACKSLASH_ESCAPES'])(
    'refuses connections that start with %s',
    async (mode) => {
      const real = createPool(fixture.urls.a)
      onTestFinished(() => real.end())
      real.on('connection', (connection) => connection.query(`SET sql_mode = '${mode}'`))
      const databases = { a: { mysql, mariadb }[fixture.engine](real) }
      const { set } = await start(fixture, mode.slice(0, 2).toLowerCase(), {
        databases,
        tables: { users: 'id' },
        guard: false,
      })
      await fixture.refused('SELECT "id" FROM users', new RegExp(mode), [], set.pool())
      const ddl = 'ALTER TABLE users ADD COLUMN quoted int'
      await fixture.refused(ddl, new RegExp(mode), [], set.pool())
      await fixture.refused(() => set.migrate(ddl), new RegExp(mode))
    },
  )
}

export function realPoolOptionCases(fixture: PoolFixture): void {
  if (fixture.engine === 'postgres') return

  it.each([
    ['nestTables', true],
    ['typeCast', false],
    ['queryFormat', (text: string) => text],
  ])('names the option %s of a real pool', async (name, value) => {
    const real = createPool({ uri: fixture.urls.a, [name]: value })
    onTestFinished(() => real.end())
    const databases = { a: { mysql, mariadb }[fixture.engine](real) }
    await expect(
      start(fixture, name.toLowerCase(), { databases, tables: { users: 'id' } }),
    ).rejects.toMatchObject({ code: 'configuration', message: expect.stringContaining(name) })
  })
}
