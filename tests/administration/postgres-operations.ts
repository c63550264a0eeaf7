/** The steps of docs/operations/database-administration.md for Postgres. */
import { expect, onTestFinished } from 'vitest'
import { freePort } from '../../src/testing/engines/ports.ts'
import { postgresData } from '../../src/testing/engines/postgres/postgres-data.ts'
import { startPostgres } from '../../src/testing/engines/postgres/postgres-server.ts'
import { query } from '../contract/harness/servers.ts'
import { runTool } from './programs.ts'
import type { Operation } from './rehearsal.ts'
import { eventually } from './shop.ts'

type Version = 'postgres' | 'postgres18'

export async function newServer(version: Version = 'postgres', data?: string) {
  const folder = data ?? (await postgresData(version))
  const settings = { fsync: 'off', max_connections: '300', wal_retrieve_retry_interval: '10ms' }
  const server = await startPostgres(await freePort(), folder, settings, version)
  onTestFinished(() => server.stop())
  return server
}

export async function copy(
  from: string,
  to: string,
  flags: string[],
  version: Version = 'postgres',
) {
  const input = await runTool(version, 'pg_dump', [...flags, from])
  await runTool(version, 'psql', ['-q', '-v', 'ON_ERROR_STOP=1', to], { input })
}

/** Publishes all tables. It leaves the sequences behind, as Postgres does. */
export const replicateTo =
  (version: Version, beforeStart = async (_url: string) => {}): Operation =>
  async (url, stopWriters) => {
    const target = (await newServer(version)).url
    await query(url, 'CREATE TABLE last_write (id INT PRIMARY KEY)')
    await copy(url, target, ['--schema-only'], version)
    await query(url, 'CREATE PUBLICATION everything FOR ALL TABLES')
    await query(target, `CREATE SUBSCRIPTION upgrade CONNECTION '${url}' PUBLICATION everything`)
    // Each table is copied by a process of its own.
    const findCopying = () =>
      query(target, "SELECT FROM pg_subscription_rel WHERE srsubstate <> 'r'")
    await expect.poll(findCopying, { timeout: 600_000, interval: 250 }).toEqual([])
    await stopWriters()
    await query(url, 'INSERT INTO last_write VALUES (1)')
    await eventually(() => query(target, 'SELECT FROM last_write')).toHaveLength(1)
    await query(target, 'DROP SUBSCRIPTION upgrade')
    await beforeStart(target)
    return target
  }
