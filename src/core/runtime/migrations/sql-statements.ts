/**
 * The statements of one SQL migration. A driver runs exactly what `holdfast migrate --print` prints.
 */
import { inSchema } from '../text/sql-schema-names.ts'
import { revokeDefaultGrantsBlock } from './default-grants.ts'
import { baseline, routinesStep, sequencesStep } from './migrator.ts'
import {
  allExistSql,
  createLedgerSql,
  type Dialect,
  findCreatedObjects,
  laterMigrations,
  ledger,
  ledgerExistsSql,
  migrationNames,
  type OnlineIndex,
  recordedNames,
  recordMigrationSql,
  resetMigrationsSql,
  routinesOf,
  type SqlMigration,
  type SqlSchema,
} from './sql-schema.ts'
import { advanceSequenceBlock } from './sql-sequences.ts'

/** "hold" in ASCII. Every release takes the same advisory lock. */
export const postgresMigrationLock = 0x68_6f_6c_64

/** Queries queue behind DDL that waits for a table lock, so it waits briefly and is retried. */
const postgresLockTimeout = '500ms'
/**
 * One second is the shortest timeout that MySQL accepts. A procedure keeps the `sql_mode` of the session that creates it,
 * and some modes change its syntax or meaning.
 */
export const mysqlSession =
  "SET SESSION lock_wait_timeout = 1, sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION'"

/** Each statement is safe to repeat, and the last one completes the migration. */
export function migrationStatements(
  schema: SqlSchema,
  dialect: Dialect,
  name: string,
): readonly string[] {
  if (name === baseline) return baselineStatements(schema, dialect)
  if (name === routinesStep) return routineStatements(schema, dialect)
  if (name === sequencesStep)
    return [lockedBlock((schema.numbered ?? []).map(advanceSequenceBlock).join('\n'))]
  const migration = schema.migrations.find((other) => other.name === name) ?? { name }
  if (dialect === 'postgres') return postgresMigration(schema, migration)
  return [
    createLedgerSql(dialect),
    ...trimAll(migration[dialect]),
    recordMigrationSql(dialect, schema, migration),
  ]
}

const trimAll = (statements: readonly string[] = []): readonly string[] =>
  statements.map((statement) => statement.trim())

function baselineStatements(schema: SqlSchema, dialect: Dialect): readonly string[] {
  if (dialect === 'postgres') return [postgresBaseline(schema)]
  const statements = trimAll(schema.baseline[dialect])
  if (laterMigrations(schema, dialect).length === 0) return statements
  return [createLedgerSql(dialect), resetMigrationsSql(schema), ...statements]
}

function routineStatements(schema: SqlSchema, dialect: Dialect): readonly string[] {
  const routines = routinesOf(schema, dialect)
  if (dialect !== 'postgres') return routines.map(({ statement }) => statement)
  // Postgres has no `IF NOT EXISTS` for a function, and only its owner may replace it.
  const missingOnly = routines.map(
    (routine) => `IF NOT ${allExistSql(dialect, [routine])} THEN\n${routine.statement};\nEND IF;`,
  )
  return [lockedBlock(missingOnly.join('\n'))]
}

/** Creates the schema in a database that lacks it. */
export const schemaStatements = (schema: SqlSchema, dialect: Dialect): readonly string[] =>
  migrationNames(schema, dialect).flatMap((name) => migrationStatements(schema, dialect, name))

const joinStatements = (statements: readonly string[]): string =>
  statements.map((statement) => `${statement.trim().replace(/;$/, '')};`).join('\n')

/** One statement, so it is atomic with any client and behind any pooler. Processes run it one at a time. */
export const lockedBlock = (body: string): string => `DO $holdfast$ BEGIN
SET LOCAL client_min_messages = warning;
SET LOCAL lock_timeout = '4s';
PERFORM pg_advisory_xact_lock(${postgresMigrationLock});
SET LOCAL lock_timeout = '${postgresLockTimeout}';
${body}
END $holdfast$`

/** Run it after objects have been created on Postgres. */
export const revokeDefaultGrantsSql: string = lockedBlock(revokeDefaultGrantsBlock)

/** Qualifies the statements of a migration, and first creates their Postgres schema. */
export function qualifyStatements(
  schema: string | undefined,
  statements: readonly string[],
): readonly string[] {
  if (schema === undefined) return statements
  // `IF NOT EXISTS` would need the privilege to create schemas even if this one exists.
  const create = `IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = '${schema}') THEN CREATE SCHEMA "${schema}"; END IF;`
  return [lockedBlock(create), ...statements.map((statement) => inSchema(statement, schema))]
}

function postgresBaseline(schema: SqlSchema): string {
  const statements = schema.baseline.postgres ?? []
  const forget =
    laterMigrations(schema, 'postgres').length === 0
      ? ''
      : `IF ${ledgerExistsSql('postgres')} THEN ${resetMigrationsSql(schema)}; END IF;\n`
  return lockedBlock(`IF ${allExistSql('postgres', findCreatedObjects(statements))} THEN RETURN; END IF;
${forget}${joinStatements(statements)}`)
}

/**
 * Autovacuum yields only to a lock request that has waited for `deadlock_timeout`, by default a second, and DDL gives up sooner.
 * This lock can wait that long, because it does not block reads or writes.
 */
export const cancelAutovacuum = (table: string): string => `SET LOCAL lock_timeout = '3s';
LOCK TABLE ${table} IN SHARE UPDATE EXCLUSIVE MODE;
SET LOCAL lock_timeout = '${postgresLockTimeout}';
`

function postgresMigration(schema: SqlSchema, migration: SqlMigration): readonly string[] {
  const change = migration.postgres ?? []
  const lock = migration.altersTable ? cancelAutovacuum(migration.altersTable) : ''
  const isRecorded = recordedNames(migration)
    .map((name) => `name = '${name}'`)
    .join(' OR ')
  const runOnce = (body: string): string =>
    lockedBlock(`${createLedgerSql('postgres')};
IF EXISTS (SELECT FROM ${ledger} WHERE schema_name = '${schema.name}' AND (${isRecorded})) THEN RETURN; END IF;
${body}
${recordMigrationSql('postgres', schema, migration)};`)
  if (!('index' in change)) return [runOnce(lock + joinStatements(change))]
  return [
    lockedBlock(dropIfInvalid(change)),
    `CREATE INDEX CONCURRENTLY IF NOT EXISTS ${change.index} ON ${change.table} ${change.definition}`,
    runOnce(`IF NOT ${hasIndex(change, 'indisvalid')} THEN
  RAISE 'index ${change.index} is not built yet' USING errcode = 'lock_not_available';
END IF;`),
  ]
}

const hasIndex = ({ index }: OnlineIndex, condition: string): string =>
  `EXISTS (SELECT FROM pg_index WHERE indexrelid = to_regclass('${index}') AND ${condition})`

/**
 * An interrupted concurrent build leaves an invalid index, which `IF NOT EXISTS` would accept. A build in progress is
 * invalid too, but holds this table lock, which does not block reads or writes.
 */
const dropIfInvalid = (
  change: OnlineIndex,
): string => `IF ${hasIndex(change, 'NOT indisvalid')} THEN
  LOCK TABLE ${change.table} IN SHARE UPDATE EXCLUSIVE MODE;
  IF ${hasIndex(change, 'NOT indisvalid')} THEN DROP INDEX ${change.index}; END IF;
END IF;`
