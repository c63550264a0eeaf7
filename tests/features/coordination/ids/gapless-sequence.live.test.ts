/**
 * Gapless numbers in transactions of real databases: many at once, of which a third is rolled back.
 */
import mysql from 'mysql2/promise'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { afterRestore } from '../../../../src/api/data.ts'
import { mariadb } from '../../../../src/api/drivers/mariadb.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import {
  type EngineServer,
  engineSuiteWith,
  mariadbServer,
  postgresServer,
} from '../../../../src/api/testing/engines.ts'
import type { Driver } from '../../../../src/core/ports/driver.ts'
import type { AsyncTransaction } from '../../../../src/core/ports/transaction.ts'
import {
  gaplessSequence,
  gaplessSequenceTables,
} from '../../../../src/features/coordination/ids/gapless-sequence.ts'
import { holdfast } from '../../../../src/node/index.ts'

const engineSuite = engineSuiteWith(describe)
type Connect = () => Promise<
  AsyncTransaction & { query(text: string): Promise<unknown>; release(): void }
>

async function without(database: Driver<'database'>, connect: Connect): Promise<void> {
  await using node = holdfast({ namespace: 'shop', database, observe: [] })
  const invoices = gaplessSequence(node, 'invoice')
  await node.start()
  const taken: bigint[] = []
  async function issue(index: number): Promise<void> {
    const connection = await connect()
    try {
      await connection.query('BEGIN')
      const number = await invoices.next(connection)
      const fails = index % 3 === 0
      await connection.query(fails ? 'ROLLBACK' : 'COMMIT')
      if (!fails) taken.push(number)
    } finally {
      connection.release()
    }
  }
  await Promise.all(Array.from({ length: 150 }, (_, index) => issue(index)))
  const numbers = taken.toSorted((a, b) => Number(a - b))
  expect(numbers).toEqual(Array.from({ length: 100 }, (_, index) => BigInt(index + 1)))

  await afterRestore(node)
  await using restarted = holdfast({ namespace: 'shop', database, observe: [] })
  const [restored, lost] = ['invoice', 'credit/note'].map((name) =>
    gaplessSequence(restarted, name),
  )
  const tx = await connect()
  try {
    await tx.query('BEGIN')
    for (const sequence of [restored, lost])
      await expect(sequence.next(tx)).rejects.toThrow('continueAfter')
    await lost.continueAfter(tx, 0)
    expect(await lost.next(tx)).toBe(1n)
    await expect(restored.next(tx)).rejects.toThrow('restored at number 100')
    await expect(restored.continueAfter(tx, 99)).rejects.toThrow('at least 100')
    await restored.continueAfter(tx, 120n)
    expect(await restored.next(tx)).toBe(121n)
  } finally {
    await tx.query('COMMIT')
    tx.release()
  }
}

engineSuite('postgres', 'gapless numbers on Postgres', () => {
  let server: EngineServer
  let pool: pg.Pool
  beforeAll(async () => {
    server = await postgresServer()
    pool = new pg.Pool({ connectionString: server.url, max: 20 })
    for (const table of gaplessSequenceTables.postgres) await pool.query(table)
  })
  afterAll(async () => {
    await pool.end()
    await server.stop()
  })
  test('SQ-1: 100 invoices have the numbers 1 to 100, and a restore repeats none', () =>
    without(postgres(pool), () => pool.connect()))
})

engineSuite('mariadb', 'gapless numbers on MariaDB', () => {
  let server: EngineServer
  let pool: mysql.Pool
  beforeAll(async () => {
    server = await mariadbServer()
    pool = mysql.createPool({ uri: server.url, connectionLimit: 20 })
    for (const table of gaplessSequenceTables.mysql) await pool.query(table)
  })
  afterAll(async () => {
    await pool.end()
    await server.stop()
  })
  test('SQ-1: 100 invoices have the numbers 1 to 100, and a restore repeats none', () =>
    without(mariadb(pool), () => pool.getConnection()))
})
