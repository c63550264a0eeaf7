/**
 * The conformance cases of every port of `mariadb()` and `mysql()`, through the driver, on a real server.
 */
import { createPool, type Pool } from 'mysql2/promise'
import { mariadb } from '../../../src/api/drivers/mariadb.ts'
import { mysql } from '../../../src/api/drivers/mysql.ts'
import type { EngineServer } from '../../../src/api/testing/engines.ts'
import { tellAll } from '../../../src/core/observability/observer.ts'
import { cacheStoreCases } from '../../../src/testing/conformance/cache/cache.conformance.ts'
import { jobStoreCases } from '../../../src/testing/conformance/jobs/jobs.conformance.ts'
import { leaseStoreCases } from '../../../src/testing/conformance/leases/leases.conformance.ts'
import { logStoreCases } from '../../../src/testing/conformance/logs/logs.conformance.ts'
import { queueStoreCases } from '../../../src/testing/conformance/queues/queue-store.conformance.ts'
import { rateStoreCases } from '../../../src/testing/conformance/rates/rates.conformance.ts'
import { recordStoreCases } from '../../../src/testing/conformance/records/records.conformance.ts'
import { registryCases } from '../../../src/testing/conformance/registry/registry.conformance.ts'
import { conformsLive } from '../live-conformance.ts'

export const mysqlEngines = ['mariadb', 'mysql', 'mysql9'] as const
export type MysqlEngine = (typeof mysqlEngines)[number]

export const driverOn = (engine: MysqlEngine) => (engine === 'mariadb' ? mariadb : mysql)

const casesOf = {
  leases: leaseStoreCases,
  registry: registryCases,
  records: recordStoreCases,
  queues: queueStoreCases,
  logs: logStoreCases,
  rates: rateStoreCases,
  cache: cacheStoreCases,
  jobs: jobStoreCases,
}

export interface MysqlSetUp {
  /** Default: every port. */
  readonly port?: keyof typeof casesOf
  readonly title?: string
  start?(): Promise<EngineServer>
  pool?(url: string): Pool
  /** The application holds a connection of the pool throughout. */
  readonly isBusy?: boolean
  skip?(name: string): string | undefined
}

export function conformsOn(engine: MysqlEngine, setUp: MysqlSetUp = {}): void {
  const { title = '', start, isBusy, skip } = setUp
  const { pool = (uri) => createPool({ uri, connectionLimit: 5 }) } = setUp
  function mysql2(url: string) {
    const client = pool(url)
    return { client, end: () => client.end().catch(() => {}) } // a connection was cut
  }
  for (const [port, cases] of Object.entries(casesOf)) {
    if (setUp.port !== undefined && port !== setUp.port) continue
    async function open(client, runtime, namespace) {
      if (isBusy) await client.getConnection()
      const opened = await driverOn(engine)(client).open({
        runtime,
        namespace,
        observer: tellAll([]),
      })
      await opened.records.get('start', 'up') // creates the tables before a case measures time
      if (port === 'registry') await opened.registry.list('start')
      return { store: opened[port], close: opened.close }
    }
    conformsLive(
      {
        engine,
        title: `${port} in ${engine} ${title}`.trim(),
        start,
        skip,
        clients: { mysql2 },
        open,
      },
      cases,
    )
  }
}
