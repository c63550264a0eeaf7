/**
 * Two banks, each with a database of its own and one account of 100 cents: `node tcc.mjs SOURCE TARGET`. `sqlite` is a
 * new file; `postgres` and `mariadb` start a server that is installed; `postgres://…` and `mysql://…` are yours.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { mariadb } from 'holdfast/drivers/mariadb'
import { postgres } from 'holdfast/drivers/postgres'
import { sqlite } from 'holdfast/drivers/sqlite'
import { mariadbServer, postgresServer } from 'holdfast/testing/engines'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-example-'))
process.once('exit', () => rmSync(folder, { recursive: true, force: true }))

/** `sql` gives the rows of a SELECT, else how many were changed. On SQLite it is synchronous. */
async function connect(name, engine) {
  if (engine === 'sqlite') {
    const library = await import('node:sqlite')
    const client = new library.DatabaseSync(join(folder, `${name}.db`))
    const sql = (tx, text) =>
      /^SELECT/.test(text) ? tx.prepare(text).all() : tx.prepare(text).run().changes
    return { client, sql, database: sqlite(client), close: () => client.close() }
  }
  const start = { postgres: postgresServer, mariadb: mariadbServer }[engine]
  const url = start ? (await start()).url : engine
  if (url.startsWith('mysql')) {
    const client = (await import('mysql2/promise')).createPool(url)
    const sql = (tx, text) => tx.query(text).then(([found]) => found.affectedRows ?? found)
    return { client, sql, database: mariadb(client), close: () => client.end() }
  }
  const client = new (await import('pg')).default.Pool({ connectionString: url })
  const sql = (tx, text) =>
    tx.query(text).then(({ command, rows, rowCount }) => (command === 'SELECT' ? rows : rowCount))
  return { client, sql, database: postgres(client), close: () => client.end() }
}

async function bank(name, engine) {
  const { client, sql, database, close } = await connect(name, engine)
  const table = `holdfast_example_${name}`
  await sql(client, `CREATE TABLE IF NOT EXISTS ${table} (cents INT, frozen INT)`)
  await sql(client, `DELETE FROM ${table}`)
  await sql(client, `INSERT INTO ${table} VALUES (100, 0)`)
  return {
    database,
    close,
    /** Adds to the free and the frozen cents. Gives 0, and changes nothing, if there is too little. */
    add: (tx, cents, frozen = 0) =>
      sql(
        tx,
        `UPDATE ${table} SET cents = cents + ${cents}, frozen = frozen + ${frozen} WHERE cents + ${cents} >= 0`,
      ),
    async balance() {
      const [{ cents, frozen }] = await sql(client, `SELECT cents, frozen FROM ${table}`)
      return `${name} ${cents}${frozen === 0 ? '' : ` and ${frozen} frozen`}`
    },
  }
}

const [sourceEngine = 'postgres', targetEngine = 'mariadb'] = process.argv.slice(2)
export const source = await bank('source', sourceEngine)
export const target = await bank('target', targetEngine)
/** The coordinator's log. On several machines take a database that all of them reach. */
export const records = sqlite(join(folder, 'log.db'))
/** New for each run, like the log: the banks remember the ids of a namespace. */
export const namespace = `example-${Date.now()}`
export const balances = async () => `${await source.balance()}, ${await target.balance()}`
export const closeBanks = () => Promise.all([source.close(), target.close()])
