/** Every lease case on advisory locks of a real Postgres, and what only they meet: poolers and sessions that end. */
import pg from 'pg'
import { describe, expect, it } from 'vitest'
import { nodeRuntime } from '../../../../src/api/runtime/nodejs.ts'
import { engineSuiteWith, pgbouncer, postgresServer } from '../../../../src/api/testing/engines.ts'
import { advisoryLeases } from '../../../../src/drivers/postgres/advisory/leases.ts'
import { script as advisoryTables } from '../../../../src/drivers/postgres/advisory/migrations/001-baseline.sql'
import { createPostgresConnection } from '../../../../src/drivers/postgres/client.ts'
import { leaseStoreCases } from '../../../../src/testing/conformance/leases/leases.conformance.ts'
import { conformsLive, postgresClients } from '../../../../tests/drivers/live-conformance.ts'

conformsLive(
  {
    engine: 'postgres',
    title: 'advisory locks in Postgres',
    clients: postgresClients,
    prepare: (client, { timers }) =>
      createPostgresConnection(client, { timers }).migrate(advisoryTables),
    async open(client, runtime, namespace) {
      const connection = createPostgresConnection(client, runtime)
      const store = await advisoryLeases(connection, { namespace, runtime })
      return {
        store,
        async close() {
          await store.close()
          connection.close()
        },
      }
    },
  },
  leaseStoreCases,
)

const engineSuite = engineSuiteWith(describe, { controlled: true })

engineSuite(['postgres', 'pgbouncer'], 'sessions of advisory locks', () => {
  const runtime = nodeRuntime()
  async function open(url: string) {
    const pool = new pg.Pool({ connectionString: url, max: 3 })
    pool.on('error', () => {}) // ended on purpose
    const connection = createPostgresConnection(pool, runtime)
    const close = () => pool.end()
    const options = { namespace: 'test', runtime }
    const store = await advisoryLeases(connection, options).catch(async (error: unknown) => {
      await close()
      throw error
    })
    return { store, pool, close }
  }

  it('LD-2: a pooler in transaction mode is refused by name, one in session mode is not', async () => {
    await using server = await postgresServer()
    const direct = await prepared(server.url)
    await direct.store.close()
    await direct.close()
    for (const poolSize of [1, 2]) {
      await using pooler = await pgbouncer(server, { poolSize })
      await expect(open(pooler.url)).rejects.toMatchObject({
        code: 'configuration',
        message: expect.stringContaining('transaction mode'),
      })
    }
    await using pooler = await pgbouncer(server, { poolMode: 'session', poolSize: 3 })
    const { store, close } = await open(pooler.url)
    await store.close()
    await close()
  })

  it('LD-2: a lock is free at once when its session ends, and its holder hears of it', async () => {
    await using server = await postgresServer()
    const first = await prepared(server.url)
    const second = await open(server.url)
    const request = { name: 'a', ttlMs: 60_000 }
    const { lease } = await first.store.acquire({ ...request, attemptId: 'first' })
    if (!lease) throw new Error('the name is free')
    await second.pool.query(
      'select pg_terminate_backend(pid) from pg_stat_activity where pid in (select pid from pg_locks where locktype = $1 and granted)',
      ['advisory'],
    )
    await expect
      .poll(async () => (await second.store.acquire({ ...request, attemptId: 'second' })).lease)
      .toBeDefined()
    await expect(first.store.renew(lease, 60_000)).rejects.toMatchObject({ code: 'lease-lost' })
    expect(await first.store.release(lease)).toEqual({ held: false })
    for (const { store, close } of [first, second]) {
      await store.close()
      await close()
    }
  })

  async function prepared(url: string): ReturnType<typeof open> {
    const pool = new pg.Pool({ connectionString: url })
    await pool.query(advisoryTables)
    await pool.end()
    return open(url)
  }
})
