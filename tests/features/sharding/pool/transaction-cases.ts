/** Transactions, settings and connection state of a pool's session. */
import { expect, it } from 'vitest'
import { type PoolFixture, range, rowsOf } from './fixture.ts'

export const rename = (user, name) => `UPDATE users SET name = '${name}' WHERE id = ${user}`
export const nameOf = (user) => `SELECT name FROM users WHERE id = ${user}`
export const names = 'SELECT id, name FROM users ORDER BY id'

/** Runs the statements on one connection. Returns the rows of each, or its error code, or the message of a refusal. */
export const script =
  (fixture, ...steps) =>
  (pool = fixture.pool) =>
    fixture.withConnection(pool, async (connection) => {
      const answers = []
      for (const step of steps.flat()) {
        const answer =
          typeof step === 'string'
            ? fixture.run(connection, step).then(({ rows }) => rows)
            : step(connection)
        answers.push(
          await answer.catch((error) =>
            error.outcome
              ? `${error.outcome}: ${error.message}`
              : (error.code ?? Promise.reject(error)),
          ),
        )
      }
      return answers
    })

export const beginAt = ({ engine }, level) =>
  engine === 'postgres'
    ? ['BEGIN', `SET TRANSACTION ISOLATION LEVEL ${level}`]
    : [`SET TRANSACTION ISOLATION LEVEL ${level}`, 'BEGIN']

const addItem = (order, user) =>
  `INSERT INTO order_items (id, order_id, user_id, product_id, quantity) VALUES (1, ${order}, ${user}, 1, 1)`
const duplicate = 'INSERT INTO orders (id, user_id) VALUES (18, 1), (11, 1)'

export function transactionCases(fixture: PoolFixture): void {
  const last = async (...steps) => (await script(fixture, ...steps)()).at(-1)
  const price = 'UPDATE products SET price = price + 1 WHERE id = 1'
  const prices = 'SELECT price FROM products ORDER BY id'

  it.each(
    Object.entries({
      'own writes': ['BEGIN', names, rename(1, 'x'), names, 'ROLLBACK', names],
      'no statement': [
        'BEGIN',
        'COMMIT',
        'COMMIT',
        'ROLLBACK',
        'SAVEPOINT a',
        'RELEASE SAVEPOINT a',
      ],
      'an error': ['BEGIN', rename(1, 'y'), duplicate, nameOf(1), 'COMMIT'],
      'a savepoint before the key': [
        'BEGIN',
        'SAVEPOINT a',
        rename(1, 'z'),
        duplicate,
        'ROLLBACK TO SAVEPOINT a',
        rename(2, 'z'),
        'COMMIT',
      ],
      'savepoints of one name': [
        'BEGIN',
        'SAVEPOINT a',
        rename(1, 'p'),
        'SAVEPOINT a',
        rename(1, 'q'),
        'RELEASE SAVEPOINT a',
        'ROLLBACK TO SAVEPOINT a',
        'COMMIT',
      ],
      'a second BEGIN': ['BEGIN', rename(1, 'r'), 'BEGIN', 'ROLLBACK'],
      'read only': ['START TRANSACTION READ ONLY', names, rename(1, 's'), 'COMMIT'],
      'a late isolation level': [
        'BEGIN',
        nameOf(1),
        'SET TRANSACTION ISOLATION LEVEL SERIALIZABLE',
        'ROLLBACK',
      ],
      'broadcast tables': [
        'BEGIN',
        names,
        price,
        prices,
        'ROLLBACK',
        'BEGIN',
        price,
        price,
        'COMMIT',
        price,
        prices,
      ],
      'an unsharded table': [
        'BEGIN',
        "INSERT INTO notes VALUES (1, 'a')",
        names,
        'SELECT * FROM notes',
        'COMMIT',
      ],
    }),
  )('acts as one database with %s', (_, steps) => fixture.same(script(fixture, steps)))

  it.each(['READ COMMITTED', 'REPEATABLE READ'])('keeps %s', (level) =>
    fixture.same((pool) =>
      script(
        fixture,
        beginAt(fixture, level),
        names,
        () => fixture.run(pool, rename(3, level)),
        names,
        'COMMIT',
      )(pool),
    ),
  )

  it('finds the key of a row that is newer than its first read', () =>
    fixture.same((pool) =>
      script(
        fixture,
        'BEGIN',
        names,
        'UPDATE orders SET cents = 1 WHERE id = 21',
        () => fixture.run(pool, 'INSERT INTO orders (id, user_id) VALUES (28, 2)'),
        'UPDATE orders SET cents = 2 WHERE id = 28',
        'COMMIT',
      )(pool),
    ))

  it('refuses a second key, also in the same database', async () => {
    const [one, other] = fixture.usersIn.a
    for (const second of [rename(other, 'x'), "INSERT INTO notes VALUES (2, 'b')"])
      expect(await last('BEGIN', rename(one, 'x'), second)).toMatch(/^invalid.*acrossShards/)
    expect(await last('BEGIN', rename(one, 'x'), price)).toMatch(/^invalid.*and broadcast tables/)
    for (const second of [nameOf(other), names])
      expect(await last(beginAt(fixture, 'SERIALIZABLE'), nameOf(one), second)).toMatch(
        /^invalid.*SERIALIZABLE/,
      )
    await fixture.expectSameTables()
  })

  it('guards a write outside a transaction', () => {
    const [one, other] = fixture.usersIn.a
    return fixture.refused(addItem(10 * one + 1, other), /another shard key/)
  })

  it('reports logical names, and leaves values alone', async () => {
    for (const values of ['(11, 1, 0)', "(17, 1, 'orders_1')"]) {
      await fixture.same((pool) =>
        pool
          .query(`INSERT INTO orders (id, user_id, cents) VALUES ${values}`)
          .catch(({ message, table, constraint }) => [
            message.replace(/pool_\w+/, ''),
            table,
            constraint,
          ]),
      )
    }
  })

  it('holds an advisory lock until its release or the end of the session', async () => {
    const [lock, attempt, unlock] = (
      fixture.engine === 'postgres'
        ? ['pg_advisory_lock(7)', 'pg_try_advisory_lock(7)', 'pg_advisory_unlock(7)']
        : ["GET_LOCK('pool', 100)", "GET_LOCK('pool', 0)", "RELEASE_LOCK('pool')"]
    ).map((call) => `SELECT ${call} AS done`)
    await fixture.same(async (pool) => {
      const other =
        (...steps) =>
        () =>
          script(fixture, steps)(pool)
      return script(
        fixture,
        other(lock),
        'BEGIN',
        lock,
        'ROLLBACK',
        names,
        rename(1, 'l'),
        other(attempt),
        unlock,
        other(attempt, unlock),
      )(pool)
    })
  })

  it('refuses the last id outside a transaction', () =>
    fixture.refused(
      fixture.engine === 'postgres' ? 'SELECT lastval()' : 'SELECT LAST_INSERT_ID()',
      /RETURNING/,
    ))

  it('neither leaks state nor deadlocks on real pools of one connection', async () => {
    const small = await fixture.open({
      tableShards: 0,
      client: fixture.engine === 'postgres' ? { max: 1 } : { connectionLimit: 1 },
    })
    const [show, ...sets] =
      fixture.engine === 'postgres'
        ? [
            "current_setting('timezone') AS zone, nullif(current_setting('app.x', true), '') AS x",
            "SET TIME ZONE 'Asia/Tokyo'; SET client_min_messages TO warning",
            "SELECT set_config('app.x', 'it''s ?', true)",
            "SET app.x = 'b'",
          ]
        : [
            '@@time_zone AS zone, CAST(@x AS CHAR) AS x, @@collation_connection AS c, @holdfast_guard_keys IS NULL AS g',
            "SET time_zone = '+09:00', NAMES utf8mb4 COLLATE utf8mb4_bin",
            "SET @x = 'it''s ?'",
            'SET @x = 1.50, foreign_key_checks = 0',
          ]
    const real = () =>
      Promise.all([small.real.a, small.real.b].map((pool) => rowsOf(pool, `SELECT ${show}`)))
    const before = await real()
    const reads = ['a', 'b'].map(
      (name) => `SELECT ${show} FROM users WHERE id = ${small.usersIn[name][0]}`,
    )
    await small.same(
      script(
        small,
        sets[0],
        reads,
        'BEGIN',
        sets[1],
        'SAVEPOINT a',
        reads[0],
        sets[2],
        reads,
        'ROLLBACK TO SAVEPOINT a',
        reads,
        rename(1, 'x'),
        'COMMIT',
        reads,
        'INSERT INTO orders (id, user_id) VALUES (19, 1)',
        addItem(11, 1),
      ),
    )
    expect(await real()).toEqual(before)
    await small.same((pool) =>
      Promise.all(
        range(6).map((user) =>
          script(
            small,
            'BEGIN',
            rename(user, 'busy'),
            'SELECT count(*) AS n FROM orders',
            'COMMIT',
          )(pool),
        ),
      ),
    )
  })

  if (fixture.engine === 'postgres') postgresCases(fixture)
}

function postgresCases(fixture: PoolFixture): void {
  it('runs the statements of one text in one transaction', () =>
    fixture.same(`${rename(1, 'gone')}; ${duplicate}`))

  it('holds the advisory lock of a transaction', () =>
    fixture.same((pool) => {
      const attempt = () => rowsOf(pool, 'SELECT pg_try_advisory_xact_lock(8)')
      return script(
        fixture,
        'BEGIN',
        'SELECT pg_advisory_xact_lock(8)',
        rename(fixture.usersIn.b[0], 'k'),
        attempt,
        'COMMIT',
        attempt,
      )(pool)
    }))

  it("applies row-level security to a role that cannot read Holdfast's tables", async () => {
    const secured = await fixture.open({
      tableShards: 0,
      schema: [
        'GRANT ALL ON users TO pg_signal_backend',
        'ALTER TABLE users ENABLE ROW LEVEL SECURITY',
        "CREATE POLICY own ON users USING (id = current_setting('app.id')::int)",
      ],
    })
    const login = ['SET LOCAL ROLE pg_signal_backend', "SELECT set_config('app.id', '2', true)"]
    await secured.same(
      script(
        secured,
        'BEGIN',
        login,
        names,
        rename(2, 'own'),
        names,
        'COMMIT',
        names,
        'SET ROLE pg_signal_backend',
        'SET app.id = 3',
        rename(2, 'other'),
        rename(3, 'own'),
        names,
        'RESET ROLE',
        names,
      ),
    )
  })
}
