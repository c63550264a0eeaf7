/**
 * OB-2 on real databases: thousands of slow and fast transactions commit out of order, some roll back, and the relay
 * changes hands. What consumers see is what was committed, and each key is in order. A reader that remembers the
 * largest number it has seen runs beside it, and must miss some: if it does not, this test tests nothing.
 * SQLite commits in order. There the reader shares the connection, as the relay does, and is misled by rollbacks.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import mysql from 'mysql2/promise'
import pg from 'pg'
import { describe, expect, onTestFinished, test } from 'vitest'
import { mariadb } from '../../../../src/api/drivers/mariadb.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import {
  engineSuiteWith,
  mariadbServer,
  postgresServer,
} from '../../../../src/api/testing/engines.ts'
import type { Driver } from '../../../../src/core/ports/driver.ts'
import type { Transaction } from '../../../../src/core/ports/transaction.ts'
import { inbox } from '../../../../src/features/messaging/inbox/inbox.ts'
import { outbox } from '../../../../src/features/messaging/outbox/outbox.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { holdfast } from '../../../../src/node/index.ts'
import { userDatabase } from '../../../scenarios/user-database.sim.ts'

const engineSuite = engineSuiteWith(describe)

const transactions = 5_000
const workers = 40
const keys = 25

interface Database {
  readonly driver: Driver<'database'>
  connect(): Promise<{
    readonly tx: Transaction
    /** Rows, if there are any. */
    ask(text: string): Promise<readonly Record<string, unknown>[]>
    release(): void
  }>
}

interface Change {
  readonly key: number
  readonly value: number
}

const pauseMs = (durationMs: number) => new Promise((resolve) => setTimeout(resolve, durationMs))

/** A counter for each key, which orders the transactions of that key, and numbers for the reader with a cursor. */
const tables = [
  'create table counter (id int primary key, value int not null)',
  `insert into counter values ${Array.from({ length: keys }, (_, key) => `(${key}, 0)`).join(', ')}`,
]

async function outOfOrder(database: Database, otherwise: Driver<never>): Promise<void> {
  const open = (process: string) => {
    const node = holdfast({
      namespace: 'shop',
      process,
      database: database.driver,
      otherwise,
      observe: [],
    })
    return { node, orders: queue<Change>(node, 'orders'), mail: outbox(node, 'mail') }
  }
  const received: Change[] = []
  const [relay, shop] = [open('relay'), open('shop')]
  const { node, orders, mail } = shop
  orders.consume((message) => void received.push(message), { concurrency: 64 })
  await relay.node.start() // it is first, so it sends
  await node.start()
  const setup = await database.connect()
  for (const text of tables) await setup.ask(text)
  setup.release()

  const committed: string[] = []
  const numbers: number[] = []
  let left = transactions
  async function work(): Promise<void> {
    const { tx, ask, release } = await database.connect()
    while (left > 0) {
      left -= 1
      const number = left
      const key = number % keys
      if (number === transactions / 2) relay.node.stop()
      await ask('begin')
      // Some take their number early and commit late; others pass them meanwhile.
      await ask(`insert into numbered (id) values (${number})`)
      if (number % 50 === 0) await pauseMs(30)
      await ask(`update counter set value = value + 1 where id = ${key}`)
      const [row] = await ask(`select value from counter where id = ${key}`)
      const value = Number(row?.value)
      await mail.send(tx, orders, { key, value }, { key: `key-${key}` })
      if (number % 7 === 0) await ask('rollback')
      else {
        await ask('commit')
        numbers.push(number)
        committed.push(`${key}/${value}`)
      }
    }
    release()
  }
  /** The mistake that this table must not make. */
  const withCursor = new Set<number>()
  let isOver = false
  async function readWithCursor(): Promise<void> {
    const { ask, release } = await database.connect()
    for (let last = 0; !isOver;) {
      for (const row of await ask(
        `select seq, id from numbered where seq > ${last} order by seq`,
      )) {
        last = Number(row.seq)
        withCursor.add(Number(row.id))
      }
      await pauseMs(2)
    }
    release()
  }
  const reading = readWithCursor()
  await Promise.all(Array.from({ length: workers }, work))
  for (let waits = 0; received.length < committed.length && waits < 3_000; waits++)
    await pauseMs(50)
  isOver = true
  await reading
  await node.stop()

  expect(received.map(({ key, value }) => `${key}/${value}`).sort()).toEqual(committed.sort())
  const seen = new Map<number, number>()
  for (const { key, value } of received) {
    expect(value, `order of key ${key}`).toBeGreaterThan(seen.get(key) ?? 0)
    seen.set(key, value)
  }
  const passedOver = numbers.filter((number) => !withCursor.has(number))
  expect(passedOver, 'a plain cursor passes over commits').not.toEqual([])
}

async function inboxOnce(database: Database, otherwise: Driver<never>): Promise<void> {
  const node = holdfast({ namespace: 'shop', database: database.driver, otherwise, observe: [] })
  const billed = inbox(node, 'billing')
  await node.start()
  const setup = await database.connect()
  await setup.ask('create table paid (id int primary key, times int not null)')
  await setup.ask(`insert into paid values ${Array.from({ length: 40 }, (_, id) => `(${id}, 0)`)}`)
  async function handle(worker: number): Promise<void> {
    const { tx, ask, release } = await database.connect()
    for (let id = 0; id < 40; id++) {
      for (let tries = 0; ; tries++) {
        try {
          await ask('begin')
          if (await billed.first(tx, `message-${id}`)) {
            await ask(`update paid set times = times + 1 where id = ${id}`)
            if (tries === 0 && (id + worker) % 3 === 0) throw new Error('the handler failed')
          }
          await ask('commit')
          break
        } catch (error) {
          await ask('rollback')
          if (tries > 50) throw error
        }
      }
    }
    release()
  }
  await Promise.all(Array.from({ length: 8 }, (_, worker) => handle(worker)))
  const [row] = await setup.ask('select min(times) as low, max(times) as high from paid')
  expect([Number(row?.low), Number(row?.high)]).toEqual([1, 1])
  setup.release()
  await node.stop()
}

function postgresDatabase(pool: pg.Pool): Database {
  return {
    driver: postgres(pool),
    async connect() {
      const client = await pool.connect()
      const ask = async (text: string) => (await client.query(text)).rows
      return { tx: client, ask, release: () => client.release() }
    },
  }
}

function mariadbDatabase(pool: mysql.Pool): Database {
  return {
    driver: mariadb(pool),
    async connect() {
      const connection = await pool.getConnection()
      const ask = async (text: string) => (await connection.query(text))[0] as never
      return { tx: connection, ask, release: () => connection.release() }
    },
  }
}

/** One connection, on which transactions take turns and stay open while they await. */
function sqliteDatabase(): Database {
  const tx = userDatabase('create table numbered (seq integer primary key, id int)')
  const waiting: (() => void)[] = []
  async function ask(text: string) {
    if (text === 'begin') await new Promise<void>((go) => waiting.push(go) === 1 && go())
    const rows = tx.prepare(text).all()
    if (text === 'commit' || text === 'rollback') {
      await new Promise(setImmediate) // the relay has its turn
      waiting.shift()
      waiting[0]?.()
    }
    return rows
  }
  return { driver: sqlite(tx as never), connect: async () => ({ tx, ask, release() {} }) }
}

test('OB-2, OB-4, IB-1: in SQLite, what is received is what was committed, in order by key', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-outbox-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  const database = sqliteDatabase()
  await outOfOrder(database, sqlite(join(folder, 'queues.db')))
  await inboxOnce(database, sqlite(join(folder, 'queues.db')))
})

engineSuite('postgres', 'outbox and inbox in Postgres', () => {
  test('OB-2, OB-4, IB-1: what is received is what was committed, in order by key', async () => {
    const server = await postgresServer()
    const pool = new pg.Pool({ connectionString: server.url, max: workers + 20 })
    await pool.query('create table numbered (seq bigserial primary key, id int)')
    const database = postgresDatabase(pool)
    await outOfOrder(database, database.driver)
    await inboxOnce(database, database.driver)
    await pool.end()
    await server.stop()
  })
})

engineSuite(['mariadb', 'postgres'], 'outbox and inbox in MariaDB', () => {
  test('OB-2, OB-4, IB-1: the same, with queues in another engine', async () => {
    const [server, queues] = [await mariadbServer(), await postgresServer()]
    const pool = mysql.createPool({ uri: server.url, connectionLimit: workers + 10 })
    const postgresPool = new pg.Pool({ connectionString: queues.url, max: 20 })
    await pool.query('create table numbered (seq bigint auto_increment primary key, id int)')
    const database = mariadbDatabase(pool)
    await outOfOrder(database, postgres(postgresPool))
    await inboxOnce(database, postgres(postgresPool))
    await pool.end()
    await postgresPool.end()
    await Promise.all([server.stop(), queues.stop()])
  })
})
