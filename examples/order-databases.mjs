/**
 * Three new databases with an empty table of orders, for the examples of shards. `--database sqlite` keeps them in
 * memory; with `postgres://…` or `mysql://…` they are made on that server, and dropped at the end.
 */
import { mariadb } from 'holdfast/drivers/mariadb'
import { postgres } from 'holdfast/drivers/postgres'
import { sqlite } from 'holdfast/drivers/sqlite'
import { values } from './engine.mjs'

export { otherwise } from './engine.mjs'

const isPostgres = values.database.startsWith('postgres')
const closers = []

/** On SQLite it is synchronous. */
function sql(client, text) {
  if (!client.query) return client.prepare(text).all()
  return client.query(text).then((found) => found.rows ?? found[0])
}

async function poolOf(url) {
  const pool = isPostgres
    ? new (await import('pg')).default.Pool({ connectionString: url })
    : (await import('mysql2/promise')).createPool(url)
  closers.unshift(() => pool.end())
  return pool
}

async function connect(name) {
  if (values.database === 'sqlite') {
    const library = await import('node:sqlite')
    return new library.DatabaseSync(':memory:')
  }
  const server = await poolOf(values.database)
  await sql(server, `CREATE DATABASE ${name}`)
  closers.unshift(() => sql(server, `DROP DATABASE ${name}`))
  return poolOf(Object.assign(new URL(values.database), { pathname: name }).href)
}

async function database(name) {
  const client = await connect(`holdfast_example_${process.pid}_${name}`)
  await sql(
    client,
    'CREATE TABLE orders (user_id INT, id INT, cents INT, PRIMARY KEY (user_id, id))',
  )
  if (!client.query) return sqlite(client)
  return isPostgres ? postgres(client) : mariadb(client)
}

export const [a, b, c] = [await database('a'), await database('b'), await database('c')]

export const insertOrder = (tx, { userId, id, cents }) =>
  sql(tx, `INSERT INTO orders VALUES (${[userId, id, cents].map(Number)})`)
export const ordersIn = (one) => one.transaction((tx) => sql(tx, 'SELECT id, user_id FROM orders'))

export async function closeDatabases() {
  for (const close of closers) await close()
}
