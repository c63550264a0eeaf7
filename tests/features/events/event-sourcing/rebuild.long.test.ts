import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import pg from 'pg'
import { afterAll, beforeAll, describe, onTestFinished } from 'vitest'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { engineSuiteWith, postgresServer } from '../../../../src/api/testing/engines.ts'
import { rebuildCases } from './rebuild-cases.ts'

describe('rebuilds on SQLite', () => {
  rebuildCases('sqlite', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-rebuild-'))
    onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
    const connection = new DatabaseSync(':memory:')
    return {
      database: sqlite(connection),
      leases: () => sqlite(join(folder, 'leases.db')),
      ask: async (text) => connection.prepare(text).all(),
    }
  })
})

engineSuiteWith(describe, { controlled: true })('postgres', 'rebuilds on Postgres', () => {
  let server: Awaited<ReturnType<typeof postgresServer>>
  let count = 0
  beforeAll(async () => {
    server = await postgresServer()
  })
  afterAll(() => server.stop())
  rebuildCases('postgres', async () => {
    const schema = `bank${++count}`
    const pool = new pg.Pool({ connectionString: server.url, options: `-c search_path=${schema}` })
    pool.on('error', () => {})
    await pool.query(`CREATE SCHEMA ${schema}`)
    const database = postgres(pool)
    return { database, leases: () => database, ask: async (text) => (await pool.query(text)).rows }
  })
})
