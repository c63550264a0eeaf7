/** Migrations beside broadcasts, their copies, and the settings that they repeat. */

import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { rowsOf, startServer } from '../pool/fixture.ts'
import { addProduct, connect, openFavorites, unknown } from './favorites.ts'
import { replayCases } from './replay-cases.ts'
import { sessionCases } from './session-cases.ts'

function indirectWriteCases(engine, open) {
  const isPostgres = engine === 'postgres'

  it('reads a cascade in every database before the commit', async () => {
    const { shop } = await open()
    const connection = await connect(shop.pool())
    for (const text of ['BEGIN', 'UPDATE products SET made = NULL']) await connection.query(text)
    expect(await rowsOf(connection, 'SELECT id FROM users')).toHaveLength(8)
    await connection.query('DELETE FROM products')
    expect(await rowsOf(connection, 'SELECT id FROM users')).toEqual([])
    await connection.query('ROLLBACK')
    expect(await rowsOf(connection, 'SELECT id FROM users')).toHaveLength(8)
  })

  it('refuses a trigger of a sharded table that writes a broadcast table', async () => {
    const { shop, expectRows } = await open()
    const insert = addProduct('OLD.id + 10')
    const trigger = 'CREATE TRIGGER noted AFTER DELETE ON users FOR EACH ROW'
    await shop.migrate(
      isPostgres
        ? `CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN ${insert}; RETURN NULL; END'; ${trigger} EXECUTE FUNCTION note()`
        : `${trigger} ${insert}`,
    )
    await expect(shop.migrate('DELETE FROM users')).rejects.toMatchObject({
      outcome: 'invalid',
      message: expect.stringContaining('outside broadcast() in products'),
    })
    await expectRows([1, 2])
  })

  it('refuses to migrate a table that only another process lists', async () => {
    const { open: another, expectRows, tablesWith } = await open()
    const { shop } = another(undefined, undefined, { broadcast: [] })
    for (const text of ['ALTER TABLE products ADD extra int', 'TRUNCATE products']) {
      await expect(shop.migrate(text)).rejects.toThrow(/Another process/)
      await expect(shop.pool().query(text)).rejects.toThrow(/Another process/)
    }
    await expect(shop.migrate(addProduct(3))).rejects.toMatchObject({ outcome: 'invalid' })
    expect(await tablesWith('extra')).toEqual([])
    await expectRows([1, 2])
  })

  it.runIf(isPostgres)('reports work that has caught its own SQL error as invalid', async () => {
    const { shop } = await open()
    const caught = shop.broadcast((tx) => tx.query(addProduct(1)).catch(() => {}))
    await expect(caught).rejects.toMatchObject({ outcome: 'invalid' })
  })

  it.runIf(isPostgres)('copies one statement that changes a key and reuses it', async () => {
    const { shop, expectRows } = await open()
    const text = `WITH moved AS (UPDATE products SET id = 9 WHERE id = 1 RETURNING 1)
      INSERT INTO products (id) SELECT 1 FROM moved`
    await shop.migrate(text)
    await expectRows([1, 2, 9])
  })

  it('repeats the row events of a write after DDL, also from the journal', async () => {
    const { shop, real, interrupted, expectRows } = await open()
    await shop.migrate(
      isPostgres
        ? `CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.made = clock_timestamp(); RETURN NEW; END';
          CREATE TRIGGER touch BEFORE UPDATE ON products FOR EACH ROW EXECUTE FUNCTION touch()`
        : 'CREATE TRIGGER touch BEFORE UPDATE ON products FOR EACH ROW SET NEW.made = sysdate(6)',
    )
    const reinsert = isPostgres
      ? `DELETE FROM products WHERE id = 1; ${addProduct(1)}`
      : 'DELETE FROM products WHERE id = 0; REPLACE INTO products (id) VALUES (1)'
    const text = `ALTER TABLE products ADD added timestamp(6) DEFAULT current_timestamp(6), ADD n int;
      ${reinsert}; UPDATE products SET n = 7`
    await expect(interrupted().migrate(text, { id: 'x' })).rejects.toMatchObject(unknown)
    await shop.migrate(text, { id: 'x' })
    await expectRows([1, 2], [])
    const read = (name) =>
      rowsOf(real[name], 'SELECT concat(id, made, added, n) FROM products ORDER BY id')
    expect(await read('b')).toEqual(await read('a'))
    for (const name of ['a', 'b'])
      expect(await rowsOf(real[name], 'SELECT id FROM holdfast_shard_row')).toEqual([])
  })
}

function copyCases(engine, open) {
  const isPostgres = engine === 'postgres'

  it('does not copy the old snapshot of a transaction', async () => {
    const { shop, expectRows } = await open()
    const runner = await connect(shop.pool({ forMigrations: true }))
    for (const text of ['BEGIN', 'SELECT * FROM notes']) await runner.query(text)
    await shop.pool().query(addProduct(3))
    for (const text of [addProduct(4), 'COMMIT']) await runner.query(text)
    await expectRows([1, 2, 3, 4])
  })

  it('does not undo a write in one database by deleting sharded rows', async () => {
    const { node, shop, real, expectRows, open: another } = await open()
    const deployed = another(undefined, undefined, { broadcast: ['products', 'rates'] })
    await deployed.shop.migrate('CREATE TABLE rates (id int PRIMARY KEY)')
    await real.b.query(addProduct(3))
    await real.b.query('UPDATE users SET favorite = 3')
    await expect(deployed.node.start()).rejects.toThrow(/would cascade to users/)
    await node.start()
    expect(await shop.resharding.run({ databases: ['a'] })).toMatchObject({
      reason: expect.stringContaining('would cascade to users'),
    })
    await expect(shop.migrate('ALTER TABLE products ADD n int')).rejects.toThrow(
      /would cascade to users/,
    )
    await shop.migrate(addProduct(4), { discardUnfinished: true })
    await shop.pool().query(addProduct(3))
    await expectRows([1, 2, 3, 4])
  })

  it('compares and fills the copies before the first start', async () => {
    const { shop, real, expectRows } = await open(false)
    await shop.migrate('UPDATE users SET favorite = NULL')
    await real.b.query(addProduct(3))
    await expect(shop.migrate('ALTER TABLE products ADD n int')).rejects.toThrow(/different rows/)
    await real.a.query('DELETE FROM products')
    await shop.migrate('DELETE FROM products WHERE id = 2')
    await expectRows([1, 3])
  })

  it('does not cascade in a copy while the source has foreign keys switched off', async () => {
    const { shop, expectRows } = await open()
    const connection = await connect(shop.pool())
    await connection.query(
      `SET ${isPostgres ? 'session_replication_role = replica' : 'foreign_key_checks = 0'}`,
    )
    await connection.query('DELETE FROM products')
    await expectRows([])
  })

  it('refuses a generated id in a database that did not generate it', async () => {
    const { shop, expectRows } = await open()
    const id = isPostgres ? 'lastval()' : 'LAST_INSERT_ID()'
    if (isPostgres) await shop.migrate('ALTER TABLE products ADD n serial')
    else await expect(shop.migrate(`SET @id = ${id}`)).rejects.toThrow(/could differ/)
    await expect(shop.migrate(`${addProduct(3)}; UPDATE users SET email = ${id}`)).rejects.toThrow(
      /not known in "b"/,
    )
    await expectRows([1, 2])
  })

  it('uses no outdated copy in a default database without buckets', async () => {
    const { node, shop } = await open()
    await node.start()
    await shop.migrate(
      'CREATE TABLE offers (id int PRIMARY KEY, FOREIGN KEY (id) REFERENCES products (id))',
    )
    const drain = () => shop.resharding.run({ databases: ['b'] })
    expect(await drain()).toMatchObject({
      reason: expect.stringContaining('leave a bucket in "a"'),
    })
    await shop.migrate('DROP TABLE offers')
    expect(await drain()).toMatchObject({ status: 'committed' })
    const join = () => shop.pool().query('SELECT * FROM notes, products')
    await expect.poll(() => join().then(String, String)).toMatch(/no current copy/)
    await shop.migrate('CREATE VIEW pairs AS SELECT * FROM notes, products')
    await expect(shop.pool().query('SELECT * FROM pairs')).rejects.toThrow(/no current copy/)
    const text = 'CREATE TABLE offers (id int, FOREIGN KEY (id) REFERENCES products (id))'
    await expect(shop.migrate(text)).rejects.toThrow(/no current copy/)
    await expect(shop.pool().query(text)).rejects.toThrow(/no current copy/)
  })

  it('keeps an alias that has the name of the updated table', async () => {
    const { shop } = await open()
    await shop.migrate(`INSERT INTO orders VALUES (7, 1, 1);
      UPDATE orders SET cents = (SELECT orders.id FROM products orders WHERE id = 2)`)
    expect(await rowsOf(shop.pool(), 'SELECT cents FROM orders')).toEqual([{ cents: 2 }])
  })

  it.runIf(isPostgres)('checks a broadcast that DDL follows in its transaction', async () => {
    const { shop, real, expectRows } = await open()
    await real.a.query('UPDATE users SET favorite = 2')
    const text = 'UPDATE products SET id = 3 WHERE id = 1; CREATE INDEX ON products (made)'
    await expect(shop.pool().query(text)).rejects.toThrow(/primary keys of products/)
    await expectRows([1, 2])
  })

  it.runIf(isPostgres)('leaves equal copies after DDL that computes values', async () => {
    const { shop, real } = await open()
    const read = (name) => rowsOf(real[name], 'SELECT * FROM products ORDER BY id')
    for (const text of [
      'DO $$ BEGIN ALTER TABLE products ADD token float DEFAULT random(); END $$',
      'ALTER TABLE products ALTER made DROP DEFAULT, ALTER made TYPE uuid USING gen_random_uuid()',
      `ALTER TABLE products DROP CONSTRAINT products_pkey CASCADE; ALTER TABLE products ADD rank float DEFAULT random();
        ALTER TABLE products ADD PRIMARY KEY (id)`,
    ]) {
      await shop.migrate(text)
      expect(await read('b'), text).toEqual(await read('a'))
    }
  })
}

for (const engine of ['postgres', 'mysql', 'mariadb'] as const) {
  engineSuiteWith(describe)(engine, `broadcast tables in migrations on ${engine}`, () => {
    let server: Awaited<ReturnType<typeof startServer>>
    beforeAll(async () => {
      server = await startServer(engine)
    })
    afterAll(() => server?.stop())
    const open = (isStarted?: boolean) => openFavorites(engine, server.url, isStarted)
    replayCases(engine, open)
    sessionCases(engine, open)
    copyCases(engine, open)
    indirectWriteCases(engine, open)
  })
}
