/** Flat cost of jobs in Postgres: the server counts the rows that a call fetches from the table while many jobs wait. */
import { Client, Pool } from 'pg'
import { describe, expect, it } from 'vitest'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { engineSuiteWith, postgresServer } from '../../../../src/api/testing/engines.ts'
import { holdfast } from '../../../../src/index.ts'

engineSuiteWith(describe, { controlled: true })('postgres', 'many jobs in Postgres', () => {
  it('counts 20,000 waiting jobs from an index, and reads none of them for unique keys, leases or trim', async () => {
    await using server = await postgresServer({ settings: { autovacuum: 'off' } })
    const client = new Client(server.url)
    await client.connect()
    /** A session reports its counters at the latest when it ends. */
    async function rowsFetchedAfter(use) {
      const pool = new Pool({ connectionString: server.url })
      const node = holdfast({ namespace: 'shop', otherwise: postgres(pool), observe: [] })
      const store = await node.port('jobs')
      await store.declare('mail', 'workflow')
      await use(store)
      await node.stop()
      await pool.end()
      const sessions = "select from pg_stat_activity where backend_type = 'client backend'"
      await expect
        .poll(async () => (await client.query(sessions)).rowCount, { timeout: 20_000 })
        .toBe(1)
      const fetched = `select (seq_tup_read + idx_tup_fetch)::int as count from pg_stat_user_tables
        where relname = 'holdfast_job'`
      return (await client.query(fetched)).rows[0].count
    }
    const made = (id, delayMs = 0) => {
      return {
        id,
        input: 'x'.repeat(200),
        meta: '',
        group: '',
        priority: 0,
        delayMs,
        hasParent: false,
      }
    }

    await rowsFetchedAfter(async (store) => {
      for (let batch = 0; batch < 20; batch++)
        await store.add(
          'mail',
          Array.from({ length: 1_000 }, (_, n) => made(`${batch}-${n}`)),
        )
      await store.add('mail', [made('due', 1), made('later', 3_600_000)])
      const take = { lease: 'l', ttlMs: 3_600_000, pins: true, limit: 3, after: '' }
      const { taken } = await store.exchange('mail', { writes: [], take })
      const move = { to: 'release', inMs: 0 }
      await store.exchange('mail', { writes: [{ id: taken[0].id, lease: 'l', move }] })
    })
    // A notification commits asynchronously. Until that is flushed, vacuum cannot mark the pages of its neighbours as visible.
    await client.query('checkpoint')
    await client.query('vacuum analyze holdfast_job')
    const before = await rowsFetchedAfter(() => {})
    const after = await rowsFetchedAfter(async (store) => {
      expect(await store.counts('mail')).toMatchObject({
        statuses: { waiting: 19_997, running: 3, delayed: 2 },
        ready: 19_999,
        leased: 2,
      })
    })
    expect(after - before).toBeLessThan(100)

    // The plans are made while there are few keys, and used when there are many.
    const afterKeys = await rowsFetchedAfter(async (store) => {
      for (let batch = 0; batch < 10; batch++) {
        const keys = Array.from({ length: 500 }, (_, n) => `key-${batch}-${n}`)
        const jobs = keys.map((key) => ({ ...made(key), unique: { key, until: 'ended' } }))
        await store.add('mail', jobs)
      }
      const repeat = { ...made('repeat'), unique: { key: 'key-0-0', until: 'started' } }
      expect(await store.add('mail', [repeat])).toEqual([{ outcome: 'joined', id: 'key-0-0' }])
      expect(await store.admin.leases('mail', true)).toHaveLength(2)
      expect(await store.admin.trim('mail', 'completed', 10)).toBe(false)
    })
    const scanned = `select seq_tup_read::int as count from pg_stat_user_tables where relname = 'holdfast_job_unique'`
    const { rows } = await client.query(scanned)
    await client.end()
    expect(afterKeys - after).toBeLessThan(100)
    expect(rows).toEqual([{ count: 0 }])
  }, 120_000)
})
