/** What one database keeps for a whole table or statement: unique values, the time, and prepared statements. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { dialects } from '../../../../src/features/sharding/database/dialects.ts'
import { type PoolFixture, range, rowsOf } from './fixture.ts'

/** Runs the texts on one connection, and returns what ORMs read of each error. */
const errorsOf = (fixture: PoolFixture, texts: readonly string[]) => (pool) =>
  fixture.withConnection(pool, async (connection) => {
    const errors: unknown[] = []
    for (const text of texts)
      await connection
        .query(text)
        .catch(({ code, errno, message, detail, constraint }) =>
          errors.push({ text, code, errno, message, detail, constraint }),
        )
    return errors
  })

export function duplicateCases(fixture: PoolFixture): void {
  const isPostgres = fixture.engine === 'postgres'

  it('rejects a unique value that another shard has, as one database does', async () => {
    const { same, refused, atomic, usersIn } = fixture
    for (const [name, table, columns] of [
      ['by_email', 'users', 'email'],
      ['by_cents', 'orders', 'user_id, cents'],
    ]) {
      await same(errorsOf(fixture, [`CREATE UNIQUE INDEX ${name} ON ${table} (${columns})`]))
      const drop = `DROP INDEX ${name} ${isPostgres ? '' : `ON ${table}`}`
      onTestFinished(() => same(errorsOf(fixture, [drop])))
    }
    const [[one], [other]] = [usersIn.a, usersIn.b]
    const insert = (id, user) =>
      `INSERT INTO users (id, email) VALUES (${id}, 'u${user}@example.com')`
    const rename = (id, user) =>
      `UPDATE users SET email = concat('u${user}', '@example.com') WHERE id = ${id}`
    const level = 'SET TRANSACTION ISOLATION LEVEL SERIALIZABLE'
    const serializable = isPostgres ? ['BEGIN', level] : [level, 'BEGIN']
    const texts = [
      insert(20, one),
      insert(20, other),
      insert(one, one),
      insert(20, 20),
      `INSERT INTO users (id, email) VALUES ${[30, 31].map((id) => `(${id}, 'twice')`)}`,
      'INSERT INTO users (id, email) VALUES (32, 0)',
      rename(one, other),
      rename(one, one),
      rename(99, one),
      `UPDATE users SET email = 'both' WHERE id IN (${one}, ${other})`,
      'INSERT INTO orders (id, user_id, cents) VALUES (100, 1, 7)',
      'INSERT INTO orders (id, user_id, cents) VALUES (101, 1, 7)',
      'UPDATE orders SET cents = 7 WHERE id = 11',
      ...serializable,
      insert(21, 21),
      rename(21, 22),
      rename(21, other),
      'ROLLBACK',
      'BEGIN',
      rename(one, 50),
      rename(other, one),
      insert(23, 50),
      'COMMIT',
    ]
    expect(await same(errorsOf(fixture, texts), [], atomic)).toHaveLength(10)
    if (isPostgres)
      await same(`${insert(24, 20)}, (25, 'x') ON CONFLICT (id) DO NOTHING`, [], atomic)
    else await refused(rename(one, 20).replace('users', 'IGNORE users'), /another key/)
  })
}

export function storedValueCases(fixture: PoolFixture): void {
  const isPostgres = fixture.engine === 'postgres'
  const codesOf = (statements: readonly (string | [string, unknown[]])[]) => async (pool) => {
    const codes: unknown[] = []
    for (const statement of statements)
      await pool.query(...[statement].flat()).catch(({ code }) => codes.push({ statement, code }))
    return codes
  }
  const failures = (...statements) => fixture.same(codesOf(statements), [], fixture.atomic)
  async function addUnique(table: string, type: string) {
    await failures(
      `ALTER TABLE ${table} ADD code ${type}`,
      `CREATE UNIQUE INDEX by_code ON ${table} (code)`,
    )
    onTestFinished(() => failures(`ALTER TABLE ${table} DROP COLUMN code`))
  }

  it('compares rounded values, and the other rows of all keys that it updates', async () => {
    await addUnique('orders', 'decimal(4, 1)')
    const [[one], [other]] = [fixture.usersIn.a, fixture.usersIn.b]
    const insert = 'INSERT INTO orders (id, user_id, code, cents) VALUES'
    const failed = await failures(
      `${insert} (600, ${one}, 1, -1), (612, ${one}, 2, -2), (624, ${other}, 3, -3)`,
      `${insert} (636, ${other}, 1.01, -4)`,
      'UPDATE orders SET code = code - 2 WHERE id IN (612, 624)',
      'UPDATE orders SET code = code - 1 WHERE id >= 600',
    )
    expect(failed).toHaveLength(2)
  })

  it.runIf(isPostgres)('rejects a duplicate only if the statement would store it', async () => {
    await addUnique('users', 'varchar(2)')
    const [[one], [other]] = [fixture.usersIn.a, fixture.usersIn.b]
    const insert = (id) => `INSERT INTO users AS u (id, email, code) VALUES (${id}, '', 'ab')`
    const upsert = (id, set) => `${insert(id)} ON CONFLICT (id) DO UPDATE SET ${set}`
    const failed = await failures(
      `UPDATE users SET code = 'ab' WHERE id = ${one}`,
      `UPDATE users SET code = 'abc' WHERE id = ${other}`,
      ["UPDATE users SET code = 'x' || $1 WHERE id = $1", [other]],
      upsert(40, "name = 'new'"),
      upsert(other, "name = 'old'"),
      upsert(other, "code = 'c'"),
      upsert(other, 'code = excluded.code'),
      upsert(other, "code = 'ab' WHERE u.name = 'new'"),
      ...range(4, 41).map(
        (id) => `WITH added AS (${insert(id)} RETURNING id) SELECT id FROM added`,
      ),
    )
    expect(failed).toHaveLength(7)
  })

  it.runIf(isPostgres)('finds a Date that two new rows share', async () => {
    await addUnique('users', 'timestamptz')
    const text = "INSERT INTO users (id, email, code) VALUES (50, '', $1), ($2, '', $1)"
    expect(await failures(...range(4, 51).map((id) => [text, [new Date(0), id]]))).toHaveLength(4)
  })
}

export function clockCases(fixture: PoolFixture): void {
  const now = fixture.engine === 'postgres' ? 'now()' : 'now(6)'
  const distinct = async (text: string) =>
    new Set((await rowsOf(fixture.pool, text)).map(({ name }) => name)).size

  it('gives all parts of a statement one time', async () => {
    await fixture.atomic.query(`UPDATE users SET name = ${now}`)
    await fixture.atomic.query(
      `INSERT INTO users (id, email, name) VALUES ${range(8, 10).map((id) => `(${id}, '', ${now})`)}`,
    )
    expect(await distinct('SELECT name FROM users')).toBe(2)
    expect(await distinct(`SELECT concat(${now}) AS name FROM users`)).toBe(1)
  })

  it.runIf(fixture.engine !== 'postgres')('leaves the clocks running, also after an error', () =>
    fixture.withConnection(fixture.atomic, async (connection) => {
      const times = async () => {
        const all: unknown[] = []
        for (const [id] of [fixture.usersIn.a, fixture.usersIn.b])
          all.push(
            (await rowsOf(connection, `SELECT concat(now(6)) AS t FROM users WHERE id = ${id}`))[0]
              .t,
          )
        return all
      }
      const expectRunning = async () => {
        const [before, after] = [await times(), await times()]
        expect(after.filter((time, at) => time === before[at])).toEqual([])
      }
      await connection.query('BEGIN')
      await connection.query('UPDATE users SET name = now()')
      await expectRunning()
      await expect(connection.query('UPDATE users SET name = repeat(now(), 9)')).rejects.toThrow(
        /too long/,
      )
      await expectRunning()
    }),
  )
}

export function resourceCases(fixture: PoolFixture): void {
  it('reports a database whose catalog cannot be refreshed', async () => {
    const dialect = dialects[fixture.engine === 'postgres' ? 'postgres' : 'mysql']
    const { run } = dialect
    let failures = 1
    const event = vi.spyOn(fixture.node.observer, 'event')
    onTestFinished(() => void vi.restoreAllMocks())
    await fixture.shop.each(() => {}) // discards the catalog
    vi.spyOn(dialect, 'run').mockImplementation((tx, statement) =>
      run(
        tx,
        statement.text.includes('AS fact') && failures-- > 0
          ? { text: 'SELECT denied', values: [] }
          : statement,
      ),
    )
    await fixture.same('SELECT id FROM users WHERE id = 1')
    const fields = expect.objectContaining({ task: expect.stringContaining('catalog refresh') })
    await vi.waitFor(() => expect(event).toHaveBeenCalledWith('backgroundFailed', fields), 60_000)
  })

  it.runIf(fixture.engine !== 'postgres')('closes prepared statements that name a key', () =>
    fixture.withConnection(fixture.pool, async (connection) => {
      const { connection: real } = await fixture.real.a.getConnection()
      real.release()
      const unprepare = vi.spyOn(Object.getPrototypeOf(real), 'unprepare')
      onTestFinished(() => unprepare.mockRestore())
      await connection.query('BEGIN')
      for (const user of range(240))
        await connection.execute('SELECT count(*) FROM orders WHERE user_id = ?', [user])
      expect(unprepare.mock.results.filter(({ value }) => value).length).toBeGreaterThanOrEqual(40)
    }),
  )
}
