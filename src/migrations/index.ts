export type { JoinedTables } from './joined-names.ts'
export {
  type MigrateOptions,
  type MigrationEngine,
  type MigrationSqlOptions,
  migrate,
  migrationSql,
  pendingMigrations,
} from './migrate.ts'
