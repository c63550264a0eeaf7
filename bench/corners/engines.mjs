/**
 * The engines of `run.mjs`. `open` starts a server, and returns a driver and `bare`: the plain statements of the engine's own client, on one
 * table of keys and values. Linux only, because the servers' processor time comes from /proc.
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import process from 'node:process'
import { DatabaseSync } from 'node:sqlite'
import { mariadbServer, mysqlServer, postgresServer, redisServer } from 'holdfast/testing/engines'
import { Redis } from 'ioredis'
import mysql2 from 'mysql2/promise'
import pg from 'pg'

function threadFiles(pid, file) {
  try {
    return readdirSync(`/proc/${pid}/task`).map((thread) =>
      readFileSync(`/proc/${pid}/task/${thread}/${file}`, 'utf8'),
    )
  } catch {
    return [] // it has just ended
  }
}
const sum = (numbers) => numbers.reduce((total, one) => total + one, 0)
const childrenOf = (pid) => threadFiles(pid, 'children').join(' ').split(' ').filter(Boolean)
const treeUs = (pid) =>
  sum(threadFiles(pid, 'schedstat').map((text) => Number.parseInt(text, 10) / 1_000)) +
  sum(childrenOf(pid).map(treeUs))

// A round trip is a write to a socket that is followed by a read from it.
let roundTrips = 0
const bytesSent = new WeakMap()
const { push } = Socket.prototype
Socket.prototype.push = function countedPush(...values) {
  if (this.bytesWritten > (bytesSent.get(this) ?? 0)) roundTrips += 1
  bytesSent.set(this, this.bytesWritten)
  return push.apply(this, values)
}

/** Totals since the start. SQLite's time is the client's. */
export function readMeters() {
  const serverUs = sum(childrenOf(process.pid).map(treeUs))
  const { user, system } = process.cpuUsage()
  return { clientUs: user + system, serverUs, roundTrips }
}

/** @param query takes `?` for each value, and returns the rows. */
async function bareSql(query, { text, onConflict }) {
  await query(`create table bare (name varchar(200) primary key, value ${text}, total bigint)`)
  const marks = (list, mark) => list.map(() => mark).join()
  const readAll = (keys) =>
    query(`select value from bare where name in (${marks(keys, '?')})`, keys)
  const writeAll = (keys, value) =>
    query(
      `insert into bare (name, value) values ${marks(keys, '(?, ?)')} ${onConflict.replace}`,
      keys.flatMap((key) => [key, JSON.stringify(value)]),
    )
  return {
    readAll: async (keys) => (await readAll(keys)).map(({ value }) => JSON.parse(value)),
    writeAll,
    remove: (key) => query('delete from bare where name = ?', [key]),
    increment: (key) =>
      query(`insert into bare (name, total) values (?, 1) ${onConflict.add} bare.total + 1`, [key]),
  }
}
const standardSql = {
  text: 'text',
  onConflict: {
    replace: 'on conflict (name) do update set value = excluded.value',
    add: 'on conflict (name) do update set total =',
  },
}

async function transact(connection, work) {
  try {
    await connection.query('BEGIN')
    await work(connection)
    await connection.query('COMMIT')
  } finally {
    connection.release()
  }
}

const mysqlFamily = (name, startServer) => async (load) => {
  const server = await startServer()
  const pool = mysql2.createPool(server.url)
  const onConflict = {
    replace: 'on duplicate key update value = values(value)',
    add: 'on duplicate key update total =',
  }
  const query = async (text, values) => (await pool.query(text, values))[0]
  const driver = (await load(`drivers/${name}`))[name]
  return {
    driver: () => driver(server.url),
    bare: await bareSql(query, { text: 'longtext', onConflict }),
    transact: async (work) => transact(await pool.getConnection(), work),
    stop: () => pool.end().then(() => server.stop()),
  }
}

export const engines = {
  async SQLite(load) {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-bench-'))
    const database = new DatabaseSync(join(folder, 'bare.db'))
    database.exec('pragma journal_mode = wal; pragma synchronous = full')
    const prepared = new Map()
    async function query(text, values = []) {
      if (!prepared.has(text)) prepared.set(text, database.prepare(text))
      return prepared.get(text)[text.startsWith('select') ? 'all' : 'run'](...values)
    }
    const { sqlite } = await load('drivers/sqlite')
    return {
      driver: () => sqlite(join(folder, 'holdfast.db')),
      bare: await bareSql(query, standardSql),
      stop: () => rmSync(folder, { recursive: true }),
    }
  },
  async Postgres(load) {
    const server = await postgresServer()
    const pool = new pg.Pool({ connectionString: server.url, idleTimeoutMillis: 0 })
    async function query(text, values) {
      let count = 0
      const numbered = text.replaceAll('?', () => `$${++count}`)
      return (await pool.query(numbered, values)).rows
    }
    const { postgres } = await load('drivers/postgres')
    return {
      driver: () => postgres(server.url),
      bare: await bareSql(query, standardSql),
      transact: async (work) => transact(await pool.connect(), work),
      stop: () => pool.end().then(() => server.stop()),
    }
  },
  MySQL: mysqlFamily('mysql', mysqlServer),
  MariaDB: mysqlFamily('mariadb', mariadbServer),
  async Redis(load) {
    // A rewrite of the append-only file would fall into one slice and not into the next.
    const settings = { 'auto-aof-rewrite-percentage': '0' }
    const server = await redisServer({ appendfsync: 'everysec', settings })
    const client = new Redis(server.url)
    const set = (target, key, value) => target.set(key, JSON.stringify(value), 'PX', 60_000)
    const { redis } = await load('drivers/redis')
    return {
      driver: () => redis(server.url),
      bare: {
        readAll: async (keys) => (await client.mget(keys)).map((text) => JSON.parse(text)),
        writeAll(keys, value) {
          if (keys.length === 1) return set(client, keys[0], value)
          return keys.reduce((all, key) => set(all, key, value), client.pipeline()).exec()
        },
        remove: (key) => client.del(key),
        increment: (key) => client.incr(key),
      },
      stop: () => client.quit().then(() => server.stop()),
    }
  },
}
