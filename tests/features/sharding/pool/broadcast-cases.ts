/** Broadcasts through the pool: their cost, and transactions that also use sharded tables. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { type PoolFixture, range, rowsOf } from './fixture.ts'

/** Counts the requests of a call on the real connections. */
function countRoundTrips({ real }: Pick<PoolFixture, 'real'>) {
  const watched = new Set()
  let count = 0
  function watch(client) {
    const { stream } = client.connection ?? client
    if (watched.has(stream)) return
    watched.add(stream)
    const { write } = stream
    let askedAtBytes = -1
    const spy = vi.spyOn(stream, 'write').mockImplementation((...values) => {
      if (askedAtBytes !== stream.bytesRead) count++
      askedAtBytes = stream.bytesRead
      return write.apply(stream, values)
    })
    onTestFinished(() => spy.mockRestore())
  }
  for (const pool of [real.a, real.b]) pool.on('acquire', watch)
  return async (call: () => Promise<unknown>) => {
    count = 0
    await call()
    return count
  }
}

export function broadcastPoolCases(fixture: PoolFixture): void {
  const openSeats = (...schema: string[]) =>
    fixture.open({
      schema: [
        'CREATE TABLE plans (id int PRIMARY KEY, price int)',
        `CREATE TABLE seats (user_id int PRIMARY KEY, plan_id int,
          FOREIGN KEY (plan_id) REFERENCES plans (id) ON UPDATE CASCADE)`,
        ...schema,
      ],
      shards: { tables: { seats: 'user_id' }, broadcast: ['plans'] },
    })
  /** Returns the rows of each statement, or that it failed. */
  const script = (steps: readonly string[]) => (pool) =>
    fixture.withConnection(pool, async (connection) => {
      const results: unknown[] = []
      for (const text of steps) {
        const rows = await rowsOf(connection, text).catch((error) => {
          if (text.endsWith('/* fails */')) return []
          throw error
        })
        results.push(Array.isArray(rows) ? rows : [])
      }
      return results
    })
  const joined = 'SELECT user_id, id, price FROM seats JOIN plans ON id = plan_id ORDER BY user_id'
  const seats = `INSERT INTO seats VALUES ${range(8).map((user) => `(${user}, 1)`)}`

  it('SH-4: changes one broadcast row in at most 12 round trips, and shares transactions with sharded rows', async () => {
    const shop = await openSeats()
    const { same, atomic, pool, real, usersIn } = shop
    const inAtomic = (...steps: string[]) => same(script(steps), [], atomic)
    await inAtomic('BEGIN', 'INSERT INTO plans VALUES (1, 5)', seats, joined, 'COMMIT', joined)
    await inAtomic(
      'BEGIN',
      `DELETE FROM seats WHERE user_id = ${usersIn.b[0]}`,
      'UPDATE plans SET id = 2',
      'SAVEPOINT mine',
      'UPDATE plans SET price = 0',
      joined,
      'DELETE FROM plans /* fails */',
      'ROLLBACK TO SAVEPOINT mine',
      `INSERT INTO seats VALUES (${usersIn.b[0]}, 2)`,
      "INSERT INTO notes VALUES (1, 'a')",
      'UPDATE plans SET price = price + 1',
      'COMMIT',
      joined,
    )
    await inAtomic('BEGIN', 'UPDATE plans SET id = 3', 'DELETE FROM seats', 'ROLLBACK', joined)
    await same(
      script([
        'BEGIN',
        'UPDATE plans SET id = 4',
        joined,
        'UPDATE plans SET price = 7',
        'COMMIT',
        joined,
      ]),
    )
    await inAtomic('BEGIN', 'DELETE FROM seats WHERE plan_id = 4', 'DELETE FROM plans', 'COMMIT')
    expect(await rowsOf(real.b, 'SELECT * FROM plans')).toEqual([])

    await pool.query(`INSERT INTO plans VALUES ${range(500).map((id) => `(${id}, 0)`)}`)
    const count = countRoundTrips(shop)
    for (const through of [pool, atomic]) {
      // The least of several, because a started process also polls the databases.
      const counts: number[] = []
      for (const _ of range(8))
        counts.push(
          await count(() => through.query('UPDATE plans SET price = price + 1 WHERE id = 1')),
        )
      expect(Math.min(...counts)).toBeLessThanOrEqual(12)
    }
    expect(await rowsOf(real.b, 'SELECT price FROM plans WHERE id = 1')).toEqual([{ price: 16 }])
  })

  it('SH-4: commits nothing of a shared transaction if a copy rejects its change', async () => {
    const { atomic, pool, real, usersIn, withConnection } = await openSeats()
    await pool.query('INSERT INTO plans VALUES (1, 5)')
    await atomic.query(seats)
    await withConnection(atomic, async (connection) => {
      await connection.query('BEGIN')
      await connection.query(`DELETE FROM seats WHERE user_id IN (${usersIn.a})`)
      await expect(connection.query('DELETE FROM plans')).rejects.toThrow(/foreign key/)
      await connection
        .query('COMMIT')
        .catch((error) => expect(error.message).toMatch(/foreign key/))
    })
    expect(await rowsOf(pool, joined)).toHaveLength(8)
    expect(await rowsOf(real.a, 'SELECT id FROM plans')).toEqual([{ id: 1 }])
    await withConnection(pool, async (connection) => {
      for (const text of ['BEGIN', 'UPDATE plans SET price = 1']) await connection.query(text)
      await expect(connection.query('DELETE FROM seats WHERE user_id = 1')).rejects.toThrow(
        /acrossShards: 'atomic'/,
      )
    })
  })

  it('SH-4: functions and views read broadcast tables beside sharded ones, with the changes of the transaction', async () => {
    const sqlFunction = (name: string, query: string): string =>
      fixture.engine === 'postgres'
        ? `CREATE FUNCTION ${name}() RETURNS int LANGUAGE plpgsql STABLE AS $$ BEGIN RETURN (${query}); END $$`
        : `CREATE FUNCTION ${name}() RETURNS int READS SQL DATA RETURN (${query})`
    const { same, refused, atomic } = await openSeats(
      'CREATE VIEW priced AS SELECT user_id, price FROM seats JOIN plans ON id = plan_id',
      sqlFunction('top_price', 'SELECT max(price) FROM plans'),
      sqlFunction('double_price', 'SELECT 2 * top_price()'),
      sqlFunction('noted_price', 'SELECT max(price) + (SELECT count(*) FROM notes) FROM plans'),
    )
    await same('INSERT INTO plans VALUES (1, 5)')
    await same(seats, [], atomic)
    const afterChange = (read: string) =>
      same(script(['BEGIN', 'UPDATE plans SET price = price + 1', read, 'COMMIT']))
    await afterChange('SELECT user_id, price FROM priced ORDER BY user_id')
    await afterChange('SELECT user_id, double_price() AS price FROM seats ORDER BY user_id')
    await same('SELECT top_price() + user_id AS total FROM seats WHERE user_id = 1')
    await same('DELETE FROM seats WHERE user_id = 1 AND top_price() = 7')
    await same('INSERT INTO plans VALUES (2, double_price())')
    await refused('SELECT noted_price() FROM seats WHERE user_id = 1', /in only one database/)
  })
}
