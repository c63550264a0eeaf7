/**
 * Answers kept in transactions of real databases: attempts at once, of which one commits.
 */

import mysql from 'mysql2/promise'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import {
  type EngineServer,
  engineSuiteWith,
  mariadbServer,
  postgresServer,
} from '../../../../src/api/testing/engines.ts'
import { idempotency } from '../../../../src/api/transactions.ts'
import type { AsyncTransaction } from '../../../../src/core/ports/transaction.ts'
import { createSerializer } from '../../../../src/core/values/serializer.ts'
import {
  keepResponse,
  responseTables,
} from '../../../../src/features/transactions/idempotency/response-table.ts'
import { holdfast } from '../../../../src/node/index.ts'

const node = holdfast({ namespace: 'shop', secrets: ['s'.repeat(32)] })
const { encryption } = node
const values = createSerializer('a response')
const identity = { require() {} }
const engineSuite = engineSuiteWith(describe)

interface Connection {
  query(text: string): Promise<unknown>
  release(): void
}
interface Database {
  connect(): Promise<Connection & AsyncTransaction>
  /** The effects there are. */
  effects(): Promise<readonly string[]>
}

/** Ten attempts at each of some requests, all at once. The client's own refusals are tried again, as users must. */
async function contend({ connect, effects }: Database, begin: string): Promise<void> {
  const results = new Map<string, Set<unknown>>()
  async function attempt(id: string, number: number): Promise<void> {
    const connection = await connect()
    let first: unknown
    try {
      for (;;) {
        try {
          await connection.query(begin)
          await connection.query(`INSERT INTO effect (id) VALUES ('${id}')`)
          const onEarlierResponse = ({ response }): void => {
            first = response
          }
          const place = { id, request: 'x', forgetAtMs: 1, onEarlierResponse, values }
          const reply = await keepResponse(
            connection,
            { ...place, encryption, identity },
            { number },
          )
          await connection.query('COMMIT')
          results.get(id)?.add(JSON.stringify(reply))
          return
        } catch (error) {
          await connection.query('ROLLBACK')
          const { code, errno } = error as { readonly code?: string; readonly errno?: number }
          if (code === 'lease-lost') break
          if (code !== '40001' && code !== '40P01' && errno !== 1213) throw error
        }
      }
    } finally {
      connection.release()
    }
    if (first !== undefined) results.get(id)?.add(JSON.stringify(first))
  }
  const ids = Array.from({ length: 20 }, (_, index) => `request-${index}`)
  for (const id of ids) results.set(id, new Set())
  const attempts = ids.flatMap((id) =>
    Array.from({ length: 10 }, (_, number) => attempt(id, number)),
  )
  await Promise.all(attempts)
  expect((await effects()).toSorted()).toEqual(ids.toSorted())
  expect([...results.values()].map(({ size }) => size)).toEqual(ids.map(() => 1))
}

engineSuite('postgres', 'answers kept on Postgres', () => {
  let server: EngineServer
  let pool: pg.Pool
  beforeAll(async () => {
    server = await postgresServer()
    pool = new pg.Pool({ connectionString: server.url, max: 20 })
    for (const table of responseTables.postgres) await pool.query(table)
  })
  afterAll(async () => {
    await pool.end()
    await server.stop()
  })
  test.each(['READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE'])(
    'IK-4: one effect and one answer at %s',
    async (level) => {
      await pool.query('DROP TABLE IF EXISTS effect; CREATE TABLE effect (id TEXT)')
      await pool.query('TRUNCATE holdfast_answer')
      const effects = async () =>
        (await pool.query('SELECT id FROM effect')).rows.map(({ id }) => id)
      await contend({ connect: () => pool.connect(), effects }, `BEGIN ISOLATION LEVEL ${level}`)
    },
  )

  test('keep refuses a transaction of another database, and leaves no row there', async () => {
    await pool.query('CREATE DATABASE other')
    const url = Object.assign(new URL(server.url), { pathname: '/other' }).href
    await using shop = holdfast({ namespace: 'shop', otherwise: postgres(url), observe: [] })
    const charges = idempotency(shop, 'charge', { ttlMs: 10_000 })
    const keep = ({ keep }) => postgres(pool).transaction(async (tx) => keep(tx, 1).catch(String))
    const { response } = Object(await charges.run('a', 1, keep))
    expect(response).toContain('as its option database')
    expect((await pool.query("SELECT FROM holdfast_answer WHERE id LIKE 'shop/%'")).rowCount).toBe(
      0,
    )
  })
})

engineSuite('mariadb', 'answers kept on MariaDB', () => {
  let server: EngineServer
  let pool: mysql.Pool
  beforeAll(async () => {
    server = await mariadbServer()
    pool = mysql.createPool({ uri: server.url, connectionLimit: 20 })
    for (const table of responseTables.mysql) await pool.query(table)
  })
  afterAll(async () => {
    await pool.end()
    await server.stop()
  })
  test('IK-4: one effect and one answer', async () => {
    await pool.query('CREATE TABLE effect (id VARCHAR(100))')
    const effects = async () => {
      const [rows] = await pool.query('SELECT id FROM effect')
      return (rows as { readonly id: string }[]).map(({ id }) => id)
    }
    await contend({ connect: () => pool.getConnection(), effects }, 'START TRANSACTION')
  })
})
