/** Read-write splitting on a GTID replica of MariaDB. */
import { createPool } from 'mysql2/promise'
import { describe, it } from 'vitest'
import { expectSplitting } from '../../../tests/replicas/split-cases.ts'
import { holdfast } from '../../index.ts'
import { engineSuiteWith, mariadbServer } from '../../testing/engines/index.ts'
import { mariadb } from './index.ts'

engineSuiteWith(describe, { controlled: true })('mariadb', 'read-write splitting', () => {
  it('RW-1, RW-2, RW-3, RW-5: positions, lag and failures', async () => {
    await using source = await mariadbServer({ settings: { 'log-bin': 'bin', 'server-id': '1' } })
    await using target = await mariadbServer({ settings: { 'server-id': '2' } })
    const [primary, replica] = [createPool(source.url), createPool(target.url)]
    await replica.query(`CHANGE MASTER TO master_host = '127.0.0.1', master_port = ${source.port},
      master_user = 'root', master_use_gtid = slave_pos`)
    await replica.query('START SLAVE')
    await primary.query('CREATE TABLE orders (id integer PRIMARY KEY)')
    await using node = holdfast({ namespace: 'shop', observe: [] })
    await expectSplitting({
      node,
      primary: mariadb(primary),
      replica: mariadb(replica),
      servers: [source, target],
      async look(tx) {
        const [rows] = await tx.query('SELECT @@port, count(*) FROM orders')
        return (rows as object[]).flatMap(Object.values)
      },
      replay: (isOn) => replica.query(`${isOn ? 'START' : 'STOP'} SLAVE SQL_THREAD`),
    })
  })
})
