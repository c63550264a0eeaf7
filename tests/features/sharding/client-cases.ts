/** Cases of what a user sets on the builder, the pool or the transaction, for each engine. */
import { setTimeout as sleep } from 'node:timers/promises'
import * as kysely from 'kysely'
import { expect, it } from 'vitest'
import { byHash } from '../../../src/api/data.ts'
import { connect, sql } from './connect.mjs'
import type { Fixture } from './fixture.ts'
import type { Tables } from './random-query.ts'

export function clientCases({ engine, databases, open, defer }: Fixture): void {
  const isMysql = engine === 'mariadb' || engine === 'mysql'
  const layout = { placement: byHash({ buckets: 8 }), tables: { orders: 'user_id' } }
  const table = `CREATE TABLE orders (user_id INT, is_paid ${isMysql ? 'TINYINT(1)' : 'INT'}, due_on DATE)`
  const users = [1, 2, 3, 4, 5, 6]

  async function filled(mysqlOptions?: object) {
    const all = await databases(['a', 'b'], table)
    for (const name of mysqlOptions ? (['a', 'b'] as const) : []) {
      all[name] = await connect(all[name].url, mysqlOptions)
      defer(all[name].close)
    }
    const orders = open({ ...layout, databases: all })
    for (const user of users) {
      const insert = `INSERT INTO orders VALUES (${user}, ${user % 2}, '2026-01-0${user}')`
      await orders.shard(user).transaction((tx) => sql(tx, insert))
    }
    return { ...orders, all }
  }

  it('plugins of Kysely transform the rows of one shard and of several', async () => {
    const { query } = await filled()
    const orders = (tables: Tables) =>
      tables.selectFrom('orders').withPlugin(new kysely.CamelCasePlugin()).select('userId')
    const found = await Promise.all([
      query((tables: Tables) => orders(tables).where('userId', '=', 3)),
      query((tables: Tables) => orders(tables).orderBy('dueOn', 'desc').limit(2)),
      query((tables: Tables) =>
        tables.selectFrom('orders').select('user_id').where('user_id', '=', 1),
      ),
    ])
    expect(found).toEqual([[{ userId: 3 }], [{ userId: 6 }, { userId: 5 }], [{ user_id: 1 }]])
  })

  it('a query that another Kysely built runs on the shards, not on its connection', async () => {
    const { query } = await filled()
    const init = () => Promise.reject(new Error('it connected'))
    const other: Tables = new kysely.Kysely({
      dialect: {
        createAdapter: () => new kysely.SqliteAdapter(),
        createDriver: () => Object.assign(new kysely.DummyDriver(), { init }),
        createIntrospector: (db) => new kysely.SqliteIntrospector(db),
        createQueryCompiler: () => new kysely.SqliteQueryCompiler(),
      },
    })
    const first = other.selectFrom('orders').select('user_id').orderBy('user_id').limit(1)
    expect(await query(() => first)).toEqual([{ user_id: 1 }])
  })

  if (isMysql) {
    it('DISTINCT of a BIT has the type that one database gives', async () => {
      const all = await databases(
        ['a', 'b', 'whole'],
        'CREATE TABLE orders (user_id INT, flags BIT(4))',
      )
      const { shard, query } = open({ ...layout, databases: { a: all.a, b: all.b } })
      for (const user of users) {
        const insert = `INSERT INTO orders VALUES (${user}, ${user % 3})`
        await Promise.all([all.whole.ask(insert), shard(user).transaction((tx) => sql(tx, insert))])
      }
      const flags = (tables: Tables) =>
        tables.selectFrom('orders').select('flags').distinct().orderBy('flags').limit(9)
      expect(await query(flags)).toEqual(
        await all.whole.ask('SELECT DISTINCT flags FROM orders ORDER BY flags LIMIT 9'),
      )
    })

    it("a pool's typeCast and dateStrings apply across shards", async () => {
      type Field = { type: string; length: number; string(): string | null }
      const typeCast = (field: Field, next: () => unknown) =>
        field.type === 'TINY' && field.length === 1 ? field.string() === '1' : next()
      const { query } = await filled({ typeCast, dateStrings: true })
      const rows = (tables: Tables) =>
        tables.selectFrom('orders').selectAll().orderBy('due_on').limit(1)
      expect(await query(rows)).toEqual([{ user_id: 1, is_paid: true, due_on: '2026-01-01' }])
      const groups = (tables: Tables) =>
        tables
          .selectFrom('orders')
          .select(['is_paid', tables.fn.max('due_on').as('last')])
          .groupBy('is_paid')
          .orderBy('is_paid')
          .limit(9)
      expect(await query(groups)).toEqual([
        { is_paid: false, last: '2026-01-06' },
        { is_paid: true, last: '2026-01-05' },
      ])
    })
  }

  it('a read-only transaction reads, also while its bucket is leaving', async () => {
    const { shard, all } = await filled()
    const readOnly = (text: string, more = {}) =>
      shard(3).transaction((tx) => sql(tx, text), { readOnly: true, ...more })
    const select = 'SELECT is_paid FROM orders WHERE user_id = 3'
    for (const state of ['owned', 'leaving']) {
      for (const { ask } of Object.values(all))
        await ask(`UPDATE holdfast_shard_bucket SET state = '${state}'`)
      expect(await readOnly(select)).toEqual([{ is_paid: 1 }])
      expect(await readOnly(select, { isolation: 'serializable' })).toEqual([{ is_paid: 1 }])
    }
    if (engine !== 'sqlite')
      await expect(readOnly('DELETE FROM orders')).rejects.toThrow(/read.only/i)
  })

  if (engine !== 'sqlite') {
    it('a read-only transaction follows a key that another process has moved', async () => {
      const { a, b } = await databases(['a', 'b'], table)
      await a.ask(`INSERT INTO orders (user_id) VALUES ${users.map((user) => `(${user})`)}`)
      const { node } = open({ ...layout, databases: { a } })
      await node.start()
      await node.stop()
      const [reader, mover] = [1, 2].map(() => open({ ...layout, databases: { a, b } }))
      const readAll = () =>
        Promise.all(
          users.map((user) =>
            reader
              ?.shard(user)
              .transaction((tx) => sql(tx, `SELECT user_id FROM orders WHERE user_id = ${user}`), {
                readOnly: true,
              }),
          ),
        )
      const expected = users.map((user) => [{ user_id: user }])
      expect(await readAll()).toEqual(expected)
      await mover?.node.start()
      let isMoved = false
      const moving = mover?.resharding.run({ databases: ['a', 'b'] }).finally(() => {
        isMoved = true
      })
      for (; !isMoved; await sleep(100)) expect(await readAll()).toEqual(expected)
      await moving
      expect(await b.ask('SELECT 1 FROM orders')).not.toEqual([])
      expect(await readAll()).toEqual(expected)
    })
  }
}
