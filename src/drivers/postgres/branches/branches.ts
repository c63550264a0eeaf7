/**
 * Branches of two-phase commits on Postgres: `PREPARE TRANSACTION`, and recovery by `pg_prepared_xacts`.
 */

import { CapabilityMissingError, ConfigurationError } from '../../../core/errors/errors.ts'
import type { BranchId, BranchStore } from '../../../core/ports/database-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { inSchema } from '../../../core/runtime/text/sql-schema-names.ts'
import type { RunSql } from '../../shared/branches/branch-markers.ts'
import { sqlBranches } from '../../shared/branches/sql-branches.ts'
import { overflowSlotsMax } from '../../shared/connection/overflow.ts'
import type { PostgresClient } from '../client.ts'
import { clonePool, isCopyable } from '../connection/sessions.ts'
import { type PgTransaction, postgresSession } from '../database.ts'
import { toPostgresError } from '../server/errors.ts'
import { unwrapPool } from '../server/url-pool.ts'

const gid = ({ key, label }: BranchId): string => `'${key}:${label}'`

export function postgresBranches(
  client: PostgresClient,
  runtime: Runtime,
  { migrate, schema }: { readonly migrate: boolean; readonly schema: string | undefined },
): BranchStore<PgTransaction> {
  if ('unsafe' in client) {
    throw new CapabilityMissingError(
      'postgres.js cannot close a single connection, which a two-phase commit needs; expected a pool of pg',
    )
  }
  /** By connection. Only the role that prepares a transaction may end it, so a step's `SET ROLE` is undone first. */
  const roles = new WeakMap<RunSql, string>()
  /** Without a `schema`, the marker table is found by the search path, which a step may change. */
  let restorePath = ''
  let locationSql = ''
  return sqlBranches(runtime, {
    dialect: 'postgres',
    migrate,
    schema,
    pool: client,
    poolSize: (client as { options?: { max?: number } }).options?.max ?? 10,
    connect: () => postgresSession(client),
    async copyPool() {
      const pool = await unwrapPool(client)
      if (!isCopyable(pool)) return undefined
      const copy = clonePool(pool, overflowSlotsMax)
      return () => postgresSession(copy)
    },
    error: toPostgresError,
    async check(query) {
      await check(query)
      const [row] = await query(
        `SELECT has_function_privilege('pg_control_system()', 'EXECUTE') AS readable`,
      )
      const server = row?.readable ? '(SELECT system_identifier FROM pg_control_system())' : `''`
      locationSql = `SELECT ${server} || '/' || oid AS location FROM pg_database WHERE datname = current_database()`
      if (schema === undefined) restorePath = await restorePathStatement(query)
    },
    async detectPooler({ tx, ask }) {
      // A pooler invents the process id that it announces at the login.
      const [row] = await ask('SELECT pg_backend_pid() AS pid')
      const { processID } = tx as { readonly processID?: number }
      return typeof processID === 'number' && Number(row?.pid) !== processID
    },
    detaches: () => true,
    locate: async (query) => String((await query(locationSql))[0]?.location),
    async begin(query, { key }) {
      const [row] = await query(`BEGIN; SET LOCAL application_name = '${key}'; SHOW role`)
      roles.set(query, String(row?.role).replaceAll('"', '""'))
    },
    // The savepoint fails if the step has ended the transaction: PREPARE alone would only warn.
    // Deferred triggers run before the role changes.
    prepare: (query, id, last) =>
      query(
        `SAVEPOINT holdfast; RELEASE holdfast; SET CONSTRAINTS ALL IMMEDIATE; SET ROLE "${roles.get(query)}"; ${restorePath}${inSchema(last, schema)}; PREPARE TRANSACTION ${gid(id)}`,
      ),
    commitOnePhase: (query) => query('COMMIT'),
    rollback: (query) => query('ROLLBACK'),
    finish: (query, id, outcome) =>
      query(`${outcome === 'committed' ? 'COMMIT' : 'ROLLBACK'} PREPARED ${gid(id)}`),
    isAbsent: (cause) => (cause as { code?: string } | undefined)?.code === '42704',
    async evict(query, { key }) {
      const text =
        'SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = ?'
      return (await query(text, key)).length > 0
    },
    async prepared(query) {
      const rows = await query(
        'SELECT gid FROM pg_prepared_xacts WHERE database = current_database()',
      )
      return rows.map((row) => {
        const [key = '', label = ''] = String(row.gid).split(':')
        return { key, label }
      })
    },
  })
}

async function restorePathStatement(query: RunSql): Promise<string> {
  const [row] = await query(`SELECT quote_literal(current_setting('search_path')) AS path`)
  return `SELECT set_config('search_path', ${row?.path}, false) WHERE current_setting('search_path') <> ${row?.path}; `
}

async function check(query: RunSql): Promise<void> {
  const [setting] = await query(`SELECT current_setting('max_prepared_transactions') AS slots`)
  if (Number(setting?.slots) === 0) {
    throw new ConfigurationError(
      'this Postgres has max_prepared_transactions = 0; expected as many as max_connections for a two-phase commit: set it and restart the server',
    )
  }
}
