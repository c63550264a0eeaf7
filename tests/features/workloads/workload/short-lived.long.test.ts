/** Processes that write once and stop, as cron jobs do, purge what earlier ones left behind. */
import { holdfast } from 'holdfast'
import { lock } from 'holdfast/coordination'
import { mariadb } from 'holdfast/drivers/mariadb'
import { postgres } from 'holdfast/drivers/postgres'
import { engineSuiteWith, mariadbServer, postgresServer } from 'holdfast/testing/engines'
import mysql from 'mysql2/promise'
import pg from 'pg'
import { describe, expect, it } from 'vitest'

const engineSuite = engineSuiteWith(describe, { controlled: true })

async function expectPurged(driver, query, ageing: string[]) {
  const counts = () =>
    Promise.all(
      ['holdfast_record', 'holdfast_lease'].map(async (table) =>
        Number((await query(`select count(*) as n from ${table}`))[0].n),
      ),
    )
  for (const key of ['a', 'b', 'c']) {
    const node = holdfast({ namespace: 'cron', otherwise: driver() })
    await (await lock(node, 'order', { ttlMs: 10_000 }).acquire(key)).release()
    const records = await node.port('records')
    await records.put({ space: 's', key, value: '1', expected: 'absent', expiresInMs: 1_000 })
    await node.stop()
    await expect.poll(counts, { timeout: 10_000 }).toEqual([1, 1])
    for (const statement of ageing) await query(statement)
  }
}

engineSuite('postgres', 'short-lived processes on Postgres', () => {
  it('G-11: purge expired records and released locks', async () => {
    await using server = await postgresServer()
    const pool = new pg.Pool({ connectionString: server.url })
    await expectPurged(
      () => postgres(server.url),
      async (text) => (await pool.query(text)).rows,
      [
        "update holdfast_record set expires = expires - interval '2 hours'",
        "update holdfast_lease set until = until - interval '2 hours'",
      ],
    ).finally(() => pool.end())
  })
})

engineSuite('mariadb', 'short-lived processes on MariaDB', () => {
  it('G-11: purge expired records and released locks', async () => {
    await using server = await mariadbServer()
    const pool = mysql.createPool(server.url)
    await expectPurged(
      () => mariadb(server.url),
      async (text) => (await pool.query(text))[0],
      [
        'update holdfast_record set expires = expires - 7200000000',
        'update holdfast_lease set token = 1',
      ],
    ).finally(() => pool.end())
  })
})
