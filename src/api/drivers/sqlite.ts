export { type SqliteOptions, sqlite } from '../../drivers/sqlite/driver.ts'
export { type SqliteDatabaseOptions, sqliteDatabase } from '../../drivers/sqlite/sql-database.ts'
