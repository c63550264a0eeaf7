/** Cases of resharding without crashes, for each engine. */
import { expect, it } from 'vitest'
import { byHash, byList, composite } from '../../../src/api/data.ts'
import { until } from '../../examples/shop/running-shop.ts'
import { type Connected, sql } from './connect.mjs'
import type { Fixture } from './fixture.ts'
import type { Tables } from './random-query.ts'

/** Types with values that a way through JavaScript would change. */
const awkward = {
  sqlite: {
    INT: '9007199254740993',
    REAL: '0.1 + 0.2',
    BLOB: "x'00ff27'",
    TEXT: "'a' || char(0) || 'b'",
    '': '1.0',
  },
  postgres: {
    'BIGINT GENERATED ALWAYS AS IDENTITY': 'DEFAULT',
    'CHAR(4)': "'ab'",
    'BIT(3)': "'101'",
    TIMESTAMPTZ: 'now()',
    BYTEA: "'\\x00ff27'",
    'TEXT[]': "'{a,NULL}'",
    INTERVAL: "'1 month 2 us'",
    JSONB: "'null'",
    JSON: "'[9007199254740993,  1]'",
    REAL: "'NaN'",
    NUMERIC: '1.10',
  },
  mariadb: {
    'BIGINT UNSIGNED': '18446744073709551615',
    FLOAT: '16777215',
    DOUBLE: '0.1e0 + 0.2e0',
    'TIMESTAMP(6)': 'now(6)',
    BLOB: "x'00ff27'",
    JSON: "'[9007199254740993,  1]'",
    'BIT(3)': "b'101'",
    "ENUM('z', 'a')": "'a'",
    'TEXT CHARSET latin1': "'é'",
    'TIME(3)': "'-100:00:00.5'",
  },
}

export function moveCases({ engine, databases, open, defer }: Fixture): void {
  const table = 'CREATE TABLE orders (user_id INT, id INT PRIMARY KEY)'
  const layout = { placement: byHash({ buckets: 64 }), tables: { orders: 'user_id' } }
  const idsIn = (database: Connected) => database.ask('SELECT id FROM orders ORDER BY id')

  it('OR-4: values of all kinds arrive unchanged, under a key of two columns', async () => {
    const samples = Object.entries({
      ...awkward[engine === 'mysql' ? 'mariadb' : engine],
      ...(engine === 'mariadb' && { UUID: 'uuid()' }),
      'VARCHAR(40)': "'it''s \\\\ ? $1 returning 🏔'",
    })
    const names = samples.map((_, at) => `c${at}`)
    const all = await databases(
      ['eu/1', 'us/1', 'us/2'],
      `CREATE TABLE orders (land VARCHAR(2) ${['mariadb', 'mysql'].includes(engine) ? 'COLLATE utf8mb4_bin' : ''}, user_id INT,
        twice INT GENERATED ALWAYS AS (user_id * 2) STORED, ${samples.map(([type], at) => `c${at} ${type}`)}, PRIMARY KEY (land, user_id))`,
    )
    const values = samples.map(([, value]) => value)
    const rows = Array.from(
      { length: 1_100 },
      (_, at) => `('${at < 50 ? 'DE' : 'US'}', ${at}, ${values})`,
    )
    await all['eu/1'].ask(`INSERT INTO orders (land, user_id, ${names}) VALUES ${rows}`)
    const shown = names.map((name, at) => {
      const exact = samples[at]?.[0] === 'FLOAT' ? `${name} + 0e0` : name
      const text = {
        sqlite: `quote(${name}) || hex(${name})`,
        postgres: `${name}::text`,
        mariadb: `hex(concat(${exact}))`,
        mysql: `hex(concat(${exact}))`,
      }
      return `${text[engine]} AS ${name}`
    })
    async function dump(): Promise<string[]> {
      const found = await Promise.all(
        Object.values(all).map(({ ask }) => ask(`SELECT land, twice, ${shown} FROM orders`)),
      )
      return found
        .flat()
        .map((row) => JSON.stringify(row))
        .sort()
    }
    const before = await dump()
    const regions = (lists: Record<string, string[]>) =>
      open({
        databases: all,
        tables: { orders: ['land', 'user_id'] },
        placement: composite([byList(lists), byHash({ buckets: 4 })]),
      })
    const old = regions({ eu: ['DE', 'US'] })
    const ends = (tables: Tables) =>
      tables
        .selectFrom('orders')
        .selectAll()
        .where('user_id', 'in', [1, 77, 78])
        .orderBy('user_id')
        .limit(3)
    // The client of SQLite refuses the large integer.
    const unmerged = engine === 'sqlite' ? undefined : await old.query(ends)
    await old.node.start()
    const { node, resharding } = regions({ eu: ['DE'], us: ['US'] })
    await node.start()
    expect(await resharding.run({ databases: Object.keys(all) })).toEqual({ status: 'committed' })
    expect(await dump()).toEqual(before)
    expect(await all['eu/1'].ask('SELECT DISTINCT land FROM orders')).toEqual([{ land: 'DE' }])
    if (unmerged) expect(await old.query(ends)).toEqual(unmerged)
    const found = old.query((tables) =>
      tables
        .selectFrom('orders')
        .select('twice')
        .where('land', '=', 'US')
        .where('user_id', '=', 77),
    )
    expect(await found).toEqual([{ twice: 154 }])
  })

  it('OR-4, OR-6: what would lose or change rows is rolled back, and everything is where it was', async () => {
    const { a, b, c } = await databases(['a', 'b', 'c'], table)
    const first = open({ ...layout, databases: { a, b } })
    for (let id = 0; id < 40; id++)
      await first.shard(id).transaction((tx) => sql(tx, `INSERT INTO orders VALUES (${id}, ${id})`))
    const { node, resharding } = open({ ...layout, databases: { a, b, c } })
    await node.start()
    async function expectRolledBack(
      reason: RegExp,
      where: Connected,
      harm: string,
      repair?: string,
    ) {
      await where.ask(harm)
      const before = await Promise.all([a, b, c].map(idsIn))
      const end = await resharding.run({ databases: ['c'] })
      expect(end).toEqual({ status: 'rolled-back', reason: expect.stringMatching(reason) })
      expect(await Promise.all([a, b, c].map(idsIn))).toEqual(before)
      if (repair) await where.ask(repair)
    }
    await expectRolledBack(
      /to be empty/,
      c,
      'INSERT INTO orders VALUES (1, 1)',
      'DELETE FROM orders',
    )
    const notes =
      'CREATE TABLE notes (id INT, FOREIGN KEY (id) REFERENCES orders (id) ON DELETE CASCADE)'
    await expectRolledBack(/notes .* foreign key/, a, notes, 'DROP TABLE notes')
    await expectRolledBack(
      /orders.more/,
      a,
      'ALTER TABLE orders ADD more INT',
      'ALTER TABLE orders DROP more',
    )
    if (engine === 'mariadb' || engine === 'mysql') {
      const adding = (amount: number) =>
        `CREATE TRIGGER t BEFORE INSERT ON orders FOR EACH ROW SET NEW.id = NEW.id + ${amount}`
      await expectRolledBack(/TRIGGER BEFORE INSERT/, c, adding(100))
      // The texts of triggers are not compared, so only the copy shows the difference.
      await a.ask(adding(0))
      await expectRolledBack(/changed rows/, b, adding(0))
      for (const one of [a, b, c]) await one.ask('DROP TRIGGER t')
    }
    // All of `a` has moved when the ids collide.
    const [[ofA], [ofB]] = await Promise.all([idsIn(a), idsIn(b)])
    await expectRolledBack(
      /unique|duplicate/i,
      b,
      `INSERT INTO orders VALUES (${ofB?.id}, ${ofA?.id})`,
    )
  })

  it('OR-6: a column that is added during the copy arrives too', async () => {
    const { a, b } = await databases(['a', 'b'], table)
    let isAltered = false
    async function session() {
      if (!isAltered && (await idsIn(b)).length > 0) {
        isAltered = true
        await a.ask('ALTER TABLE orders ADD more INT DEFAULT 7')
        await b.ask('ALTER TABLE orders ADD more INT DEFAULT 0')
      }
      return a.session()
    }
    const { node, shard, resharding } = open({
      ...layout,
      placement: byHash({ buckets: 1 }),
      databases: { a: { ...a, session }, b },
    })
    await node.start()
    await shard(1).transaction((tx) => sql(tx, 'INSERT INTO orders VALUES (1, 1)'))
    expect(await resharding.run({ databases: ['b'] })).toEqual({ status: 'committed' })
    expect(await b.ask('SELECT more FROM orders')).toEqual([{ more: 7 }])
  })

  it.skipIf(engine === 'sqlite')(
    'OR-5: the mover gives way to an open transaction (SQLite has none that waits)',
    async () => {
      const { a, b } = await databases(['a', 'b'], table)
      const single = { ...layout, placement: byHash({ buckets: 1 }) }
      const { node, shard, resharding } = open({ ...single, databases: { a, b } })
      await node.start()
      let commit: (() => void) | undefined
      defer(() => commit?.())
      const slow = shard(1).transaction(async (tx) => {
        await sql(tx, 'INSERT INTO orders VALUES (1, 1)')
        await new Promise<void>((resolve) => {
          commit = resolve
        })
      })
      await until('the transaction', () => commit)
      const { id } = await resharding.begin({ databases: ['b'], pauseMaxMs: 300 })
      const error = await until(
        'an overrun',
        async () => (await resharding.find(id))?.steps[0]?.error,
      )
      expect(error).toContain('a transaction stayed open')
      expect(await resharding.run({ databases: ['a'] })).toMatchObject({
        reason: expect.stringContaining('under way'),
      })
      await shard(2).transaction((tx) => sql(tx, 'INSERT INTO orders VALUES (2, 2)'))
      commit?.()
      await slow
      expect(await resharding.wait(id)).toEqual({ status: 'committed' })
      expect([await idsIn(a), await idsIn(b)]).toEqual([[], [{ id: 1 }, { id: 2 }]])
    },
  )
}
