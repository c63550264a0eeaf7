export type { JoinedTables } from '../tools/migrations/joined-names.ts'
export {
  type MigrateOptions,
  type MigrationEngine,
  type MigrationSqlOptions,
  migrate,
  migrationSql,
  pendingMigrations,
} from '../tools/migrations/migrate.ts'
