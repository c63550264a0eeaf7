/** What is over leaves MariaDB after a while, and nothing else does; and a pool with odd settings is refused or harmless. */
import mysql from 'mysql2/promise'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import {
  type EngineServer,
  engineSuiteWith,
  mariadbServer,
} from '../../../src/api/testing/engines.ts'
import { schemaStatements } from '../../../src/core/runtime/migrations/sql-statements.ts'
import { createMysqlConnection } from '../../../src/drivers/mysql-family/client.ts'
import { mysqlLeases } from '../../../src/drivers/mysql-family/leases/leases.ts'
import { mysqlRecords } from '../../../src/drivers/mysql-family/records.ts'
import { mysqlSchemas } from '../../../src/drivers/mysql-family/schema.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

engineSuite('mariadb', 'the sweeps in MariaDB', () => {
  const runtime = nodeRuntime()
  let server: EngineServer
  beforeAll(async () => {
    server = await mariadbServer()
  })
  afterAll(async () => {
    await server.stop()
    await runtime.close()
  })
  function open(options: mysql.PoolOptions = {}) {
    const pool = mysql.createPool({ uri: server.url, ...options })
    const tables = schemaStatements(mysqlSchemas.mariadb.stores, 'mysql')
    const connection = createMysqlConnection(pool, { runtime, tables })
    const column = async (statement: string): Promise<unknown[]> => {
      const [rows] = await pool.query<mysql.RowDataPacket[]>(statement)
      return rows.map((row) => Object.values(row)[0])
    }
    return { pool, connection, column }
  }
  const twoHours = 7_200_000_000

  it('G-11: forgets names that nobody took for an hour, but none that is held', async () => {
    const { pool, connection, column } = open()
    const leases = mysqlLeases(connection, { namespace: 'sweep', runtime })
    for (const name of ['held', 'old', 'fresh']) {
      const { lease } = await leases.acquire({ name, attemptId: name, ttlMs: 86_400_000 })
      if (lease && name !== 'held') await leases.release(lease)
    }
    await pool.query("update holdfast_lease set token = 1 where name not like '%fresh'")
    await connection.call('holdfast_lease_sweep', ['', 1_000])
    expect(await column('select name from holdfast_lease order by name')).toEqual([
      '5:sweep:fresh',
      '5:sweep:held',
    ])
    await pool.end()
  })

  it('G-11: removes records that have ended for an hour, and ids that may be forgotten', async () => {
    const { pool, connection, column } = open()
    const records = mysqlRecords(connection, { namespace: 'sweep', runtime })
    const creation = { space: 's', value: '1', expected: 'absent' } as const
    await records.put({ ...creation, key: 'kept' })
    await records.put({ ...creation, key: 'later', expiresInMs: 14_400_000 })
    await records.put({ ...creation, key: 'deleted', expiresInMs: 0 })
    await records.add('s', 'sum', { by: 1, id: 'short', retainMs: 60_000 })
    await records.add('s', 'sum', { by: 1, id: 'long', retainMs: 604_800_000 })
    await pool.query(`update holdfast_record set expires = expires - ${twoHours}`)
    await pool.query(`update holdfast_record_addition set forget = forget - ${twoHours}`)
    await connection.call('holdfast_record_sweep', [1_000_000])
    expect(await column('select name from holdfast_record order by name')).toEqual([
      'kept',
      'later',
      'sum',
    ])
    expect(await column('select answer from holdfast_record_addition')).toEqual(['2'])
    records.close()
    await pool.end()
  })

  it('LD-3: a pool at SERIALIZABLE changes nothing; one that loses characters is refused', async () => {
    const { pool, connection } = open()
    await pool.query('set global transaction isolation level serializable')
    const strict = open({ connectionLimit: 8 })
    const records = mysqlRecords(strict.connection, { namespace: 'strict', runtime })
    const keys = Array.from({ length: 200 }, (_, index) => `k${index % 20}`)
    await Promise.all(keys.map((key) => records.add('s', key, { by: 1 })))
    expect((await records.get('s', 'k7'))?.value).toBe('10')
    const poor = open({ charset: 'latin1' })
    await expect(poor.connection.query('select 1')).rejects.toMatchObject({ code: 'configuration' })
    records.close()
    connection.close()
    await Promise.all([pool, strict.pool, poor.pool].map((one) => one.end()))
  })
})
