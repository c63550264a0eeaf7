/** What a migration leaves in the catalog and in the copies, after the first start. */
import { expect, it, vi } from 'vitest'
import { rowsOf } from '../pool/fixture.ts'
import { trigger } from '../resharding/schema-cases.ts'
import { schema } from './empty-shop.ts'

export function resultCases(engine, openEmpty) {
  const isPostgres = engine === 'postgres'

  it('checks the result of DDL, warns of new findings, and keeps the copies equal', async () => {
    const { shop, node, real, tablesWith } = await openEmpty()
    await shop.migrate(schema)
    await node.start()
    const event = vi.spyOn(node.observer, 'event')
    const fieldsOf = (name) =>
      event.mock.calls.flatMap(([one, fields]) => (one === name ? fields : []))

    // No rule about statements knows that these values are equal.
    const generated = 'ADD kind varchar(9) GENERATED ALWAYS AS (left(email, 1)) STORED'
    const ofOneRowEach = 'DELETE FROM orders; DELETE FROM users WHERE id NOT IN'
    const [[inA], [inB]] = await Promise.all(
      [real.a, real.b].map((database) => rowsOf(database, 'SELECT id FROM users')),
    )
    await shop.migrate(`${ofOneRowEach} (${inA.id}, ${inB.id})`)
    for (const text of [
      `ALTER TABLE users ADD twin int DEFAULT (1 + 1), ADD UNIQUE (twin)`,
      `ALTER TABLE users ADD CONSTRAINT known CHECK (email <> ''), ${generated} UNIQUE`,
      `CREATE UNIQUE INDEX ${isPostgres ? 'CONCURRENTLY' : ''} initial ON users (${isPostgres ? 'left(email, 1)' : 'email(1)'})`,
    ])
      await expect(shop.migrate(text), text).rejects.toMatchObject({
        outcome: 'invalid',
        message: expect.stringContaining('would miss a duplicate'),
      })
    expect([await tablesWith('twin'), await tablesWith('kind')]).toEqual([[], []])
    await shop.migrate(`ALTER TABLE orders DROP CONSTRAINT of_user, DROP CONSTRAINT positive, ADD extra int;
      ALTER TABLE products ADD added timestamp(6) DEFAULT current_timestamp(6)`)
    expect((await tablesWith('email')).sort()).toEqual(['a.users', 'b.users'])
    const products = 'SELECT id, concat(added) AS added FROM products ORDER BY id'
    expect(await rowsOf(real.b, products)).toEqual(await rowsOf(real.a, products))
    expect([...fieldsOf('shardSchemaFlagged'), ...fieldsOf('shardDdlUnchecked')]).toEqual([])

    const body = "INSERT INTO notes VALUES ('new')"
    for (const text of trigger(engine, 'noted', 'AFTER INSERT ON users', body))
      await shop.pool({ forMigrations: true }).query(text)
    await shop.migrate('ALTER TABLE users ADD extra int')
    expect(fieldsOf('shardSchemaFlagged')).toMatchObject([{ kind: 'unsharded-table' }])
  })
}
