/**
 * SQL schemas: a group of tables as it was first released (the baseline), its later migrations, and its current routines.
 *
 * The baseline and the routines are recognised by their objects in the catalog. Later migrations are recorded in
 * `holdfast_migration`.
 */
/// <reference path="./sql-files.d.ts" />
import { baseline, routinesStep } from './migrator.ts'
import type { Routine } from './sql-routines.ts'
import type { NumberedColumn } from './sql-sequences.ts'

export type Dialect = 'postgres' | 'mysql' | 'sqlite'
export type Rows = readonly Readonly<Record<string, unknown>>[]
export type RunSql = (text: string) => Promise<Rows>

export interface SqlSchema {
  /** Stored, and shown by `holdfast migrate`. Lower-case letters, digits and `-`. */
  readonly name: string
  /** Frozen once released. A dialect without statements does not support the schema. */
  readonly baseline: Readonly<Partial<Record<Dialect, readonly string[]>>>
  /** Append only. */
  readonly migrations: readonly SqlMigration[]
  /** Installed in this order, after the migrations. */
  readonly routines?: Readonly<Partial<Record<Dialect, readonly Routine[]>>>
  /** On Postgres. Their sequences are advanced if they are behind. */
  readonly numbered?: readonly NumberedColumn[]
  /** Runs before anything else is read or changed. Throws if this release must not use the store. */
  check?(run: RunSql): Promise<void>
}

/**
 * An additive change: the previous release must keep working after it. Every statement must be safe to repeat; on
 * MySQL and SQLite, "this column or index exists" counts as success. A dialect that is left out needs no change.
 */
export interface SqlMigration {
  /** Stored. Lower-case letters, digits and `-`. */
  readonly name: string
  /** The schema works without it, so `ensureSchema` leaves it to `holdfast migrate` and to the feature that gains from it. */
  readonly isOptional?: boolean
  /**
   * Up to release 0.6 it also created routines, and a row with its name says that those exist. This code creates only its
   * tables, and so records `NAME-tables`. Either row counts as applied.
   */
  readonly hadRoutines?: boolean
  /** The existing table that its statements lock on Postgres. An autovacuum of that table is cancelled first. */
  readonly altersTable?: string
  /** Statements, which run in one transaction; or an index on an existing table, which is built without blocking writes. */
  readonly postgres?: readonly string[] | OnlineIndex
  readonly mysql?: readonly string[]
  readonly sqlite?: readonly string[]
}

export interface OnlineIndex {
  readonly index: string
  readonly table: string
  /** What follows the table's name in `CREATE INDEX`: `(queue, priority) where state = 0`. */
  readonly definition: string
}

export const ledger = 'holdfast_migration'

export const createLedgerSql = (dialect: Dialect): string => `CREATE TABLE IF NOT EXISTS ${ledger} (
  schema_name VARCHAR(64) NOT NULL,
  name VARCHAR(100) NOT NULL,
  applied_at TIMESTAMP${dialect === 'postgres' ? 'TZ' : ''} NOT NULL DEFAULT CURRENT_TIMESTAMP,
  PRIMARY KEY (schema_name, name)
)${dialect === 'mysql' ? ' ENGINE=InnoDB' : ''}`

/** The names under which the ledger may list the migration. This code writes the first. */
export const recordedNames = ({ name, hadRoutines }: SqlMigration): readonly string[] =>
  hadRoutines ? [`${name}-tables`, name] : [name]

export const recordMigrationSql = (
  dialect: Dialect,
  schema: SqlSchema,
  migration: SqlMigration,
): string =>
  `INSERT INTO ${ledger} (schema_name, name) VALUES ('${schema.name}', '${recordedNames(migration)[0]}') ${
    dialect === 'mysql' ? 'ON DUPLICATE KEY UPDATE name = name' : 'ON CONFLICT DO NOTHING'
  }`

/** Tables that were dropped and are created again need their later migrations again. */
export const resetMigrationsSql = (schema: SqlSchema): string =>
  `DELETE FROM ${ledger} WHERE schema_name = '${schema.name}'`

export const laterMigrations = (schema: SqlSchema, dialect: Dialect): readonly SqlMigration[] =>
  schema.migrations.filter((migration) => migration[dialect] !== undefined)

export const routinesOf = (schema: SqlSchema, dialect: Dialect): readonly Routine[] =>
  schema.routines?.[dialect] ?? []

/** All steps that create the schema in this dialect, in order. */
export function migrationNames(schema: SqlSchema, dialect: Dialect): readonly string[] {
  const names = laterMigrations(schema, dialect).map(({ name }) => name)
  if (schema.baseline[dialect]?.length) names.unshift(baseline)
  if (routinesOf(schema, dialect).length > 0) names.push(routinesStep)
  return names
}

export interface SqlObject {
  readonly kind: 'table' | 'sequence' | 'index' | 'function' | 'procedure' | 'trigger'
  readonly name: string
}

const createPattern =
  /^\s*create (?:or replace |unique |unlogged )?(table|sequence|index|function|procedure|trigger) (?:concurrently )?(?:if not exists )?(holdfast_\w+)/gim

/** The objects that the statements create. */
export function findCreatedObjects(statements: readonly string[] = []): readonly SqlObject[] {
  return [...statements.join('\n').matchAll(createPattern)].map(([, kind = '', name = '']) => ({
    kind: kind.toLowerCase() as SqlObject['kind'],
    name,
  }))
}

/**
 * A condition that is true if all objects exist. It reads the catalog, so it never fails, takes no lock on the tables
 * and needs no DDL rights. On a server, indexes are not compared: a team's own tool may have named them differently.
 */
export function allExistSql(dialect: Dialect, objects: readonly SqlObject[]): string {
  const count = (kind: SqlObject['kind'], query: (names: string) => string): string[] => {
    // Both catalogs list sequences among the tables.
    const names = objects
      .filter((object) => (object.kind === 'sequence' ? 'table' : object.kind) === kind)
      .map(({ name }) => `'${name}'`)
    return names.length === 0 ? [] : [`(${query(names.join(', '))}) = ${new Set(names).size}`]
  }
  const conditions = {
    // Unlike to_regclass(), a query sees what was committed while its transaction waited for a lock.
    postgres: () => [
      ...count(
        'table',
        (names) =>
          `SELECT count(*) FROM pg_class WHERE relname IN (${names}) AND pg_table_is_visible(oid)`,
      ),
      ...count(
        'function',
        (names) =>
          `SELECT count(DISTINCT proname) FROM pg_proc WHERE proname IN (${names}) AND pg_function_is_visible(oid)`,
      ),
    ],
    mysql: () => [
      ...count(
        'table',
        (names) =>
          `SELECT count(*) FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name IN (${names})`,
      ),
      ...count(
        'procedure',
        (names) =>
          `SELECT count(*) FROM information_schema.routines WHERE routine_schema = DATABASE() AND routine_name IN (${names})`,
      ),
    ],
    sqlite: () =>
      objects.map(({ kind, name }) =>
        kind === 'trigger'
          ? `EXISTS (SELECT 1 FROM sqlite_master WHERE name = '${name}')`
          : `EXISTS (SELECT 1 FROM pragma_${kind}_info('${name}'))`,
      ),
  }[dialect]()
  return conditions.join('\n    AND ') || '1 = 1'
}

export const ledgerExistsSql = (dialect: Dialect): string =>
  allExistSql(dialect, [{ kind: 'table', name: ledger }])
