/**
 * MariaDB as a driver for `holdfast()`: `otherwise: mariadb('mysql://localhost/shop')`.
 */

import type { MigrateOption } from '../../core/options/migrate-option.ts'
import type { Mysql2Pool } from '../mysql-family/client.ts'
import {
  createMysql2Driver,
  type Mysql2CallbackPool,
  type Mysql2Driver,
} from '../mysql-family/driver.ts'

export interface MariadbOptions extends MigrateOption {}

/**
 * Creates a driver for MariaDB 10.6 or newer, with every port except `search`. It also works on
 * MySQL. Tables and procedures begin with `holdfast_` and are created at first use. Processes find each other's changes
 * by polling.
 * @param server A `mysql://` or `mariadb://` URL, which needs the package `mysql2`: the driver opens a pool and closes
 * it when the node stops. Or your mysql2 pool, which stays open.
 * @example
 * const shop = holdfast({ namespace: 'shop', otherwise: mariadb('mysql://localhost:3306/shop') })
 */
export function mariadb(
  server: string | Mysql2Pool | Mysql2CallbackPool,
  options?: MariadbOptions,
): Mysql2Driver {
  return createMysql2Driver('MariaDB', server, options)
}
