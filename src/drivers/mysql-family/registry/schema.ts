/**
 * The schema of the registry in MariaDB and MySQL. It is separate from that of the other stores, and created at the first use of
 * the registry. To change it, append a migration: CONTRIBUTING.md has the rules.
 */
import type { SqlSchema } from '../../../runtime/migrations/sql-schema.ts'
import type { ServerKind } from '../sql.ts'
import { statements as mariadbBaseline } from './migrations/001-baseline.mariadb.sql'
import { statements as mysqlBaseline } from './migrations/001-baseline.mysql.sql'

export const mysqlRegistrySchemas: Readonly<Record<ServerKind, SqlSchema>> = {
  mariadb: { name: 'registry', baseline: { mysql: mariadbBaseline }, migrations: [] },
  mysql: { name: 'registry', baseline: { mysql: mysqlBaseline }, migrations: [] },
}
