// Renames two users in one transaction, and kills itself when the commit has got this many answers.
import { holdfast } from 'holdfast'
import { byHash, shards } from 'holdfast/data'
import mysql2 from 'mysql2/promise'
import pg from 'pg'

const { engine, namespace, urls, tables, writes, answers } = JSON.parse(process.argv[2])
const isPostgres = engine === 'postgres'
const { [engine]: driver } = await import(`holdfast/drivers/${engine}`)
const { prototype } = isPostgres ? pg.Client : mysql2.PromiseConnection
const { query } = prototype
const writers = new Set()
let left = Number.POSITIVE_INFINITY
prototype.query = function (statement, ...rest) {
  if (/^UPDATE \W?users/.test(statement.text ?? statement.sql ?? statement)) writers.add(this)
  const result = query.call(this, statement, ...rest)
  if (!writers.has(this)) return result
  return result.finally(() => --left === 0 && process.kill(process.pid, 'SIGKILL'))
}

const open = (url) =>
  driver(isPostgres ? new pg.Pool({ connectionString: url }) : mysql2.createPool(url))
const node = holdfast({ namespace, otherwise: open(urls.twin), observe: [] })
const databases = { a: open(urls.a), b: open(urls.b) }
const shop = shards(node, 'shop', {
  databases,
  tables,
  placement: byHash({ buckets: 8 }),
  broadcast: ['products'],
})
const pool = shop.pool({ acrossShards: 'atomic' })
const connection = await (isPostgres ? pool.connect() : pool.getConnection())
for (const text of ['BEGIN', ...writes]) await connection.query(text)
left = answers
await connection.query('COMMIT')
process.exit(0)
