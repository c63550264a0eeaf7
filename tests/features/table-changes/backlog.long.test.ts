/** The planner's statistics of a table that is usually empty must not make a backlog quadratic. */
import { describe, expect, it, onTestFinished } from 'vitest'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { engineSuiteWith, postgresServer } from '../../../src/api/testing/engines.ts'
import { query } from '../../contract/harness/servers.ts'
import { rowsRead } from '../../contract/rules/cost.ts'
import { createTable, eventually, startPrices } from './fixture.ts'

engineSuiteWith(describe, { controlled: true })('postgres', 'a backlog on Postgres', () => {
  it('reads each row only a few times, before and after a vacuum', async () => {
    const { url, stop } = await postgresServer({ settings: { autovacuum: 'off' } })
    onTestFinished(() => stop())
    const place = { url, engines: { otherwise: postgres(url) }, run: (text) => query(url, text) }
    const table = await createTable(place)
    const rows = 40_000
    await place.run(`INSERT INTO ${table} SELECT generate_series(1, ${rows}), 0`)
    for (const cents of [1, 2]) {
      const { node, prices } = await startPrices(place, table)
      await prices.get(rows)
      await place.run(`UPDATE ${table} SET cents = ${cents}`)
      await eventually(() => prices.get(rows)).toBe(cents)
      await node.stop()
      await place.run('VACUUM ANALYZE holdfast_change')
    }
    await rowsRead({ engine: 'postgres', url })
    const [{ read }] = await place.run(
      "SELECT seq_tup_read + idx_tup_fetch AS read FROM pg_stat_user_tables WHERE relname = 'holdfast_change'",
    )
    expect(Number(read) / (2 * rows)).toBeLessThan(5)
  })
})
