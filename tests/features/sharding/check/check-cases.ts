/** `check()` on each engine: what its reader finds, and what a start and a resharding do with it. */
import { expect, it, vi } from 'vitest'
import { byHash, type Shards, type ShardsOptions } from '../../../../src/api/data.ts'
import { connect } from '../connect.mjs'
import type { Fixture } from '../fixture.ts'
import { isMysql, moving, numbers } from '../resharding/moving.ts'
import { asApp } from '../resharding/postgres-cases.ts'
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

  it('OR-4: a start with one database only warns, a resharding is refused, and accept lets it pass', async () => {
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

  it('OR-4: a start with one database logs each error, and the warnings of one kind together', async () => {
    const databases = await fixture.databases(
      ['a'],
      'CREATE TABLE orders (id INT PRIMARY KEY, user_id INT)',
      'CREATE TABLE items (id INT PRIMARY KEY, user_id INT)',
      ...['notes', 'refunds'].map(
        (name) => `CREATE TABLE ${name} (id INT, FOREIGN KEY (id) REFERENCES orders (id))`,
      ),
    )
    const { node } = fixture.open({ databases, placement, tables: { ...tables, items: 'user_id' } })
    const event = vi.spyOn(node.observer, 'event')
    await node.start()
    const logged = event.mock.calls.filter(([type]) => type === 'shardSchemaFlagged')
    expect(logged.map(([, fields]) => fields?.findings)).toEqual([
      'the error foreign-key:notes.id:orders',
      'the error foreign-key:refunds.id:orders',
      expect.stringMatching(/^the warnings primary-key:\w+.id, primary-key:\w+.id/),
    ])
  })

  it.runIf(engine !== 'sqlite')('OR-4: warns if started shards lack the guard', async () => {
    const databases = await fixture.databases(['a'], orders)
    const open = (guard: boolean) => fixture.open({ databases, placement, tables, guard })
    const unguarded = open(false)
    await unguarded.node.start()
    expect(await listed(unguarded)).toEqual([])
    await unguarded.node.stop()
    const guarded = open(true)
    expect(await listed(guarded)).toEqual(['warning missing-guard'])
    await guarded.node.start()
    expect(await listed(guarded)).toEqual([])
  })

  it('OR-4: a start with several databases refuses what would give wrong results', async () => {
    const audit = trigger(engine, 'audited', 'AFTER UPDATE ON orders', 'INSERT INTO log VALUES (1)')
    const databases = await fixture.databases(
      ['a', 'b'],
      orders,
      'CREATE TABLE log (id INT)',
      ...audit,
    )
    const start = (options = {}) =>
      fixture.open({ databases, placement, tables, ...options }).node.start()
    const accept = ['unsharded-table:orders.audited:log']
    for (const _ of [1, 2]) await expect(start()).rejects.toThrow(accept[0])
    await start({ accept })
  })

  it.runIf(engine !== 'sqlite')(
    'OR-4: a start with several databases needs the guard',
    async () => {
      const { a, b } = await fixture.databases(['a', 'b'], orders)
      await fixture.open({ databases: { a, b }, placement, tables, guard: false }).node.start()
      const databases = { a, b: { ...b, migrate: false } }
      const start = (options = {}) =>
        fixture.open({ databases, placement, tables, ...options }).node.start()
      await expect(start({ accept: [] })).rejects.toThrow('migrate: false')
      await start({ accept: ['missing-guard'] })
    },
  )

  it('OR-4: a resharding refuses to leave gapless sequences behind', async () => {
    const schema = [orders, 'CREATE TABLE holdfast_sequence (id INT)']
    const { start } = await moving(fixture, tables, schema, [
      someOrders,
      'INSERT INTO holdfast_sequence VALUES (1)',
    ])
    const refusing = await start()
    await refusing.expectRefused(/gapless sequences would begin again/)
    await refusing.node.stop()
    await (await start({ accept: ['unmoved-rows:holdfast_sequence'] })).expectMoved()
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
          "CREATE PROCEDURE outer_one() BEGIN SET @a = 'x'' '; SET @b = inner_one(); SET @c = ' '' '; END",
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

  it.runIf(engine === 'postgres' || engine === 'mariadb')(
    'OR-6: the numbers of a moved key keep growing, whatever draws them',
    async () => {
      const isPostgres = engine === 'postgres'
      const draw = (name: string) => (isPostgres ? `nextval('${name}')` : `nextval(${name})`)
      const schema = [
        'CREATE SEQUENCE by_default',
        'CREATE SEQUENCE by_trigger INCREMENT BY 4',
        `CREATE TABLE orders (user_id INT, few BIGINT DEFAULT ${draw('by_default')}, far BIGINT)`,
        ...(isPostgres
          ? [
              'ALTER TABLE orders ADD falling INT GENERATED ALWAYS AS IDENTITY (INCREMENT -1)',
              `CREATE FUNCTION numbered() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.far := ${draw('by_trigger')}; RETURN NEW; END $$`,
              'CREATE TRIGGER numbered BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION numbered()',
            ]
          : trigger(
              engine,
              'numbered',
              'BEFORE INSERT ON orders',
              `SET NEW.far = coalesce(NEW.far, ${draw('by_trigger')})`,
            )),
      ]
      const add = `INSERT INTO orders (user_id) SELECT n FROM ${numbers(20)}`
      const rows = ['ALTER SEQUENCE by_trigger RESTART WITH 50000001', add]
      const { b, start } = await moving(fixture, tables, schema, rows)
      await b.ask('ALTER SEQUENCE by_trigger RESTART WITH 2')
      await (await start()).expectMoved()
      await b.ask('INSERT INTO orders (user_id) VALUES (99)')
      const orderings = ['few DESC', 'far DESC', ...(isPostgres ? ['falling'] : [])]
      for (const order of orderings) {
        const [latest] = await b.ask(`SELECT user_id, far FROM orders ORDER BY ${order} LIMIT 1`)
        expect([order, latest?.user_id, Number(latest?.far) % 4]).toEqual([order, 99, 2])
      }
    },
  )

  it.runIf(engine === 'postgres')(
    'OR-6: names the unique indexes that the pool cannot check, and a missing privilege',
    async () => {
      const { a } = await fixture.databases(
        ['a'],
        `CREATE TABLE orders (user_id int, email text, code text UNIQUE DEFERRABLE, position int GENERATED ALWAYS AS IDENTITY);
      CREATE UNIQUE INDEX ON orders (lower(email)) WHERE code IS NULL`,
      )
      const databases = { a: await asApp(fixture, a) }
      expect(await listed(fixture.open({ databases, placement, tables }))).toEqual([
        'error sequence-privilege:orders:orders_position_seq',
        'error unique-index:orders.code',
      ])
      const moverDatabases = { a }
      expect(await listed(fixture.open({ databases, moverDatabases, placement, tables }))).toEqual([
        'error unique-index:orders.code',
      ])
    },
  )

  it.runIf(isMysql(engine))(
    'OR-4: reports what the account cannot read, and counters without offsets',
    async () => {
      const { a, b } = await fixture.databases(
        ['a', 'b'],
        'CREATE TABLE orders (id INT AUTO_INCREMENT PRIMARY KEY, user_id INT)',
        'CREATE PROCEDURE secret() SET @a = 1',
        ...trigger(engine, 'calling', 'AFTER UPDATE ON orders', 'CALL secret()'),
      )
      const [counter] = await fixture.open({ databases: { a, b }, placement, tables }).check()
      expect(counter).toMatchObject({
        id: 'sequence:orders.id',
        severity: 'error',
        remedy: expect.stringContaining(
          '"b" run SET auto_increment_increment = 64, auto_increment_offset = 2',
        ),
      })
      const url = new URL(a.url)
      url.username = 'clerk'
      await a.ask('CREATE USER clerk')
      async function withPrivilege(privilege: string): Promise<string[]> {
        await a.ask(`GRANT ${privilege} ON ${url.pathname.slice(1)}.* TO clerk`)
        const clerk = await connect(url.href)
        fixture.defer(clerk.close)
        const found = await listed(fixture.open({ databases: { a: clerk }, placement, tables }))
        return found.filter((one) => one.includes('unreadable'))
      }
      expect(await withPrivilege('SELECT')).toEqual(['warning unreadable-code:triggers'])
      expect(await withPrivilege('TRIGGER')).toEqual([
        'error unreadable-code:orders.calling:secret',
      ])
    },
  )
}
