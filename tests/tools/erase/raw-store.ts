/** Reads a store as an administrator would, without Holdfast. */
import { DatabaseSync } from '@photostructure/sqlite'
import { Redis } from 'ioredis'
import { query } from '../../contract/harness/servers.ts'

const asText = (value: unknown): string =>
  value instanceof Uint8Array ? Buffer.from(value).toString() : JSON.stringify(value)

export async function runSql(store: string, sql: string) {
  if (store.includes('://')) return query(store, sql)
  const database = new DatabaseSync(store)
  try {
    database.exec('PRAGMA busy_timeout = 5000')
    return database.prepare(sql).all()
  } finally {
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
  const tables = await listTables(store)
  const rows = await Promise.all(tables.map((table) => runSql(store, `SELECT * FROM ${table}`)))
  for (const [index, table] of tables.entries())
    for (const row of rows[index])
      lines.push(`${table} ${Object.values(row).map(asText).join(' ')}`)
  return lines.sort()
}
