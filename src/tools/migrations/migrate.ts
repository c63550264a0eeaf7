/**
 * `holdfast migrate` as functions: apply, list or print the migrations of one store.
 */

import { CapabilityMissingError, InvalidArgumentError } from '../../core/errors/errors.ts'
import { type Observer, tellAll } from '../../core/observability/observer.ts'
import {
  requireInteger,
  requireOneOf,
  requireOptions,
  requireText,
  shownValue,
} from '../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../core/options/option-names.ts'
import type { DatabaseStore } from '../../core/ports/database-store.ts'
import type { Driver, DriverStores } from '../../core/ports/driver.ts'
import {
  type MigrationContext,
  type MigrationTarget,
  runMigrations,
} from '../../core/runtime/migrations/migrator.ts'
import {
  type Dialect,
  migrationNames,
  type SqlSchema,
} from '../../core/runtime/migrations/sql-schema.ts'
import {
  migrationStatements,
  mysqlSession,
  qualifyStatements,
  revokeDefaultGrantsSql,
} from '../../core/runtime/migrations/sql-statements.ts'
import { revokeDefaultGrants, sqlTarget } from '../../core/runtime/migrations/sql-target.ts'
import { nodeRuntime } from '../../core/runtime/nodejs/node-runtime.ts'
import { inSchema, requireSchemaName } from '../../core/runtime/text/sql-schema-names.ts'
import { joinedSchemas, storeSchemas } from './catalogue.ts'
import { grantStatements } from './grants.ts'
import { type JoinedTables, joinedNames } from './joined-names.ts'

export interface MigrateOptions {
  /**
   * The tables that join your transactions.
   * @defaultValue all that the engine supports
   */
  readonly tables?: readonly JoinedTables[] | undefined
  /**
   * Whether to include the tables and routines behind the driver's own ports: locks, queues, records and the others.
   * @defaultValue true
   */
  readonly stores?: boolean | undefined
  /** The role of your service, or `user@host` on MySQL. It gets the privileges that it needs, and no DDL permissions. */
  readonly grant?: string | undefined
  /** Required on Redis, where each namespace is migrated by itself. All namespaces share the tables of an SQL database. */
  readonly namespace?: string | undefined
  /**
   * How long to keep retrying a migration that cannot get its locks. 0 to 86_400_000.
   * @defaultValue 600_000
   */
  readonly waitMs?: number | undefined
  /** Receive the events `migrationApplied` and `migrationDelayed`. */
  readonly observe?: readonly Partial<Observer>[] | undefined
}

export interface MigrationSqlOptions extends MigrateOptions {
  /**
   * Wraps procedures in `DELIMITER`, as the `mariadb` and `mysql` clients need. Turn it off for a tool that sends the whole
   * script to the server.
   * @defaultValue true
   */
  readonly delimiter?: boolean | undefined
  /** With the engine `'postgres'`: the schema, as in `postgres(pool, { schema })`. A driver brings its own. */
  readonly schema?: string | undefined
}

export type MigrationEngine = 'postgres' | 'mariadb' | 'mysql' | 'sqlite'

/**
 * Applies all pending migrations. Safe to repeat, to interrupt, and to run while services of this or the previous
 * release are running. The driver's own option `migrate` does not apply.
 *
 * @returns the names of the migrations that were pending, such as `outbox/baseline`.
 * @throws {ConfigurationError} the server refused one, for example for lack of privileges.
 * @throws {StoreBusyError} one did not get its locks within `waitMs`. Those before it stay applied.
 * @example
 * await migrate(postgres(pool), { tables: ['outbox', 'inbox'], grant: 'shop' })
 */
export function migrate(
  driver: Driver<never>,
  options: MigrateOptions = {},
): Promise<readonly string[]> {
  return withStore(driver, options, async ({ context, targets, sql }) => {
    const applied: string[] = []
    for (const target of targets) {
      const names = await runMigrations(target, context)
      applied.push(...names.map((name) => `${target.schema}/${name}`))
    }
    if (sql) await revokeDefaultGrants(context, sql.database)
    for (const text of sql?.grants ?? []) await sql?.database.run({ text, values: [] })
    return applied
  })
}

/** Lists the migrations that `migrate` would apply. Needs no DDL permissions. */
export function pendingMigrations(
  driver: Driver<never>,
  options: MigrateOptions = {},
): Promise<readonly string[]> {
  return withStore(driver, options, async ({ targets }) => {
    const pending: string[] = []
    for (const target of targets) {
      pending.push(...(await target.pending()).map((name) => `${target.schema}/${name}`))
    }
    return pending
  })
}

/**
 * Returns the SQL of all migrations, given the name of an engine; or of the pending ones, given a driver.
 *
 * @example
 * console.log(await migrationSql('postgres', { grant: 'shop' }))
 */
export async function migrationSql(
  source: MigrationEngine | Driver<never>,
  options: MigrationSqlOptions = {},
): Promise<string> {
  requireMigrateOptions(options)
  const { delimiter = true, grant, schema: schemaName } = options
  const script = (
    dialect: Dialect,
    sections: ScriptSection[],
    statements: readonly string[],
    schema?: string,
  ) => {
    const revokes = dialect === 'postgres' && sections.length > 0 ? [revocationSection(schema)] : []
    const grants = statements.length === 0 ? [] : [{ title: `privileges of ${grant}`, statements }]
    return buildScript(dialect, [...sections, ...revokes, ...grants], delimiter)
  }
  if (typeof source === 'string') {
    requireOneOf('engine', source, ['postgres', 'mariadb', 'mysql', 'sqlite'])
    const dialect = source === 'mariadb' ? 'mysql' : source
    const stores = source === 'sqlite' ? [] : storeSchemas[source]
    requireSchemaName(schemaName)
    if (schemaName !== undefined && dialect !== 'postgres') {
      throw new InvalidArgumentError(`schema was given; expected none for ${source}`)
    }
    const { schemas, grants } = selectSchemas(dialect, stores, options, schemaName)
    const sections = schemas.flatMap((schema) =>
      migrationNames(schema, dialect).map((name) =>
        buildSection(schema, dialect, name, schemaName),
      ),
    )
    return script(dialect, sections, grants, schemaName)
  }
  return withStore(source, options, async ({ context, sql }) => {
    if (sql === undefined) {
      throw new CapabilityMissingError(`the migrations of ${source.name} are not SQL`)
    }
    const { database, schemas, grants } = sql
    const sections: ScriptSection[] = []
    for (const schema of schemas) {
      const pending = await sqlTarget(context, database, schema).pending()
      sections.push(
        ...pending.map((name) => buildSection(schema, database.dialect, name, database.schema)),
      )
    }
    return script(database.dialect, sections, grants, database.schema)
  })
}

interface SchemaSelection {
  readonly schemas: readonly SqlSchema[]
  readonly grants: readonly string[]
}

function selectSchemas(
  dialect: Dialect,
  driverSchemas: readonly SqlSchema[],
  options: MigrateOptions,
  schemaName: string | undefined,
): SchemaSelection {
  const { tables, stores = true, grant } = options
  const isSupported = (name: JoinedTables) =>
    migrationNames(joinedSchemas[name], dialect).length > 0
  const unsupported = tables?.find((name) => !isSupported(name))
  if (unsupported !== undefined) {
    throw new CapabilityMissingError(`the tables "${unsupported}" do not exist for ${dialect}`)
  }
  const names = joinedNames.filter((name) => tables?.includes(name) ?? isSupported(name))
  const schemas = [...(stores ? driverSchemas : []), ...names.map((name) => joinedSchemas[name])]
  return {
    schemas,
    grants: grant === undefined ? [] : grantStatements(dialect, schemas, grant, schemaName),
  }
}

interface Store {
  readonly context: MigrationContext
  readonly targets: readonly MigrationTarget[]
  readonly sql?: SchemaSelection & { readonly database: DatabaseStore }
}

async function withStore<Result>(
  driver: Driver<never>,
  options: MigrateOptions,
  work: (store: Store) => Promise<Result>,
): Promise<Result> {
  requireMigrateOptions(options)
  if (typeof driver?.open !== 'function') {
    throw new InvalidArgumentError(
      `driver is ${shownValue(driver)}; expected a driver, such as postgres(pool)`,
    )
  }
  if (!('database' in driver.offers) && options.namespace === undefined) {
    throw new InvalidArgumentError(
      `namespace is missing; expected it for ${driver.name}, where each namespace is migrated by itself`,
    )
  }
  const { schema } = options as MigrationSqlOptions
  if (schema !== undefined && schema !== driver.schema) {
    throw new InvalidArgumentError(
      `schema is ${shownValue(schema)}, which is not that of the driver; expected it as postgres(pool, { schema })`,
    )
  }
  const { namespace = 'holdfast', waitMs = 600_000, observe = [] } = options
  const runtime = nodeRuntime()
  const context = { runtime, namespace, waitMs, observer: tellAll(observe) }
  let opened: (DriverStores & { readonly database?: DatabaseStore }) | undefined
  try {
    opened = await driver.open({ ...context, ports: [] })
    const { database, migrations } = opened
    if (database === undefined) {
      if (options.grant === undefined)
        return await work({ context, targets: migrations ? [migrations] : [] })
      throw new InvalidArgumentError(`grant was given; expected none for ${driver.name}`)
    }
    const sql = {
      ...selectSchemas(
        database.dialect,
        await detectStoreSchemas(database),
        options,
        database.schema,
      ),
      database,
    }
    const targets = sql.schemas.map((schema) => sqlTarget(context, database, schema))
    return await work({ context, targets, sql })
  } finally {
    await opened?.close()
    await runtime.close()
  }
}

/** A user's own SQLite database has only the tables that join transactions. */
export async function detectStoreSchemas({
  dialect,
  run,
}: Pick<DatabaseStore, 'dialect' | 'run'>): Promise<readonly SqlSchema[]> {
  if (dialect === 'postgres') return storeSchemas.postgres
  const hasRows = async (text: string) => (await run({ text, values: [] })).rows.length > 0
  if (dialect === 'mysql') {
    const isMariadb = await hasRows("SELECT 1 FROM DUAL WHERE version() LIKE '%MariaDB%'")
    return isMariadb ? storeSchemas.mariadb : storeSchemas.mysql
  }
  const isOwn = await hasRows("SELECT 1 FROM sqlite_master WHERE name = 'holdfast_format'")
  return isOwn ? storeSchemas.sqlite : []
}

const names = optionNames<MigrationSqlOptions>({
  tables: true,
  stores: true,
  grant: true,
  namespace: true,
  waitMs: true,
  observe: true,
  delimiter: true,
  schema: true,
})

function requireMigrateOptions(options: MigrateOptions): void {
  requireOptions('options', options)
  requireKnownOptions('the migration', options, names)
  const { tables = [], stores = true, namespace, waitMs = 0 } = options
  if (!Array.isArray(tables)) {
    throw new InvalidArgumentError(`tables is ${shownValue(tables)}; expected a list of names`)
  }
  for (const name of tables) requireOneOf('an entry of tables', name, joinedNames)
  if (typeof stores !== 'boolean') {
    throw new InvalidArgumentError(`stores is ${shownValue(stores)}; expected true or false`)
  }
  if (namespace !== undefined) requireText('namespace', namespace, 100)
  requireInteger('waitMs', waitMs, 0, 86_400_000)
}

// Migrations as an SQL script, for `psql`, `mariadb`, `sqlite3` or a migration tool.

interface ScriptSection {
  readonly title: string
  readonly statements: readonly string[]
}

function buildSection(
  schema: SqlSchema,
  dialect: Dialect,
  name: string,
  schemaName?: string,
): ScriptSection {
  const statements = qualifyStatements(schemaName, migrationStatements(schema, dialect, name))
  const isOnline = statements.some((text) => text.startsWith('CREATE INDEX CONCURRENTLY'))
  const note = isOnline ? ': run these statements one by one, outside a transaction' : ''
  return { title: `${schema.name}/${name}${note}`, statements }
}

const revocationSection = (schemaName: string | undefined): ScriptSection => ({
  title: 'default privileges',
  statements: [inSchema(revokeDefaultGrantsSql, schemaName)],
})

/** @param delimiter whether to wrap MySQL procedures in `DELIMITER`, which is a command of the client and not SQL. */
function buildScript(
  dialect: Dialect,
  sections: readonly ScriptSection[],
  delimiter: boolean,
): string {
  if (sections.length === 0) return ''
  // A procedure keeps the character set of the session that creates it.
  const session = { title: 'session', statements: ['SET NAMES utf8mb4', mysqlSession] }
  const terminate = (statement: string): string =>
    delimiter && dialect === 'mysql' && /^create (or replace )?procedure/i.test(statement)
      ? `DELIMITER $$\n${statement}$$\nDELIMITER ;\n`
      : `${statement};\n`
  return [...(dialect === 'mysql' ? [session] : []), ...sections]
    .map(({ title, statements }) => `-- ${title}\n${statements.map(terminate).join('')}`)
    .join('\n')
}
