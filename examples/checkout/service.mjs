/** What each of the three services has: a database, a node and an HTTP server. */
import { createServer } from 'node:http'
import { basename } from 'node:path'
import { holdfast, refuse } from 'holdfast'

const { DATABASE_URL: url, NAMESPACE: namespace, PORT: port } = process.env
const service = basename(process.argv[1], '.mjs')
const identity = (value) => value

/** `query` passes the rows of a SELECT, or the number of changed rows, to `next`. On SQLite it is synchronous. */
async function connect() {
  if (url === 'sqlite') {
    const { sqlite } = await import('holdfast/drivers/sqlite')
    const library = await import('node:sqlite')
    const client = new library.DatabaseSync(`${service}.db`)
    const query = (tx, text, values = [], next = identity) =>
      next(/^SELECT/.test(text) ? tx.prepare(text).all() : tx.prepare(text).run(...values).changes)
    return { client, query, database: sqlite(client), records: sqlite(`${service}-log.db`) }
  }
  if (url.startsWith('mysql')) {
    const { mysql } = await import('holdfast/drivers/mysql')
    const client = (await import('mysql2/promise')).createPool(url)
    const query = async (tx, text, values, next = identity) => {
      const [result] = await tx.query(text, values)
      return next(result.affectedRows ?? result)
    }
    return { client, query, database: mysql(client) }
  }
  const { postgres } = await import('holdfast/drivers/postgres')
  const client = new (await import('pg')).default.Pool({ connectionString: url })
  const query = async (tx, text, values, next = identity) => {
    const numbered = text.split('?').reduce((sql, part, at) => `${sql}$${at}${part}`)
    const { command, rows, rowCount } = await tx.query(numbered, values)
    return next(command === 'SELECT' ? rows : rowCount)
  }
  return { client, query, database: postgres(client) }
}

export const { client, query, database, records = database } = await connect()
export const node = holdfast({ namespace, records })

/** A table of free and held amounts. The first start fills it. */
export async function ledger(amounts) {
  const table = `holdfast_example_${service}`
  if (port === '0') {
    await query(client, `DROP TABLE IF EXISTS ${table}`)
    await query(client, `CREATE TABLE ${table} (name VARCHAR(20) PRIMARY KEY, free INT, held INT)`)
    for (const row of Object.entries(amounts))
      await query(client, `INSERT INTO ${table} VALUES (?, ?, 0)`, row)
  }
  const update = `UPDATE ${table} SET free = free + ?, held = held + ? WHERE name = ? AND free + ? >= 0`
  return {
    add: (tx, name, { free = 0, held }) =>
      query(tx, update, [free, held, name, free], (count) => count || refuse(`${name} is short`)),
    async show(response) {
      const rows = await query(client, `SELECT * FROM ${table} ORDER BY name`)
      response.end(rows.map(({ name, free, held }) => `${name} ${free} (${held} held)`).join(', '))
    },
  }
}

export async function listen(handler) {
  process.once('disconnect', () => process.exit())
  await node.start()
  const server = createServer(handler)
  server.listen(Number(port), '127.0.0.1', () => process.send(server.address().port))
}
