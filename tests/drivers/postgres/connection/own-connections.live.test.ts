/** Signs of life beside a busy pool: a lock and a session outlive queries that take every connection of the user. */
import pg from 'pg'
import { describe, expect, test } from 'vitest'
import { lock } from '../../../../src/api/coordination.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import { discovery, registration } from '../../../../src/api/services.ts'
import { engineSuiteWith, postgresServer } from '../../../../src/api/testing/engines.ts'
import type { PostgresClient } from '../../../../src/drivers/postgres/client.ts'
import { postgres } from '../../../../src/drivers/postgres/driver.ts'
import { holdfast } from '../../../../src/index.ts'
import { postgresClients } from '../../../../tests/drivers/live-conformance.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

function query(client: PostgresClient, text: string): PromiseLike<unknown> {
  return 'unsafe' in client ? client.unsafe(text) : client.query({ text })
}

for (const [name, clientFor] of Object.entries(postgresClients)) {
  engineSuite('postgres', `a busy pool of ${name}`, () => {
    test('takes neither locks nor registrations away', async () => {
      await using server = await postgresServer()
      const { client, end } = clientFor(server.url)
      const node = holdfast({ namespace: 'shop', otherwise: postgres(client), observe: [] })
      const invoices = lock(node, 'invoice', { ttlMs: 1_000 })
      const web = registration(node, 'web', { address: '10.0.0.5:80', ttlMs: 1_000 })
      const others = discovery(node, 'web')
      await node.start()
      const held = await invoices.acquire('42')
      await expect.poll(() => others.current()).toHaveLength(1)

      const busy = Array.from({ length: 20 }, () => query(client, 'select pg_sleep(1)'))
      await sleep(node.runtime.timers, 3_000)
      expect(held.isHeld()).toBe(true)
      expect(web.signal.aborted).toBe(false)
      await Promise.all(busy)
      expect(others.current()).toHaveLength(1)
      expect(await held.release()).toBe(true)
      await node.stop()
      await end()
    })

    test('nothing of ours is left open when the node has stopped', async () => {
      await using server = await postgresServer()
      const { client, end } = clientFor(server.url)
      const node = holdfast({ namespace: 'shop', otherwise: postgres(client), observe: [] })
      await (await lock(node, 'invoice', { ttlMs: 1_000 }).acquire('42')).release()
      await node.stop()
      await end()
      const other = clientFor(server.url)
      const open = `select count(*)::int as n from pg_stat_activity
        where backend_type = 'client backend' and pid <> pg_backend_pid()`
      const count = async () => JSON.stringify(await query(other.client, open)).includes('"n":0')
      await expect.poll(count, { timeout: 5_000 }).toBe(true)
      await other.end()
    })
  })
}

engineSuite('postgres', 'a pool that prepares its connections', () => {
  test('has ours prepared, too: they find the tables where the others made them', async () => {
    await using server = await postgresServer()
    const pool = new pg.Pool({ connectionString: server.url })
    await pool.query('create schema shop')
    await pool.end()
    const prepared = new pg.Pool({ connectionString: server.url })
    prepared.on('connect', (client) => void client.query('set search_path to shop'))
    const node = holdfast({ namespace: 'shop', otherwise: postgres(prepared), observe: [] })
    const held = await lock(node, 'invoice', { ttlMs: 1_000 }).acquire('42')
    await sleep(node.runtime.timers, 2_000)
    expect(await held.release()).toBe(true)
    await node.stop()
    await prepared.end()
  })
})
