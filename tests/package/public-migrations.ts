/**
 * The migration functions, for the table in `public-api.ts`.
 */
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { migrate, migrationSql, pendingMigrations } from '../../src/api/migrations.ts'
import { notYet, only, options, type Place } from './places.ts'
import { type Call, row } from './public-api.ts'

export function ofMigrations(): Record<string, Call> {
  const tables: Place = { good: undefined, legal: [], either: ['undefined', 'a list'] }
  const migration = () => [only(sqlite('/migrated.db')), options({ tables })]
  return {
    migrate: row(migrate, () => migration().map(notYet)),
    pendingMigrations: row(pendingMigrations, () => migration().map(notYet)),
    migrationSql: row(migrationSql, () => [only('postgres'), options({ tables })]),
  }
}
