/** Statements that a session answers itself, and what it refuses because it has several real connections. */
import { expect, it } from 'vitest'
import { type PoolFixture, rowsOf } from './fixture.ts'
import { nameOf, rename, script } from './transaction-cases.ts'

const duplicate = 'INSERT INTO orders (id, user_id) VALUES (11, 1)'

/** Like `script`, with what clients read beside the rows: the command of a result, and the fields of an error. */
const detailed = (fixture: PoolFixture, texts: readonly (string | object)[]) => (pool) =>
  fixture.withConnection(pool, async (connection) => {
    const shown = (result) => {
      if (fixture.engine !== 'postgres') return Array.isArray(result[0]) ? result[0] : 'ok'
      return [result]
        .flat()
        .map(({ command, rows }) => ({ command: command?.replace('START', 'BEGIN') ?? '', rows }))
    }
    const failed = ({ code, errno, sqlState, severity }) => ({ code, errno, sqlState, severity })
    const answers = []
    for (const text of texts) answers.push(await connection.query(text).then(shown, failed))
    return answers
  })

const isolation = 'SHOW transaction_isolation'
const zone = "SELECT current_setting('timezone') AS zone, current_user AS who"

const scripts = {
  both: {
    'unknown savepoints': [
      'RELEASE SAVEPOINT a',
      'ROLLBACK TO SAVEPOINT a',
      'BEGIN',
      'SAVEPOINT a',
      'RELEASE SAVEPOINT b',
      'COMMIT',
    ],
    'savepoints in another case': [
      'BEGIN',
      'SAVEPOINT Ab',
      rename(1, 'a'),
      'ROLLBACK TO SAVEPOINT aB',
      'RELEASE SAVEPOINT AB',
      'COMMIT',
    ],
    'statements after an error': [
      'BEGIN',
      rename(1, 'b'),
      duplicate,
      nameOf(1),
      'SAVEPOINT a',
      'COMMIT',
      nameOf(1),
    ],
    'a rollback to a savepoint after an error': [
      'BEGIN',
      rename(1, 'c'),
      'SAVEPOINT a',
      duplicate,
      'ROLLBACK TO SAVEPOINT a',
      nameOf(1),
      'COMMIT',
    ],
    'a read-only transaction': [
      'START TRANSACTION READ ONLY',
      rename(1, 'd'),
      'ROLLBACK',

      'START TRANSACTION READ WRITE',
      rename(1, 'e'),
      'COMMIT',
    ],
    'SET TRANSACTION after a query': [
      'BEGIN',
      nameOf(1),
      'SET TRANSACTION READ ONLY',
      rename(1, 'f'),
      'COMMIT',
      'BEGIN',
      nameOf(1),
      'SET TRANSACTION ISOLATION LEVEL SERIALIZABLE',
      'ROLLBACK',
    ],
    'SET TRANSACTION before BEGIN': [
      'SET TRANSACTION READ ONLY',
      'SET TRANSACTION ISOLATION LEVEL READ COMMITTED',
      'BEGIN',
      rename(1, 'g'),
      'COMMIT',
      'BEGIN',
      rename(1, 'h'),
      'COMMIT',
    ],
    'SET TRANSACTION that a query has used up': [
      'SET TRANSACTION READ ONLY',
      nameOf(1),
      'BEGIN',
      rename(1, 'i'),
      'COMMIT',
    ],
    "texts that resemble Holdfast's tables": [
      "SELECT id FROM users WHERE name <> 'from holdfast_branch' /* from holdfast_branch */ ORDER BY id -- from holdfast_branch",
      'SELECT holdfast_u.id AS holdfast_id FROM users holdfast_u ORDER BY 1',
    ],
  },
  postgres: {
    'DDL in a read-only transaction': ['BEGIN READ ONLY', 'DROP TABLE notes', 'ROLLBACK'],
    'an empty text': ['', '-- nothing', ';'],
    'several statements in one text': [`${rename(1, 'j')}; ${nameOf(1)}`, 'ROLLBACK', nameOf(1)],
    'a text that fails after a COMMIT': [
      `${rename(1, 'k')}; COMMIT; ${rename(1, 'l')}; ${duplicate}`,
      nameOf(1),
    ],
    'a text that begins a transaction': [
      `${rename(1, 'm')}; BEGIN; ${nameOf(1)}`,
      'ROLLBACK',
      `BEGIN; ${duplicate}`,
      nameOf(1),
      'ROLLBACK',
    ],
    'a text inside a transaction': [
      'BEGIN',
      `${rename(1, 'n')}; ${nameOf(1)}`,
      'ROLLBACK',
      nameOf(1),
    ],
    'a text that sets its own modes': [
      `SET TRANSACTION READ ONLY; ${nameOf(1)}`,
      rename(1, 'o'),
      `SET TRANSACTION READ ONLY; ${rename(1, 'p')}`,
    ],
    'several statements with values': [{ text: 'SELECT $1::int; SELECT 2', values: [1] }],
    'modes that are set one by one': [
      'BEGIN READ ONLY',
      'SET TRANSACTION ISOLATION LEVEL REPEATABLE READ',
      isolation,
      'SHOW transaction_read_only',
      'COMMIT',
      isolation,
    ],
    'default modes': [
      "SET default_transaction_isolation = 'repeatable read'",
      'SET default_transaction_read_only = on',
      'BEGIN',
      isolation,
      rename(1, 'q'),
      'ROLLBACK',
      'BEGIN READ WRITE',
      rename(1, 'r'),
      'COMMIT',
    ],
    'RESET ALL and DISCARD ALL': [
      "SET timezone = 'Asia/Tokyo'",
      'SET ROLE pg_monitor',
      zone,
      'RESET ALL',
      zone,
      'SELECT pg_advisory_lock(3)',
      'discard  all',
      zone,
      'SELECT pg_advisory_unlock(3)',
    ],
    'local and lasting settings': [
      'BEGIN',
      "SET timezone = 'Asia/Tokyo'",
      "SET LOCAL timezone = 'Asia/Shanghai'",
      zone,
      'COMMIT',
      zone,
      "SELECT set_config('timezone', 'Asia/Dubai', false)",
      zone,
    ],
    'a CTE beside an advisory lock': [
      'WITH k AS (SELECT 4 AS id) SELECT pg_try_advisory_xact_lock(id) FROM k',
      "SELECT set_config('lock_timeout', '1000', true), pg_advisory_xact_lock(4)",
      "SELECT pg_notify('a', 'b')",
    ],
  },
  mysql: {
    'autocommit that stays on': [
      'SET autocommit = 1',
      'SET autocommit=ON',
      rename(1, 's'),
      'ROLLBACK',
      'DO 0',
    ],
    'settings that outlast a rollback': [
      'BEGIN',
      "SET time_zone = '+08:00'",
      'ROLLBACK',
      'SELECT @@time_zone AS zone FROM users ORDER BY id',
    ],
  },
}

const refusals = {
  postgres: {
    'BEGIN; RESET ALL': /RESET ALL cannot run in a transaction/,
    "SET transaction_isolation = 'serializable'": /controls the setting transaction_isolation/,
    'SELECT setseed(0)': /setseed\(\) applies to one real connection/,
    'SELECT pg_export_snapshot()': /applies to one real connection/,
    'SELECT pg_advisory_lock(id) FROM users': /pg_advisory_lock\(\) depends on its connection/,
    "SELECT pg_advisory_lock(1), set_config('a.b', '', false)": /depends on its connection/,
    "SELECT currval('s') FROM users WHERE id = 1":
      /currval\(\) is known only on the connection of the last write/,
    'LISTEN news': /cannot tell in which database this LISTEN statement belongs/,
  },
  mysql: {
    'SELECT 1; SELECT 2': /has several statements/,
    'SET autocommit = 0': /controls the setting autocommit/,
    'SET completion_type = 1': /controls the setting completion_type/,
    'SET @x = 1, autocommit = 1': /controls the setting autocommit/,
    'SET @id = LAST_INSERT_ID ()': /value of this SET depends on its connection/,
    'SELECT @n := 1': /:= or SELECT … INTO would stay in one database/,
    'SELECT 1 INTO @n': /INTO would stay in one database/,
    'SELECT FOUND_ROWS()': /found_rows\(\) applies to one real connection/,
    'SELECT GET_LOCK(name, 0) FROM users': /get_lock\(\) depends on its connection/,
    'SHOW WARNINGS': /cannot tell in which database this SHOW statement belongs/,
  },
}

/** What Sequelize sends for `findOrCreate`. */
const caughtInsert = (id: number) =>
  [
    'CREATE OR REPLACE FUNCTION pg_temp.testfunc(OUT response "users", OUT sequelize_caught_exception text)',
    `RETURNS RECORD AS $func_1a$ BEGIN INSERT INTO "users" ("id","email") VALUES (${id},'x') RETURNING * INTO response;`,
    'EXCEPTION WHEN unique_violation THEN GET STACKED DIAGNOSTICS sequelize_caught_exception = PG_EXCEPTION_DETAIL;',
    'END $func_1a$ LANGUAGE plpgsql; SELECT (testfunc.response)."id", (testfunc.response)."email", testfunc.sequelize_caught_exception FROM pg_temp.testfunc();',
    'DROP FUNCTION IF EXISTS pg_temp.testfunc();',
  ].join(' ')

export function sessionCases(fixture: PoolFixture): void {
  const dialect = fixture.engine === 'postgres' ? 'postgres' : 'mysql'
  const isPostgres = dialect === 'postgres'

  it.each(Object.entries({ ...scripts.both, ...scripts[dialect] }))(
    'acts as one database with %s',
    (_, texts) => fixture.same(detailed(fixture, texts)),
  )

  it('refuses what would stay in one real connection, and names a remedy', async () => {
    for (const [text, reason] of Object.entries(refusals[dialect])) {
      const [answer] = await script(fixture, text)()
      expect(answer, text).toMatch(reason)
      expect(answer, text).toMatch(/^invalid: .+\. [A-Z].+\.$/)
    }
  })

  it('knows the last value only in the database of the last write', async () => {
    const [[a], [b]] = [fixture.usersIn.a, fixture.usersIn.b]
    const last = isPostgres ? 'lastval()' : 'LAST_INSERT_ID()'
    const unknown = expect.stringMatching(/^invalid.*connection of the last write/)
    // Postgres answers 55000 on a real connection that has never used a sequence.
    const known = expect.toBeOneOf(['55000', [{ id: '0' }], [{ id: 0 }]])
    const after = async (write: string, text: string) =>
      (await script(fixture, 'BEGIN', write, text)(fixture.atomic)).at(-1)
    for (const from of ['', `FROM users WHERE id = ${b}`])
      expect(await after(rename(b, 'x'), `SELECT ${last} * 0 AS id ${from}`)).toEqual(known)
    for (const text of [
      `SELECT ${last} FROM users WHERE id = ${a}`,
      `UPDATE users SET name = ${last} WHERE id = ${a}`,
      `UPDATE notes SET body = ${last}`,
    ])
      expect(await after(rename(b, 'x'), text), text).toEqual(unknown)
    expect(
      await after(`UPDATE users SET name = 'x' WHERE id IN (${a}, ${b})`, `SELECT ${last}`),
    ).toEqual(unknown)
  })

  it("finds Holdfast's own tables in the default database, and binds a transaction to it", async () => {
    const read = '\n SELECT count(*) AS n FROM holdfast_shard_bucket'
    expect(await rowsOf(fixture.pool, read)).toEqual(await rowsOf(fixture.real.a, read))
    const write = '\n DELETE FROM holdfast_shard_change WHERE 1 = 0'
    const last = async (...texts: string[]) => (await script(fixture, 'BEGIN', texts)()).at(-1)
    expect(await last('DELETE FROM notes', write)).toEqual([])
    expect(await last(read, rename(1, 'x'))).toEqual([])
    expect(await last(write, rename(1, 'x'))).toMatch(
      /^invalid.*tables that are not sharded and the shard key 1/,
    )
    expect(await last(rename(1, 'x'), write)).toMatch(
      /^invalid: Holdfast's holdfast_shard_change is in one database, and the shard key 1/,
    )
    expect(await last('DELETE FROM holdfast_inbox')).toMatch(
      /^invalid.*shard key, and it has none yet/,
    )
    expect(await last(`${read} JOIN users ON id = bucket`)).toMatch(
      /^invalid.*combines the sharded table users/,
    )
  })

  it.runIf(isPostgres)(
    "runs Sequelize's findOrCreate, and keeps the transaction after a duplicate",
    async () => {
      const answers = await script(
        fixture,
        'BEGIN',
        caughtInsert(77),
        caughtInsert(77),
        nameOf(77),
        'ROLLBACK',
      )()
      expect(answers.slice(1, 4)).toEqual([
        [{ id: 77, email: 'x' }],
        [{ sequelize_caught_exception: 'Key (id)=(77) already exists.' }],
        [{ name: null }],
      ])
      expect(
        (await script(fixture, 'BEGIN', caughtInsert(77).replace("'x'", 'NULL'))()).at(-1),
      ).toBe('23502')
    },
  )

  it('shows only the names and the SQL of the caller in an error', async () => {
    const error = await fixture.pool.query(duplicate).catch((error) => error)
    expect(JSON.stringify({ ...error, stack: error.stack.split('\n')[0] })).not.toMatch(/orders_\d/)
    if (!isPostgres) expect(error.sql).toBe(duplicate)
  })

  it('checks the options of a pool', () => {
    for (const options of [{ acrossShards: 'yes' }, { forMigrations: 1 }, { max: 0 }])
      expect(() => fixture.shop.pool(options)).toThrow(new RegExp(`^${Object.keys(options)}`))
    expect(() => fixture.shop.pool(7)).toThrow(/^options/)
  })
}
