/** Reads a store as an administrator would, without Holdfast. */
import { DatabaseSync } from 'node:sqlite'
import { Redis } from 'ioredis'
import { query } from '../../contract/harness/servers.ts'

const asText = (value: unknown): string =>
  value instanceof Uint8Array ? Buffer.from(value).toString() : JSON.stringify(value)

export async function runSql(store: string, sql: string) {
  if (store.includes('://')) return query(store, sql)
  // A closed connection keeps its lock until its statements are collected. A detached file has none.
  const isRead = sql.startsWith('SELECT')
  const database = new DatabaseSync(isRead ? ':memory:' : store)
  try {
    database.exec('PRAGMA busy_timeout = 5000')
    if (!isRead) return database.exec(sql)
    database.prepare('ATTACH ? AS store').run(store)
    return database.prepare(sql.replace('sqlite_master', 'store.$&')).all()
  } finally {
    if (isRead) database.exec('DETACH store')
    database.close()
  }
}

export async function listTables(store: string): Promise<string[]> {
  let sql = "SELECT name FROM sqlite_master WHERE type = 'table'"
  if (store.startsWith('postgres'))
    sql = "SELECT tablename FROM pg_tables WHERE schemaname = 'public'"
  if (store.startsWith('mysql')) sql = 'SHOW TABLES'
  return (await runSql(store, sql)).flatMap(Object.values).sort()
}

const redisReads = {
  string: ['GET'],
  hash: ['HGETALL'],
  list: ['LRANGE', 0, -1],
  set: ['SMEMBERS'],
  zset: ['ZRANGE', 0, -1],
  stream: ['XRANGE', '-', '+'],
}

/** @returns each row or Redis key as a line, which starts with its table or key. */
export async function dump(store: string): Promise<string[]> {
  const lines: string[] = []
  if (store.startsWith('redis')) {
    const client = new Redis(store)
    for (const key of await client.keys('*')) {
      const [command, ...rest] = redisReads[await client.type(key)] ?? ['GET']
      lines.push(`${key} ${JSON.stringify(await client.call(command, key, ...rest))}`)
    }
    client.disconnect()
    return lines.sort()
  }
  // A full-text index cannot be scanned.
  const tables = (await listTables(store)).filter((table) => !table.endsWith('_fts'))
  const rows = await Promise.all(tables.map((table) => runSql(store, `SELECT * FROM ${table}`)))
  for (const [index, table] of tables.entries())
    for (const row of rows[index])
      lines.push(`${table} ${Object.values(row).map(asText).join(' ')}`)
  return lines.sort()
}
