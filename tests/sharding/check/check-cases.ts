/** `check()` on each engine: what its reader finds, and what a start and a resharding do with it. */
import { expect, it } from 'vitest'
import { byHash, type Shards, type ShardsOptions } from '../../../src/data/index.ts'
import type { Fixture } from '../fixture.ts'
import { isMysql, moving, numbers } from '../resharding/moving.ts'
import { trigger } from '../resharding/schema-cases.ts'

const placement = byHash({ buckets: 4 })
const orders =
  'CREATE TABLE orders (id INT, user_id INT, code VARCHAR(40), PRIMARY KEY (user_id, id))'
const someOrders = `INSERT INTO orders SELECT n, n % 20, NULL FROM ${numbers(40)}`
const tables = { orders: 'user_id' }

const listed = async (shop: Pick<Shards<unknown>, 'check'>): Promise<string[]> =>
  (await shop.check()).map(({ severity, id }) => `${severity} ${id}`).sort()

export function checkCases(fixture: Fixture): void {
  const { engine } = fixture
  async function check(schema: readonly string[], options: Partial<ShardsOptions<unknown>> = {}) {
    const databases = await fixture.databases(['a'], ...schema)
    return listed(fixture.open({ databases, placement, tables, ...options }))
  }

  it('OR-4: finds the code and foreign keys that leave a shard, before the start', async () => {
    const found = await check(
      [
        orders,
        'CREATE TABLE plans (id INT PRIMARY KEY, price INT)',
        'CREATE TABLE `审计` (id INT)'.replaceAll('`', isMysql(engine) ? '`' : '"'),
        'CREATE TABLE stock (units INT)',
        'CREATE VIEW in_stock AS SELECT units FROM stock',
        'CREATE TABLE notes (user_id INT, id INT, FOREIGN KEY (user_id, id) REFERENCES orders (user_id, id))',
        'CREATE TABLE totals (user_id INT PRIMARY KEY, placed INT, label VARCHAR(40))',
        ...trigger(
          engine,
          'counted',
          'AFTER INSERT ON orders',
          `UPDATE totals SET label = 'it''s FROM stock', placed = (SELECT max(price) FROM plans) WHERE user_id = NEW.user_id`,
        ),
        ...trigger(
          engine,
          'leaving',
          'AFTER UPDATE ON orders',
          `UPDATE totals SET label = 'it''s', placed = (SELECT max(units) FROM in_stock); INSERT INTO 审计 VALUES (NEW.id);
          UPDATE plans SET price = 1`,
        ),
        ...trigger(engine, 'restocked', 'AFTER UPDATE ON stock', 'DELETE FROM orders'),
      ],
      { tables: { ...tables, totals: 'user_id' }, broadcast: ['plans'] },
    )
    expect(found).toEqual([
      'error broadcast-write:orders.leaving:plans',
      'error cross-key:orders.leaving:totals',
      'error foreign-key:notes.user_id,id:orders',
      'error unsharded-code:stock.restocked:orders',
      'error unsharded-table:orders.leaving:stock',
      'error unsharded-table:orders.leaving:审计',
    ])
  })

  it('OR-4: a start only warns, a resharding is refused, and accept lets it pass', async () => {
    const audit = trigger(engine, 'audited', 'AFTER UPDATE ON orders', 'INSERT INTO log VALUES (1)')
    const schema = [orders, 'CREATE TABLE log (id INT)', ...audit]
    const { start } = await moving(fixture, tables, schema, [someOrders])
    const refusing = await start()
    expect(await listed(refusing)).toEqual(['error unsharded-table:orders.audited:log'])
    await refusing.expectRefused(/trigger audited on orders writes log.*add log to tables/)
    await refusing.node.stop()
    const accepting = await start({ accept: ['unsharded-table:orders.audited:log'] })
    expect(await accepting.check()).toEqual([])
    await accepting.expectMoved()
  })

  it('OR-6: a text primary key is an error unless its rows look generated', async () => {
    const databases = await fixture.databases(
      ['a', 'b'],
      'CREATE TABLE orders (id VARCHAR(40) PRIMARY KEY, user_id INT)',
    )
    const shop = fixture.open({ databases, placement, tables })
    expect(await listed(shop)).toEqual(['error primary-key:orders.id'])
    await databases.a.ask("INSERT INTO orders VALUES ('01ARZ3NDEKTSV4RRFFQ69G5FAV', 1)")
    expect(await listed(shop)).toEqual(['warning primary-key:orders.id'])
    await databases.b.ask("INSERT INTO orders VALUES ('shop.example', 2)")
    expect(await listed(shop)).toEqual(['error primary-key:orders.id'])
    const generatedIds = ['orders.id', 'orders.uid']
    expect(await listed(fixture.open({ databases, placement, tables, generatedIds }))).toEqual([
      'error generated-id:orders.uid',
    ])
  })

  it.runIf(engine !== 'sqlite')('OR-4: follows functions and procedures', async () => {
    const routines = isMysql(engine)
      ? [
          'CREATE FUNCTION inner_one() RETURNS INT READS SQL DATA RETURN (SELECT count(*) FROM log)',
          "CREATE PROCEDURE outer_one() BEGIN SET @a = 'it''s'; SET @b = inner_one(); SET @c = 'it''s'; END",
        ]
      : [
          'CREATE FUNCTION inner_one() RETURNS bigint BEGIN ATOMIC SELECT count(*) FROM log; END',
          'CREATE PROCEDURE outer_one() LANGUAGE plpgsql AS $$ BEGIN PERFORM inner_one(); END $$',
        ]
    const calling = trigger(engine, 'calling', 'AFTER UPDATE ON orders', 'CALL outer_one()')
    expect(await check([orders, 'CREATE TABLE log (id INT)', ...routines, ...calling])).toEqual([
      'error unsharded-table:orders.calling:log',
    ])
  })

  it.runIf(engine === 'postgres')('OR-4: walks through every kind of object', async () => {
    const found = await check(
      [
        `CREATE TABLE log (id int); CREATE TABLE members (user_id int, login text, PRIMARY KEY (user_id, login));
        CREATE FUNCTION peek(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT max(id) FROM log';
        CREATE FUNCTION near(int, int) RETURNS bool LANGUAGE sql AS 'SELECT peek($1) > $2';
        CREATE OPERATOR ### (FUNCTION = near, LEFTARG = int, RIGHTARG = int);
        CREATE FUNCTION opaque(int) RETURNS int LANGUAGE internal AS 'int4abs';
        CREATE DOMAIN known AS int CHECK (VALUE ### 1);
        CREATE TABLE orders (id int, user_id int, a int DEFAULT peek(1), b int GENERATED ALWAYS AS (peek(id)) STORED, c known[],
          d int DEFAULT opaque(1), CONSTRAINT valid CHECK (peek(id) > 0)) PARTITION BY RANGE (id);
        CREATE TABLE early PARTITION OF orders DEFAULT;
        CREATE INDEX peeking ON orders (peek(id));
        CREATE RULE logged AS ON UPDATE TO orders DO ALSO INSERT INTO log VALUES (NEW.id);
        ALTER TABLE orders ENABLE ROW LEVEL SECURITY;
        CREATE POLICY listed ON orders USING (user_id IN (SELECT user_id FROM members WHERE login = current_user));
        CREATE POLICY joined ON orders USING (EXISTS (SELECT FROM members m JOIN members n USING (user_id) WHERE m.user_id = orders.user_id));
        CREATE POLICY anywhere ON orders USING (EXISTS (SELECT FROM members WHERE login = current_user));
        CREATE MATERIALIZED VIEW report AS SELECT count(*) FROM orders`,
        ...trigger(engine, 'dynamic', 'AFTER INSERT ON early', "EXECUTE 'SELECT 1'"),
      ],
      { tables: { ...tables, members: 'user_id' } },
    )
    expect(found).toEqual([
      'error cross-key:orders.anywhere:members',
      'error dynamic-sql:orders.dynamic:dynamic',
      'error unreadable-code:orders.d:opaque',
      ...['a', 'b', 'c', 'logged', 'peeking', 'valid'].map(
        (name) => `error unsharded-table:orders.${name}:log`,
      ),
      'warning unsharded-code:report.report:orders',
    ])
  })

  it.runIf(engine === 'postgres' || engine === 'mariadb')(
    'OR-6: a unique value that is computed from a sequence needs the offsets that the remedy gives',
    async () => {
      const draw = engine === 'postgres' ? "nextval('numbers')" : 'nextval(numbers)'
      const databases = await fixture.databases(
        ['a', 'b'],
        'CREATE SEQUENCE numbers',
        `CREATE TABLE orders (user_id INT, code VARCHAR(40) DEFAULT (concat('INV-', ${draw})) UNIQUE)`,
      )
      const shop = fixture.open({ databases, placement, tables })
      const [finding, ...others] = await shop.check()
      expect([finding?.id, finding?.severity, others]).toEqual([
        'sequence:orders.code',
        'error',
        [],
      ])
      for (const [, name, text = ''] of finding?.remedy.matchAll(/in "(.)" run ([^,;]+)/g) ?? [])
        await databases[name as 'a' | 'b'].ask(text)
      expect(await shop.check()).toEqual([])
    },
  )
}
