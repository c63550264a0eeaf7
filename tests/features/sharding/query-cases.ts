/** Cases of routing and merging, for each engine. */
import * as kysely from 'kysely'
import { expect, it } from 'vitest'
import { byHash, byList } from '../../../src/api/data.ts'
import { sql } from './connect.mjs'
import type { Fixture } from './fixture.ts'
import { randomQuery, type Select, seeded, type Tables } from './random-query.ts'

const layout = {
  placement: byHash({ buckets: 32 }),
  tables: { orders: 'user_id', items: 'user_id' },
}
/** No collation here sorts as JavaScript does. */
const types = {
  sqlite: 'city TEXT COLLATE NOCASE, placed TEXT, extra TEXT',
  postgres: 'city TEXT COLLATE "en-x-icu", placed TIMESTAMPTZ, extra JSONB',
  mariadb: 'city VARCHAR(40) COLLATE utf8mb4_unicode_ci, placed DATETIME(6), extra JSON',
  mysql: 'city VARCHAR(40) COLLATE utf8mb4_unicode_ci, placed DATETIME(6), extra JSON',
}
const cities = ["'athens'", "'Bern'", "'Évora'", "'l''Aquila?'", "'Zug 🏔'", "'10'", "'9'"]

function insertsOf(user: number): string[] {
  const { below, pick } = seeded(user)
  const orNull = (value: unknown) => (below(8) === 0 ? 'NULL' : value)
  const ids = Array.from({ length: 1 + below(12) }, (_, at) => at * 100 + user)
  const orders = ids.map((id) => {
    const placed = `'2026-01-0${1 + below(2)} 10:00:00.00000${below(4)}'`
    const values = [below(25) - 5, below(60) / 4, pick(cities), placed, `'{"n": ${id}}'`]
    return `(${id}, ${user}, ${values.map(orNull)})`
  })
  const items = ids.map((_, line) => `(${user}, ${pick(ids)}, ${line}, ${orNull(below(12))})`)
  return [`INSERT INTO orders VALUES ${orders}`, `INSERT INTO items VALUES ${items}`]
}

export function queryCases({ engine, databases, open, records }: Fixture): void {
  const schema = [
    `CREATE TABLE orders (id INT PRIMARY KEY, user_id BIGINT, cents INT, price DECIMAL(12, 2), ${types[engine]})`,
    'CREATE TABLE items (user_id BIGINT, order_id INT, line INT, quantity INT)',
  ]
  const ids = (tables: Tables): Select => tables.selectFrom('orders').select('id')

  it('SH-4, SH-6: 200 random queries give the same rows over three shards as on one database', async () => {
    const { whole, ...three } = await databases(['a', 'b', 'c', 'whole'], ...schema)
    const { shard, query } = open({ ...layout, databases: three })
    for (let user = 0; user < 40; user++) {
      for (const insert of insertsOf(user)) {
        await Promise.all([whole.ask(insert), shard(user).transaction((tx) => sql(tx, insert))])
      }
    }
    for (const one of Object.values(three))
      expect(await one.ask('SELECT id FROM orders')).not.toEqual([])

    async function compare(title: string, build: (tables: Tables) => Select): Promise<number> {
      let plain = { sql: '', parameters: [] as readonly unknown[] }
      const found = await query((tables: Tables) => {
        plain = build(tables).compile()
        return build(tables)
      }).catch((error: unknown) => error)
      const expected = await whole.ask(plain.sql, plain.parameters)
      expect(
        found,
        `${title}: ${plain.sql} ${found instanceof Error ? found.message : ''}`,
      ).toEqual(expected)
      return expected.length
    }
    const seeds = Number(process.env.HOLDFAST_SEEDS ?? 200)
    let withRows = 0
    for (let seed = 1; seed <= seeds; seed++) {
      if (
        await compare(`seed ${seed}`, (tables) =>
          randomQuery(tables, seed, engine === 'sqlite' || engine === 'postgres'),
        )
      )
        withRows++
    }
    expect(withRows).toBeGreaterThan(seeds * 0.7)
    await compare('expressions of aggregates', (tables) =>
      tables
        .selectFrom('orders')
        .select((eb) => [
          eb('cents', '%', 3).as('rest'),
          eb(eb.fn.sum('cents'), '/', eb.fn.countAll()).as('mean'),
        ])
        .groupBy('rest')
        .orderBy('rest')
        .limit(9),
    )
    await compare('extremes by a collation', (tables) =>
      tables
        .selectFrom('orders')
        .select(tables.fn.max('city').as('last'))
        .groupBy('cents')
        .orderBy('cents')
        .limit(99),
    )
    await compare('a page by keyset', (tables) =>
      ids(tables).where('id', '>', 117).orderBy('id').limit(9),
    )
  })

  it('SH-2, SH-5, SH-6, SH-8: what cannot be answered rightly is refused by name', async () => {
    const { shard, query } = open({
      ...layout,
      databases: await databases(['a', 'b'], ...schema),
      rowsMax: 3,
    })
    for (const user of [1, 2, 3, 4])
      await shard(user).transaction((tx) => sql(tx, insertsOf(user)[0] ?? ''))
    const one = (tables: Tables): Select => ids(tables).limit(1)
    const refused: Record<string, (tables: Tables) => unknown> = {
      'shard key is undefined': (t) => one(t).where('user_id', '=', undefined),
      'shard key is "ann"; expected a whole number': (t) => one(t).where('user_id', '=', 'ann'),
      'a write': (t) => t.updateTable('orders').set({ user_id: 2 }).where('user_id', '=', 1),
      'raw SQL': (t) => one(t).where('user_id', '=', 1).where(kysely.sql<boolean>`1 = 1 or 1 = 1`),
      'a subquery': (t) => one(t).where('id', 'in', ids(t)),
      'a set operation': (t) => one(t).union(ids(t)),
      'a locking clause': (t) => one(t).forUpdate(),
      'a join of items': (t) => one(t).innerJoin('items', 'order_id', 'id'),
      'the table users': (t) => t.selectFrom('users').selectAll(),
      'a window function': (t) => one(t).select(t.fn.countAll().over().as('n')),
      'neither grouped nor aggregated': (t) => one(t).groupBy('city'),
      'DISTINCT with an order': (t) => one(t).distinct().orderBy('city'),
      'offset of a query': (t) => one(t).offset(-1),
      'without execute()': (t) => one(t).execute(),
      'refused the statement': (t) => one(t).where('orders.missing', '=', 1),
    }
    for (const [words, build] of Object.entries(refused)) {
      const error = { code: 'invalid-argument', message: expect.stringContaining(words) }
      await expect(query(build as typeof ids), words).rejects.toMatchObject(error)
    }
    expect(() => shard(undefined as never)).toThrow('shard key is undefined')
    await expect(query((t: Tables) => one(t).groupBy('id'))).rejects.toMatchObject({
      code: 'limit-exceeded',
    })
  })

  it('SH-7: a shard that is silent fails only the queries that need it', async () => {
    const { a, b } = await databases(['a', 'b'], ...schema)
    const listed = { ...layout, placement: byList({ a: ['1'], b: ['2'] }) }
    await open({ ...listed, databases: { a, b } }).node.start()
    const silent = {
      ...listed,
      databases: { a, b: { ...b, session: () => new Promise<never>(() => {}) } },
    }
    expect(await open(silent).query((t: Tables) => ids(t).where('user_id', '=', 1))).toEqual([])
    const all = (t: Tables): Select => ids(t).limit(1)
    await expect(open({ ...silent, timeoutMs: 100 }).query(all)).rejects.toMatchObject({
      code: 'unavailable',
    })
    const impatient = open(silent).query(all, { signal: AbortSignal.timeout(20) })
    await expect(impatient).rejects.toMatchObject({ code: 'cancelled' })
  })

  it('SH-1, SH-3: a setup that would misplace rows is refused, and a lost map is made again', async () => {
    const loose = `CREATE TABLE names (name VARCHAR(9) COLLATE ${{ sqlite: 'NOCASE', postgres: '"C"' }[engine] ?? 'utf8mb4_roman_ci'})`
    const { a, b } = await databases(['a', 'b'], ...schema, loose)
    await a.ask(
      `INSERT INTO orders (id, user_id) VALUES ${[...'12345678'].map((id) => `(${id}, ${id})`)}`,
    )
    const read = (more: object, path?: string) =>
      open({ ...layout, databases: { a, b }, ...more }, path).query((t: Tables) => ids(t).limit(9))
    await expect(read({})).rejects.toThrow('start with this database alone')
    await expect(read({ tables: { orders: 'user' } })).rejects.toThrow(
      'orders.user in "a" is missing',
    )
    if (engine !== 'postgres') {
      await expect(
        open({ ...layout, databases: { a }, tables: { names: 'name' } }).node.start(),
      ).rejects.toThrow('collation')
    }
    expect(await read({ databases: { a } })).toHaveLength(8)
    await expect(read({ placement: byHash({ buckets: 8 }) })).rejects.toThrow('expected hash of 32')
    await expect(read({ tables: { orders: 'id' } })).rejects.toThrow('expected user_id')
    await expect(read({ databases: { a: b, b: a } })).rejects.toThrow('has no bucket assignments')
    await expect(read({ databases: { b } })).rejects.toThrow('add it to the databases')
    expect(await read({}, `${records()}-new`)).toHaveLength(8)
  })
}
