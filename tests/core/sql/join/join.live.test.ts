/**
 * Joined transactions over the real clients of Postgres and MariaDB, at the versions that are pinned in package.json.
 */
import { randomUUID } from 'node:crypto'
import { drizzle as drizzleMysql } from 'drizzle-orm/mysql2'
import { drizzle as drizzlePg } from 'drizzle-orm/node-postgres'
import { drizzle as drizzlePostgresJs } from 'drizzle-orm/postgres-js'
import { CamelCasePlugin, Kysely, MysqlDialect, PostgresDialect } from 'kysely'
import mysqlCallbacks from 'mysql2'
import mysql from 'mysql2/promise'
import pg from 'pg'
import postgres from 'postgres'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import {
  type EngineServer,
  engineSuiteWith,
  mariadbServer,
  postgresServer,
} from '../../../../src/api/testing/engines.ts'
import { participant } from '../../../../src/api/transactions.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import type { Transaction } from '../../../../src/core/ports/transaction.ts'
import { join } from '../../../../src/core/sql/join/join.ts'
import { sqlTransaction } from '../../../../src/core/sql/join/sql-transaction.ts'
import { fence, fenceTables } from '../../../../src/features/coordination/lock/fence.ts'
import { compareAndSet } from '../../../../src/features/transactions/compare-and-set/compare-and-set.ts'
import { participantTables } from '../../../../src/features/transactions/participant/marker-table.ts'
import { holdfast } from '../../../../src/node/index.ts'

const engineSuite = engineSuiteWith(describe)

/** Commits unless the work throws. */
type Transact = <Result>(work: (tx: Transaction) => Promise<Result>) => Promise<Result>
interface Client {
  readonly transact: Transact
  /** What looks like a transaction and is none. */
  readonly outside: readonly unknown[]
  /** What only the server can tell from a transaction. */
  unopened?(): Promise<unknown>
  end(): Promise<unknown>
}
type Clients = Readonly<Record<string, (url: string) => Client>>

const postgresClients: Clients = {
  pg(url) {
    const pool = new pg.Pool({ connectionString: url, max: 4 })
    return { transact: byHand(() => pool.connect()), outside: [pool], end: () => pool.end() }
  },
  'pg before 8.17'(url) {
    const pool = new pg.Pool({ connectionString: url, max: 4 })
    pool.on('connect', (client) => Object.assign(client, { getTransactionStatus: undefined }))
    return { transact: byHand(() => pool.connect()), outside: [pool], end: () => pool.end() }
  },
  'sqlTransaction()'(url) {
    const pool = new pg.Pool({ connectionString: url, max: 4 })
    const hooked = (on) =>
      sqlTransaction({ dialect: 'postgres', query: (text, values) => on.query(text, values) })
    const transact: Transact = (work) => byHand(() => pool.connect())((tx) => work(hooked(tx)))
    return { transact, outside: [], unopened: async () => hooked(pool), end: () => pool.end() }
  },
  'postgres.js'(url) {
    const sql = postgres(url, { onnotice: () => {} })
    const transact: Transact = (work) => sql.begin((tx) => work(tx)) as never
    return {
      transact,
      outside: [sql],
      unopened: () => sql.reserve(),
      end: () => sql.end({ timeout: 0 }),
    }
  },
  Kysely(url) {
    const pool = new pg.Pool({ connectionString: url })
    const kysely = new Kysely({
      dialect: new PostgresDialect({ pool }),
      plugins: [new CamelCasePlugin()],
    })
    const transact: Transact = (work) => kysely.transaction().execute(work)
    return { transact, outside: [kysely], end: () => kysely.destroy() }
  },
  'Drizzle over pg'(url) {
    const pool = new pg.Pool({ connectionString: url })
    const db = drizzlePg(pool)
    return { transact: (work) => db.transaction(work), outside: [db], end: () => pool.end() }
  },
  'Drizzle over postgres.js'(url) {
    const sql = postgres(url, { onnotice: () => {} })
    const db = drizzlePostgresJs(sql)
    return { transact: (work) => db.transaction(work), outside: [db], end: () => sql.end() }
  },
}

const mariadbClients: Clients = {
  'mysql2 with promises'(url) {
    const pool = mysql.createPool(url)
    return { transact: byHand(() => pool.getConnection()), outside: [pool], end: () => pool.end() }
  },
  'mysql2 with rows as arrays'(url) {
    const pool = mysql.createPool({ uri: url, rowsAsArray: true })
    return { transact: byHand(() => pool.getConnection()), outside: [pool], end: () => pool.end() }
  },
  'sqlTransaction()'(url) {
    const pool = mysql.createPool(url)
    const hooked = (on) =>
      sqlTransaction({
        dialect: 'mysql',
        async query(text, values) {
          const [found] = await on.query(text, values)
          return { rows: found, rowCount: found.affectedRows }
        },
      })
    const transact: Transact = (work) =>
      byHand(() => pool.getConnection())((tx) => work(hooked(tx)))
    return { transact, outside: [], unopened: async () => hooked(pool), end: () => pool.end() }
  },
  'mysql2 with callbacks'(url) {
    const pool = mysqlCallbacks.createPool(url)
    const transact: Transact = async (work) => {
      const promised = await pool.promise().getConnection()
      const end = async (text: string) => void (await promised.query(text))
      const callbacks = promised.connection
      return settled(work, callbacks, end, () => promised.release())
    }
    return { transact, outside: [pool], end: () => pool.promise().end() }
  },
  Kysely(url) {
    const kysely = new Kysely({
      dialect: new MysqlDialect({ pool: mysqlCallbacks.createPool(url) }),
    })
    const transact: Transact = (work) => kysely.transaction().execute(work)
    return { transact, outside: [kysely], end: () => kysely.destroy() }
  },
  Drizzle(url) {
    const pool = mysql.createPool(url)
    const db = drizzleMysql(pool)
    return { transact: (work) => db.transaction(work), outside: [db], end: () => pool.end() }
  },
}

interface Connection {
  query(text: string): Promise<unknown>
  release(): void
}
function byHand(connect: () => Promise<Connection>): Transact {
  return async (work) => {
    const connection = await connect()
    const end = async (text: string) => void (await connection.query(text))
    return settled(work, connection, end, () => connection.release())
  }
}

async function settled<Result>(
  work: (tx: Transaction) => Promise<Result>,
  tx: Transaction,
  run: (text: string) => Promise<void>,
  release: () => void,
): Promise<Result> {
  await run('begin')
  try {
    const result = await work(tx)
    await run('commit')
    return result
  } catch (error) {
    await run('rollback')
    throw error
  } finally {
    release()
  }
}

const note = (tx: Transaction, text: string) =>
  join(tx, function* () {
    return (yield { text: 'insert into noted (text) values (?)', values: [text] }).changed
  }) as Promise<number>
const noted = (tx: Transaction) =>
  join(tx, function* () {
    const { rows } = yield { text: 'select text from noted order by text', values: [] }
    return rows.map(({ text }) => text)
  })

function casesOf(open: () => Client): void {
  let client: Client
  beforeAll(() => {
    client = open()
  })
  afterAll(() => client.end())

  test('OB-1: a part commits and rolls back with the transaction around it', async () => {
    const { transact } = client
    await transact(async (tx) => expect(await note(tx, 'kept')).toBe(1))
    const failed = transact(async (tx) => {
      await note(tx, 'undone')
      throw new Error('the handler failed')
    })
    await expect(failed).rejects.toThrow('the handler failed')
    expect(await transact(async (tx) => noted(tx))).toEqual(['kept'])
  })

  test('a participant that refuses leaves no writes, also among concurrent and nested calls', async () => {
    await using node = holdfast({ namespace: randomUUID(), observe: [] })
    const holds = participant(node, 'holds')
    const apply = (tx, id: string, rest = async (): Promise<unknown> => id) =>
      holds.apply(tx, id, () => note(tx, id).then(rest))
    const no = async () => refuse('sold out')
    const before = await client.transact(async (tx) => noted(tx))
    await client.transact(async (tx) => {
      await Promise.all([
        apply(tx, 'p1', no),
        apply(tx, 'p2'),
        apply(tx, 'p3', () => apply(tx, 'p4').then(no)),
      ])
      await apply(tx, 'p5', () => apply(tx, 'p6', no).then(() => 1))
      await expect(holds.undo(tx, 'p2', () => note(tx, 'p7').then(no))).rejects.toThrow('sold out')
    })
    expect(await client.transact((tx) => apply(tx, 'p1'))).toMatchObject({ code: 'refused' })
    expect(await client.transact(async (tx) => noted(tx))).toEqual([...before, 'p2', 'p5'])
  })

  test('LK-1: the fence refuses a smaller token, and lets an equal one pass', async () => {
    const { transact } = client
    const pass = (token: bigint) =>
      transact(async (tx) => fence(tx, { space: 'shop', name: 'invoice', token }))
    const large = 2n ** 62n
    await pass(large)
    await pass(large)
    await expect(pass(large - 1n)).rejects.toMatchObject({ code: 'lease-lost' })
    await pass(large + 1n)
    await expect(pass(large)).rejects.toMatchObject({ code: 'lease-lost' })
  })

  test('CC-1: a row is changed only if it has the version that was read', async () => {
    const set = (version: number) =>
      client.transact(async (tx) =>
        compareAndSet(tx, 'product', { id: 'a', version }, { name: 'Kelp soap', inStock: true }),
      )
    const first = await set(7)
    expect([first, await set(7), await set(8)]).toEqual([8, undefined, 9])
  })

  test('a pool is refused before anything is asked', () => {
    for (const pool of client.outside) {
      expect(() => join(pool as Transaction, () => neverRun())).toThrow(
        'expected an open transaction',
      )
    }
  })

  test('a transaction that has ended or never began is refused, and nothing is written', async () => {
    const closed = []
    await client.transact(async (tx) => void closed.push(tx))
    if (client.unopened) closed.push(await client.unopened())
    for (const tx of closed) {
      for (const use of [() => note(tx, 'outside'), () => noted(tx)]) {
        await expect((async () => use())()).rejects.toThrow('expected an open transaction')
      }
    }
    expect(await client.transact(async (tx) => noted(tx))).not.toContain('outside')
  })

  test('a write that is overtaken by the rollback does not commit by itself', async () => {
    let late: Promise<unknown> | undefined
    const failed = client.transact((tx) => {
      late = note(tx, 'overtaken')
      return Promise.all([late, Promise.reject(new Error('the other part failed'))])
    })
    await expect(failed).rejects.toThrow('the other part failed')
    await Promise.allSettled([late])
    expect(await client.transact(async (tx) => noted(tx))).not.toContain('overtaken')
  })

  test('a missing table is named, with what to do', async () => {
    const request = client.transact(async (tx) =>
      join(tx, function* () {
        yield { text: 'select 1 from holdfast_absent', values: [] }
      }),
    )
    await expect(request).rejects.toMatchObject({ code: 'configuration' })
    await expect(request).rejects.toThrow('npx holdfast tables')
  })
}

// biome-ignore lint/correctness/useYield: it must not come so far
function* neverRun(): Generator<never, void, never> {
  throw new Error('it was run')
}

engineSuite('postgres', 'parts join transactions on Postgres', () => {
  let server: EngineServer
  let pool: pg.Pool
  beforeAll(async () => {
    server = await postgresServer()
    pool = new pg.Pool({ connectionString: server.url })
    for (const table of [...fenceTables.postgres, ...participantTables.postgres])
      await pool.query(table)
  })
  afterAll(async () => {
    await pool.end()
    await server.stop()
  })
  describe.each(Object.entries(postgresClients))('%s', (_, open) => {
    beforeAll(async () => {
      await pool.query(
        `drop table if exists noted, product; create table noted (text text); truncate holdfast_fence;
        create table product (id text, version int, name text, "inStock" boolean);
        insert into product values ('a', 7, 'Soap', false)`,
      )
    })
    casesOf(() => open(server.url))
  })

  test('a client of pg without a transaction is refused, and nothing is written', async () => {
    const client = await pool.connect()
    const refused = fence(client, { space: 'shop', name: 'alone', token: 1n })
    await expect(refused).rejects.toThrow('no transaction is open')
    const { rows } = await client.query("select from holdfast_fence where name = 'alone'")
    expect(rows).toEqual([])
    client.query('begin') // not awaited, as some do
    await fence(client, { space: 'shop', name: 'alone', token: 1n })
    await client.query('rollback')
    client.release()
  })
})

engineSuite('mariadb', 'parts join transactions on MariaDB', () => {
  let server: EngineServer
  let pool: mysql.Pool
  beforeAll(async () => {
    server = await mariadbServer()
    pool = mysql.createPool(server.url)
    for (const table of [...fenceTables.mysql, ...participantTables.mysql]) await pool.query(table)
  })
  afterAll(async () => {
    await pool.end()
    await server.stop()
  })
  describe.each(Object.entries(mariadbClients))('%s', (_, open) => {
    beforeAll(async () => {
      await pool.query('drop table if exists noted, product')
      await pool.query('create table product (id text, version int, name text, inStock boolean)')
      await pool.query("insert into product values ('a', 7, 'Soap', false)")
      await pool.query('create table noted (text text) engine=innodb')
      await pool.query('truncate holdfast_fence')
    })
    casesOf(() => open(server.url))
  })

  test('LK-1: an old holder whose snapshot is older than the new one is refused', async () => {
    const [old, next] = [await pool.getConnection(), await pool.getConnection()]
    await old.query('set session transaction isolation level repeatable read')
    await old.beginTransaction()
    await old.query('select * from noted') // its snapshot begins here
    await next.beginTransaction()
    await fence(next, { space: 'shop', name: 'stock', token: 9n })
    await next.commit()
    const late = fence(old, { space: 'shop', name: 'stock', token: 5n })
    await expect(late).rejects.toMatchObject({ code: 'lease-lost' })
    await old.rollback()
    old.release()
    next.release()
  })

  test('a connection without a transaction is refused', async () => {
    const connection = await pool.getConnection()
    const refused = fence(connection, { space: 'shop', name: 'alone', token: 1n })
    await expect(refused).rejects.toThrow('no transaction was open')
    connection.release()
  })
})
