export { type MysqlOptions, mysql } from '../../drivers/mysql/driver.ts'
export type { Mysql2Pool, Mysql2PoolConnection } from '../../drivers/mysql-family/client.ts'
export type { Mysql2CallbackPool } from '../../drivers/mysql-family/driver.ts'
