/** The conformance cases of every port on each production profile of MariaDB and MySQL. */
import { createPool } from 'mysql2/promise'
import { migrate } from '../../../src/api/migrations.ts'
import { type MysqlProfileName, mysqlProfile } from '../../../src/api/testing/engines.ts'
import { conformsOn, driverOn, type MysqlEngine } from './conformance.ts'

function conformsIn(name: MysqlProfileName, engine: MysqlEngine): void {
  conformsOn(engine, {
    title: `(${name})`,
    isBusy: name === 'busy-pool',
    skip: (title) =>
      name === 'unusual-defaults' && title.includes('reply was lost')
        ? 'the driver first turns autocommit on, so without replies it never sends the write'
        : undefined,
    pool: (url) => createPool(url),
    async start() {
      const { server, url, ownerUrl, failOver, stop } = await mysqlProfile(name, { engine })
      if (name === 'least-privilege' || name === 'failover') {
        await migrate(driverOn(engine)(ownerUrl), { tables: [], grant: 'app@127.0.0.1' })
      }
      // The cases then run on the promoted replica, with the tables and procedures that it got by replication.
      await failOver?.()
      return { ...server, url, stop, controlled: failOver === undefined }
    },
  })
}

conformsIn('newest', 'mysql9')
for (const engine of ['mariadb', 'mysql'] as const) {
  for (const name of ['least-privilege', 'busy-pool', 'failover', 'unusual-defaults'] as const) {
    conformsIn(name, engine)
  }
}
