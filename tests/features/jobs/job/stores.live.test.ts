/** The contract of the port `jobs`, on real servers. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { mariadb } from '../../../../src/api/drivers/mariadb.ts'
import { mysql } from '../../../../src/api/drivers/mysql.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { redis } from '../../../../src/api/drivers/redis.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import {
  engineSuiteWith,
  mariadbServer,
  mysqlServer,
  postgresServer,
  redisServer,
} from '../../../../src/api/testing/engines.ts'
import { holdfast } from '../../../../src/index.ts'
import { conformance } from '../../../../src/testing/driver-conformance.ts'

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

/** Without this method a store would skip the cases of output, tags and partial clearing. */
async function expectOutput(driver) {
  const node = holdfast({ namespace: 'output', otherwise: driver })
  try {
    expect((await node.port('jobs')).output).toBeTypeOf('function')
  } finally {
    await node.stop()
  }
}

test('jobs on sqlite have output and tags', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-jobs-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  await expectOutput(sqlite(join(folder, 'jobs.db')))
})

for (const [engine, [start, driverOf]] of Object.entries(engines)) {
  engineSuite(engine, `jobs on ${engine}`, () => {
    let server: Awaited<ReturnType<typeof redisServer>>
    beforeAll(async () => {
      server = await start()
    })
    afterAll(() => server.stop())
    const open = (context) => driverOf(server.url).open({ ...context, ports: ['jobs'] })
    test('has output and tags', () => expectOutput(driverOf(server.url)))
    // The cases expect each call to do its maintenance. Postgres leaves it to the next call after waiting 10 ms for a lock,
    // such as that of another case which is extending the table.
    const concurrent = engine !== 'postgres'
    for (const { name, run } of conformance({ name: engine, offers: {}, open }, 'jobs'))
      test(name, { concurrent }, run)
  })
}
