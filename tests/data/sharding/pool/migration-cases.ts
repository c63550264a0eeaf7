import { join } from 'node:path'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { shards } from '../../../../src/data/index.ts'
import { sqlite } from '../../../../src/drivers/sqlite/index.ts'
import { holdfast } from '../../../../src/index.ts'
import { trigger } from '../../resharding/schema-cases.ts'
import { allOrders, emptyShop, schema } from '../migrate/empty-shop.ts'
import { type PoolFixture, range, rowsOf } from './fixture.ts'

export function migrationCases(fixture: PoolFixture): void {
  it('builds empty databases once, and then runs the transaction of a runner', async () => {
    const { shop, node, open, real, tablesWith } = await emptyShop(
      fixture.engine,
      fixture.serverUrl,
    )
    await Promise.all([shop, open().shop].map((one) => one.migrate(schema, { id: 'first' })))
    await node.start()
    expect(await tablesWith('body')).toEqual(['a.notes'])
    const products = 'SELECT concat(id, made) AS made FROM products ORDER BY id'
    expect(await rowsOf(real.b, products)).toEqual(await rowsOf(real.a, products))

    const pool = shop.pool()
    const run = (...texts) =>
      fixture.withConnection(pool, async (connection) => {
        for (const text of texts) await connection.query(text)
      })
    const change = [
      'BEGIN',
      "INSERT INTO notes VALUES ('second')",
      'ALTER TABLE orders ADD twice int',
      'UPDATE orders SET twice = 2 * orders.cents',
    ]
    if (fixture.engine === 'postgres') await run(...change, 'ROLLBACK')
    await run(...change, 'ALTER TABLE orders DROP CONSTRAINT positive', 'COMMIT')
    expect(await tablesWith('twice')).toEqual(allOrders)
    expect(await rowsOf(pool, 'SELECT twice FROM orders WHERE user_id = 7')).toEqual([
      { twice: 14 },
    ])
    expect(await rowsOf(pool, 'SELECT body FROM notes')).toHaveLength(1)
  })

  it.each([
    ['ALTER TABLE notes ADD FOREIGN KEY (id) REFERENCES users (id)', /would cross databases/],
    [
      'ALTER TABLE order_items ADD FOREIGN KEY (id) REFERENCES orders (id)',
      /would cross table shards/,
    ],
    ['ALTER TABLE orders DROP COLUMN user_id', /placed by user_id/],
    ['ALTER TABLE users RENAME TO people', /renamed/],
    ['CREATE TABLE backup AS SELECT * FROM users', /move between databases/],
    ['CREATE TEMPORARY TABLE scratch (id int)', /temporary/],
  ])('refuses %s', (text, reason) => fixture.refused(text, reason))

  it.runIf(fixture.engine === 'postgres')('creates a function of an unsharded table', async () => {
    await fixture.same(
      "CREATE FUNCTION note_count() RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM notes'",
    )
    await fixture.same('SELECT note_count()')
  })

  it('refuses a write to an unsharded table whose triggers or foreign keys reach the shards', async () => {
    const { engine } = fixture
    const { refused, same } = await fixture.open({
      tableShards: 0,
      shards: { tables: { seats: 'user_id' } },
      schema: [
        ...['signups', 'invites', 'plans', 'visits'].map(
          (name) => `CREATE TABLE ${name} (id int PRIMARY KEY)`,
        ),
        'CREATE TABLE seats (user_id int PRIMARY KEY, plan_id int, FOREIGN KEY (plan_id) REFERENCES plans (id) ON DELETE CASCADE)',
        ...[
          ['signups', "INSERT INTO users (id, email) VALUES (NEW.id, '')"],
          ['invites', 'INSERT INTO signups VALUES (NEW.id)'],
          ['visits', "INSERT INTO notes SELECT id, 'from users' FROM products"],
        ].flatMap(([name, body]) => trigger(engine, `on_${name}`, `AFTER INSERT ON ${name}`, body)),
      ],
    })
    await refused('INSERT INTO signups VALUES (50)', /trigger on signups uses users/)
    await refused('INSERT INTO invites VALUES (51)', /trigger on invites uses users/)
    await refused('DELETE FROM plans', /seats refers to plans.*broadcast/)
    await same('SELECT * FROM plans')
    await same('INSERT INTO visits VALUES (1)')
  })

  it.runIf(fixture.engine === 'mariadb').each(['migrate()', 'a runner'])(
    'lets %s update rows that the application has changed meanwhile',
    async (caller) => {
      const { shop } = await emptyShop(fixture.engine, fixture.serverUrl)
      await shop.migrate(schema)
      const text = 'UPDATE orders SET cents = cents + 100'
      const isWaiting =
        "SELECT 1 FROM information_schema.processlist WHERE info LIKE 'UPDATE%orders_1%+ 100'"
      await fixture.withConnection(shop.pool(), async (application) => {
        await application.query('BEGIN')
        await application.query('UPDATE orders SET cents = 8 WHERE user_id = 7')
        const commit = vi
          .waitUntil(async () => (await rowsOf(fixture.twin, isWaiting))[0], 60_000)
          .then(() => application.query('COMMIT'))
        const runner = shop.pool({ forMigrations: true })
        await Promise.all([caller === 'a runner' ? runner.query(text) : shop.migrate(text), commit])
      })
      expect(await rowsOf(shop.pool(), 'SELECT cents FROM orders WHERE user_id = 7')).toEqual([
        { cents: 108 },
      ])
    },
  )

  it('does not warn of the guard of tables that are missing', async () => {
    const { shop, node } = await emptyShop(fixture.engine, fixture.serverUrl)
    await shop.migrate(schema)
    await node.start()
    const event = vi.spyOn(node.observer, 'event')
    await shop.migrate('DROP TABLE items')
    expect(event).not.toHaveBeenCalledWith('shardGuardMissing', expect.anything())
  })

  it('says where each() has committed', async () => {
    const tables = ['orders_0', 'orders_1']
    expect(await fixture.shop.each((_, database) => database.tables('orders'))).toEqual({
      a: tables,
      b: tables,
    })
    await expect(fixture.shop.each((tx) => tx.query('DELETE FROM notes'))).rejects.toMatchObject({
      outcome: 'unknown',
      details: { committedIn: 'a' },
    })
  })
}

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
        ? []
        : [
            'ALTER TABLE users MODIFY name varchar(40) UNIQUE',
            'ALTER TABLE users ADD extra int, CHANGE COLUMN name nickname varchar(40) UNIQUE KEY',
          ]),
    ])
      await refused(text, /duplicate of .*name.* in users of "a" and users of "b"/i)
    for (const type of isPostgres
      ? ['serial', 'int GENERATED ALWAYS AS IDENTITY', "int DEFAULT nextval('numbers')"]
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
      [`ADD extra int, ${retype('order_id', 'decimal(9, 2)')}`, /placed by order_id as integer/],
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

export function sequenceCases(fixture: PoolFixture): void {
  it('refuses to generate ids with a later counter until it has offsets', async () => {
    const isPostgres = fixture.engine === 'postgres'
    const { shop, pool, run, real, usersIn } = await fixture.open({
      tableShards: 0,
      schema: ['CREATE TABLE tickets (user_id int PRIMARY KEY)'],
      shards: { tables: { tickets: 'user_id' } },
    })
    await shop.migrate(
      `DROP TABLE tickets; CREATE TABLE tickets (user_id int NOT NULL, id ${isPostgres ? 'serial' : 'int AUTO_INCREMENT'} PRIMARY KEY)`,
    )
    const [[inA], [inB]] = [usersIn.a, usersIn.b]
    const generate = (user) => run(pool, 'INSERT INTO tickets (user_id) VALUES (?)', [user])
    const refusal = {
      outcome: 'invalid',
      message: expect.stringMatching(/tickets.id.*same ids.*offset/),
    }
    for (const rest of [
      '(user_id) VALUES (1)',
      '(user_id) SELECT 1',
      'VALUES (1, 7), (1, DEFAULT)',
      ...(isPostgres
        ? ['VALUES (1)', "VALUES (1, nextval('tickets_id_seq'))"]
        : ['VALUES (1, 0)', 'SELECT 1, NULL']),
    ])
      await expect(pool.query(`INSERT INTO tickets ${rest}`), rest).rejects.toMatchObject(refusal)

    const connect = vi.spyOn(real.b, isPostgres ? 'connect' : 'getConnection')
    connect.mockRejectedValue(new Error('b is down'))
    await run(pool, 'INSERT INTO tickets VALUES (?, ?)', [inA, 50])
    await expect(generate(inA)).rejects.toMatchObject(refusal)
    connect.mockReset()

    for (const [at, database] of [real.a, real.b].entries()) {
      if (isPostgres)
        await database.query(`ALTER SEQUENCE tickets_id_seq INCREMENT 2 RESTART ${101 + at}`)
      else {
        const offset = `SET auto_increment_increment = 2, auto_increment_offset = ${1 + at}`
        for (const connection of await Promise.all(range(5).map(() => database.getConnection())))
          await connection.query(offset).finally(() => connection.release())
      }
    }
    for (const user of [inA, inB]) await generate(user)
    connect.mockRejectedValue(new Error('b is down'))
    await generate(inA)
    connect.mockRestore()
    expect(await rowsOf(pool, 'SELECT DISTINCT id FROM tickets')).toHaveLength(4)
  })

  it.runIf(fixture.engine === 'postgres')(
    'draws numbers in the default database only',
    async () => {
      const { pool, atomic, refused, usersIn, withConnection } = fixture
      await pool.query('CREATE SEQUENCE invoices START 500')
      for (const text of [
        "UPDATE orders SET cents = nextval('invoices') WHERE user_id = 1",
        "INSERT INTO orders (id, user_id, cents) VALUES (900, 1, nextval('invoices'))",
        "SELECT nextval('invoices') FROM users",
      ])
        await refused(text, /nextval.*would repeat/)
      await pool.query("SELECT nextval('invoices')")
      const ids = await withConnection(atomic, async (connection) => {
        await connection.query(`BEGIN; SELECT 1 FROM users WHERE id = ${usersIn.b[0]} FOR UPDATE`)
        return rowsOf(connection, "INSERT INTO users VALUES (nextval('invoices'), '') RETURNING id")
      })
      expect(ids).toEqual([{ id: 501 }])
    },
  )

  it.runIf(fixture.engine === 'postgres')('keeps the offsets of sequences', async () => {
    const { shop, pool } = fixture
    await shop.each((tx) => tx.query('ALTER TABLE users ADD number serial UNIQUE'))
    onTestFinished(() => pool.query('ALTER TABLE users DROP number'))
    const alter = 'ALTER SEQUENCE users_number_seq'
    const offset = (clause) =>
      shop.each((tx, { name }) =>
        tx.query(`${alter} INCREMENT 2 ${clause} ${name === 'a' ? 101 : 102}`),
      )
    await offset('RESTART')
    for (const text of [
      'TRUNCATE users RESTART IDENTITY CASCADE',
      `${alter} RESTART 500`,
      `${alter} INCREMENT 1`,
    ])
      await expect(pool.query(text)).rejects.toThrow(/same ids for users.number/)
    expect(await rowsOf(pool, 'SELECT id FROM users')).toHaveLength(8)
    await offset('START')
    await pool.query('TRUNCATE users RESTART IDENTITY CASCADE')
  })
}
