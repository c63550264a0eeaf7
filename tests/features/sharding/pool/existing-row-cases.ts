import { join } from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { shards } from '../../../../src/api/data.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { holdfast } from '../../../../src/index.ts'
import { type PoolFixture, range, rowsOf } from './fixture.ts'

export function existingRowCases(fixture: PoolFixture): void {
  const isPostgres = fixture.engine === 'postgres'

  it('refuses a unique index over equal values in two shards, and a column that each would number', async () => {
    const { shop, pool, same, refused, usersIn } = await fixture.open()
    const [[inA], [inB]] = [usersIn.a, usersIn.b]
    const rename = (id, name) => same('UPDATE users SET name = ? WHERE id = ?', [name, id])
    await rename(inA, 'twin')
    await rename(inB, isPostgres ? 'twin' : 'TWIN')
    const index = 'CREATE UNIQUE INDEX by_name ON users'
    for (const text of [
      `${index} (name DESC)`,
      'ALTER TABLE users ADD extra int, ADD CONSTRAINT by_name UNIQUE (name)',
      `${index} ${isPostgres ? "(lower(name)) WHERE users.email <> ''" : '(name(9))'}`,
      'ALTER TABLE users ADD UNIQUE (NAME)',
      ...(isPostgres
        ? ['DO $$ BEGIN ALTER TABLE users ADD UNIQUE (name); END $$']
        : [
            'ALTER TABLE users MODIFY name varchar(40) UNIQUE',
            'ALTER TABLE users ADD extra int, CHANGE COLUMN name nickname varchar(40) UNIQUE KEY',
          ]),
    ])
      await refused(text, /duplicate of .*name.* in users of "a" and users of "b"/i)
    if (isPostgres) await pool.query('CREATE SEQUENCE ranks')
    for (const type of isPostgres
      ? ['serial', 'int GENERATED ALWAYS AS IDENTITY', "int DEFAULT nextval('ranks')"]
      : ['int AUTO_INCREMENT UNIQUE'])
      await refused(`ALTER TABLE users ADD COLUMN n ${type}`, /values of n would repeat/)
    if (isPostgres) {
      await expect(
        shop.migrate("CREATE SEQUENCE numbers; UPDATE orders SET cents = nextval('numbers')"),
      ).rejects.toThrow('would repeat')
      await pool.query(`CREATE UNIQUE INDEX some_names ON users (name) WHERE id <> ${inB}`)
    }
    await pool.query('CREATE UNIQUE INDEX both_columns ON users (name, email)')
    for (const id of [inA, inB]) await rename(id, null)
    await pool.query(`${index} (name)`)
    await pool.query('ALTER TABLE users ADD serial int')
  })

  it('refuses new values that would be equal in a unique index of two shards', async () => {
    const { pool, usersIn } = await fixture.open()
    const alter = (actions) => pool.query(`ALTER TABLE users ${actions}`)
    const exact = isPostgres ? '' : 'COLLATE utf8mb4_bin'
    await alter(`ADD tag varchar(9) ${exact} UNIQUE, ADD score decimal(4, 2) UNIQUE`)
    await pool.query(`UPDATE users SET tag = 'ax', score = 1.1 WHERE id = ${usersIn.a[0]}`)
    await pool.query(`UPDATE users SET tag = 'aX', score = 1.2 WHERE id = ${usersIn.b[0]}`)
    const generated = (value) => `ADD made varchar(20) GENERATED ALWAYS AS (${value}) STORED`
    const retype = (column) => (isPostgres ? `ALTER ${column} TYPE` : `MODIFY ${column}`)
    for (const actions of [
      `${generated('lower(tag)')} UNIQUE`,
      `${generated('lower(tag)')}, ADD UNIQUE (made)`,
      `${retype('score')} int`,
      `${retype('score')} numeric(4, 0)`,
      ...(isPostgres
        ? [
            'ALTER tag TYPE text USING lower(tag)',
            'ALTER "tag" TYPE varchar(1) USING ("tag"::varchar(1))',
          ]
        : [
            'MODIFY tag varchar(20)',
            'CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci',
          ]),
    ])
      await expect(alter(actions), actions).rejects.toThrow(/would miss a duplicate/)
    await alter(`${retype('tag')} varchar(20) ${exact}, ${retype('score')} numeric(4, 1)`)
    await alter(`ADD extra varchar(9), ${generated('lower(extra)')} UNIQUE`)
    await alter(
      `DROP ${isPostgres ? 'CONSTRAINT users_score_key' : 'INDEX score'}, ${retype('score')} int`,
    )
  })

  describe('a unique index whose values become equal in two shards', () => {
    const exact = isPostgres ? '' : 'COLLATE utf8mb4_bin'
    const duplicate = /would miss a duplicate/
    const generated = (value, name = 'made') =>
      `ADD ${name} varchar(20) ${exact} GENERATED ALWAYS AS (${value}) STORED`

    async function openTwins() {
      const { pool, usersIn, real } = await fixture.open()
      const alter = (actions) => pool.query(`ALTER TABLE users ${actions}`)
      await alter(`ADD tag varchar(9) ${exact}, ADD score decimal(4, 2), ADD team int`)
      const update = 'UPDATE users SET team = 1,'
      await pool.query(`${update} tag = 'ax', score = 1.1 WHERE id = ${usersIn.a[0]}`)
      await pool.query(`${update} tag = 'aX', score = 1.2 WHERE id = ${usersIn.b[0]}`)
      return { alter, real }
    }

    it('is refused for a column that is dropped and added', async () => {
      const { alter } = await openTwins()
      await alter(`${generated('tag')} UNIQUE`)
      await expect(alter(`DROP made, ${generated('lower(tag)')} UNIQUE`)).rejects.toThrow(duplicate)
      await alter('DROP COLUMN team, ADD team int, ADD UNIQUE (team)')
    })

    it('is refused for a new column with a constant default', async () => {
      const { alter } = await openTwins()
      const add = "ADD realm varchar(9) DEFAULT 'main' NOT NULL"
      await expect(alter(`${add}, ADD UNIQUE (realm, team)`)).rejects.toThrow(duplicate)
      await alter(`${add}, ADD UNIQUE (realm, tag)`)
    })

    it('is refused if it loses a column, unless the engine drops it', async () => {
      const { alter } = await openTwins()
      await alter('ADD CONSTRAINT by_team UNIQUE (team, score)')
      // MariaDB refuses this itself.
      const refusal = fixture.engine === 'mariadb' ? "Key column 'score' doesn't exist" : duplicate
      if (!isPostgres) await expect(alter('DROP score')).rejects.toThrow(refusal)
      await alter(isPostgres ? 'DROP score' : 'DROP INDEX by_team, DROP score')
    })

    it.runIf(isPostgres)(
      'is refused for a new expression of a generated column',
      async ({ skip }) => {
        const [{ server_version_num }] = await rowsOf(fixture.twin, 'SHOW server_version_num')
        if (Number(server_version_num) < 170_000) skip('SET EXPRESSION needs Postgres 17')
        const { alter } = await openTwins()
        await alter(`${generated('tag')} UNIQUE`)
        await expect(alter('ALTER made SET EXPRESSION AS (lower(tag))')).rejects.toThrow(duplicate)
      },
    )

    it.runIf(isPostgres)('is refused if equal values can have different texts', async () => {
      const { alter, real } = await openTwins()
      for (const database of [real.a, real.b])
        await database.query(`CREATE EXTENSION citext;
          CREATE COLLATION folded (provider = icu, locale = 'und-u-ks-level2', deterministic = false)`)
      await alter('ALTER tag TYPE citext')
      await expect(alter('ADD UNIQUE (tag)')).rejects.toThrow(duplicate)
      await alter('ALTER tag TYPE text, ADD UNIQUE (tag)')
      const fold = 'ALTER tag TYPE text COLLATE folded'
      await expect(alter(fold)).rejects.toThrow(/nondeterministic/)
      await alter(`DROP CONSTRAINT users_tag_key, ${fold}`)
      await expect(alter('ADD UNIQUE (tag)')).rejects.toThrow(/nondeterministic/)
      await alter('ADD UNIQUE (id, tag)')
    })
  })

  it.runIf(isPostgres)('lets USING cast a key, but not compute it', async () => {
    const { pool, refused } = await fixture.open()
    const retype = 'ALTER TABLE order_items ALTER COLUMN user_id TYPE bigint USING'
    for (const value of ['user_id::bigint + 1', 'abs(user_id)', 'quantity', '0'])
      await refused(`${retype} ${value}`, /may only cast/)
    for (const value of ['("user_id"::text::bigint)', 'CAST(user_id AS bigint)'])
      await pool.query(`${retype} ${value}, ALTER quantity TYPE int USING quantity * 1`)
  })

  it('refuses to give a key another type or name, or generated values', async () => {
    const { pool, refused } = await fixture.open()
    const retype = (column, type) =>
      isPostgres ? `ALTER ${column} TYPE ${type}` : `MODIFY ${column} ${type}`
    const refusals = [
      [retype('user_id', 'varchar(20)'), /placed by user_id as integer/],
      [
        `${isPostgres ? 'DROP CONSTRAINT order_items_order_id_fkey' : 'ADD extra int'}, ${retype('order_id', 'decimal(9, 2)')}`,
        /placed by order_id as integer/,
      ],
      ['DROP COLUMN USER_ID', /dropped or renamed/],
      ['RENAME COLUMN User_Id TO owner', /dropped or renamed/],
      ...(isPostgres
        ? [['ALTER COLUMN user_id SET DATA TYPE text', /as integer/]]
        : [
            ['CHANGE user_id user_id char(36)', /as integer/],
            ['MODIFY USER_ID int', /dropped or renamed/],
            ['MODIFY user_id int AS (quantity + 1) STORED', /cannot be generated/],
          ]),
    ]
    for (const [action, reason] of refusals)
      await refused(`ALTER TABLE order_items ${action}`, reason)
    await pool.query(`ALTER TABLE order_items ${retype('user_id', 'int8')}`)
  })

  it('refuses to shard a table with misplaced rows later, and to read it without its key', async () => {
    const { definition, node, folder, real } = await fixture.open({
      schema: ['CREATE TABLE visits (user_id int PRIMARY KEY)'],
    })
    function deploy(tables) {
      const otherwise = sqlite(join(folder, 'node.db'))
      const next = holdfast({ namespace: node.namespace, otherwise, observe: [] })
      onTestFinished(() => next.stop({ drainMs: 0 }))
      const pool = shards(next, 'shop', { ...definition, tables }).pool()
      return () => rowsOf(pool, 'SELECT user_id FROM visits')
    }
    const withVisits = { ...definition.tables, visits: 'user_id' }
    await real.a.query(`INSERT INTO visits VALUES ${range(8).map((id) => `(${id})`)}`)
    await expect(deploy(withVisits)()).rejects.toThrow(/visits in "a" has rows.*an empty table/)
    await real.a.query('DELETE FROM visits')
    expect(await deploy(withVisits)()).toEqual([])
    const readUnlisted = deploy(definition.tables)
    await expect(readUnlisted()).rejects.toThrow('Another process shards or broadcasts visits')
    await real.b.query('DROP TABLE visits')
    expect(await readUnlisted()).toEqual([])
  })

  describe('a table that another process adds', () => {
    async function running(options = {}) {
      const opened = await fixture.open({
        schema: ['CREATE TABLE visits (user_id int PRIMARY KEY)'],
        shards: options,
      })
      const { definition, node, folder, pool } = opened
      expect(await rowsOf(pool, 'SELECT * FROM visits')).toEqual([])
      function deploy(change = { tables: { ...definition.tables, visits: 'user_id' } }) {
        const otherwise = sqlite(join(folder, 'node.db'))
        const next = holdfast({ namespace: node.namespace, otherwise, observe: [] })
        onTestFinished(() => next.stop({ drainMs: 0 }))
        shards(next, 'shop', { ...definition, ...change })
        return next.start()
      }
      return { ...opened, deploy, insert: `INSERT INTO visits VALUES (${opened.usersIn.b[0]})` }
    }
    const refusal = /Another process shards or broadcasts visits/

    it('is refused by a running process, also without the guard', async () => {
      const { deploy, insert, refused } = await running({ guard: false })
      await deploy()
      for (const text of ['SELECT * FROM visits', insert]) await refused(text, refusal)
    })

    it('is guarded from the writes of a running process', async () => {
      const { deploy, insert, refused, definition, same } = await running()
      // The map does not refuse a broadcast table, because any copy can be read.
      await deploy({ broadcast: [...definition.broadcast, 'visits'] })
      await refused(insert, refusal)
      await same("INSERT INTO notes VALUES (1, 'not sharded')")
    })

    it('is not added if an open transaction commits a misplaced row', async () => {
      const { deploy, insert, pool, withConnection } = await running()
      await withConnection(pool, async (connection) => {
        for (const text of ['BEGIN', insert]) await connection.query(text)
        const failure = deploy().catch((error) => error)
        const read = () => pool.query('SELECT * FROM visits').catch(({ message }) => message)
        await expect.poll(read).toMatch(refusal)
        await connection.query('COMMIT')
        expect((await failure)?.message).toMatch(/visits in "a" has rows/)
      })
      const count = () => rowsOf(pool, 'SELECT * FROM visits').catch(() => [])
      await expect.poll(count).toHaveLength(1)
    })
  })

  it('lets a migration change all keys after a write to its history table', async () => {
    const { shop, same, withConnection } = fixture
    onTestFinished(() => fixture.reset())
    const texts = ['BEGIN', "INSERT INTO notes VALUES (1, 'v2')", 'UPDATE orders SET cents = 1']
    async function migrate(connection) {
      for (const text of [...texts, 'COMMIT']) await connection.query(text)
    }
    await same((pool) => withConnection(pool, migrate), [], shop.pool({ forMigrations: true }))
  })

  it('fails a read of all shards while two of them hold one bucket', async () => {
    const { pool, real } = await fixture.open()
    const [{ scope, bucket }] = await rowsOf(real.b, 'SELECT * FROM holdfast_shard_bucket')
    const change = (text: string) =>
      real.a.query(text).then(() => real.a.query('UPDATE holdfast_shard SET version = version + 1'))
    const count = () =>
      rowsOf(pool, 'SELECT id FROM users').then(
        ({ length }) => length,
        ({ message }) => message,
      )
    await change(
      `INSERT INTO holdfast_shard_bucket (scope, bucket, state) VALUES ('${scope}', ${bucket}, 'owned')`,
    )
    await expect.poll(count, { timeout: 60_000 }).toMatch(/"a" and "b" both hold bucket/)
    await change(
      `UPDATE holdfast_shard_bucket SET state = 'left', peer = 'b' WHERE bucket = ${bucket}`,
    )
    expect(await count()).toBe(8)
  })
}
