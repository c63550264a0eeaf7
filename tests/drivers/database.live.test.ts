/**
 * The database port on a real MariaDB and a real Postgres.
 */
import mysqlCallbacks from 'mysql2'
import mysql from 'mysql2/promise'
import pg from 'pg'
import postgresJs from 'postgres'
import { afterAll, beforeAll, describe, test } from 'vitest'
import { mysql as mysqlDriver } from '../../src/api/drivers/mysql.ts'
import {
  type EngineServer,
  engineSuiteWith,
  mariadbServer,
  mysqlServer,
  postgresServer,
} from '../../src/api/testing/engines.ts'
import type { Driver } from '../../src/core/ports/driver.ts'
import { mariadb } from '../../src/drivers/mariadb/driver.ts'
import { postgres } from '../../src/drivers/postgres/driver.ts'
import { renderTablesSql } from '../../src/tools/cli/tables/tables.ts'
import { conforms } from '../scenarios/conforms.sim.ts'

const engineSuite = engineSuiteWith(describe)

/** The server is there when a case opens the driver, and not when the cases are listed. */
function conformsOn(
  start: () => Promise<EngineServer>,
  driverFor: (url: string) => { readonly driver: Driver<'database'>; end(): Promise<unknown> },
): void {
  let server: EngineServer
  let made: ReturnType<typeof driverFor>
  beforeAll(async () => {
    server = await start()
    made = driverFor(server.url)
  })
  afterAll(async () => {
    await made.end()
    await server.stop()
  })
  const late: Driver<'database'> = {
    name: 'late',
    offers: { database: true },
    open: (context) => made.driver.open(context),
  }
  conforms(late, 'database')
}

engineSuite('mysql', 'the database port on MySQL', () => {
  conformsOn(mysqlServer, (url) => {
    const pool = mysql.createPool(url)
    return { driver: mysqlDriver(pool), end: () => pool.end() }
  })
})

engineSuite('mariadb', 'the database port on MariaDB', () => {
  describe('over mysql2 with promises', () => {
    conformsOn(mariadbServer, (url) => {
      const pool = mysql.createPool(url)
      return { driver: mariadb(pool), end: () => pool.end() }
    })
  })
  describe('over mysql2 with callbacks', () => {
    conformsOn(mariadbServer, (url) => {
      const pool = mysqlCallbacks.createPool(url)
      return { driver: mariadb(pool), end: () => pool.promise().end() }
    })
  })
})

engineSuite('postgres', 'the database port on Postgres', () => {
  describe('over pg', () => {
    conformsOn(postgresServer, (url) => {
      const pool = new pg.Pool({ connectionString: url })
      return { driver: postgres(pool), end: () => pool.end() }
    })
  })
  describe('over postgres.js', () => {
    conformsOn(postgresServer, (url) => {
      const sql = postgresJs(url, { onnotice: () => {} })
      return { driver: postgres(sql), end: () => sql.end() }
    })
  })
})

engineSuite(['postgres', 'mariadb'], 'what "holdfast tables" prints', () => {
  test('runs on the real servers, and runs again', async () => {
    const [postgresEngine, mariadbEngine] = [await postgresServer(), await mariadbServer()]
    const pool = new pg.Pool({ connectionString: postgresEngine.url })
    const connection = await mysql.createConnection({
      uri: mariadbEngine.url,
      multipleStatements: true,
    })
    for (let times = 0; times < 2; times++) {
      await pool.query(renderTablesSql('postgres'))
      await connection.query(renderTablesSql('mysql'))
    }
    await pool.end()
    await connection.end()
    await Promise.all([postgresEngine.stop(), mariadbEngine.stop()])
  })
})
