import { createPool } from 'mysql2/promise'
import pg from 'pg'
import { postgres } from '../../../../../src/api/drivers/postgres.ts'

export function postgresPool(url) {
  const pool = new pg.Pool({ connectionString: url }).on('error', () => {})
  return { database: postgres(pool), end: () => pool.end() }
}

export const mysqlPool = (driver) => (url) => {
  const pool = createPool(url)
  return { database: driver(pool), end: () => pool.end() }
}
