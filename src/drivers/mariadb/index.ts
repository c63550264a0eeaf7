export type { Mysql2Pool, Mysql2PoolConnection } from '../mysql-family/client.ts'
export type { Mysql2CallbackPool } from '../mysql-family/driver.ts'
export { type MariadbOptions, mariadb } from './driver.ts'
