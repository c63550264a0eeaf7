/** Cases of broadcast tables, for each engine. */
import { expect, it, vi } from 'vitest'
import { byHash } from '../../../../src/api/data.ts'
import { refuse } from '../../../../src/index.ts'
import { dyingWith } from '../broadcast/recovery-cases.ts'
import { type Connected, sql } from '../connect.mjs'
import type { Fixture } from '../fixture.ts'
import type { Tables } from '../random-query.ts'
import { committed, countIn, hooked, inTurn, rowsIn } from '../resharding/moving.ts'

const serial = {
  sqlite: 'INTEGER PRIMARY KEY',
  postgres: 'INT GENERATED ALWAYS AS IDENTITY PRIMARY KEY',
  mariadb: 'INT AUTO_INCREMENT PRIMARY KEY',
  mysql: 'INT AUTO_INCREMENT PRIMARY KEY',
}
const add = (code: string): string => `INSERT INTO countries (code, visits) VALUES ('${code}', 0)`
const visit = 'UPDATE countries SET visits = visits + 1'
const dump = (database: Connected) => rowsIn([database], 'SELECT * FROM countries')

export function broadcastCases({ engine, databases, open }: Fixture): void {
  const schema = (actions = '') => [
    `CREATE TABLE countries (id ${serial[engine]}, code VARCHAR(40) UNIQUE, visits INT, parent INT,
      FOREIGN KEY (parent) REFERENCES countries (id))`,
    `CREATE TABLE users (id INT PRIMARY KEY, country VARCHAR(40), FOREIGN KEY (country) REFERENCES countries (code) ${actions})`,
  ]
  const definition = { placement: byHash({ buckets: 8 }), tables: { users: 'id' } }
  function users(all: Record<string, Connected>) {
    const opened = open({ ...definition, databases: all, broadcast: ['countries'] })
    return {
      ...opened,
      change: (...texts: string[]) => opened.broadcast((tx) => inTurn(tx, texts)),
      async addUsers(country: string, from = 0) {
        for (let id = from; id < from + 12; id++)
          await opened
            .shard(id)
            .transaction((tx) => sql(tx, `INSERT INTO users VALUES (${id}, '${country}')`))
      },
    }
  }
  async function expectEqual(first: Connected, ...others: Connected[]): Promise<void> {
    for (const other of others) expect(await dump(other)).toEqual(await dump(first))
  }

  it('SH-4: runs the work once, and copies inserts, updates and deletions in an order that constraints allow', async () => {
    const { a, b, c } = await databases(['a', 'b', 'c'], ...schema())
    const { broadcast, change, query } = users({ a, b, c })
    const work = vi.fn((tx: unknown) =>
      inTurn(tx, [add('DE'), add("it''s returning ?"), add('FR')]),
    )
    await broadcast(work)
    expect(work).toHaveBeenCalledTimes(1)
    await change(
      "DELETE FROM countries WHERE code = 'DE'",
      add('DE'),
      'UPDATE countries SET parent = 4 WHERE id < 4',
    )
    await change("UPDATE countries SET code = 'a returning b' WHERE id = 3")
    await expectEqual(a, b, c)
    expect(await query((db) => db.selectFrom('countries').select('id').orderBy('id'))).toEqual([
      { id: 2 },
      { id: 3 },
      { id: 4 },
    ])
    await change('UPDATE countries SET parent = NULL', 'DELETE FROM countries')
    expect(await dump(c)).toEqual([])
    expect(await broadcast(() => refuse('no'))).toEqual(refuse('no'))
  })

  it('SH-4: concurrent broadcasts of several processes leave equal copies', async () => {
    const all = await databases(['a', 'b', 'c'], ...schema())
    const nodes = [users(all), users(all), users(all)]
    await Promise.all(nodes.map(({ node }) => node.start()))
    await nodes[0]?.change(add('DE'))
    await Promise.all(
      [...nodes, ...nodes, ...nodes].map(({ change }, at) => change(visit, add(`c${at}`))),
    )
    await expectEqual(all.a, all.b, all.c)
    expect(await countIn(all.c, "countries WHERE code = 'DE' AND visits = 9")).toBe(1)
  })

  it('SH-4: a deletion that a foreign key of another database forbids is applied nowhere', async () => {
    const { a, b } = await databases(['a', 'b'], ...schema())
    const { change, addUsers } = users({ a, b })
    await change(add('DE'))
    await addUsers('DE')
    await a.ask('DELETE FROM users')
    await expect(change('DELETE FROM countries')).rejects.toMatchObject({
      outcome: 'invalid',
      message: expect.stringMatching(/"b".*foreign key/is),
    })
    expect(await dump(a)).toHaveLength(1)
    await change(visit)
    await expectEqual(a, b)
  })

  it('SH-4: each database cascades for its own rows, and a changed primary key deletes none', async () => {
    const { a, b } = await databases(['a', 'b'], ...schema('ON DELETE CASCADE ON UPDATE CASCADE'))
    const { change, addUsers } = users({ a, b })
    await change(add('DE'))
    await addUsers('DE')
    await change("UPDATE countries SET code = 'EU'")
    const renumber = `UPDATE countries SET id = ${engine === 'postgres' ? 'DEFAULT' : 9}`
    // An identity column takes no value, so Postgres would need a snapshot.
    if (engine === 'postgres') await expect(change(renumber)).rejects.toThrow(/without row events/)
    else await change(renumber)
    expect(await rowsIn([a, b], "SELECT id FROM users WHERE country = 'EU'")).toHaveLength(12)
    await change('DELETE FROM countries')
    expect(await rowsIn([a, b], 'SELECT id FROM users')).toEqual([])
  })

  it('SH-5: tells whether the work has committed when a database is down, and a started process completes the copy', async () => {
    const { a, b } = await databases(['a', 'b'], ...schema())
    let isDown = async () => false
    const down = (): Promise<never> => Promise.reject(new Error('connection refused'))
    const { change } = users({ a, b: dyingWith(b, () => isDown()) })
    await change(add('DE'))
    isDown = async () => (await countIn(a, 'countries')) === 2
    await expect(change(add('FR'))).rejects.toMatchObject({
      outcome: 'unknown',
      details: { committedIn: 'a' },
    })
    expect([await countIn(a, 'countries'), await countIn(b, 'countries')]).toEqual([2, 1])
    const interrupted = users({ a, b: { ...hooked(b, down), transaction: down } })
    await expect(interrupted.change(add('IT'))).rejects.toMatchObject({ outcome: 'not-applied' })
    await users({ a, b }).node.start()
    await vi.waitFor(() => expectEqual(a, b), 20_000)
    expect(await dump(b)).toHaveLength(2)
  })

  it('SH-5: a copy that rejects a committed deletion catches up when the row is broadcast again', async () => {
    const { a, b } = await databases(['a', 'b'], ...schema())
    const { change } = users({ a, b })
    await change(add('DE'))
    const dying = users({ a, b: dyingWith(b, async () => (await countIn(a, 'countries')) === 0) })
    await expect(dying.change('DELETE FROM countries')).rejects.toMatchObject({
      outcome: 'unknown',
    })
    await b.ask("INSERT INTO users VALUES (1, 'DE')")
    await expect(change(add('FR'))).rejects.toThrow(/foreign key/i)
    const overriding = engine === 'postgres' ? 'OVERRIDING SYSTEM VALUE' : ''
    await change(`INSERT INTO countries ${overriding} VALUES (1, 'DE', 5, NULL)`)
    await expectEqual(a, b)
  })

  it('applies no broadcast while the columns of the copies differ', async () => {
    const { a, b } = await databases(['a', 'b'], ...schema())
    const { change } = users({ a, b })
    await change(add('DE'))
    await a.ask('ALTER TABLE countries ADD COLUMN area INT')
    await expect(change(add('FR'))).rejects.toMatchObject({ code: 'configuration' })
    await b.ask('ALTER TABLE countries ADD COLUMN area INT')
    await change('UPDATE countries SET area = 1')
    expect(await countIn(b, 'countries WHERE area = 1')).toBe(1)
  })

  it('adopts existing tables: fills empty copies, and refuses different ones', async () => {
    const { a, b, c } = await databases(['a', 'b', 'c'], ...schema())
    await open({ ...definition, databases: { a, b, c } }).node.start()
    await b.ask(add('DE'))
    await c.ask(add('FR'))
    await expect(users({ a, b, c }).node.start()).rejects.toThrow(/countries has different rows/)
    await c.ask('DELETE FROM countries')
    await users({ a, b, c }).change(add('IT'))
    await expectEqual(a, b, c)
    expect(await dump(c)).toHaveLength(2)
    const without = open({ ...definition, databases: { a, b, c } })
    await without.node.start()
    expect(await without.resharding.run({ databases: ['a'] })).toMatchObject({
      reason: expect.stringMatching(/broadcasts countries/),
    })
  })

  it('SH-4: a resharding fills a new database and retires the source, while broadcasts and writes go on', async () => {
    const { a, b, c } = await databases(['a', 'b', 'c'], ...schema())
    await users({ a, b }).change(add('DE'))
    const { node, change, addUsers, resharding, query } = users({ a, b, c })
    await node.start()
    await addUsers('DE')
    let [rounds, isOver] = [0, false]
    const moved = resharding.run({ databases: ['b', 'c'], pauseMaxMs: 10_000 }).finally(() => {
      isOver = true
    })
    while (!isOver) {
      await change(add(`c${++rounds}`))
      await addUsers(`c${rounds}`, rounds * 12)
      await new Promise((resolve) => setTimeout(resolve, 50))
    }
    expect(await moved).toEqual(committed)
    const later = users({ b, c })
    await later.change(add('last'))
    await change(visit)
    await expectEqual(b, c)
    const counts = await query((db: Tables) =>
      db
        .selectFrom('countries')
        .leftJoin('users', 'users.country', 'countries.code')
        .select(db.fn.count('users.id').as('count'))
        .groupBy('countries.id')
        .orderBy('countries.id')
        .limit(9_999),
    )
    expect(counts.map(({ count }) => Number(count))).toEqual([...Array(rounds + 1).fill(12), 0])
  })
}
