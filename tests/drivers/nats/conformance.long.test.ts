/** Every queue case and log case on a real NATS, with what it lacks added over records in SQLite. */

import { Redis } from 'ioredis'
import pg from 'pg'
import { afterAll, beforeAll, describe, onTestFinished } from 'vitest'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { redis } from '../../../src/api/drivers/redis.ts'
import {
  type EngineServer,
  engineSuiteWith,
  postgresServer,
  redisServer,
} from '../../../src/api/testing/engines.ts'
import type { Driver } from '../../../src/core/ports/driver.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { nats } from '../../../src/drivers/nats/driver.ts'
import { openComposedQueues } from '../../../src/features/messaging/composed/open.ts'
import { groupCases, lossCases } from '../../../src/testing/conformance/logs/groups.conformance.ts'
import { logStoreCases } from '../../../src/testing/conformance/logs/logs.conformance.ts'
import { queueStoreCases } from '../../../src/testing/conformance/queues/queue-store.conformance.ts'
import { brokerNodes, natsConnection } from '../../../tests/drivers/live-brokers.ts'
import { conformsLive } from '../../../tests/drivers/live-conformance.ts'

const nodeOn = brokerNodes()

const stores = <Store>(
  title: string,
  storeOf: (node: HoldfastNode) => Promise<Store>,
  records?: () => Driver<'records'>,
) => ({
  engine: 'nats' as const,
  title,
  clients: { '@nats-io/transport-node': (url: string) => ({ client: url, async end() {} }) },
  async open(url: string) {
    const driver = nats(await natsConnection(url))
    return {
      store: await storeOf(
        nodeOn({ queues: driver, logs: driver, ...(records && { records: records() }) }),
      ),
      close() {},
    }
  },
})

conformsLive(stores('queues in NATS', openComposedQueues), queueStoreCases)
conformsLive(
  stores('logs in NATS', (node) => node.port('logs')),
  logStoreCases,
)

// Processes on several machines keep their groups in a server.
engineSuiteWith(describe)(['nats', 'postgres', 'redis'], 'records in a server', () => {
  describe.each(['postgres', 'redis'] as const)('%s', (engine) => {
    let server: EngineServer
    beforeAll(async () => {
      server = await (engine === 'redis' ? redisServer() : postgresServer())
    })
    afterAll(() => server.stop())
    function records(): Driver<'records'> {
      if (engine === 'redis') return redis(new Redis(server.url, { lazyConnect: true }))
      const pool = new pg.Pool({ connectionString: server.url })
      onTestFinished(() => pool.end())
      return postgres(pool)
    }
    conformsLive(
      stores('groups', (node) => node.port('logs'), records),
      [...groupCases, ...lossCases],
    )
  })
})
