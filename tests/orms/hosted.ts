/**
 * Postgres as it is hosted: behind PgBouncer in transaction mode, as a role without DDL permissions, with Holdfast's tables in a
 * schema of their own.
 */
import pg from 'pg'
import { expect } from 'vitest'
import { postgres } from '../../src/api/drivers/postgres.ts'
import { migrate } from '../../src/api/migrations.ts'
import { pgbouncer, postgresProfile } from '../../src/api/testing/engines.ts'

async function query(url, text) {
  const client = new pg.Client(url)
  await client.connect()
  return client.query(text).finally(() => client.end())
}

export async function hostedPostgres() {
  const settings = { deadlock_timeout: '50ms' }
  const { server, ownerUrl, role, stop } = await postgresProfile('least-privilege', { settings })
  const pooler = await pgbouncer(server, { role, poolSize: 16 })
  await expect(query(pooler.url, 'CREATE TABLE denied ()')).rejects.toThrow('permission denied')
  const own = 'SELECT, INSERT, UPDATE, DELETE ON TABLES'
  await query(ownerUrl, `ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ${own} TO ${role}`)
  const schema = 'holdfast'
  return {
    url: pooler.url,
    ownerUrl,
    server,
    schema,
    driver: () => postgres(pooler.url, { schema, migrate: false }),
    migrate: () => migrate(postgres(ownerUrl, { schema }), { grant: role }),
    stop: () => pooler.stop().then(stop),
  }
}
