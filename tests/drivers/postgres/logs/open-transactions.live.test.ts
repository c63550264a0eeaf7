/**
 * Logs in Postgres beside transactions that are open for long, overlap and roll back: readers pass nothing over. A plain
 * cursor on the same entries does, which shows that the test could fail.
 */

import { Pool, type PoolClient } from 'pg'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { migrate } from '../../../../src/api/migrations.ts'
import { nodeRuntime } from '../../../../src/api/runtime/nodejs.ts'
import {
  type EngineServer,
  engineSuiteWith,
  postgresServer,
} from '../../../../src/api/testing/engines.ts'
import type { Position } from '../../../../src/core/ports/log-store.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import {
  createPostgresConnection,
  type PostgresConnection,
} from '../../../../src/drivers/postgres/client.ts'
import { postgres } from '../../../../src/drivers/postgres/driver.ts'
import { postgresLogs } from '../../../../src/drivers/postgres/logs/logs.ts'
import { logStatements } from '../../../../src/drivers/postgres/logs/statements.ts'
import type { ClosableLogStore } from '../../../../src/drivers/shared/logs/log-engine.ts'
import { installed } from '../store-sql.ts'

engineSuiteWith(describe)('postgres', 'logs in Postgres and open transactions', () => {
  const runtime = nodeRuntime()
  const passMs = (durationMs: number) => sleep(runtime.timers, durationMs)
  let server: EngineServer
  let pool: Pool
  let connection: PostgresConnection
  let store: ClosableLogStore

  beforeAll(async () => {
    server = await postgresServer()
    pool = new Pool({ connectionString: server.url, max: 12 })
    connection = createPostgresConnection(pool, runtime)
    await migrate(postgres(pool), { tables: [] })
    store = postgresLogs(connection, { runtime, namespace: 'test' })
  })
  afterAll(async () => {
    await store.close()
    connection.close()
    await pool.end()
    await server.stop()
    await runtime.close()
  })

  /** In a transaction of its own, as an outbox in the user's database would. */
  async function insert(client: PoolClient, log: string, id: string): Promise<void> {
    const text = `insert into holdfast_log_entry (log, partition, id, body)
      select id, 0, $2, '""' from holdfast_log where name = $1`
    await client.query(text, [`test:${log}`, id])
  }

  it('visits only the entries of a page, also in a log that the statistics do not know', async () => {
    await store.declare('long', { partitions: 1 })
    const client = await pool.connect()
    const { rows } = await client.query(`insert into holdfast_log_entry (log, partition, id, body)
      select id, 0, n, '""' from holdfast_log, generate_series(1, 2000) n where name = 'test:long' returning log`)
    const visited = async () =>
      (
        await client.query(`select (seq_tup_read + idx_tup_fetch)::int as count from pg_stat_xact_user_tables
        where relid = 'holdfast_log_entry'::regclass`)
      ).rows[0].count
    await client.query('begin')
    const before = await visited()
    const question = JSON.stringify([{ n: 0, p: 0, x: '0', m: '0', l: 10 }])
    await client.query(installed(logStatements.read), [rows[0].log, question, 'test:long'])
    const after = await visited()
    await client.query('commit')
    client.release()
    expect(after - before).toBeGreaterThanOrEqual(10)
    expect(after - before).toBeLessThan(20)
  })

  it('OB-2: what an older transaction commits late comes first, and is not passed over', async () => {
    await store.declare('late', { partitions: 1 })
    const { next } = await store.read('late', 0, 'newest', { limit: 1 })
    const slow = await pool.connect()
    await slow.query('begin')
    await insert(slow, 'late', 'slow')
    await store.append('late', { id: 'fast', body: '""' })
    const early = await store.read('late', 0, next, { limit: 10, waitMs: 300 })
    expect(early.entries).toEqual([])
    const waiting = store.read('late', 0, early.next, { limit: 10, waitMs: 30_000 })
    await slow.query('commit')
    slow.release()
    const beganMs = runtime.clock.monotonicMs()
    expect((await waiting).entries.map(({ id }) => id)).toEqual(['slow', 'fast'])
    // Nobody tells of the end of a transaction, but who is held back looks again soon.
    expect(runtime.clock.monotonicMs() - beganMs).toBeLessThan(3_000)
  })

  it('OB-2, OB-3: a thousand transactions that overlap, some rolled back: each committed entry comes once', async () => {
    await store.declare('many', { partitions: 1 })
    const committed = new Set<string>()
    let isOver = false
    const writing = Promise.all(
      Array.from({ length: 8 }, async (_, lane) => {
        for (let index = 0; index < 125; index += 1) {
          const client = await pool.connect()
          const id = `${lane}-${index}`
          await client.query('begin')
          await insert(client, 'many', id)
          if (index % 10 === lane) await passMs(15)
          const isKept = index % 7 !== 0
          await client.query(isKept ? 'commit' : 'rollback')
          client.release()
          if (isKept) committed.add(id)
        }
      }),
    ).finally(() => {
      isOver = true
    })

    /** Goes by the number alone, as many do. */
    async function plainCursor(): Promise<number> {
      let last = '0'
      let seen = 0
      for (let isLast = false; !isLast;) {
        isLast = isOver
        const text = `select number::text from holdfast_log_entry e join holdfast_log l on l.id = e.log
          where l.name = 'test:many' and number > $1::bigint order by number`
        const { rows } = await pool.query<{ number: string }>(text, [last])
        seen += rows.length
        last = rows.at(-1)?.number ?? last
      }
      return seen
    }
    const passedOver = plainCursor()

    const seen: string[] = []
    let after: Position | 'oldest' = 'oldest'
    const endMs = runtime.clock.monotonicMs() + 30_000
    // The server has transactions of its own, which may hold the last ones back for a moment.
    while (!(isOver && seen.length >= committed.size) && runtime.clock.monotonicMs() < endMs) {
      const page = await store.read('many', 0, after, { limit: 50, waitMs: 20 })
      seen.push(...page.entries.map(({ id }) => id))
      after = page.next
    }
    seen.push(...(await store.read('many', 0, after, { limit: 50 })).entries.map(({ id }) => id))
    await writing
    expect(new Set(seen)).toEqual(committed)
    expect(seen).toHaveLength(committed.size)
    expect(await passedOver, 'a plain cursor').toBeLessThan(committed.size)
  })
})
