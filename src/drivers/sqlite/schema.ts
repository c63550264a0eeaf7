/**
 * Additive migrations of Holdfast's own SQLite file. To change a table, append one: CONTRIBUTING.md has the rules.
 *
 * Opening the file creates the baseline (`migrations.ts`) and sets `PRAGMA user_version`. A process refuses a higher
 * version than its own, so later changes go here.
 */
import type { SqlSchema } from '../../core/runtime/migrations/sql-schema.ts'

export const sqliteStoreSchema: SqlSchema = { name: 'stores', baseline: {}, migrations: [] }
