/** Broadcast tables beside other transactions, and in sessions with other accounts or time zones. */
import postgresJs from 'postgres'
import { expect, it, onTestFinished } from 'vitest'
import { mariadb } from '../../../../src/api/drivers/mariadb.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { range, rowsOf } from '../pool/fixture.ts'
import { intercepted } from './empty-shop.ts'
import { addProduct, connect } from './favorites.ts'

export function sessionCases(engine, open) {
  it.runIf(engine === 'postgres')('names the client or the policy that is in the way', async () => {
    const { real, url, open: another } = await open()
    const urlOf = (name) => new URL(url.replace(/a$/, name))
    const withPostgresJs = (_, name) => {
      const client = postgresJs(urlOf(name).href)
      onTestFinished(() => client.end())
      return postgres(client)
    }
    await expect(another(undefined, withPostgresJs).node.start()).rejects.toMatchObject({
      code: 'capability-missing',
    })

    await real.a.query('CREATE USER tenant')
    for (const database of [real.a, real.b])
      await database.query(
        'GRANT ALL ON ALL TABLES IN SCHEMA public TO tenant; ALTER TABLE users ENABLE ROW LEVEL SECURITY',
      )
    await real.b.query(addProduct(9))
    const { shop } = another(undefined, (_, name) =>
      postgres(Object.assign(urlOf(name), { username: 'tenant' }).href),
    )
    await shop.broadcast((tx) => tx.query(addProduct(3)))
    await shop.broadcast(() => {})
    expect(await rowsOf(real.b, 'SELECT id FROM products WHERE id IN (3, 9)')).toHaveLength(2)
  })

  it.runIf(engine === 'postgres')(
    'lets DDL wait for an open broadcast before it locks a table',
    async () => {
      const { shop, real, open: another, tablesWith } = await open()
      const deploy = another(undefined, undefined, { defaultDatabase: 'b' }).shop
      const { migrated } = await shop.broadcast(async (tx) => {
        await tx.query(addProduct(3))
        const migrated = deploy
          .migrate('ALTER TABLE products ADD extra int')
          .catch((error) => error)
        await expect
          .poll(() => rowsOf(real.a, 'SELECT 1 FROM pg_locks WHERE NOT granted'), {
            timeout: 20_000,
          })
          .not.toEqual([])
        return { migrated }
      })
      expect(await migrated).toBeUndefined()
      expect(await tablesWith('extra')).toHaveLength(2)
    },
  )

  it.runIf(engine !== 'postgres')(
    'copies a TIMESTAMP between sessions of different time zones',
    async () => {
      const { real, open: another } = await open()
      const inZone = (database, name) => ({
        dialect: database.dialect,
        transaction: database.transaction,
        async session() {
          const session = await database.session()
          await session.tx.query(`SET time_zone = '${name === 'a' ? '+08:00' : '-03:00'}'`)
          return session
        },
      })
      await another(undefined, inZone).shop.migrate(
        `ALTER TABLE products ADD extra int; ${addProduct(3)}`,
      )
      const read = (name) =>
        rowsOf(real[name], 'SELECT UNIX_TIMESTAMP(made) FROM products ORDER BY id')
      expect(await read('b')).toEqual(await read('a'))
    },
  )

  it('moves no row between copies whose referenced values differ', async () => {
    const { shop, real, open: another } = await open()
    await shop.migrate(`ALTER TABLE products ADD code int UNIQUE; UPDATE products SET code = id;
      ALTER TABLE users ADD code int DEFAULT 1, ADD FOREIGN KEY (code) REFERENCES products (code) ON UPDATE CASCADE`)
    // What a broadcast leaves whose copy is late. The mover has begun, and completes copies only in its next attempt.
    const texts = [
      'UPDATE products SET code = 7 WHERE id = 1',
      'INSERT INTO products (id, code) VALUES (3, 1)',
      "UPDATE holdfast_shard SET version = version + 1 WHERE scope LIKE '% broadcast'",
    ]
    const around = async (_, text, send) => {
      if (text.startsWith('SELECT id, bucket, shard_key'))
        for (const change of texts.splice(0)) await real.a.query(change)
      return send()
    }
    const mover = another(undefined, intercepted(around))
    await mover.node.start()
    expect(await mover.shop.resharding.run({ databases: ['a'] })).toMatchObject({
      status: 'committed',
    })
    expect(await rowsOf(real.a, 'SELECT code FROM users')).toEqual(
      range(8).map(() => ({ code: 7 })),
    )
  })

  it('does not wait for locked rows that it does not change', async () => {
    const { shop, real, expectRows } = await open()
    for (const database of [real.a, real.b]) {
      const holder = await connect(database)
      onTestFinished(() => holder.query('ROLLBACK'))
      for (const text of ['BEGIN', 'SELECT * FROM products WHERE id = 1 FOR UPDATE'])
        await holder.query(text)
    }
    await shop.broadcast((tx) => tx.query(addProduct(3)))
    await shop.pool().query(addProduct(4))
    await shop.migrate(addProduct(5))
    await shop.pool({ forMigrations: true }).query(addProduct(6))
    await expectRows(range(6))
  })

  it.runIf(engine === 'mariadb')(
    'checks cascades for an account with privileges on single tables',
    async () => {
      const { real, url, open: another, expectRows } = await open()
      await real.a.query('CREATE USER limited')
      for (const database of [real.a, real.b])
        for (const row of await rowsOf(database, 'SHOW TABLES'))
          await database.query(`GRANT ALL ON ${Object.values(row)} TO limited`)
      const limited = (_, name) =>
        mariadb(
          Object.assign(new URL(url.replace(/a$/, name)), { username: 'limited', password: '' })
            .href,
        )
      await real.a.query('UPDATE users SET favorite = 2')
      const { shop } = another(['a', 'b'], limited)
      await expect(
        shop.broadcast((tx) => tx.query('UPDATE products SET id = 3 WHERE id = 1')),
      ).rejects.toThrow(/foreign key/)
      await expectRows([1, 2])
    },
  )
}
