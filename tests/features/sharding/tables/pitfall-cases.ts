/** Queries and values that sharding middleware is known to get wrong, against one unsharded database. */
import { expect, it } from 'vitest'
import { byHash } from '../../../../src/api/data.ts'
import { sql } from '../connect.mjs'
import type { Fixture } from '../fixture.ts'
import type { Select, Tables } from '../random-query.ts'
import { countIn, inTurn, isMysql, rowsIn } from '../resharding/moving.ts'

const orders = (name: string): string =>
  `CREATE TABLE ${name} (id BIGINT, user_id INT, kind INT, cents INT)`
const notes = (name: string): string =>
  `CREATE TABLE ${name} (id INT, user_id INT, order_id BIGINT)`
const kinds = 'CREATE TABLE kinds (kind INT PRIMARY KEY)'
const kindRows = 'INSERT INTO kinds VALUES (0), (1), (9)'
const large = 2n ** 62n + 1n

const withNotes = (db: Tables): Select =>
  db
    .selectFrom('orders')
    .leftJoin('notes', (on) =>
      on.onRef('notes.user_id', '=', 'orders.user_id').onRef('notes.order_id', '=', 'orders.id'),
    )
    .select(['cents', 'notes.id'])
    .orderBy('cents')
const cents = (db: Tables): Select => db.selectFrom('orders').select('cents').orderBy('cents')
const perKind = (db: Tables): Select =>
  db
    .selectFrom('orders')
    .select(['orders.kind', db.fn.sum('orders.cents').as('total')])
    .groupBy('orders.kind')

const queries: Readonly<Record<string, (db: Tables) => Select>> = {
  'a left join of two layouts': withNotes,
  'a left join for one order': (db) => withNotes(db).where('orders.id', '=', 2),
  'a left join for one user': (db) => withNotes(db).where('orders.user_id', '=', 2),
  'rows without a match': (db) => withNotes(db).where('notes.id', 'is', null),
  'a column with the name of a table key': (db) => withNotes(db).where('notes.id', '=', 11),
  'a left join from a broadcast table': (db) =>
    db
      .selectFrom('kinds')
      .leftJoin('orders', 'orders.kind', 'kinds.kind')
      .select(['kinds.kind', db.fn.count('cents').as('count')])
      .groupBy('kinds.kind')
      .orderBy('kinds.kind'),
  'columns with the logical name': (db) => perKind(db).orderBy('orders.kind'),
  'the top group by another order': (db) => perKind(db).orderBy('total', 'desc'),
  'a negative table key': (db) => cents(db).where('id', 'in', [-1, -4]),
  'a table key beyond 2^53': (db) => cents(db).where('id', '=', large),
  'a number as a string': (db) => cents(db).where('id', '=', '-1'),
  'a range of the table key': (db) => cents(db).where('id', '>=', 0).where('id', '<', 4),
  'the table key or another column': (db) =>
    cents(db).where((eb) => eb('id', '=', 1).or('kind', '=', 0)),
}

export function pitfallCases({ engine, databases, open }: Fixture): void {
  const placement = byHash({ buckets: 8 })

  it('SH-6: outer joins, qualified names and unusual table keys equal one database', async () => {
    const { whole } = await databases(['whole'], orders('orders'), notes('notes'), kinds, kindRows)
    const physical = [0, 1, 2].flatMap((at) => [orders(`orders_${at}`), notes(`notes_${at}`)])
    const { shard, query } = open({
      databases: await databases(['a', 'b'], ...physical, kinds, kindRows),
      placement,
      tables: {
        orders: { key: 'user_id', tableShards: { count: 3, key: 'id', by: 'modulo' } },
        notes: { key: 'user_id', tableShards: { count: 3, key: 'id' } },
      },
      broadcast: ['kinds'],
    })
    async function insert(table: string, id: number | bigint, user: number, rest: unknown[]) {
      const values = `VALUES (${[id, user, ...rest]})`
      const name = shard(user).table(table, id)
      await whole.ask(`INSERT INTO ${table} ${values}`)
      await shard(user).transaction((tx) => sql(tx, `INSERT INTO ${name} ${values}`))
    }
    for (const [at, id] of [-4, -1, 0, 1, 2, 3, large - 1n, large].entries()) {
      await insert('orders', id, at % 5, [at % 2, 10 + at])
      if (at % 2 === 1) await insert('notes', 10 + at, at % 5, [id])
    }
    for (const [name, build] of Object.entries(queries)) {
      let plain = { sql: '', parameters: [] as readonly unknown[] }
      const found = await query((db: Tables) => {
        const built = build(db).limit(name.includes('top') ? 1 : 99)
        plain = built.compile()
        return built
      })
      expect(found, name).not.toEqual([])
      expect(found, name).toEqual(await whole.ask(plain.sql, [...plain.parameters]))
    }
  })

  it('SH-4: copies of a broadcast table agree on generated ids, random values and large binary values', async () => {
    const [id, binary, random, bytes] = isMysql(engine)
      ? ['INT AUTO_INCREMENT', 'LONGBLOB', 'uuid()', "repeat(x'00ff275c', 100000)"]
      : engine === 'postgres'
        ? ['SERIAL', 'BYTEA', 'random()', "decode(repeat('00ff275c', 100000), 'hex')"]
        : ['INTEGER', 'BLOB', 'random()', 'randomblob(400000)']
    const { a, b } = await databases(
      ['a', 'b'],
      orders('orders'),
      `CREATE TABLE files (id ${id} PRIMARY KEY, token VARCHAR(40), content ${binary})`,
    )
    const insert = `INSERT INTO files (token, content) VALUES (${random}, ${bytes})`
    await b.transaction((tx) => inTurn(tx, [insert, 'DELETE FROM files'])) // its counter is ahead
    const tables = { orders: 'user_id' }
    const { broadcast } = open({ databases: { a, b }, placement, tables, broadcast: ['files'] })
    await broadcast((tx) => sql(tx, insert))
    expect(await countIn(b, 'files WHERE length(content) = 400000')).toBe(1)
    expect(await rowsIn([b], 'SELECT * FROM files')).toEqual(
      await rowsIn([a], 'SELECT * FROM files'),
    )
  })
}
