import { expect, it, onTestFinished, vi } from 'vitest'
import { allOrders, emptyShop, schema } from '../migrate/empty-shop.ts'
import { trigger } from '../resharding/schema-cases.ts'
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
