/** A ledger on SQLite and on Postgres. Transfer n writes three statements, so a restore within a transaction shows. */
import { chmodSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import pg from 'pg'
import { expect, onTestFinished } from 'vitest'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import type { BackupSource } from '../../../../src/api/ports.ts'
import { type EngineServer, postgresServer } from '../../../../src/api/testing/engines.ts'
import { freePort } from '../../../../src/testing/engines/ports.ts'
import { startPostgres } from '../../../../src/testing/engines/postgres/postgres-server.ts'

export interface Ledger {
  readonly address: string
  readonly from: BackupSource
  run(sql: string): Promise<unknown>
  /** Opens what a restore has made. */
  askRestored(path: string, sql: string): Promise<Record<string, unknown> | undefined>
}

const tables = `create table source (cents int); insert into source values (0);
  create table target (cents int); insert into target values (0);
  create table transfer (n int primary key, note text)`
export const transfer = (n: number): string => `begin; update source set cents = cents - 1;
  insert into transfer values (${n}, '${String(n).repeat(500)}'); update target set cents = cents + 1; commit`
export const totals = `select cast(count(*) as int) as count, coalesce(max(n), 0) as last,
  (select 0 - cents from source) as paid, (select cents from target) as received from transfer`

export function freshFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-backup-'))
  chmodSync(folder, 0o755) // Postgres may run as another user
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  return folder
}

export async function sqliteLedger(pragmas = ''): Promise<Ledger> {
  const address = join(freshFolder(), 'ledger.db')
  const own = new DatabaseSync(address)
  onTestFinished(() => own.close())
  own.exec(`${pragmas}; pragma journal_mode = wal; pragma busy_timeout = 120000; ${tables}`)
  return {
    address,
    from: sqlite(own as never),
    run: async (sql) => own.exec(sql),
    async askRestored(path, sql) {
      const copy = new DatabaseSync(path)
      try {
        expect(copy.prepare('pragma integrity_check').get()).toEqual({ integrity_check: 'ok' })
        return copy.prepare(sql).get()
      } finally {
        copy.close()
      }
    },
  }
}

export function poolOf({ host, port }: EngineServer, options: pg.PoolConfig = {}): pg.Pool {
  const pool = new pg.Pool({ host, port, user: 'postgres', database: 'postgres', ...options })
  pool.on('error', () => {}) // servers are killed
  pool.on('connect', (client) => client.on('error', () => {}))
  onTestFinished(() => pool.end())
  return pool
}

/** The server reuses its log as soon as it may. */
const shortLog = { wal_keep_size: '0', min_wal_size: '2MB', max_wal_size: '4MB' }

export async function postgresLedger(
  given?: EngineServer,
): Promise<Ledger & { server: EngineServer; pool: pg.Pool }> {
  const server = given ?? (await postgresServer({ settings: shortLog }))
  onTestFinished(() => server.stop())
  const pool = poolOf(server)
  await pool.query(tables)
  return {
    server,
    pool,
    address: server.url,
    from: postgres(pool),
    run: (sql) => pool.query(sql),
    async askRestored(path, sql) {
      await using restored = await startPostgres(await freePort(), path)
      return (await poolOf(restored).query(sql)).rows[0]
    },
  }
}
