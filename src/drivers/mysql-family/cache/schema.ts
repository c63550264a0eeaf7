/**
 * The schema of the cache in MariaDB and MySQL. It is separate from that of the other stores, and created at the first use of
 * a cache. To change it, append a migration: CONTRIBUTING.md has the rules.
 */
import type { SqlSchema } from '../../../runtime/migrations/sql-schema.ts'
import type { ServerKind } from '../sql.ts'
import { statements as mariadbBaseline } from './migrations/001-baseline.mariadb.sql'
import { statements as mysqlBaseline } from './migrations/001-baseline.mysql.sql'

export const mysqlCacheSchemas: Readonly<Record<ServerKind, SqlSchema>> = {
  mariadb: { name: 'cache', baseline: { mysql: mariadbBaseline }, migrations: [] },
  mysql: { name: 'cache', baseline: { mysql: mysqlBaseline }, migrations: [] },
}
