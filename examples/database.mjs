/**
 * The application's own database, for examples that have tables. `--database sqlite`, the default, is a new file;
 * `postgres://…` and `mysql://…` are your servers.
 */
import { join } from 'node:path'
import { mariadb } from 'holdfast/drivers/mariadb'
import { postgres } from 'holdfast/drivers/postgres'
import { sqlite } from 'holdfast/drivers/sqlite'
import { temporaryFolder, values } from './engine.mjs'

const databases = {
  async sqlite() {
    const library = await import('node:sqlite')
    const connection = new library.DatabaseSync(join(temporaryFolder(), 'own.db'))
    let previous = Promise.resolve()
    async function run(work) {
      connection.exec('BEGIN IMMEDIATE')
      try {
        const result = await work(connection)
        connection.exec('COMMIT')
        return result
      } catch (error) {
        connection.exec('ROLLBACK')
        throw error
      }
    }
    return {
      database: sqlite(connection),
      // There is one connection, so transactions take turns.
      transaction(work) {
        const result = previous.then(() => run(work))
        previous = result.catch(() => {})
        return result
      },
      query: async (tx, text, parameters) => tx.prepare(text).all(...parameters),
      close: () => connection.close(),
    }
  },
  async postgres() {
    const { default: pg } = await import('pg')
    const pool = new pg.Pool({ connectionString: values.database })
    async function query(tx, text, parameters) {
      const numbered = text.split('?').reduce((left, right, index) => `${left}$${index}${right}`)
      return (await tx.query(numbered, parameters)).rows
    }
    return { database: postgres(pool), query, close: () => pool.end() }
  },
  async mysql() {
    const pool = (await import('mysql2/promise')).createPool(values.database)
    const query = async (tx, text, parameters) => (await tx.query(text, parameters))[0]
    // MySQL cannot create a table inside a transaction.
    const single = (work) => work(pool)
    return { database: mariadb(pool), query, single, close: () => pool.end() }
  },
}

/** `sqlite`, `postgres` or `mysql`. */
export const [dialectName] = values.database.split(':')
const opened = await databases[dialectName]()

/** For `holdfast({ namespace, database })`. */
export const { database } = opened
/** Commits when `work(tx)` returns, and rolls back when it throws. */
export const transaction = opened.transaction ?? ((work) => database.transaction(work))
/** Runs a statement with `?` parameters in a transaction, and returns its rows. */
export const sqlIn = (tx, text, ...parameters) => opened.query(tx, text, parameters)
/** The same, in a transaction of its own. */
export const sql = (text, ...parameters) =>
  (opened.single ?? transaction)((tx) => sqlIn(tx, text, ...parameters))
export const closeDatabase = opened.close
