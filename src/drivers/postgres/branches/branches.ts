/**
 * Branches of two-phase commits on Postgres: `PREPARE TRANSACTION`, and recovery by `pg_prepared_xacts`.
 */

import { CapabilityMissingError, ConfigurationError } from '../../../errors.ts'
import type { BranchId, BranchStore } from '../../../ports/database-store.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { Ask } from '../../shared/branches/branch-notes.ts'
import { sqlBranches } from '../../shared/branches/sql-branches.ts'
import { type PgPool, type PostgresClient, postgresConnection } from '../client.ts'
import { type PgTransaction, postgresSession } from '../database.ts'
import { postgresError } from '../server/errors.ts'
import { ownConnections } from '../server/own-connections.ts'
import { checkNotifications } from '../server/preflight.ts'
import { realPool } from '../server/url-pool.ts'

const gid = ({ key, label }: BranchId): string => `'${key}:${label}'`

export function postgresBranches(
  client: PostgresClient,
  runtime: Runtime,
  migrate = true,
): BranchStore<PgTransaction> {
  if ('unsafe' in client) {
    throw new CapabilityMissingError(
      'postgres.js cannot close a single connection, which a two-phase commit needs; expected a pool of pg',
    )
  }
  return sqlBranches(runtime, {
    dialect: 'postgres',
    migrate,
    pool: client,
    poolSize: (client as { options?: { max?: number } }).options?.max ?? 10,
    connect: () => postgresSession(client),
    error: postgresError,
    check: (ask) => check(ask, client, runtime),
    begin: (ask, { key }) => ask(`BEGIN; SET LOCAL application_name = '${key}'`),
    // The savepoint fails if the step has ended the transaction: PREPARE alone would only warn.
    prepare: (ask, id, last) =>
      ask(`SAVEPOINT holdfast; RELEASE holdfast; ${last}; PREPARE TRANSACTION ${gid(id)}`),
    rollback: (ask) => ask('ROLLBACK'),
    finish: (ask, id, outcome) =>
      ask(`${outcome === 'committed' ? 'COMMIT' : 'ROLLBACK'} PREPARED ${gid(id)}`),
    isAbsent: (cause) => (cause as { code?: string } | undefined)?.code === '42704',
    async evict(ask, { key }) {
      const text =
        'SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = ?'
      return (await ask(text, key)).length > 0
    },
    async prepared(ask) {
      const rows = await ask(
        'SELECT gid FROM pg_prepared_xacts WHERE database = current_database()',
      )
      return rows.map((row) => {
        const [key = '', label = ''] = String(row.gid).split(':')
        return { key, label }
      })
    },
  })
}

async function check(ask: Ask, pool: PgPool, runtime: Runtime): Promise<void> {
  const [setting] = await ask(`SELECT current_setting('max_prepared_transactions') AS slots`)
  if (Number(setting?.slots) === 0) {
    throw new ConfigurationError(
      'this Postgres has max_prepared_transactions = 0; expected as many as max_connections for a two-phase commit: set it and restart the server',
    )
  }
  // Behind a pooler, branches that wait for a lock can take every session, and its holder gets none to commit.
  const own = ownConnections(await realPool(pool))
  const connection = postgresConnection(own.client, { timers: runtime.timers })
  await checkNotifications(connection, runtime).finally(() => {
    connection.close()
    own.end()
  })
}
