/** Roles, policies, rules, partitions and sequences of Postgres. */
import { expect, it } from 'vitest'
import { byHash } from '../../../../src/api/data.ts'
import { type Connected, connect } from '../connect.mjs'
import type { Fixture } from '../fixture.ts'
import { countIn, hooked, moving, numbers, rowsIn } from './moving.ts'
import { linkedRows, linkedSchema, linkedTables, trigger } from './schema-cases.ts'

/** The database through the role `app`, which may use all tables, and owns those that are named. */
export async function asApp(
  { defer }: Fixture,
  admin: Connected,
  owned: readonly string[] = [],
): Promise<Connected> {
  const schema = (await admin.ask('SELECT current_schema() AS name'))[0]?.name
  await admin.ask(`DO $$ BEGIN CREATE ROLE app LOGIN; EXCEPTION WHEN duplicate_object THEN END $$;
    GRANT ALL ON SCHEMA ${schema} TO app; GRANT ALL ON ALL TABLES IN SCHEMA ${schema} TO app`)
  for (const table of owned) await admin.ask(`ALTER TABLE ${table} OWNER TO app`)
  const url = new URL(admin.url)
  url.username = 'app'
  const app = await connect(url.href)
  defer(app.close)
  return app
}

export function postgresCases(fixture: Fixture): void {
  const orders = 'CREATE TABLE orders (id INT PRIMARY KEY, user_id INT, is_deleted BOOLEAN)'
  const someOrders = `INSERT INTO orders SELECT n, n % 20, false FROM ${numbers(40)}`
  const tables = { orders: 'user_id' }
  const both = async (a: Connected, b: Connected, owned?: readonly string[]) => ({
    a: await asApp(fixture, a, owned),
    b: await asApp(fixture, b, owned),
  })
  const softDelete = trigger(
    'postgres',
    'soften',
    'BEFORE DELETE ON orders',
    'UPDATE orders SET is_deleted = true WHERE id = OLD.id',
  )

  it('OR-4: row-level security is refused for the role that it binds, and moves with moverDatabases', async () => {
    const policy =
      "ALTER TABLE orders ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON orders USING (user_id::text = current_setting('app.user_id', true))"
    const { a, b, start } = await moving(fixture, tables, [orders, policy], [someOrders])
    const databases = await both(a, b)
    await (await start({ databases })).expectRefused(
      /row-level security hides rows of orders from the role app/,
    )
    const privileged = await start({ databases, moverDatabases: { a, b } })
    await b.ask('ALTER TABLE orders DISABLE ROW LEVEL SECURITY')
    await privileged.expectRefused(/"a" has orders ROW LEVEL SECURITY/)
    await b.ask('ALTER TABLE orders ENABLE ROW LEVEL SECURITY')
    await privileged.expectMoved()
  })

  it('OR-4: a policy that appears during the move strands no row, and the resharding ends', async () => {
    const { a, b, start } = await moving(fixture, tables, [orders], [someOrders])
    const databases = await both(a, b)
    let isHidden = false
    async function hide(): Promise<void> {
      if (isHidden || (await countIn(a, 'orders')) === 40) return
      isHidden = true
      await b.ask('ALTER TABLE orders ENABLE ROW LEVEL SECURITY')
    }
    const placement = byHash({ buckets: 32 })
    const { run, query } = await start({
      placement,
      databases: { ...databases, b: hooked(databases.b, hide) },
    })
    expect(await run()).toEqual({
      status: 'mixed',
      reason: expect.stringContaining('row-level security'),
    })
    await b.ask('ALTER TABLE orders DISABLE ROW LEVEL SECURITY')
    expect(await query((all) => all.selectFrom('orders').select('id').limit(100))).toHaveLength(40)
    expect(await run()).toEqual({ status: 'committed' })
    expect([await countIn(a, 'orders'), await countIn(b, 'orders')]).toEqual([0, 40])
  })

  it('OR-4: moverDatabases that name a copy of a shard are refused', async () => {
    const { a, b, start } = await moving(fixture, tables, [orders], [someOrders])
    const { copy } = await fixture.databases(['copy'])
    const opened = await start({ moverDatabases: { a: copy, b } })
    const schema = (await a.ask('SELECT current_schema() AS name'))[0]?.name
    for (const table of [
      'orders',
      ...['', '_bucket', '_change', '_copied'].map((end) => `holdfast_shard${end}`),
    ])
      await copy.ask(
        `CREATE TABLE ${table} (LIKE ${schema}.${table} INCLUDING ALL); INSERT INTO ${table} OVERRIDING SYSTEM VALUE TABLE ${schema}.${table}`,
      )
    await opened.expectRefused(/another database than in databases/)
  })

  it.each([
    ['a superuser', 'trigger'],
    ['a superuser', 'rule'],
    ['a superuser', 'trigger that always runs'],
    ['the owner', 'trigger'],
    ['the owner', 'rule'],
  ])('OR-4: %s moves past a %s that turns DELETE into a soft delete', async (role, kind) => {
    const rule =
      'CREATE RULE soften AS ON DELETE TO orders DO INSTEAD UPDATE orders SET is_deleted = true WHERE id = OLD.id'
    const always = kind.includes('always')
      ? ['ALTER TABLE orders ENABLE ALWAYS TRIGGER soften']
      : []
    const { a, b, start } = await moving(
      fixture,
      tables,
      [orders, ...(kind === 'rule' ? [rule] : softDelete), ...always],
      [someOrders],
    )
    const modes = () =>
      rowsIn(
        [a],
        "SELECT tgenabled FROM pg_trigger WHERE tgrelid = 'orders'::regclass AND tgname !~ 'Holdfast'",
      )
    const before = await modes()
    await (
      await start(role === 'the owner' ? { databases: await both(a, b, ['orders']) } : {})
    ).expectMoved()
    await b.ask('DELETE FROM orders')
    expect([await countIn(b, 'orders WHERE is_deleted'), await modes()]).toEqual([40, before])
  })

  it('OR-4: a role that can neither skip a trigger nor delete is refused', async () => {
    const { a, b, start } = await moving(fixture, tables, [orders, ...softDelete], [someOrders])
    const { expectRefused } = await start({ databases: await both(a, b) })
    await expectRefused(/TRIGGER soften on orders would run for moved rows/)
    await a.ask('DROP TRIGGER soften ON orders; REVOKE DELETE ON orders FROM app')
    await expectRefused(/lacks the privilege DELETE on orders/)
  })

  it('OR-4: cycles move under a role for which foreign keys stay enforced', async () => {
    const late =
      'ALTER TABLE comments ALTER CONSTRAINT comments_user_id_fkey DEFERRABLE INITIALLY DEFERRED'
    const { a, b, start } = await moving(
      fixture,
      linkedTables,
      [...linkedSchema('postgres'), late],
      linkedRows,
    )
    await (await start({ databases: await both(a, b) })).expectMoved()
  })

  it('OR-4: so does a cycle whose tables are listed with another between them', async () => {
    const { a, b, start } = await moving(
      fixture,
      { addresses: 'user_id', orders: 'user_id', users: 'id' },
      [
        orders,
        'CREATE TABLE users (id INT PRIMARY KEY, address_id INT)',
        'CREATE TABLE addresses (id INT PRIMARY KEY, user_id INT REFERENCES users)',
        'ALTER TABLE users ADD FOREIGN KEY (address_id) REFERENCES addresses',
      ],
      linkedRows.slice(0, 3),
    )
    await (await start({ databases: await both(a, b) })).expectMoved()
  })

  it('OR-4: a large key with children moves under a role for which foreign keys stay enforced', async () => {
    const { a, b, start } = await moving(
      fixture,
      { items: 'user_id', orders: 'user_id' },
      [
        orders,
        'CREATE TABLE items (id INT PRIMARY KEY REFERENCES orders ON DELETE CASCADE, user_id INT)',
      ],
      [
        `INSERT INTO orders SELECT n, 1, false FROM ${numbers(7_000)}`,
        'INSERT INTO items SELECT id, 1 FROM orders',
      ],
    )
    await (await start({ databases: await both(a, b) })).expectMoved()
  })

  it('OR-4: a partitioned table moves, with its triggers, enums, domains and ranges', async () => {
    const { start } = await moving(
      fixture,
      tables,
      [
        "CREATE TYPE state AS ENUM ('open', 'paid'); CREATE DOMAIN cents AS numeric(12, 2); CREATE TYPE pair AS (x int, y text)",
        `CREATE TABLE orders (id INT, user_id INT, is_deleted BOOLEAN, states state[], total cents, span tstzrange, at pair)
          PARTITION BY RANGE (id)`,
        'CREATE TABLE early PARTITION OF orders FOR VALUES FROM (0) TO (6000); CREATE TABLE late PARTITION OF orders DEFAULT',
        ...softDelete,
      ],
      [
        `INSERT INTO orders SELECT n, least(n, 5), false, '{paid,NULL}', 1.50, tstzrange(now(), NULL), ROW(NULL, NULL)::pair FROM ${numbers(12_000)}`,
      ],
    )
    await (await start()).expectMoved()
  })

  it('OR-4: large objects are refused', async () => {
    const rows = ["INSERT INTO orders VALUES (1, lo_from_bytea(0, 'abc'))"]
    const { start } = await moving(
      fixture,
      tables,
      ['CREATE TABLE orders (user_id INT, scan OID)'],
      rows,
    )
    await (await start()).expectRefused(/orders.scan refers to large objects/)
  })

  it('OR-6: a sequence keeps its offset, and does not jump into the range of another shard', async () => {
    const rows = ['INSERT INTO orders VALUES (5001, 1), (1000000000000, 2)']
    const { b, start } = await moving(
      fixture,
      tables,
      ['CREATE TABLE orders (id BIGSERIAL PRIMARY KEY, user_id INT)'],
      rows,
    )
    await b.ask('ALTER SEQUENCE orders_id_seq INCREMENT 4 RESTART 2')
    await (await start()).expectMoved()
    const id = Number((await b.ask('INSERT INTO orders (user_id) VALUES (1) RETURNING id'))[0]?.id)
    expect([id % 4, id > 5_001, id < 100_000]).toEqual([2, true, true])
  })

  it.each(['state', 'state[]', 'wrapped'])(
    'OR-4: shards whose enum differs in a column of %s are refused',
    async (type) => {
      const { a, b, start } = await moving(
        fixture,
        tables,
        [
          `CREATE TYPE state AS ENUM ('open'); CREATE DOMAIN wrapped AS state; CREATE TABLE orders (user_id INT, state ${type})`,
        ],
        ['INSERT INTO orders VALUES (1)'],
      )
      const { expectRefused, expectMoved } = await start()
      await a.ask("ALTER TYPE state ADD VALUE 'paid'")
      await expectRefused(/"a" has orders.state ENUM \(open, paid\)/)
      await b.ask("ALTER TYPE state ADD VALUE 'paid'")
      await expectMoved()
    },
  )

  it('OR-4: a published table from which no row can be deleted is refused', async () => {
    const { a, start } = await moving(
      fixture,
      tables,
      ['CREATE TABLE orders (user_id INT)'],
      ['INSERT INTO orders VALUES (1)'],
    )
    await a.ask('CREATE PUBLICATION warehouse FOR TABLE orders')
    const { expectRefused, expectMoved } = await start()
    await expectRefused(/orders is in the publication warehouse and has no replica identity/)
    await a.ask('ALTER TABLE orders REPLICA IDENTITY FULL')
    await expectMoved()
  })
}
