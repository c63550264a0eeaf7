/** Schemas that move, and schemas that are refused, on each engine. */
import { expect, it } from 'vitest'
import { byHash } from '../../../../src/api/data.ts'
import type { Fixture } from '../fixture.ts'
import {
  committed,
  countIn,
  hasState,
  hooked,
  inTurn,
  isMysql,
  moving,
  numbers,
  rowsIn,
} from './moving.ts'

export const linkedTables = { comments: 'user_id', addresses: 'user_id', users: 'id' }

/** A cycle, a self-reference that points forward, a cascade and a SET NULL. */
export const linkedSchema = (engine: string): string[] => [
  `CREATE TABLE users (id INT PRIMARY KEY, address_id INT ${engine === 'sqlite' ? 'REFERENCES addresses' : ''})`,
  'CREATE TABLE addresses (id INT PRIMARY KEY, user_id INT, FOREIGN KEY (user_id) REFERENCES users (id) ON DELETE CASCADE)',
  ...(engine === 'sqlite'
    ? []
    : ['ALTER TABLE users ADD FOREIGN KEY (address_id) REFERENCES addresses (id)']),
  `CREATE TABLE comments (id INT PRIMARY KEY, user_id INT, answer_id INT,
    FOREIGN KEY (user_id) REFERENCES users (id), FOREIGN KEY (answer_id) REFERENCES comments (id) ON DELETE SET NULL)`,
]

export const linkedRows = [
  `INSERT INTO users SELECT n, NULL FROM ${numbers(20)}`,
  'INSERT INTO addresses SELECT id + 100, id FROM users',
  'UPDATE users SET address_id = id + 100',
  `INSERT INTO comments SELECT n, n % 20, NULL FROM ${numbers(60)}`,
  'UPDATE comments SET answer_id = id + 20 WHERE id < 40',
]

export function trigger(engine: string, name: string, when: string, body: string): string[] {
  if (engine !== 'postgres')
    return [`CREATE TRIGGER ${name} ${when} FOR EACH ROW BEGIN ${body}; END`]
  return [
    `CREATE FUNCTION ${name}() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN ${body}; RETURN NULL; END $$`,
    `CREATE TRIGGER ${name} ${when} FOR EACH ROW EXECUTE FUNCTION ${name}()`,
  ]
}

export function schemaCases(fixture: Fixture): void {
  const { engine } = fixture
  const orders = 'CREATE TABLE orders (id INT PRIMARY KEY, user_id INT, code VARCHAR(20))'
  const someOrders = `INSERT INTO orders SELECT n, n % 20, NULL FROM ${numbers(40)}`

  it('OR-4: cycles, self-references and cascades move, whatever the order of the tables', async () => {
    const { b, start } = await moving(fixture, linkedTables, linkedSchema(engine), linkedRows)
    await (await start()).expectMoved()
    await expect(b.ask('INSERT INTO addresses VALUES (999, 999)')).rejects.toThrow(/foreign key/i)
  })

  it.runIf(engine === 'mysql')(
    'OR-4: a negative zero moves, and so does a DECIMAL in JSON unless it would lose digits, but no date',
    async () => {
      const { a, start } = await moving(
        fixture,
        { points: 'user_id' },
        ['CREATE TABLE points (user_id INT PRIMARY KEY, x DOUBLE, y FLOAT, doc JSON)'],
        [
          `INSERT INTO points SELECT n, -0e0, -0e0, JSON_ARRAY(IF(n = 1, 12345678901234567890.12, 1.50)) FROM ${numbers(20)}`,
        ],
      )
      const { expectRefused } = await start()
      const remedy = 'UPDATE points SET doc = CAST(doc AS CHAR)'
      await expectRefused(/DECIMAL.*SET doc = CAST\(doc AS CHAR\)/)
      await a.ask(remedy)
      await a.ask("UPDATE points SET doc = JSON_ARRAY(DATE '2024-01-15') WHERE user_id = 2")
      await expectRefused(/date.*SET doc = CAST\(doc AS CHAR\)/)
      await a.ask(`${remedy} WHERE user_id = 2`)
      await (await start()).expectMoved()
    },
  )

  it('OR-4: a target without a trigger or a default of the source is refused', async () => {
    const log = 'CREATE TABLE log (id INT)'
    const { a, b, start } = await moving(
      fixture,
      { orders: 'user_id' },
      [orders, log],
      [someOrders],
    )
    const audit = (name: string) =>
      trigger(engine, name, 'AFTER UPDATE ON orders', 'INSERT INTO log VALUES (NEW.id)')
    const accept = ['audit', 'other_name'].map((name) => `unsharded-table:orders.${name}:log`)
    const { expectRefused } = await start({ accept })
    for (const text of audit('audit')) await a.ask(text)
    await expectRefused(/"a" has orders TRIGGER AFTER UPDATE, and "b" has not/)
    for (const text of audit('other_name')) await b.ask(text)
    await a.ask('ALTER TABLE orders ADD cents INT DEFAULT 0')
    await b.ask('ALTER TABLE orders ADD cents INT')
    await expectRefused(/"a" has orders.cents DEFAULT, and "b" has not/)
    await b.ask('ALTER TABLE orders DROP COLUMN cents')
    await b.ask('ALTER TABLE orders ADD cents INT DEFAULT 1')
    await (await start({ accept })).expectMoved()
  })

  it('OR-4: audit and counting triggers leave no trace of the move, and work afterwards', async () => {
    const { b, start } = await moving(
      fixture,
      { audit: 'user_id', totals: 'user_id', orders: 'user_id' },
      [
        orders,
        'CREATE TABLE audit (user_id INT, what VARCHAR(10))',
        'CREATE TABLE totals (user_id INT PRIMARY KEY, placed INT)',
        ...trigger(
          engine,
          'added',
          'AFTER INSERT ON orders',
          `INSERT INTO audit VALUES (NEW.user_id, 'added');
          UPDATE totals SET placed = placed + 1 WHERE user_id = NEW.user_id`,
        ),
        ...trigger(
          engine,
          'removed',
          'AFTER DELETE ON orders',
          "INSERT INTO audit VALUES (OLD.user_id, 'removed')",
        ),
      ],
      [`INSERT INTO totals SELECT n, 0 FROM ${numbers(20)}`, someOrders],
    )
    const { expectMoved, shard } = await start()
    await expectMoved()
    await shard(1).transaction((tx) => inTurn(tx, ['DELETE FROM orders WHERE id = 1']))
    expect(await rowsIn([b], "SELECT user_id FROM audit WHERE what = 'removed'")).toEqual(['[1]'])
  })

  it('OR-4: an append-only table moves; MySQL, which cannot skip the trigger, needs a guard in it', async () => {
    const signal = "SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'append-only'"
    const body = {
      sqlite: "SELECT RAISE(ABORT, 'append-only')",
      postgres: "RAISE 'append-only'",
      mariadb: signal,
      mysql: signal,
    }
    const forbid = (text: string) => trigger(engine, 'forbid', 'BEFORE DELETE ON orders', text)
    const { a, b, start } = await moving(
      fixture,
      { orders: 'user_id' },
      [orders, ...forbid(body[engine])],
      [someOrders],
    )
    const { expectMoved, expectRefused } = await start()
    if (isMysql(engine)) {
      await expectRefused(/trigger forbid on orders can forbid the deletion/)
      const guarded = forbid(`IF @holdfast_resharding IS NULL THEN ${signal}; END IF`)
      for (const { ask } of [a, b])
        for (const text of ['DROP TRIGGER forbid', ...guarded]) await ask(text)
    }
    await expectMoved()
    await expect(b.ask('DELETE FROM orders')).rejects.toThrow('append-only')
  })

  it('OR-4: a trigger does not change a table that is not sharded', async () => {
    const taking = trigger(
      engine,
      'take',
      'AFTER INSERT ON orders',
      'UPDATE stock SET units = units - 1',
    )
    const schema = [
      orders,
      'CREATE TABLE stock (units INT)',
      'INSERT INTO stock VALUES (100)',
      ...taking,
    ]
    const { a, b, start } = await moving(fixture, { orders: 'user_id' }, schema, [someOrders])
    const { expectMoved, expectRefused } = await start({
      accept: ['unsharded-table:orders.take:stock'],
    })
    await (isMysql(engine) ? expectRefused(/take on orders would change stock/) : expectMoved())
    expect(await rowsIn([a, b], 'SELECT units FROM stock')).toEqual(['[100]', '[60]'])
  })

  it('OR-4: a foreign key between rows of two keys is refused before a database changes', async () => {
    const { a, b, start } = await moving(
      fixture,
      { users: 'id', payments: 'payer' },
      [
        'CREATE TABLE users (id INT PRIMARY KEY)',
        'CREATE TABLE payments (payer INT, payee INT, FOREIGN KEY (payee) REFERENCES users (id) ON DELETE CASCADE)',
      ],
      [
        `INSERT INTO users SELECT n FROM ${numbers(1_200)}`,
        'INSERT INTO payments SELECT id, id FROM users',
        'INSERT INTO payments VALUES (1100, 3)',
      ],
    )
    await (await start()).expectRefused(
      /payments \(payee\) refers to rows of users with another shard key/,
    )
    expect(await rowsIn([a], 'SELECT token FROM holdfast_shard')).toEqual(['[0]'])
    await expect(b.ask('SELECT 1 FROM holdfast_shard')).rejects.toThrow('holdfast_shard')
  })

  it('OR-4: rows move only to a database that has the reference rows that they need', async () => {
    const { b, start } = await moving(
      fixture,
      { items: 'user_id' },
      [
        'CREATE TABLE products (id INT PRIMARY KEY)',
        'CREATE TABLE items (user_id INT, product INT, FOREIGN KEY (product) REFERENCES products (id))',
      ],
      ['INSERT INTO products VALUES (7)', 'INSERT INTO items VALUES (1, 7), (2, NULL)'],
    )
    const { expectMoved, expectRefused } = await start()
    await expectRefused(/"b" lacks rows of products/)
    await b.ask('INSERT INTO products VALUES (7)')
    await expectMoved()
  })

  const collation = {
    sqlite: 'NOCASE',
    postgres: '"POSIX"',
    mariadb: 'utf8mb4_bin',
    mysql: 'utf8mb4_bin',
  }[engine]
  it.each([
    ['UNIQUE', /UNIQUE \(code\)/],
    [`COLLATE ${collation}`, /orders.code.* COLLATE/],
    ['NOT NULL', /orders.code (NOT )?NULL/],
    [", CHECK (code <> 'x')", /orders check/i],
  ])('OR-6: a target that differs in %s is refused', async (clause, reason) => {
    const { b, start } = await moving(fixture, { orders: 'user_id' }, [orders], [someOrders])
    await b.ask('DROP TABLE orders')
    await b.ask(orders.replace('(20)', `(20) ${clause}`))
    await (await start()).expectRefused(reason)
  })

  it('OR-6: a copied row never replaces one of another key', async () => {
    const replacing = {
      sqlite: 'ON CONFLICT REPLACE',
      postgres: 'DEFERRABLE',
      mariadb: '',
      mysql: '',
    }[engine]
    const { a, b } = await fixture.databases(
      ['a', 'b'],
      `CREATE TABLE orders (user_id INT, code INT UNIQUE ${replacing})`,
    )
    const { node, shard, resharding } = fixture.open({
      databases: { a, b },
      placement: byHash({ buckets: 2 }),
      tables: { orders: 'user_id' },
      accept: ['unique-index:orders.code'],
    })
    await node.start()
    for (let id = 0; id < 10; id++)
      await shard(id).transaction((tx) => inTurn(tx, [`INSERT INTO orders VALUES (${id}, ${id})`]))
    for (const { ask } of [a, b])
      await ask(
        `UPDATE orders SET code = 99 WHERE code = ${(await ask('SELECT code FROM orders'))[0]?.code}`,
      )
    const before = await rowsIn([a, b], 'SELECT * FROM orders')
    expect(await resharding.run({ databases: ['b'] })).toEqual({
      status: 'rolled-back',
      reason: expect.stringMatching(/unique|duplicate/i),
    })
    expect(await rowsIn([a, b], 'SELECT * FROM orders')).toEqual(before)
  })

  it('OR-6: generated ids at the target continue after those that have moved', async () => {
    const id = {
      sqlite: 'INTEGER',
      postgres: 'INT GENERATED ALWAYS AS IDENTITY',
      mariadb: 'INT AUTO_INCREMENT',
      mysql: 'INT AUTO_INCREMENT',
    }[engine]
    const add = `INSERT INTO orders (user_id) SELECT n FROM ${numbers(30)}`
    const zero = isMysql(engine) ? ['UPDATE orders SET id = 0 WHERE id = 1'] : []
    const { b, start } = await moving(
      fixture,
      { orders: 'user_id' },
      [`CREATE TABLE orders (id ${id} PRIMARY KEY, user_id INT)`],
      [add, ...zero],
    )
    await (await start()).expectMoved()
    await b.ask(add)
    expect(await countIn(b, 'orders')).toBe(60)
  })

  it.each(['a', 'b'] as const)(
    'OR-4: the verification finds a change in "%s" that no log names',
    async (where) => {
      const { a, b, start } = await moving(fixture, { orders: 'user_id' }, [orders], [someOrders])
      let isChanged = false
      async function change(): Promise<void> {
        if (isChanged || (await countIn(b, 'orders')) < 40) return
        isChanged = true
        await { a, b }[where].ask("UPDATE orders SET code = 'changed' WHERE id = 3")
      }
      const { run } = await start({ databases: { a: hooked(a, change), b } })
      expect(await run()).toEqual(committed)
      expect(await rowsIn([b], 'SELECT code FROM orders WHERE id = 3')).toEqual([
        where === 'a' ? '["changed"]' : '[null]',
      ])
    },
  )

  it('OR-4: a key that a write beside shard(key) adds during the move is not stranded', async () => {
    const { a, b, start } = await moving(fixture, { orders: 'user_id' }, [orders], [someOrders])
    let isAdded = false
    async function add(): Promise<void> {
      if (isAdded || !(await hasState(b, 'arriving'))) return
      isAdded = true
      await a.ask('INSERT INTO orders VALUES (99, 99, NULL)')
    }
    const { run } = await start({ databases: { a: hooked(a, add), b } })
    expect(await run()).toEqual({
      status: 'rolled-back',
      reason: expect.stringContaining('key "99"'),
    })
    expect([await countIn(a, 'orders'), await countIn(b, 'orders')]).toEqual([41, 0])
  })

  it.runIf(engine === 'sqlite')(
    'OR-4: a full-text index follows its rows, and a table without rowid moves',
    async () => {
      const { a, b, start } = await moving(
        fixture,
        { orders: 'user_id' },
        [
          `${orders} WITHOUT ROWID`,
          'CREATE VIRTUAL TABLE words USING fts5 (code)',
          ...trigger(
            engine,
            'indexed',
            'AFTER INSERT ON orders',
            'INSERT INTO words (rowid, code) VALUES (NEW.id, NEW.code)',
          ),
          ...trigger(
            engine,
            'unindexed',
            'AFTER DELETE ON orders',
            'DELETE FROM words WHERE rowid = OLD.id',
          ),
        ],
        ["INSERT INTO orders VALUES (1, 1, 'red'), (2, 2, 'blue')"],
      )
      await (await start()).expectMoved()
      expect([
        await countIn(a, 'words'),
        await countIn(b, "words WHERE words MATCH 'red'"),
      ]).toEqual([0, 1])
    },
  )

  it.runIf(isMysql(engine))('OR-4: a table without transactions is refused', async () => {
    const { start } = await moving(
      fixture,
      { orders: 'user_id' },
      [`${orders} ENGINE = MyISAM`],
      [someOrders],
    )
    await (await start()).expectRefused(/orders is MyISAM/)
  })
}
