/** Cases of table shards, for each engine. */
import { expect, it } from 'vitest'
import { byHash, type TableShardsOptions } from '../../../../src/api/data.ts'
import { type Connected, sql } from '../connect.mjs'
import type { Fixture } from '../fixture.ts'
import type { Tables } from '../random-query.ts'
import { countIn, numbers } from '../resharding/moving.ts'

const create = (name: string): string =>
  `CREATE TABLE ${name} (id INT PRIMARY KEY, user_id INT, cents INT)`
const fourTables = (prefix: string): string[] => [0, 1, 2, 3].map((at) => create(prefix + at))
const refused = (message: RegExp, code = 'configuration') => ({
  code,
  message: expect.stringMatching(message),
})

export function tableCases({ databases, open }: Fixture): void {
  const orders = (all: Record<string, Connected>, tableShards?: TableShardsOptions, more = {}) =>
    open({
      databases: all,
      placement: byHash({ buckets: 4 }),
      tables: { orders: tableShards ? { key: 'user_id', tableShards } : 'user_id' },
      ...more,
    })
  const byId = { count: 4, key: 'id', by: 'modulo' } as const

  it('SH-1: the default hash fills every table of every database', async () => {
    const all = await databases(['a', 'b'], ...fourTables('orders_'))
    const { shard } = orders(all, { count: 4 })
    for (let user = 0; user < 60; user++) {
      const table = shard(user).table('orders')
      expect(shard(`00${user}`).tables('orders')).toEqual([table])
      await shard(user).transaction((tx) =>
        sql(tx, `INSERT INTO ${table} VALUES (${user}, ${user}, 1)`),
      )
    }
    for (const database of Object.values(all))
      for (const at of [0, 1, 2, 3])
        expect(await countIn(database, `orders_${at}`)).toBeGreaterThan(0)
  })

  it('adopts existing tables, and refuses missing or unlike tables and misplaced rows', async () => {
    const { a } = await databases(['a'], ...fourTables('orders_0').slice(0, 3))
    const name = (index: number) => `orders_0${index}`
    const start = (more = {}) => orders({ a }, { ...byId, name, ...more }).node.start()
    await expect(start()).rejects.toMatchObject(refused(/no table orders_03/))
    await a.ask('CREATE TABLE orders_03 (id INT PRIMARY KEY, cents INT, user_id INT)')
    await expect(start()).rejects.toMatchObject(refused(/column 2 of orders_03 is cents/))
    await a.ask('DROP TABLE orders_03')
    await a.ask(create('orders_03'))
    await a.ask(`INSERT INTO orders_01 SELECT n * 4 + 1, n, 1 FROM ${numbers(1_100)}`)
    await a.ask('INSERT INTO orders_01 VALUES (9002, 7, 1)')
    await expect(start({ by: 'hash' })).rejects.toMatchObject(refused(/which the rule puts into/))
    await expect(start()).rejects.toMatchObject(refused(/id "9002", .* into orders_02/))
    await a.ask('DELETE FROM orders_01 WHERE id = 9002')
    await a.ask('INSERT INTO orders_02 VALUES (2, -1, 1)')
    await expect(start({ count: 2 })).rejects.toMatchObject(refused(/orders_02 .* raise "count"/))
    const { shard, query } = orders({ a }, { ...byId, name })
    expect(
      await query((db) => db.selectFrom('orders').select('id').where('user_id', '=', 7)),
    ).toEqual([{ id: 29 }])
    expect(shard(7).table('orders', 29)).toBe('orders_01')
    expect(shard(7).tables('orders')).toHaveLength(4)
    expect(() => shard(7).table('orders')).toThrow(/table key of orders is missing/)
  })

  it('refuses a later start with another count, key, rule or name', async () => {
    const all = await databases(
      ['a'],
      ...fourTables('orders_'),
      ...fourTables('o'),
      create('orders'),
    )
    const first = { ...byId, by: (id: number) => id % 4 }
    await orders(all, first).node.start()
    const changes = [
      { count: 2 },
      { key: 'user_id' },
      { by: 'hash' as const },
      { by: (id: number) => (id >> 1) % 4 },
      { name: (at: number) => `o${at}` },
    ]
    for (const layout of [undefined, ...changes.map((change) => ({ ...first, ...change }))])
      await expect(orders(all, layout).node.start()).rejects.toMatchObject(
        refused(/layout of orders/),
      )
    await orders(all, { ...first, by: (key: number) => key - 4 * Math.floor(key / 4) }).node.start()
  })

  it('splits a table, and raises the count, once the earlier tables are gone', async () => {
    const { a } = await databases(['a'], create('orders'), create('two_0'), create('two_1'))
    await a.ask(`INSERT INTO orders SELECT n, n, 1 FROM ${numbers(20)}`)
    await orders({ a }).node.start()
    const two = { ...byId, count: 2, name: (at: number) => `two_${at}` }
    for (const at of [0, 1])
      await a.ask(`INSERT INTO two_${at} SELECT * FROM orders WHERE id % 2 = ${at}`)
    await expect(orders({ a }, two).node.start()).rejects.toMatchObject(
      refused(/expected one table/),
    )
    await a.ask('ALTER TABLE orders RENAME TO orders_before')
    await orders({ a }, two).node.start()
    for (const text of fourTables('orders_')) await a.ask(text)
    for (const at of [0, 1, 2, 3])
      await a.ask(`INSERT INTO orders_${at} SELECT * FROM two_${at % 2} WHERE id % 4 = ${at}`)
    for (const at of [0, 1]) await a.ask(`ALTER TABLE two_${at} RENAME TO two_${at}_before`)
    const { b } = await databases(['b'], ...fourTables('orders_'))
    const { node, query, resharding } = orders({ a, b }, byId)
    await node.start()
    expect(await resharding.run({ databases: ['a', 'b'] })).toEqual({ status: 'committed' })
    expect(await query((db) => db.selectFrom('orders').select('id').limit(99))).toHaveLength(20)
  })

  it('SH-6: reads only the tables that a condition on the table key allows', async () => {
    const { a } = await databases(['a'], ...fourTables('orders_'))
    const { node, query } = orders({ a }, byId)
    await node.start()
    for (const id of [1, 2, 6]) await a.ask(`INSERT INTO orders_${id % 4} VALUES (${id}, 7, 1)`)
    await a.ask('DROP TABLE orders_3')
    const ids = (db: Tables) => db.selectFrom('orders').select('id').orderBy('id').limit(9)
    expect(await query((db: Tables) => ids(db).where('id', 'in', [1, 6]))).toEqual([
      { id: 1 },
      { id: 6 },
    ])
    await expect(query(ids)).rejects.toThrow(/orders_3/)
  })

  it('SH-6: answers for one shard key what cannot be merged, or has more than rowsMax rows', async () => {
    const { a } = await databases(['a'], ...fourTables('orders_'))
    const { query } = orders({ a }, byId, { rowsMax: 5 })
    for (const at of [0, 1, 2, 3])
      await a.ask(`INSERT INTO orders_${at} SELECT n * 4 + ${at}, 7, 1 FROM ${numbers(10)}`)
    const own = (db: Tables) =>
      db.selectFrom('orders').where('user_id', '=', 7).orderBy('id', 'desc')
    expect(await query((db: Tables) => own(db).selectAll())).toHaveLength(40)
    const [last] = await query((db: Tables) =>
      own(db).select(
        db.fn
          .sum('cents')
          .over((over) => over.orderBy('id'))
          .as('total'),
      ),
    )
    expect(Number(last?.total)).toBe(40)
  })
}
