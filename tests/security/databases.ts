/**
 * A test fixture: the user's own database on each engine, with the tables of Holdfast, and a raw copy of it.
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import mysql from 'mysql2/promise'
import pg from 'pg'
import { mariadb } from '../../src/api/drivers/mariadb.ts'
import { postgres } from '../../src/api/drivers/postgres.ts'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { mariadbServer, postgresServer } from '../../src/api/testing/engines.ts'
import type { Driver } from '../../src/core/ports/driver.ts'
import type { Transaction } from '../../src/core/ports/transaction.ts'
import { renderTablesSql } from '../../src/tools/cli/tables/tables.ts'

export interface OwnDatabase extends AsyncDisposable {
  readonly engines: { readonly database: Driver<'database'>; readonly otherwise: Driver<never> }
  run(text: string): unknown
  transact<Result>(work: (tx: Transaction) => Result | Promise<Result>): Promise<Result>
  /** All that a thief of the files, or of a dump, would have. */
  copy(): Promise<string>
}

export async function ownSqlite(): Promise<OwnDatabase & { readonly file: string }> {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-security-'))
  const file = join(folder, 'node.db')
  const connection = new DatabaseSync(join(folder, 'own.db'))
  const run = (text: string) => connection.exec(text)
  run(`PRAGMA synchronous = OFF; ${renderTablesSql('sqlite')}`)
  let last: Promise<unknown> = Promise.resolve()
  return {
    file,
    run,
    engines: { database: sqlite(connection as never), otherwise: sqlite(file) },
    transact(work) {
      const ended = last.then(() => inTransaction(run, () => work(connection as never)))
      last = ended.catch(() => {})
      return ended
    },
    copy: async () =>
      readdirSync(folder, { withFileTypes: true })
        .filter((entry) => entry.isFile())
        .map(({ name }) => readFileSync(join(folder, name), 'latin1'))
        .join(),
    async [Symbol.asyncDispose]() {
      connection.close()
      rmSync(folder, { recursive: true, force: true })
    },
  }
}

export async function ownPostgres(): Promise<OwnDatabase & { readonly url: string }> {
  const server = await postgresServer()
  const pool = new pg.Pool({ connectionString: server.url }).on('error', () => {})
  await pool.query(renderTablesSql('postgres'))
  const run = async (text: string) => (await pool.query(text)).rows
  const end = () => pool.end().then(server.stop)
  return { ...onServer(postgres(pool), run, () => pool.connect(), end), url: server.url }
}

export async function ownMariadb(): Promise<OwnDatabase & { readonly url: string }> {
  const server = await mariadbServer()
  const pool = mysql.createPool({ uri: server.url })
  for (const table of renderTablesSql('mysql').trim().split(';').slice(0, -1))
    await pool.query(table)
  const run = async (text: string) => (await pool.query(text))[0] as Record<string, unknown>[]
  const end = () => pool.end().then(server.stop)
  return { ...onServer(mariadb(pool), run, () => pool.getConnection(), end), url: server.url }
}

function onServer(
  driver: Driver<'database'>,
  run: (text: string) => Promise<readonly Record<string, unknown>[]>,
  connect: () => Promise<{ query(text: string): Promise<unknown>; release(): void }>,
  end: () => Promise<void>,
): OwnDatabase {
  return {
    run,
    engines: { database: driver, otherwise: driver },
    async transact(work) {
      const tx = await connect()
      return inTransaction(
        (text) => tx.query(text),
        () => work(tx),
      ).finally(() => tx.release())
    },
    async copy() {
      const tables = await run(`SELECT CONCAT(table_schema, '.', table_name) AS name
        FROM information_schema.tables WHERE table_type = 'BASE TABLE' AND table_schema NOT IN
        ('pg_catalog', 'information_schema', 'mysql', 'performance_schema', 'sys')`)
      const rows = await Promise.all(tables.map(({ name }) => run(`SELECT * FROM ${name}`)))
      const values = rows.flat().flatMap(Object.values)
      return values.map((value) => (Buffer.isBuffer(value) ? value : JSON.stringify(value))).join()
    },
    [Symbol.asyncDispose]: end,
  }
}

async function inTransaction<Result>(
  run: (text: string) => unknown,
  work: () => Result | Promise<Result>,
): Promise<Result> {
  await run('BEGIN')
  try {
    const result = await work()
    await run('COMMIT')
    return result
  } catch (error) {
    await run('ROLLBACK')
    throw error
  }
}
