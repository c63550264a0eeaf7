/**
 * The options of `postgres()`.
 */
import { requireInteger, requireOneOf, requireOptions } from '../../../core/options/arguments.ts'
import { type MigrateOption, migrateOption } from '../../../core/options/migrate-option.ts'
import { optionNames } from '../../../core/options/option-names.ts'
import { requireSchemaName } from '../../../core/runtime/text/sql-schema-names.ts'
import { type PostgresClient, pollMsDefault } from '../client.ts'

export interface PostgresOptions extends MigrateOption {
  /**
   * With `lease`, a lock expires `ttlMs` after the holder's last heartbeat. With `advisory`, it ends with the holder's
   * connection; behind a pooler in transaction mode that needs `direct`.
   * @defaultValue 'lease'
   */
  readonly locks?: 'lease' | 'advisory'
  /**
   * The schema of all tables and functions, including those that join your transactions. It is created if it is missing.
   * Setting it later does not move existing tables.
   * @defaultValue the connection's `search_path` decides
   */
  readonly schema?: string | undefined
  /**
   * A URL, `pg.Pool` or postgres.js client that reaches the same database without the pooler. The driver opens up to
   * three connections with its settings, for `LISTEN`, heartbeats and acknowledgements, and one for advisory locks.
   * @defaultValue none: behind a pooler in transaction mode, the driver polls
   */
  readonly direct?: string | PostgresClient | undefined
  /**
   * How often idle consumers and waiters poll where notifications do not arrive. 10 to 86_400_000. A shorter interval
   * lowers latency, and costs one statement per interval for each of them. Above 5_000 it also slows the periodic
   * statements of idle job workers, workflow workers and schedules, so that a serverless database can suspend.
   * @defaultValue 500
   */
  readonly pollMs?: number | undefined
}

export const postgresOptionNames: ReturnType<typeof optionNames<PostgresOptions>> =
  optionNames<PostgresOptions>({
    locks: true,
    migrate: true,
    schema: true,
    direct: true,
    pollMs: true,
  })

export interface PostgresSettings {
  readonly locks: 'lease' | 'advisory'
  readonly migrate: boolean
  readonly schema: string | undefined
  readonly pollMs: number
}

/** @throws {InvalidArgumentError} */
export function resolveSettings(options: PostgresOptions): PostgresSettings {
  requireOptions('options of postgres()', options)
  const { locks = 'lease', schema, pollMs = pollMsDefault } = options
  requireOneOf('locks', locks, ['lease', 'advisory'])
  requireSchemaName(schema)
  requireInteger('pollMs', pollMs, 10, 86_400_000)
  return { locks, schema, pollMs, migrate: migrateOption(options) }
}
