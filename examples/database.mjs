/**
 * The tables of an example's own, behind Kysely, so that it runs on every database: `--database sqlite` is a new file,
 * `postgres://…` and `mysql://…` are servers.
 */
import { join } from 'node:path'
import { mariadb } from 'holdfast/drivers/mariadb'
import { postgres } from 'holdfast/drivers/postgres'
import { sqlite } from 'holdfast/drivers/sqlite'
import { Kysely, MysqlDialect, PostgresDialect, SqliteDialect } from 'kysely'
import { temporaryFolder, values } from './engine.mjs'

/** Kysely asks as better-sqlite3 answers; this is the same for `node:sqlite`. */
function forKysely(connection) {
  const prepare = (text) => {
    const statement = connection.prepare(text)
    return {
      reader: statement.columns().length > 0,
      all: (parameters) => statement.all(...parameters),
      run: (parameters) => statement.run(...parameters),
      iterate: (parameters) => statement.iterate(...parameters),
    }
  }
  return { prepare, close: () => connection.close() }
}

const databases = {
  async sqlite() {
    // Node 20 has none of its own.
    const library = await import('node:sqlite').catch(() => import('@photostructure/sqlite'))
    const connection = new library.DatabaseSync(join(temporaryFolder(), 'own.db'))
    return [new SqliteDialect({ database: forKysely(connection) }), sqlite(connection)]
  },
  async postgres() {
    const { default: pg } = await import('pg')
    const pool = new pg.Pool({ connectionString: values.database })
    return [new PostgresDialect({ pool }), postgres(pool)]
  },
  async mysql() {
    const { createPool } = await import('mysql2')
    const pool = createPool(values.database)
    return [new MysqlDialect({ pool }), mariadb(pool)]
  },
}

/** `sqlite`, `postgres` or `mysql`. */
export const [dialectName] = values.database.split(':')
const [dialect, driver] = await databases[dialectName]()

/** For your tables. */
export const db = new Kysely({ dialect })
/** For `holdfast({ namespace, database })`: the same database. */
export const database = driver
