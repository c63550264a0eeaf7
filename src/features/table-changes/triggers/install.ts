/**
 * Checks that triggers can follow a table, and installs them as a migration: one process at a time, with a short lock timeout
 * and retries.
 */
import { hasErrorCode } from '../../../core/errors/client-error.ts'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { ConfigurationError, outcomeOf } from '../../../core/errors/errors.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { SqlDialect } from '../../../core/ports/transaction.ts'
import { type MigrationTarget, runMigrations } from '../../../core/runtime/migrations/migrator.ts'
import {
  ensureSchema,
  isContention,
  withMysqlLock,
} from '../../../core/runtime/migrations/sql-target.ts'
import { isShardedTable } from '../../../core/sql/sharded-tables.ts'
import type { Feed, TableChangesOptions } from '../options.ts'
import { changeSchema, createQueries, type Queries } from '../tables.ts'
import { type Inspection, type TriggerEngine, tableOf } from './engine.ts'
import { mysqlTriggers } from './mysql.ts'
import { postgresTriggers } from './postgres.ts'
import { sqliteTriggers } from './sqlite.ts'

export const triggerEngines: Readonly<Record<SqlDialect, TriggerEngine>> = {
  postgres: postgresTriggers,
  mysql: mysqlTriggers,
  sqlite: sqliteTriggers,
}

export interface FollowedTable {
  readonly node: HoldfastNode
  readonly database: DatabaseStore
  readonly queries: Queries
  readonly feed: Feed
  readonly options: TableChangesOptions
}

const cannotFollow = ({ database, feed }: FollowedTable, reason: string, cause?: unknown) =>
  new ConfigurationError(
    `the table changes "${feed.name}" cannot follow ${tableOf(database.dialect, feed)}: ${reason}`,
    cause === undefined ? undefined : { cause },
  )

export function missingTriggersError(table: FollowedTable): ConfigurationError {
  const hidden =
    table.database.dialect === 'mysql'
      ? '. If it exists, grant TRIGGER on the table, or the server hides it'
      : ''
  return cannotFollow(
    table,
    `a trigger is missing or disabled; run the statements of sql(), or start a process without migrate: false${hidden}`,
  )
}

/** @throws {ConfigurationError} triggers cannot follow the table. */
export async function inspectTable(table: FollowedTable): Promise<Inspection> {
  const { node, queries, feed, options } = table
  const found = await triggerEngines[queries.dialect]
    .inspect(queries, feed, options.acceptCascades ?? [])
    .catch((cause: unknown) => {
      if (!hasErrorCode(cause, /^(42501|1142)$/)) throw cause
      throw cannotFollow(
        table,
        `${errorMessage(cause)}; grant this user access to the table and its schema`,
        cause,
      )
    })
  if (isShardedTable(node, feed.table, found?.triggerNames ?? []))
    throw cannotFollow(
      table,
      'it is sharded, which is not supported; let its writers remove cached keys or send messages',
    )
  if (found === undefined) {
    throw cannotFollow(
      table,
      "the node's database has no such table, or hides it from this user; create it before node.start(), check the case of its name and the node's option database, or grant SELECT on it",
    )
  }
  const [column] = found.missingColumns
  if (column !== undefined)
    throw cannotFollow(
      table,
      `it has no column "${column}"; set key to a column as the catalog spells it`,
    )
  if (found.refusal !== undefined) throw cannotFollow(table, found.refusal)
  return found
}

/** Only reads if the triggers are up to date. @throws {ConfigurationError | StoreBusyError} */
export async function installTriggers(table: FollowedTable): Promise<void> {
  const { node, database, feed, options } = table
  const migrate = options.migrate ?? database.migrate ?? true
  const { fingerprint, repairs } = await inspectTable(table)
  if (!migrate && fingerprint === undefined) throw missingTriggersError(table)
  await ensureSchema(node, migrate ? database : { ...database, migrate }, changeSchema)
  if (!migrate || repairs.length === 0) return

  /** Inspects the table again, because another process may have repaired it meanwhile. */
  async function repair(run: DatabaseStore['run']): Promise<void> {
    const queries = createQueries(node.runtime, { dialect: database.dialect, run })
    const before = await inspectTable({ ...table, queries })
    for (const text of before.repairs) await run({ text, values: [] })
    if (before.fingerprint === undefined || before.missedWrites !== undefined) return
    // The triggers have worked throughout, so their new versions need no reset.
    const { fingerprint = '' } = await inspectTable({ ...table, queries })
    await queries.write(
      'UPDATE holdfast_change_feed SET fingerprint = ? WHERE feed = ? AND fingerprint = ?',
      fingerprint,
      feed.id,
      before.fingerprint,
    )
  }
  const target: MigrationTarget = {
    schema: changeSchema.name,
    command: 'sql()',
    pending: async () => ((await inspectTable(table)).repairs.length > 0 ? [feed.name] : []),
    apply() {
      const session = database.dialect === 'mysql' ? database.session?.() : undefined
      if (session === undefined) return repair((statement) => database.run(statement))
      // The pool may have no second connection.
      return withMysqlLock(node, session, () =>
        repair(async ({ text, values }) => ({
          rows: await (await session).ask(text, ...(values as string[])),
          changed: 0,
        })),
      )
    },
    isContention,
  }
  await runMigrations(target, node).catch((error: unknown) => {
    if (outcomeOf(error) !== 'invalid') throw error
    // The triggers work, and the monitor reports the writes that they miss.
    if (fingerprint !== undefined) return
    const cause = (error as Error).cause ?? error
    const remedy = hasErrorCode(cause, /^1419$/)
      ? 'with the binary log on, set log_bin_trust_function_creators = 1'
      : triggerEngines[database.dialect].privileges
    throw cannotFollow(
      table,
      `its triggers could not be created; ${remedy}, or let an administrator run the statements of sql(). The cause: ${errorMessage(cause)}`,
      cause,
    )
  })
}
