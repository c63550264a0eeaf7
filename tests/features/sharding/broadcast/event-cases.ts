/** What a copy gets from the row events: values, the effects of triggers, and changes after DDL. */
import { expect, it } from 'vitest'
import { connect, sql } from '../connect.mjs'
import type { Fixture } from '../fixture.ts'
import { countIn, inTurn, isMysql, numbers, rowsIn } from '../resharding/moving.ts'
import { openShop, tenants, touch, trigger } from './shop.ts'

export const plans = 'CREATE TABLE plans (id INT PRIMARY KEY, price INT, note VARCHAR(40))'
export const orders =
  'CREATE TABLE orders (tenant INT PRIMARY KEY, plan INT, FOREIGN KEY (plan) REFERENCES plans (id) ON UPDATE CASCADE ON DELETE CASCADE)'
export const twoPlans = 'INSERT INTO plans (id, price) VALUES (1, 10), (2, 20)'
export const swap = [
  'UPDATE plans SET id = 9 WHERE id = 1',
  'UPDATE plans SET id = 1 WHERE id = 2',
  'UPDATE plans SET id = 2 WHERE id = 9',
]
const refusal = (text: RegExp) => ({ outcome: 'invalid', message: expect.stringMatching(text) })

const text = `'上海, "外滩" (it''s) 😀 returning ?'`
const typedValues = {
  postgres: [
    ['JSON', `'{"b": 1,  "b": null}'`],
    ['JSONB', `'null'`],
    ['BYTEA', `'\\x00ff5c22'`],
    ['BIT(5)', `B'00101'`],
    ['FLOAT8', '0.1::float8 + 0.2'],
    ['REAL', `'-0'`],
    ['TIMESTAMPTZ', 'clock_timestamp()'],
    ['INTERVAL', `'-1 day 2 hours'`],
    ['TEXT[]', `'[0:1]={"a\\\\b",NULL}'`],
    ['POINT', `'(1,2)'`],
    ['CHAR(4)', `''`],
    ['TEXT', `''`],
  ],
  mysql: [
    ['JSON', `JSON_OBJECT('a', 1.50, '名', NULL)`],
    ['BLOB', `x'00ff5c27'`],
    ['BIT(9)', `b'100000001'`],
    ['FLOAT', '1.2345678'],
    ['DOUBLE', '1e0 / 3'],
    ['TIMESTAMP(6) NULL', 'NOW(6)'],
    ['DATETIME(3)', 'NOW(3)'],
    ["ENUM('2', '1')", `'1'`],
    ["SET('a', 'b')", `'a,b'`],
    ['BIGINT UNSIGNED', '18446744073709551615'],
    ['VARCHAR(9) CHARSET gbk', `'北京'`],
    ['POINT', 'POINT(1, 2)'],
  ],
  sqlite: [
    ['BLOB', `x'00ff27'`],
    ['REAL', '0.1 + 0.2'],
    ['TEXT', `'a' || char(0) || 'b'`],
    ['TEXT', `''`],
  ],
}

export function eventCases(fixture: Fixture): void {
  const { engine } = fixture
  const broadcast = ['plans']
  async function openPlans(...schema: string[]) {
    const shop = await openShop(fixture, [plans, orders, ...schema], { broadcast })
    await shop.change(twoPlans)
    await shop.fill('orders', (tenant) => [tenant, 1])
    const ordersAt = async (price: number) =>
      (
        await rowsIn(
          [shop.a, shop.b],
          `SELECT tenant FROM orders JOIN plans ON id = plan AND price = ${price}`,
        )
      ).length
    return { ...shop, ordersAt }
  }

  it('SH-4: copies values of every type past a trigger, and finds their rows again', async () => {
    const typed = [...typedValues[isMysql(engine) ? 'mysql' : engine], ['TEXT', text]]
    const columns = typed.map(([type], at) => `c${at} ${type}`)
    const { change, expectEqualCopies, eventNames, b } = await openShop(
      fixture,
      [plans.replace(/\)$/, `, ${columns})`), orders, touch(engine, 'plans', 'note')],
      { broadcast },
    )
    const values = typed.map(([, value]) => value)
    await change(
      `INSERT INTO plans VALUES (1, 0, NULL, ${values})`,
      'INSERT INTO plans (id) VALUES (2)',
    )
    await expectEqualCopies()
    await change(
      'UPDATE plans SET price = 1',
      `UPDATE plans SET ${values.map((one, at) => `c${at} = ${one}`)}`,
    )
    await expectEqualCopies()
    await change('DELETE FROM plans')
    expect(await countIn(b, 'plans')).toBe(0)
    expect(eventNames()).not.toContain('shardCopyDiffered')
  })

  it('SH-4: repeats a bulk change in which each row takes the key of the one before', async () => {
    const { change, ordersAt, expectEqualCopies, eventNames, a } = await openPlans()
    await change(`INSERT INTO plans (id) SELECT n + 3 FROM ${numbers(300)} ORDER BY n`)
    await change('UPDATE plans SET id = id - 1')
    expect(await ordersAt(10)).toBe(tenants.length)
    await change('DELETE FROM plans WHERE id = 1')
    await expectEqualCopies()
    expect(await countIn(a, 'holdfast_shard_row')).toBeLessThan(3)
    expect(eventNames()).not.toContain('shardCopyDiffered')
  })

  it('SH-4: follows ALTER TABLE without a restart, and blocks neither it nor later writes', async () => {
    const { change, ordersAt, expectEqualCopies, a, b } = await openPlans()
    for (const { ask } of [a, b]) {
      await ask('ALTER TABLE plans DROP COLUMN note')
      await ask('ALTER TABLE plans ADD COLUMN seats INT')
      await ask('UPDATE plans SET seats = 1')
      await ask(
        touch(engine, 'plans', 'seats').replace(/= (uuid|hex|md5)\(.*?\)(?=;| WHERE)/, '= 7'),
      )
    }
    await change(...swap, 'INSERT INTO plans VALUES (3, 0, 5)')
    await expectEqualCopies()
    expect(await ordersAt(10)).toBe(tenants.length)
  })

  it('SH-4: refuses a trigger that inserts a row in the wrong database', async () => {
    const insert = 'INSERT INTO orders SELECT NEW.price, NEW.id WHERE NEW.id > 2'
    const body = isMysql(engine) ? insert.replace('WHERE', 'FROM DUAL WHERE') : insert
    const { change, a, b } = await openPlans(
      trigger(engine, 'first', 'AFTER INSERT ON plans', body),
    )
    for (const { ask } of [a, b]) await ask('DELETE FROM orders')
    for (const tenant of [1, 2]) {
      await expect(
        change(`INSERT INTO plans (id, price) VALUES (3, ${tenant})`),
      ).rejects.toMatchObject(refusal(/does not hold that key/))
    }
    expect(await rowsIn([a, b], 'SELECT * FROM orders')).toEqual([])
  })

  it('SH-4: enforces rowsMax', async () => {
    const { change, b } = await openShop(fixture, [plans, orders], { broadcast, rowsMax: 2 })
    await change(twoPlans)
    await expect(change('INSERT INTO plans (id) VALUES (3)')).rejects.toThrow(/more than 2 rows/)
    expect(await countIn(b, 'plans')).toBe(2)
  })

  if (engine === 'sqlite') return

  it('SH-4: refuses a routine that writes sharded rows', async () => {
    const body = 'UPDATE plans SET price = 9; UPDATE orders SET plan = 2'
    const routine = isMysql(engine) ? `BEGIN ${body}; END` : `LANGUAGE sql AS $$ ${body} $$`
    const schema = `CREATE PROCEDURE reprice() ${routine}`
    const { change, ordersAt } = await openPlans(schema)
    await expect(change('CALL reprice()')).rejects.toMatchObject(
      refusal(/update or deletion by broadcast/),
    )
    expect(await ordersAt(10)).toBe(tenants.length)
  })

  it('SH-4: records for an account that may only read and write rows', async () => {
    const { reopen, ordersAt, a, b } = await openPlans()
    if (engine === 'postgres')
      await a.ask('CREATE ROLE writer LOGIN IN ROLE pg_read_all_data, pg_write_all_data')
    else await a.ask("CREATE USER writer@'127.0.0.1'")
    const databases = {}
    for (const [name, { url, ask }] of Object.entries({ a, b })) {
      if (isMysql(engine))
        await ask("GRANT SELECT, INSERT, UPDATE, DELETE ON * TO writer@'127.0.0.1'")
      const database = await connect(Object.assign(new URL(url), { username: 'writer' }).href)
      fixture.defer(database.close)
      databases[name] = { ...database, migrate: false }
    }
    await reopen({ databases }).change(...swap)
    expect(await ordersAt(10)).toBe(tenants.length)
  })

  it.runIf(engine === 'postgres')('SH-4: repeats TRUNCATE', async () => {
    const rates = 'CREATE TABLE rates (id INT PRIMARY KEY)'
    const { change, b } = await openShop(fixture, [plans, orders, rates], {
      broadcast: ['plans', 'rates'],
    })
    await change('INSERT INTO rates VALUES (1), (2)')
    await change('TRUNCATE rates', 'INSERT INTO rates VALUES (2)')
    expect(await b.ask('SELECT * FROM rates')).toEqual([{ id: 2 }])
  })

  it.runIf(isMysql(engine))('SH-4: generates columns in the time zone of the source', async () => {
    const sales =
      'CREATE TABLE sales (id INT PRIMARY KEY, starts TIMESTAMP NULL, day DATE AS (date(starts)) STORED)'
    const shop = await openShop(fixture, [plans, orders, sales], { broadcast: ['plans', 'sales'] })
    await shop.broadcast(async (tx) => {
      await inTurn(tx, [
        "SET time_zone = '+08:00'",
        "INSERT INTO sales (id, starts) VALUES (1, '2025-11-11')",
      ])
      await sql(tx, 'SET time_zone = DEFAULT')
    })
    expect(await countIn(shop.b, "sales WHERE day = '2025-11-11'")).toBe(1)
    await shop.expectEqualCopies()
  })
}
