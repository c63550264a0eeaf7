/** A test fixture: the client and the driver of one database, for tests and for the processes that they start. */
import { mariadb } from 'holdfast/drivers/mariadb'
import { postgres } from 'holdfast/drivers/postgres'
import { sqlite } from 'holdfast/drivers/sqlite'

export function sql(client, text, values = []) {
  if (client.query) return client.query(text, values).then((found) => found.rows ?? found[0])
  return client
    .prepare(text)
    .all(...values.map((one) => (Number.isInteger(one) ? BigInt(one) : one)))
}

export async function connect(url, mysqlOptions) {
  const opened = (client, driver) => ({
    ...driver(client),
    url,
    ask: async (text, values) => sql(client, text, values),
    close: async () => (client.end ? client.end() : client.close()),
  })
  if (url.startsWith('mysql:')) {
    const { createPool } = await import('mysql2/promise')
    return opened(createPool({ uri: url, connectionLimit: 6, ...mysqlOptions }), mariadb)
  }
  if (url.startsWith('postgres')) {
    const { default: pg } = await import('pg')
    return opened(
      new pg.Pool({ connectionString: url, max: 6 }).on('error', () => {}),
      postgres,
    )
  }
  const { DatabaseSync } = await import('node:sqlite')
  const file = new DatabaseSync(url, { timeout: 30_000 })
  file.exec('PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF; PRAGMA foreign_keys = ON')
  return opened(file, sqlite)
}
