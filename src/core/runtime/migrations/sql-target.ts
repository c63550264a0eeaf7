/**
 * Migrations on Postgres, MySQL, MariaDB and SQLite: what is pending, and how one is applied.
 *
 * Postgres applies a migration in one transaction. DDL on MySQL is not transactional, so there and on SQLite a migration
 * is recorded after its last statement, and repeated from its first after a crash.
 */

import {
  InvalidArgumentError,
  isHoldfastError,
  OutcomeUnknownError,
  StoreBusyError,
  UnavailableError,
} from '../../errors/errors.ts'
import { mysqlOutcome } from '../../errors/mysql-outcome.ts'
import { settledWithin } from '../sleep.ts'
import { inSchema } from '../text/sql-schema-names.ts'
import { hasDefaultGrantsSql } from './default-grants.ts'
import {
  defaultWaitMs,
  type MigrationContext,
  type MigrationTarget,
  routinesStep,
  runMigrations,
} from './migrator.ts'
import {
  allExistSql,
  type Dialect,
  findCreatedObjects,
  laterMigrations,
  ledger,
  ledgerExistsSql,
  migrationNames,
  type Rows,
  type RunSql,
  recordedNames,
  routinesOf,
  type SqlSchema,
} from './sql-schema.ts'
import { findSequencesStep, readableConditions } from './sql-sequences.ts'
import {
  migrationStatements,
  mysqlSession,
  qualifyStatements,
  revokeDefaultGrantsSql,
} from './sql-statements.ts'

/** The part of a `DatabaseStore` that migrations use. */
export interface MigratedDatabase {
  readonly dialect: Dialect
  /** `false`: never run DDL. */
  readonly migrate?: boolean | undefined
  /** On Postgres. Default: the `search_path` decides. */
  readonly schema?: string | undefined
  run(statement: { readonly text: string; readonly values: [] }): Promise<{ readonly rows: Rows }>
  /** Used on MySQL, where locks and lock timeouts belong to a connection. Its errors are those of the client. */
  readonly session?: (() => Promise<Session>) | undefined
}

interface Session {
  readonly ask: RunSql
  release(isClean: boolean): void
}

/** Creates or updates the schema. If it is up to date, this only reads. @throws as `runMigrations` does. */
export async function ensureSchema(
  context: MigrationContext,
  database: MigratedDatabase,
  schema: SqlSchema,
): Promise<readonly string[]> {
  const migrations = schema.migrations.filter(({ isOptional }) => !isOptional)
  const seen = { hasDefaultGrants: false }
  const pending = () =>
    findPending(runnerOf(database), database.dialect, { ...schema, migrations }, seen)
  const target = { ...sqlTarget(context, database, schema), pending }
  const applied = await runMigrations(target, context, database.migrate)
  if (database.migrate !== false && (applied.length > 0 || seen.hasDefaultGrants))
    await revokeDefaultGrants(context, database)
  return applied
}

const runnerOf =
  (database: MigratedDatabase): RunSql =>
  async (text) =>
    (await database.run({ text: inSchema(text, database.schema), values: [] })).rows

/** See `default-grants.ts`. @throws as `runMigrations` does. */
export async function revokeDefaultGrants(
  context: MigrationContext,
  database: MigratedDatabase,
): Promise<void> {
  if (database.dialect !== 'postgres') return
  const run = runnerOf(database)
  const target: MigrationTarget = {
    schema: 'privileges',
    command: commandFor(database),
    pending: async () =>
      (await run(`SELECT 1 WHERE ${hasDefaultGrantsSql}`)).map(() => 'revoke-defaults'),
    apply: async () => void (await run(revokeDefaultGrantsSql)),
    isContention,
  }
  await runMigrations(target, context)
}

/** The one step of `ensureSchema` that a feature also needs at a start that migrates nothing. @throws as `runMigrations` does. */
export async function advanceSequences(
  context: MigrationContext,
  database: MigratedDatabase,
  schema: SqlSchema,
): Promise<void> {
  const { numbered } = schema
  if (database.dialect !== 'postgres' || numbered === undefined) return
  const run = runnerOf(database)
  const pending = async () =>
    findSequencesStep(run, numbered, await evaluate(run, readableConditions(numbered)))
  await runMigrations({ ...sqlTarget(context, database, schema), pending }, context)
}

const commandFor = ({ dialect, schema }: MigratedDatabase): string =>
  `npx holdfast migrate ${dialect === 'sqlite' ? 'sqlite:FILE' : 'URL'}${schema ? ` --schema ${schema}` : ''}`

/** Reads the catalog, for a caller that must not create the table. */
export async function hasTable(database: MigratedDatabase, name: string): Promise<boolean> {
  const exists = allExistSql(database.dialect, [{ kind: 'table', name }])
  const text = inSchema(
    `SELECT 1 AS yes FROM (SELECT 1 AS one) AS one WHERE ${exists}`,
    database.schema,
  )
  return (await database.run({ text, values: [] })).rows.length > 0
}

/** The catalog hides a procedure from an account that may not execute it, so it looks missing even after a migration. */
const mysqlGrantHint = 'An account with privileges on single objects also needs --grant USER@HOST'

export function sqlTarget(
  context: MigrationContext,
  database: MigratedDatabase,
  schema: SqlSchema,
): MigrationTarget {
  const { dialect } = database
  const run = runnerOf(database)
  async function runAll(runSql: RunSql, name: string): Promise<void> {
    for (const statement of qualifyStatements(
      database.schema,
      migrationStatements(schema, dialect, name),
    )) {
      await runSql(statement).catch((error: unknown) => {
        if (!isDuplicateError(error)) throw error
      })
    }
  }
  return {
    schema: schema.name,
    command: commandFor(database),
    routinesHint: dialect === 'mysql' ? mysqlGrantHint : undefined,
    pending: () => findPending(run, dialect, schema),
    apply(name) {
      if (dialect !== 'mysql' || database.session === undefined) return runAll(run, name)
      return withMysqlLock(context, database.session(), async (locked) => {
        if ((await findPending(locked, dialect, schema)).includes(name)) await runAll(locked, name)
      })
    },
    isContention,
  }
}

async function findPending(
  run: RunSql,
  dialect: Dialect,
  schema: SqlSchema,
  seen?: { hasDefaultGrants: boolean },
): Promise<readonly string[]> {
  await schema.check?.(run)
  const numbered = (dialect === 'postgres' && schema.numbered) || []
  const conditions = {
    has_baseline: allExistSql(dialect, findCreatedObjects(schema.baseline[dialect])),
    has_ledger: ledgerExistsSql(dialect),
    has_routines: allExistSql(dialect, routinesOf(schema, dialect)),
    ...(seen && dialect === 'postgres' && { has_default_grants: hasDefaultGrantsSql }),
    ...readableConditions(numbered),
  }
  const found = await evaluate(run, conditions)
  if (seen) seen.hasDefaultGrants = Number(found?.has_default_grants) === 1
  if (!Number(found?.has_baseline)) return migrationNames(schema, dialect)

  const later = laterMigrations(schema, dialect)
  const rows =
    later.length > 0 && Number(found?.has_ledger)
      ? await run(`SELECT name FROM ${ledger} WHERE schema_name = '${schema.name}'`)
      : []
  const recorded = new Set(rows.map((row) => row.name))
  const pending = later
    .filter((migration) => !recordedNames(migration).some((name) => recorded.has(name)))
    .map(({ name }) => name)
  if (!Number(found?.has_routines)) pending.push(routinesStep)
  return [...pending, ...(await findSequencesStep(run, numbered, found))]
}

/** @returns 1 or 0 for each condition. */
async function evaluate(
  run: RunSql,
  conditions: Readonly<Record<string, string>>,
): Promise<Rows[number] | undefined> {
  const columns = Object.entries(conditions).map(
    ([column, condition]) => `CASE WHEN ${condition} THEN 1 ELSE 0 END AS ${column}`,
  )
  return (await run(`SELECT ${columns.join(', ')}`))[0]
}

/** The server releases the lock when the connection ends, so a killed process does not keep it. */
export async function withMysqlLock(
  { runtime, waitMs = defaultWaitMs }: MigrationContext,
  connecting: Promise<Session>,
  work: (run: RunSql) => Promise<void>,
): Promise<void> {
  let isSettled = false
  const working = connecting
    .then(async ({ ask: query }) => {
      // Lock names are global to the server.
      const [row] = await query(
        "SELECT GET_LOCK(CONCAT('holdfast_migration_', CRC32(IFNULL(DATABASE(), ''))), 10) AS locked",
      )
      if (Number(row?.locked) !== 1) throw new StoreBusyError('another process is migrating')
      await query(`${mysqlSession}, autocommit = 1`)
      await work(query)
    })
    .finally(() => {
      isSettled = true
    })
  const timeoutMs = Math.max(waitMs, defaultWaitMs)
  await settledWithin(runtime.timers, timeoutMs, working)
  // Closed, so that the pool does not hand out a connection with our lock or our timeout.
  const released = connecting.then((session) => session.release(false))
  released.catch(() => {}) // `working` has the same error
  if (!isSettled) throw new OutcomeUnknownError(`no answer within ${timeoutMs} ms`)
  await working.catch((cause: unknown) => {
    throw mysqlError(cause)
  })
}

interface ClientError {
  readonly code?: unknown
  readonly errno?: number
  readonly message?: string
}

const clientErrorOf = (error: unknown): ClientError =>
  Object(isHoldfastError(error) ? error.cause : error)

function mysqlError(cause: unknown): unknown {
  if (isHoldfastError(cause)) return cause
  const { message = 'no answer' } = clientErrorOf(cause)
  const outcome = mysqlOutcome(cause)
  if (outcome === 'unknown') return new OutcomeUnknownError(message, { cause })
  if (outcome === 'not-applied') return new UnavailableError(message, { cause })
  return new InvalidArgumentError(message, { cause })
}

/** MySQL and SQLite have no `ADD COLUMN IF NOT EXISTS`, and MySQL has none for an index. */
function isDuplicateError(error: unknown): boolean {
  const { errno } = clientErrorOf(error)
  if (errno === 1060 || errno === 1061) return true
  return error instanceof Error && error.message.includes('duplicate column name')
}

/** Lock timeout, deadlock or serialization failure; on Postgres also a race for one name or row of the catalog. */
export function isContention(error: unknown): boolean {
  if (isHoldfastError(error) && error.code === 'busy') return true
  const { code, errno, message = '' } = clientErrorOf(error)
  if (code === '23505') return message.includes('"pg_')
  if (code === 'XX000') return /^tuple concurrently (updated|deleted)/.test(message)
  const isOnPostgres = ['55P03', '40P01', '40001'].some((state) => state === code)
  return isOnPostgres || errno === 1205 || errno === 1213 || message.includes('database is locked')
}
