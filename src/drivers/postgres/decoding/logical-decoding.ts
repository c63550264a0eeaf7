/**
 * Logical decoding for an outbox: its options, and the checks of the server at the start.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { ConfigurationError, outcomeOf } from '../../../core/errors/errors.ts'
import { requireInteger, requireOptions } from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import type { CommitStream } from '../../../core/ports/data/commit-stream.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { guardClient } from '../../shared/connection/client-errors.ts'
import { noClientError } from '../../shared/connection/url.ts'
import { createPostgresConnection, type PgPool, type PostgresConnection } from '../client.ts'
import { createUrlPool, unwrapPool } from '../server/url-pool.ts'

export interface LogicalDecodingOptions {
  /**
   * The most WAL that the replication slot may retain, at least 1 MiB. Above it, the slot is dropped and created
   * again, which loses no message. It is measured every two seconds. A healthy slot retains what the whole server
   * writes in about half a minute.
   * @defaultValue 1 GiB
   */
  readonly walBytesMax?: number
}

const knownOptions = optionNames<LogicalDecodingOptions>({ walBytesMax: true })

/**
 * Lets an outbox relay read commits from the write-ahead log (change data capture). Needs Postgres 14 or newer with
 * `wal_level = logical`, and the package `pg-logical-replication`.
 * @param server A URL or a `pg.Pool` that connects directly, as a role with `REPLICATION`. One more connection is
 * opened with its options.
 * @example
 * const mail = outbox(node, 'mail', { from: logicalDecoding(pool) })
 */
export function logicalDecoding(
  server: string | PgPool,
  options: LogicalDecodingOptions = {},
): CommitStream {
  const pool = typeof server === 'string' ? createUrlPool('logicalDecoding()', server) : server
  if (typeof pool?.connect !== 'function' || !('options' in pool)) {
    throw noClientError('pool of logicalDecoding()', server, 'a pool of pg, or a postgres:// URL')
  }
  guardClient(pool, 'acquire')
  requireOptions('options of logicalDecoding()', options)
  const { walBytesMax = 2 ** 30 } = options
  requireInteger('walBytesMax', walBytesMax, 2 ** 20, Number.MAX_SAFE_INTEGER)

  /** The schema of the outbox, which `prepare` sets. */
  let schema: string | undefined

  async function open({ timers }: Runtime) {
    const { loadLibrary, publication } = await import('./replication-connection.ts')
    const connection = createPostgresConnection(pool, { timers, schema })
    await checkServer(connection)
    return { timers, connection, publication, library: await loadLibrary() }
  }
  const stream: CommitStream = {
    walBytesMax,
    async prepare(runtime, identity, outboxSchema) {
      schema = outboxSchema
      const { connection, publication } = await open(runtime)
      const rowsOrError = await connection
        .query('select from holdfast_database where id = $1', [identity])
        .catch(catchInvalid)
      if (!Array.isArray(rowsOrError) || rowsOrError.length === 0) {
        const reason = Array.isArray(rowsOrError) ? '' : `: ${errorMessage(rowsOrError)}`
        throw new ConfigurationError(
          `the pool of logicalDecoding() does not read the database of the outbox${reason}`,
        )
      }
      await ensurePublication(connection, publication)
    },
    async follow(runtime, listener) {
      const { follow } = await import('./follow.ts')
      const opened = await open(runtime)
      await ensurePublication(opened.connection, opened.publication)
      const poolOptions = Object(Reflect.get(await unwrapPool(pool), 'options'))
      // The pool's password is not enumerable, so the spread does not copy it.
      const client = { ...poolOptions, password: poolOptions.password }
      client.connectionString =
        (await poolOptions.Client?.primaryUrl?.()) ?? poolOptions.connectionString
      await follow({ ...opened, client, walBytesMax }, listener)
    },
  }
  requireKnownOptions('logicalDecoding()', options, knownOptions)
  return stream
}

/** Each requirement, with the SQL condition that checks it. */
const requirements = {
  'Postgres 14 or later': `current_setting('server_version_num')::int >= 140000`,
  'wal_level = logical': `current_setting('wal_level') = 'logical'`,
  'a role with REPLICATION': `exists (select from pg_roles
    where (rolname = current_user and (rolsuper or rolreplication))
      or (rolname = 'rds_replication' and pg_has_role(oid, 'member')))`,
  'synchronous_standby_names without "*", or the relay would count as a standby that has your data': `current_setting('synchronous_standby_names') not like '%*%'`,
}

async function checkServer(connection: PostgresConnection): Promise<void> {
  const [row] = await connection.queryUnprepared<{ met: boolean[] }>(
    `select array[${Object.values(requirements)}] as met`,
  )
  const missing = Object.keys(requirements).filter((_, index) => !row?.met[index])
  if (missing.length > 0)
    throw new ConfigurationError(`logical decoding needs ${missing.join('; ')}`)
}

/** Updates are published because a redrive moves a row back. An outbox table of another schema joins the publication. */
async function ensurePublication(connection: PostgresConnection, name: string): Promise<void> {
  const [row] = await connection.query<{ has: boolean }>(
    `select exists (select from pg_publication_rel
      where prpubid = p.oid and prrelid = 'holdfast_outbox'::regclass) as has
    from pg_publication p where pubname = $1`,
    [name],
  )
  if (row?.has) return
  const statement = row
    ? `ALTER PUBLICATION ${name} ADD TABLE holdfast_outbox`
    : `CREATE PUBLICATION ${name} FOR TABLE holdfast_outbox WITH (publish = 'insert, update')`
  const cause = await connection.migrate(statement).catch(catchInvalid)
  // 42710: another process was faster.
  if (!cause || (cause.cause as { code?: string } | undefined)?.code === '42710') return
  throw new ConfigurationError(
    `${errorMessage(cause)}; the owner of the table can run: ${statement}`,
    {
      cause,
    },
  )
}

function catchInvalid(error: Error): Error {
  if (outcomeOf(error) === 'invalid') return error
  throw error
}
