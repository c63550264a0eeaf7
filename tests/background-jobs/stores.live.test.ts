/** The contract of the port `jobs`, on real servers. */
import { afterAll, beforeAll, describe, test } from 'vitest'
import { mariadb } from '../../src/drivers/mariadb/index.ts'
import { mysql } from '../../src/drivers/mysql/index.ts'
import { postgres } from '../../src/drivers/postgres/index.ts'
import { redis } from '../../src/drivers/redis/index.ts'
import { conformance } from '../../src/testing/driver-conformance.ts'
import {
  engineSuiteWith,
  mariadbServer,
  mysqlServer,
  postgresServer,
  redisServer,
} from '../../src/testing/engines/index.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const engines = {
  postgres: [
    () => postgresServer({ settings: { max_connections: '300' } }),
    (url) => postgres(url, { schema: 'work' }),
  ],
  redis: [redisServer, redis],
  mariadb: [mariadbServer, mariadb],
  mysql: [mysqlServer, mysql],
}

for (const [engine, [start, driverOf]] of Object.entries(engines)) {
  engineSuite(engine, `jobs on ${engine}`, () => {
    let server: Awaited<ReturnType<typeof redisServer>>
    beforeAll(async () => {
      server = await start()
    })
    afterAll(() => server.stop())
    const open = (context) => driverOf(server.url).open({ ...context, ports: ['jobs'] })
    for (const { name, run } of conformance({ name: engine, offers: {}, open }, 'jobs'))
      test.concurrent(name, run)
  })
}
