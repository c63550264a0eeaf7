/**
 * MySQL as a driver for `holdfast()`: `otherwise: mysql('mysql://localhost/shop')`. The implementation is shared with
 * MariaDB, in `mysql-family`.
 */
import type { MigrateOption } from '../../core/options/migrate-option.ts'
import type { Mysql2Pool } from '../mysql-family/client.ts'
import {
  createMysql2Driver,
  type Mysql2CallbackPool,
  type Mysql2Driver,
} from '../mysql-family/driver.ts'

export interface MysqlOptions extends MigrateOption {}

/**
 * Creates a driver for MySQL 8.4 or 9, with every port except `search`. It also works on
 * MariaDB. Tables and procedures begin with `holdfast_` and are created at first use. Processes find each other's
 * changes by polling.
 * @param server A `mysql://` URL, which needs the package `mysql2`: the driver opens a pool and closes it when the node
 * stops. Or your mysql2 pool, which stays open.
 * @example
 * const shop = holdfast({ namespace: 'shop', otherwise: mysql('mysql://localhost:3306/shop') })
 */
export function mysql(
  server: string | Mysql2Pool | Mysql2CallbackPool,
  options?: MysqlOptions,
): Mysql2Driver {
  return createMysql2Driver('MySQL', server, options)
}
