/**
 * Queues in Postgres on a real server: the conformance of `QueueStore`, with both clients.
 */
import { Pool } from 'pg'
import postgres from 'postgres'
import { afterAll, beforeAll, describe, test } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import {
  cutter,
  type EngineServer,
  engineSuiteWith,
  postgresServer,
} from '../../../src/api/testing/engines.ts'
import { schemaStatements } from '../../../src/core/runtime/migrations/sql-statements.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import {
  createPostgresConnection,
  type PostgresClient,
} from '../../../src/drivers/postgres/client.ts'
import { postgresQueues } from '../../../src/drivers/postgres/queues.ts'
import { postgresStoreSchema } from '../../../src/drivers/postgres/server/schema.ts'
import type { ClosableQueueStore } from '../../../src/drivers/shared/pull-consumer/pull-consumers.ts'
import { formatTitle } from '../../../src/testing/conformance/conformance.ts'
import { queueStoreCases } from '../../../src/testing/conformance/queues/queue-store.conformance.ts'

const engineSuite = engineSuiteWith(describe)

interface Opened {
  readonly client: PostgresClient
  end(): Promise<void>
}
const clients: Readonly<Record<string, (url: string) => Opened>> = {
  pg(url) {
    const pool = new Pool({ connectionString: url, max: 5 })
    pool.on('error', () => {}) // idle connections are cut on purpose
    return { client: pool, end: () => pool.end() }
  },
  'postgres.js'(url) {
    const client = postgres(url, { onnotice: () => {}, max: 5 })
    return { client, end: () => client.end({ timeout: 1 }) }
  },
}

engineSuite('postgres', 'queues in Postgres', () => {
  let server: EngineServer
  const runtime = nodeRuntime()

  beforeAll(async () => {
    server = await postgresServer()
    const { client, end } = (clients.pg as (url: string) => Opened)(server.url)
    const connection = createPostgresConnection(client, { timers: runtime.timers })
    await connection.migrate(schemaStatements(postgresStoreSchema, 'postgres').join(';'))
    await end()
  })
  afterAll(async () => {
    await server.stop()
    await runtime.close()
  })

  describe.each(Object.entries(clients))('%s', (_, open) => {
    for (const one of queueStoreCases) {
      test(formatTitle(one), async ({ skip, onTestFinished }) => {
        const openStore = (url: string): ClosableQueueStore => {
          const { client, end } = open(url)
          const connection = createPostgresConnection(client, { timers: runtime.timers })
          const store = postgresQueues(connection, { runtime, namespace: 'test' })
          onTestFinished(async () => {
            await store.close()
            connection.close()
            await end()
          })
          return store
        }
        const store = openStore(server.url)
        const reason = one.skip?.(store)
        if (reason !== undefined) skip(reason)
        await one.run({
          store,
          runtime,
          another: async () => openStore(server.url),
          async mortal() {
            const proxy = await cutter(server.url)
            onTestFinished(() => proxy.close())
            return { store: openStore(proxy.url), die: () => proxy.cut() }
          },
          passMs: (durationMs) => sleep(runtime.timers, durationMs),
          unique: (label) => `${label}-${runtime.random.id('case')}`,
        })
      })
    }
  })
})
