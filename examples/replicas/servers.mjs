/**
 * A real primary and its replica with a table of products: Postgres, or MariaDB with the argument `mariadb`.
 */
import { mariadb } from 'holdfast/drivers/mariadb'
import { postgres } from 'holdfast/drivers/postgres'
import { mariadbServer, postgresGroup } from 'holdfast/testing/engines'
import mysql from 'mysql2/promise'
import pg from 'pg'

const isMariadb = process.argv[2] === 'mariadb'
const withLog = (id) => mariadbServer({ settings: { 'log-bin': 'bin', 'server-id': id } })
const servers = isMariadb
  ? [await withLog('1'), await withLog('2')]
  : (await postgresGroup(2)).servers
const pools = servers.map(({ url }) =>
  isMariadb ? mysql.createPool(url) : new pg.Pool({ connectionString: url }).on('error', () => {}),
)
if (isMariadb) {
  await pools[1].query(`CHANGE MASTER TO master_host = '127.0.0.1', master_port = ${servers[0].port},
    master_user = 'root', master_use_gtid = slave_pos`)
  await pools[1].query('START SLAVE')
}
await pools[0].query('CREATE TABLE products (name text)')

export const [primary, replica] = pools.map((pool) => (isMariadb ? mariadb(pool) : postgres(pool)))
export const rowsOf = (answer) => (isMariadb ? answer[0] : answer.rows)
export async function stop() {
  await Promise.all(pools.map((pool) => pool.end()))
  await Promise.all(servers.map((server) => server.stop()))
}
