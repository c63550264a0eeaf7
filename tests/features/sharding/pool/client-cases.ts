/** The pool behaves as that of pg or mysql2 does. */
import { once } from 'node:events'
import { Readable } from 'node:stream'
import { promisify } from 'node:util'
import mysql2 from 'mysql2'
import pg from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import { shards } from '../../../../src/api/data.ts'
import { mariadb } from '../../../../src/api/drivers/mariadb.ts'
import { mysql } from '../../../../src/api/drivers/mysql.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { holdfast } from '../../../../src/index.ts'
import { type PoolFixture, range, rowsOf } from './fixture.ts'

export function clientCases(fixture: PoolFixture): void {
  if (fixture.engine === 'postgres') pgCases(fixture)
  else mysql2Cases(fixture)

  it('runs the queued statements of a connection in order', () =>
    fixture.same((pool) =>
      fixture.withConnection(pool, async (connection) => {
        const read = 'SELECT name FROM users WHERE id = 1'
        const texts = ['BEGIN', "UPDATE users SET name = 'x' WHERE id = 1", read, 'ROLLBACK', read]
        const results: unknown[] = []
        for (const text of texts) {
          results.push(fixture.run(connection, text))
          if (pool === fixture.twin) await results.at(-1) // pg has deprecated its own queue
        }
        return Promise.all(results)
      }),
    ))

  it('serves more callers than max, and end() leaves the real pools open', async () => {
    const pool = fixture.shop.pool({ max: 2 })
    const read = (from) =>
      Promise.all(
        range(8).map((id) => fixture.run(from, 'SELECT id FROM users WHERE id = ?', [id])),
      )
    await fixture.same(read, [], pool)
    await pool.end()
    await expect(pool.query('SELECT 1')).rejects.toThrow(/closed|after calling end/)
    await fixture.same(read)
  })

  it('works over URLs before the start, and rolls back when the node stops', async () => {
    const node = holdfast({
      namespace: fixture.node.namespace,
      otherwise: sqlite(`${fixture.folder}/other.db`),
      observe: [],
    })
    onTestFinished(() => node.stop())
    const driver = { postgres, mysql, mariadb }[fixture.engine]
    const databases = { a: driver(fixture.urls.a), b: driver(fixture.urls.b) }
    const pool = shards(node, 'shop', { ...fixture.definition, databases }).pool()
    expect(pool instanceof pg.Pool).toBe(fixture.engine === 'postgres')
    await fixture.withConnection(pool, async (connection) => {
      await connection.query('BEGIN')
      await connection.query("UPDATE users SET name = 'lost' WHERE id = 1")
      await node.stop({ drainMs: 0 })
      await expect(connection.query('COMMIT')).rejects.toMatchObject({ code: 'closed' })
      await fixture.same('SELECT name FROM users WHERE id = 1 FOR UPDATE')
    })
    await expect(pool.query('SELECT 1')).rejects.toMatchObject({ code: 'closed' })
  })
}

const scopes = ['WHERE user_id = 2', '']

function pgCases(fixture: PoolFixture): void {
  it('takes callbacks, row modes and type parsers', async () => {
    const types = { getTypeParser: (oid) => (text) => `${oid}:${text}` }
    for (const scope of scopes) {
      const text = `SELECT id, created_at, id FROM orders ${scope} ORDER BY cents LIMIT 3`
      await fixture.same(
        async (pool) =>
          (await promisify(pool.query).call(pool, { text, rowMode: 'array', types })).rows,
      )
      await fixture.same((pool) =>
        fixture.withConnection(pool, (client) => {
          client.setTypeParser(23, (value) => `int ${value}`)
          return rowsOf(client, text)
        }),
      )
    }
  })

  it('finds the parser of a type whose OID differs between the databases', async () => {
    const schema = [
      "CREATE TYPE role AS ENUM ('buyer', 'seller')",
      'CREATE TABLE roles (id int PRIMARY KEY, roles role[])',
    ]
    const { same, withConnection, usersIn } = await fixture.open({
      schema,
      tableShards: 0,
      shards: { tables: { roles: 'id' } },
    })
    await same((pool) =>
      withConnection(pool, async (client) => {
        const [{ typarray }] = await rowsOf(
          client,
          "SELECT typarray FROM pg_type WHERE typname = 'role'",
        )
        client.setTypeParser(typarray, (text) => text.slice(1, -1).split(','))
        const answers = []
        for (const [id] of [usersIn.a, usersIn.b]) {
          answers.push(
            await rowsOf(client, "INSERT INTO roles VALUES ($1, '{buyer}') RETURNING *", [id]),
          )
          answers.push(await rowsOf(client, 'SELECT * FROM roles WHERE id = $1', [id]))
        }
        return [answers, await rowsOf(client, 'SELECT * FROM roles ORDER BY id')]
      }),
    )
  })

  it('upserts by email, whatever id it proposes', async () => {
    const { same, refused } = await fixture.open({
      tableShards: 0,
      schema: ['CREATE UNIQUE INDEX ON users (email)'],
    })
    const upsert = "INSERT INTO users (id, email, name) VALUES (?, ?, 'new') ON CONFLICT (email) DO"
    for (const email of ['u1@example.com', 'u6@example.com', 'other']) {
      await same(`${upsert} UPDATE SET name = excluded.name RETURNING *`, [50, email])
      await same(`${upsert} NOTHING`, [51, email])
    }
    await refused(`${upsert} UPDATE SET name = excluded.id`, /another shard key/, [52, 'other'])
  })

  it('runs a named statement on several physical tables', async () => {
    const statement = { name: 'order', text: 'SELECT * FROM orders WHERE user_id = 2 AND id = $1' }
    for (const id of [21, 22, 23])
      await fixture.same((pool) => rowsOf(pool, { ...statement }, [id]))
  })

  it('applies the timeouts of a client of the driver', async () => {
    const client = new fixture.pool.driver.Client({ lock_timeout: 60_000 })
    await client.connect()
    expect(await rowsOf(client, 'SHOW lock_timeout')).toEqual([{ lock_timeout: '1min' }])
    await client.end()
  })

  it('refuses cursors and COPY', async () => {
    await fixture.refused((pool) => pool.query(new pg.Query('SELECT 1')), /Read in pages/)
    const stream = Object.assign(new Readable(), { submit() {} })
    await fixture.refused(
      (pool) => fixture.withConnection(pool, (client) => client.query(stream).toArray()),
      /Read in pages/,
    )
    await fixture.refused('COPY users TO STDOUT', /COPY/i)
  })
}

function mysql2Cases(fixture: PoolFixture): void {
  it('expands names, lists, objects and named placeholders', async () => {
    await fixture.same("SELECT ??, '?' AS mark FROM ?? WHERE id IN (?) ORDER BY id", [
      ['id', 'name'],
      'users',
      [1, 2, 3],
    ])
    await fixture.same('INSERT INTO orders (id, user_id, status) VALUES ?', [
      [
        [14, 1, "it's ?"],
        [15, 1, '\\'],
      ],
    ])
    await fixture.same('UPDATE orders SET ? WHERE id = ?', [
      { cents: mysql2.raw('cents + 1'), created_at: new Date(1e12) },
      14,
    ])
    await fixture.same('INSERT INTO users SET ?', { id: 30, email: 'e', name: null })
    const statement = {
      sql: "SELECT id, ':id' AS text FROM users WHERE id = :id",
      namedPlaceholders: true,
    }
    for (const method of ['query', 'execute'])
      await fixture.same(async (pool) => (await pool[method](statement, { id: 2 }))[0])
  })

  it.each([
    { rowsAsArray: true },
    { nestTables: true },
    { nestTables: '_' },
    { dateStrings: true },
    { typeCast: (field, next) => `${field.name}:${next()}` },
  ])('honours %o', async (options) => {
    // A merge refuses nestTables.
    for (const scope of options.nestTables ? scopes.slice(0, 1) : scopes) {
      const sql = `SELECT created_at, sum(cents) AS total FROM orders ${scope} GROUP BY 1 ORDER BY 1 LIMIT 3`
      for (const method of ['query', 'execute'])
        await fixture.same(({ pool }) => promisify(pool[method]).call(pool, { sql, ...options }))
    }
  })

  it('has the methods and events of a connection', () =>
    fixture.same((pool) =>
      fixture.withConnection(pool, async (connection) => {
        await connection.ping()
        await connection.beginTransaction()
        const statement = await connection.prepare('UPDATE users SET name = ? WHERE id = ?')
        const [{ info, serverStatus }] = await statement.execute(['renamed', 2])
        await connection.commit()
        const row = await once(
          connection.connection.query('SELECT name FROM users WHERE id = 2'),
          'result',
        )
        return [
          info,
          serverStatus & 1,
          row[0],
          connection.format('?', ["'"]),
          connection.escape(1),
          pool.escapeId('a'),
          pool.format('?', [1]),
        ]
      }),
    ))

  it('honours the time zone and flags of a connection of the driver', () =>
    fixture.same(async ({ driver = mysql2 }) => {
      const connection = driver
        .createConnection({ uri: fixture.urls.twin, timezone: '+05:00', flags: '-FOUND_ROWS' })
        .promise()
      const update = () =>
        fixture.run(connection, 'UPDATE orders SET created_at = ? WHERE id = 21', [new Date(1e12)])
      const answers = [
        await update(),
        await update(),
        await rowsOf(connection, 'SELECT * FROM orders WHERE id = 21'),
      ]
      await connection.end()
      return answers
    }))

  it('refuses streams, and several statements unless the pools allow them', async () => {
    await fixture.refused(
      async ({ pool }) => pool.query('DELETE FROM users WHERE id = 8').stream().toArray(),
      /Read in pages/,
    )
    await fixture.refused('SELECT 1; DELETE FROM users WHERE id = 8', /multipleStatements/)
  })
}
