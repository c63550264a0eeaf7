export type { Mysql2Pool, Mysql2PoolConnection } from './client.ts'
export { type MariadbOptions, type Mysql2CallbackPool, mariadb } from './driver.ts'
