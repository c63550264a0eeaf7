/** Every lease case on a real Postgres, with both clients, a network that fails when told to, and kills. */
import { Pool } from 'pg'
import postgres from 'postgres'
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import {
  type Cutter,
  cutter,
  type EngineServer,
  engineSuiteWith,
  postgresServer,
} from '../../../src/api/testing/engines.ts'
import type { LeaseStore } from '../../../src/core/ports/lease-store.ts'
import { schemaStatements } from '../../../src/core/runtime/migrations/sql-statements.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import {
  createPostgresConnection,
  type PostgresClient,
  type PostgresConnection,
} from '../../../src/drivers/postgres/client.ts'
import { createWaiterHeartbeats } from '../../../src/drivers/postgres/lease-heartbeats.ts'
import { sweepStatement } from '../../../src/drivers/postgres/lease-statements.ts'
import { postgresLeases } from '../../../src/drivers/postgres/leases.ts'
import { postgresStoreSchema } from '../../../src/drivers/postgres/server/schema.ts'
import { leaseWakes } from '../../../src/drivers/shared/lease-wakes.ts'
import { formatTitle } from '../../../src/testing/conformance/conformance.ts'
import { leaseStoreCases } from '../../../src/testing/conformance/leases/leases.conformance.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
interface Opened {
  readonly client: PostgresClient
  end(): Promise<void>
}
const clients: Readonly<Record<string, (url: string) => Opened>> = {
  pg(connectionString) {
    const client = new Pool({ connectionString, max: 4 })
    client.on('error', () => {}) // idle connections are cut on purpose
    return { client, end: () => client.end() }
  },
  'postgres.js'(url) {
    const client = postgres(url, { max: 4, onnotice: () => {} })
    return { client, end: () => client.end({ timeout: 1 }) }
  },
}

for (const [name, clientFor] of Object.entries(clients)) {
  engineSuite('postgres', `leases in Postgres over ${name}`, () => {
    const runtime = nodeRuntime()
    const { timers } = runtime
    let opened: (Opened & { readonly connection: PostgresConnection })[] = []
    let server: EngineServer
    let network: Cutter
    let queries = 0
    let names = 0

    beforeAll(async () => {
      server = await postgresServer()
      network = await cutter(server.url)
      await connect(server.url).migrate(schemaStatements(postgresStoreSchema, 'postgres').join(';'))
    })
    afterAll(async () => {
      await closeAll()
      await network.close()
      await server.stop()
      await runtime.close()
    })

    function connect(url: string): PostgresConnection {
      const { client, end } = clientFor(url)
      const connection = createPostgresConnection(client, { timers })
      opened.push({ client, end, connection })
      return connection
    }
    async function closeAll(): Promise<void> {
      const all = opened
      opened = []
      for (const { connection } of all) connection.close()
      await Promise.all(all.map(({ end }) => end()))
    }
    function open(url: string): LeaseStore {
      const connection = connect(url)
      const counted: PostgresConnection = {
        ...connection,
        query(text, values) {
          queries += 1
          return connection.query(text, values)
        },
      }
      return postgresLeases(counted, { namespace: 'test', runtime })
    }

    it('LK-6: a heartbeat that arrives late does not shorten the deadline of a waiter', async () => {
      const connection = connect(server.url)
      const wakes = leaseWakes(timers, 'channel', connection.listen)
      const heartbeat = createWaiterHeartbeats(connection, timers, wakes, (name) => `late/${name}`)
      const line = { fair: true, wake() {} }
      const request = { name: 'lock', attemptId: 'attempt', ttlMs: 1_000, line }
      await wakes.registerWaiter(request)
      const read = () =>
        connection.query(
          `select until::text, told_until from holdfast_lease where name like 'late/waiter:%'`,
        )

      heartbeat(request, 1_000)
      await expect.poll(read).toHaveLength(1)
      const [newer] = await read()
      heartbeat(request, 1)
      await expect.poll(read).not.toEqual([newer])
      expect((await read())[0].told_until).toBeGreaterThanOrEqual(newer.told_until)
    })

    it('LK-6: the sweep keeps the queue of a shared lease that has just become free', async () => {
      const store = open(server.url)
      const request = (attemptId) => ({ name: 'swept', attemptId, ttlMs: 60_000, shared: false })
      const { lease } = await store.acquire(request('holder'))
      for (const waiter of ['first', 'second'])
        await store.acquire({ ...request(waiter), line: { fair: true, wake() {} } })
      await store.release(lease)
      await connect(server.url).query(sweepStatement, [''])
      expect((await store.acquire(request('newcomer'))).lease).toBeUndefined()
    })

    const unfair = (name: string, attemptId: string) => ({
      name,
      attemptId,
      ttlMs: 600_000,
      line: { fair: false, wake: vi.fn() },
    })

    it('LK-6: a release that finds a waiter is one statement', async () => {
      const connection = connect(server.url)
      const query = vi.spyOn(connection, 'query')
      const store = postgresLeases(connection, { namespace: 'test', runtime })
      const { lease } = await store.acquire(unfair('counted', 'holder'))
      const waiter = unfair('counted', 'waiter')
      await open(server.url).acquire(waiter)
      query.mockClear()
      expect(await store.release(lease)).toEqual({ held: true })
      expect(query.mock.calls.filter(([text]) => text.includes('holdfast_lease'))).toHaveLength(1)
      await expect.poll(() => waiter.line.wake).toHaveBeenCalled()
    })

    it('LK-6: a waiter that died with the holder does not block a later try', async () => {
      const store = open(server.url)
      await store.acquire(unfair('abandoned', 'holder'))
      await store.acquire(unfair('abandoned', 'waiter'))
      await sleep(timers, 120)
      await connect(server.url).query(
        `update holdfast_lease set until = now() - interval '2 s' where name like '%:abandoned'`,
      )
      const { line, ...request } = unfair('abandoned', 'newcomer')
      expect((await store.acquire(request)).lease).toBeDefined()
    })

    for (const one of leaseStoreCases) {
      it(formatTitle(one), async ({ skip }) => {
        const store = open(network.url)
        const reason = one.skip?.(store)
        if (reason !== undefined) skip(reason)
        await one.run({
          store,
          network,
          runtime,
          requests: async () => queries,
          restart: async () => {
            await server.kill()
            await server.restart()
          },
          another: async () => open(server.url),
          passMs: (durationMs) => sleep(timers, durationMs),
          unique(label) {
            names += 1
            return `${label}-${names}`
          },
        })
        await closeAll() // a server has a hundred connections
      })
    }
  })
}
