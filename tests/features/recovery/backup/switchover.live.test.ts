/** One switchover under writes. `failover.long.test.ts` has the other ways in which a primary is replaced. */
import { describe, expect, it } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { poolOf } from './databases.ts'
import { eventually } from './fixture.ts'
import { replicatedShop } from './replicated.ts'

engineSuiteWith(describe, { controlled: true })('postgres', 'a backup of replication()', () => {
  it('PI-3: follows a switchover without a gap, and restores a server that has the orders and takes writes', async () => {
    const shop = await replicatedShop(3, { confirmedBy: 1, ttlMs: 60_000 })
    await shop.run(
      'create unlogged table 导入 (line text); create unlogged table holdfast_cache ()',
    )
    await poolOf(shop.server('a')).query(
      `select pg_create_logical_replication_slot('feed', 'pgoutput'),
        pg_create_logical_replication_slot('passing', 'pgoutput', true)`,
    )
    await poolOf(shop.server('b')).query(`alter system set work_mem = '7MB'`)
    await shop.node.start()
    await shop.nightly.wait()
    await shop.database.switchTo('b')
    await shop.moreOrders()
    const after = new Date()
    await shop.moreOrders()
    await shop.stopWriting()
    await eventually('a base backup follows', () => shop.events('backupTaken').length === 2)

    const restored = await shop.expectRestored(await shop.nightly.wait())
    expect(restored.rows).toEqual(restored.liveRows)
    await shop.expectRestored(after)
    expect(shop.events('backupFailed')).toEqual([])
    expect(shop.events('backupInterrupted')).toEqual([])
    const altered = `select name from pg_file_settings where sourcefile like '%auto.conf'`
    expect((await restored.pool.query(altered)).rows).toEqual([{ name: 'work_mem' }])
    await restored.pool.query('insert into orders values (0)')
    expect(restored.unloggedTables).toEqual(['public."导入"', 'public.holdfast_cache'])
    expect(shop.events('backupTablesUnlogged')[0]).toMatchObject({ tables: 'public."导入"' })
    expect(shop.events('logicalSlotsLost')).toMatchObject([{ from: 'a', to: 'b', slots: 'feed' }])
  })
})
