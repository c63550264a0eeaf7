import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { rowsOf, startServer } from '../pool/fixture.ts'
import { allOrders, emptyShop, intercepted, schema } from './empty-shop.ts'

vi.setConfig({ testTimeout: 180_000, hookTimeout: 180_000 })

const total = async (shop) =>
  Number((await rowsOf(shop.pool(), 'SELECT sum(cents) AS n FROM orders'))[0].n)

function crashCases(engine, migrated) {
  it('applies a file exactly once, wherever its process dies', async () => {
    const { shop, open, tablesWith } = await migrated()
    let left = 0
    const dying = open(
      ['a', 'b'],
      intercepted(async (_, text, send) => {
        const result = left > 0 && (await send())
        if (/^\s*(ALTER|CREATE|COMMIT|REPLACE|DELETE)/.test(text)) left--
        return left > 0 ? result : Promise.reject(new Error('killed'))
      }),
    ).shop
    for (let round = 1; left <= 0; round++) {
      left = round
      const index =
        engine === 'postgres' ? `CREATE INDEX CONCURRENTLY i${round} ON orders (c${round})` : ''
      const text = `ALTER TABLE orders ADD c${round} int; UPDATE orders SET cents = cents + 1; ${index}`
      const error = await dying.migrate(text, { id: text }).catch((error) => error)
      // On MySQL a trial may leave its scratch table, which the next run drops.
      const altered = (await tablesWith(`c${round}`)).filter((name) => !name.includes('_scratch_'))
      if (error && error.outcome !== 'unknown') expect(altered, error.stack).toEqual([])
      await shop.migrate(text, { id: text })
      expect(await tablesWith(`c${round}`)).toEqual(allOrders)
      expect(await total(shop)).toBe(36 + 8 * round)
    }
  })

  it('continues or discards a statement that one database rejects', async () => {
    const { shop, real, open } = await migrated()
    const [{ id }] = await rowsOf(real.b, 'SELECT id FROM users')
    await shop.pool().query(`INSERT INTO orders VALUES (99, ${id}, ${id})`)
    const index = (name) =>
      `CREATE UNIQUE INDEX ${engine === 'postgres' ? 'CONCURRENTLY' : ''} ${name} ON orders (user_id)`
    const partial = { outcome: 'unknown', message: expect.stringContaining('"b"') }
    await expect(shop.migrate(index('one'))).rejects.toMatchObject(partial)
    const { node } = open()
    const event = vi.spyOn(node.observer, 'event')
    await node.start()
    expect(event).toHaveBeenCalledWith('shardMigrationInterrupted', { name: 'shop', database: 'b' })
    await expect(shop.migrate('ALTER TABLE users ADD x int')).rejects.toThrow(/earlier migration/)
    expect(await shop.resharding.run({ databases: ['a'] })).toMatchObject({
      reason: expect.stringContaining('earlier migration'),
    })
    await expect(shop.migrate(index('two'), { discardUnfinished: true })).rejects.toMatchObject(
      partial,
    )
    await shop.pool().query('DELETE FROM orders WHERE id = 99')
    await shop.migrate(index('two'))
    await expect(shop.migrate(index('two'))).rejects.toMatchObject({ outcome: 'invalid' })
    await shop.migrate(`DROP INDEX by_cents ${engine === 'postgres' ? '' : 'ON orders'}`)
  })
}

function reshardingCases(migrated) {
  it('gives a new database the schema, and refuses DDL during the resharding', async () => {
    const { shop, open, tablesWith } = await migrated(['a', 'b', 'c'])
    await shop.migrate('ALTER TABLE orders ADD extra int')
    let refusal: Promise<unknown> | undefined
    const grown = open(
      ['a', 'b', 'c'],
      intercepted(async (_, text, send) => {
        if (/^INSERT INTO .users/.test(text))
          refusal ??= shop.migrate('ALTER TABLE users ADD late int').catch((error) => error)
        await refusal
        return send()
      }),
    )
    await grown.node.start()
    expect(await grown.shop.resharding.run({ databases: ['c'] })).toEqual({ status: 'committed' })
    expect(await refusal).toMatchObject({ code: 'busy' })
    expect(await tablesWith('extra')).toHaveLength(6)
    expect(await total(grown.shop)).toBe(36)
  })

  it('creates the schema in one named database, and guards a table that is created again', async () => {
    const { open, tablesWith } = await migrated(['a', 'b', 'c'])
    const { shop } = open(['a', 'b', 'c'])
    await shop.migrate(schema, { database: 'c' })
    await shop.migrate(
      'DROP TABLE items, notes; CREATE TABLE items (user_id int PRIMARY KEY, fresh int)',
    )
    expect(await tablesWith('fresh')).toHaveLength(6)
    await expect(
      shop.shard(1).transaction((tx) => tx.query('INSERT INTO items_1 VALUES (3, 1)')),
    ).rejects.toThrow(/another shard key/)
  })
}

function postgresCases(migrated) {
  it('rolls back everywhere if one database rejects a statement', async () => {
    const { shop, real, tablesWith } = await migrated()
    await real.b.query('ALTER TABLE orders_1 ADD extra int')
    await expect(shop.migrate('ALTER TABLE orders ADD extra int')).rejects.toMatchObject({
      outcome: 'invalid',
      details: { shard: 'b' },
    })
    expect(await tablesWith('extra')).toEqual(['b.orders_1'])
  })

  it("completes a runner's commit in the next pool, without what a savepoint undid", async () => {
    const { shop, open, tablesWith } = await migrated()
    const lossy = intercepted((name, text, send) =>
      name === 'b' && text === 'COMMIT' ? Promise.reject(new Error('lost')) : send(),
    )
    const text =
      'BEGIN; ALTER TABLE orders ADD kept int; SAVEPOINT s; ALTER TABLE orders ADD undone int; ROLLBACK TO s; COMMIT'
    await expect(open(['a', 'b'], lossy).shop.pool().query(text)).rejects.toMatchObject({
      outcome: 'unknown',
    })
    await shop.pool().query('CREATE TABLE IF NOT EXISTS notes (id int)')
    expect([await tablesWith('kept'), await tablesWith('undone')]).toEqual([allOrders, []])
  })

  it('runs what Prisma and Drizzle generate', async () => {
    const { shop } = await migrated()
    const foreignKey = `DO $$ BEGIN ALTER TABLE "items" ADD CONSTRAINT "fk" FOREIGN KEY ("order_id") REFERENCES "public"."orders"("id");
      EXCEPTION WHEN duplicate_object THEN null; END $$;`
    await shop.each(async (tx, { tables }) => {
      for (const table of tables('orders')) await tx.query(`ALTER TABLE ${table} ADD n serial`)
    })
    await shop.migrate(`CREATE TYPE "public"."State" AS ENUM ('new', 'old');
      ALTER TABLE "public"."orders" ADD COLUMN "state" "public"."State" NOT NULL DEFAULT 'new', ADD owner text;
      BEGIN; CREATE TYPE "State_new" AS ENUM ('new'); ALTER TABLE "orders" ALTER COLUMN "state" DROP DEFAULT;
      ALTER TABLE "orders" ALTER COLUMN "state" TYPE "State_new" USING ("state"::text::"State_new"); DROP TYPE "State"; COMMIT;
      ALTER TABLE "items" DROP CONSTRAINT "items_order_id_fkey"; ${foreignKey} ${foreignKey}
      ALTER TABLE orders RENAME CONSTRAINT pk TO orders_pkey; ALTER SEQUENCE orders_n_seq RESTART 50;
      ALTER INDEX "public"."by_cents" RENAME TO "${'x'.repeat(63)}"; DROP INDEX CONCURRENTLY "${'x'.repeat(63)}";
      COMMENT ON COLUMN orders.state IS 'é'; GRANT SELECT ON orders, notes TO public; TRUNCATE items;
      ALTER TABLE products ADD luck float DEFAULT random();
      UPDATE orders SET owner = users.email FROM users WHERE users.id = orders.user_id`)
    expect(await rowsOf(shop.pool(), 'SELECT state, owner FROM orders WHERE id = 3')).toEqual([
      { state: 'new', owner: 'u3' },
    ])
    const { a, b } = await shop.each((tx) => rowsOf(tx, 'SELECT luck FROM products ORDER BY id'))
    expect(a).toEqual(b)
  })
}

for (const engine of ['postgres', 'mysql', 'mariadb'] as const) {
  engineSuiteWith(describe)(engine, `migrations of shards on ${engine}`, () => {
    let server: Awaited<ReturnType<typeof startServer>>
    beforeAll(async () => {
      server = await startServer(engine)
    })
    afterAll(() => server?.stop())
    async function migrated(names?: string[]) {
      const made = await emptyShop(engine, server.url, names)
      await made.shop.migrate(schema)
      await made.node.start()
      return made
    }
    crashCases(engine, migrated)
    reshardingCases(migrated)
    if (engine === 'postgres') postgresCases(migrated)
  })
}
