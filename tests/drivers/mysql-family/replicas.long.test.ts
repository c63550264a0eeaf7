/** Read-write splitting on a GTID replica of MariaDB and of MySQL. */
import { createPool } from 'mysql2/promise'
import { describe, it } from 'vitest'
import { mariadb } from '../../../src/api/drivers/mariadb.ts'
import { engineSuiteWith } from '../../../src/api/testing/engines.ts'
import { holdfast } from '../../../src/index.ts'
import { expectSplitting } from '../../features/sharding/read-write-split/split-cases.ts'
import { replicating } from './replicating.ts'

for (const [engine, { start, follow }] of Object.entries(replicating)) {
  engineSuiteWith(describe, { controlled: true })(
    engine,
    `read-write splitting on ${engine}`,
    () => {
      it('RW-1, RW-2, RW-3, RW-5: positions, lag and failures', async () => {
        await using source = await start({ settings: { 'log-bin': 'bin', 'server-id': '1' } })
        await using target = await start({ settings: { 'server-id': '2' } })
        const [primary, replica] = [createPool(source.url), createPool(target.url)]
        await replica.query(follow(source.port))
        await replica.query('START REPLICA')
        await primary.query('CREATE TABLE orders (id integer PRIMARY KEY)')
        await using node = holdfast({
          namespace: `shop-${crypto.randomUUID().slice(0, 8)}`,
          observe: [],
        })
        await expectSplitting({
          node,
          primary: mariadb(primary),
          replica: mariadb(replica),
          servers: [source, target],
          async look(tx) {
            const [rows] = await tx.query('SELECT @@port, count(*) FROM orders')
            return (rows as object[]).flatMap(Object.values)
          },
          replay: (isOn) => replica.query(`${isOn ? 'START' : 'STOP'} REPLICA SQL_THREAD`),
        })
      })
    },
  )
}
