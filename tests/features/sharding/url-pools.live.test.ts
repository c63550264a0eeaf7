/** A stop closes the pools that Holdfast made from the URLs in a feature's options, and no others. */
import { describe, expect, it, vi } from 'vitest'
import { byHash, readWriteSplit } from '../../../src/api/data.ts'
import { mysql } from '../../../src/api/drivers/mysql.ts'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { engineSuiteWith } from '../../../src/api/testing/engines.ts'
import { twoPhaseCommit } from '../../../src/api/transactions.ts'
import { fixture } from './fixture.ts'

vi.setConfig({ testTimeout: 120_000 })

for (const [engine, driver] of Object.entries({ postgres, mysql })) {
  engineSuiteWith(describe, { controlled: true })(engine, engine, () => {
    const { databases, open } = fixture(engine)

    it('closes shards, movers, replicas and the databases of steps when their last node stops', async () => {
      const { a, b } = await databases(['a', 'b'], 'CREATE TABLE visits (org int PRIMARY KEY)')
      const [shard, mover, primary, replica, step] = [b, b, a, a, a].map(({ url }) => driver(url))
      const options = { placement: byHash({ buckets: 2 }), tables: { visits: 'org' } }
      const first = open({ ...options, databases: { a, b: shard }, moverDatabases: { b: mover } })
      const second = open({ ...options, databases: { a, b: shard } })
      const split = readWriteSplit(first.node, 'split', { primary, replicas: [replica] })
      twoPhaseCommit(first.node, 'commit').step('only', { database: step, run() {} })
      await first.verify()
      await split.position()

      /** The client's own pool, which the driver has opened. */
      async function poolOf(database) {
        await database.transaction(() => {})
        const client = database.underlyingClient()
        return client.unwrap ? client.unwrap() : client.pool()
      }
      const pools = await Promise.all([shard, mover, primary, replica, step].map(poolOf))
      const areOpen = () =>
        Promise.all(pools.map((pool) => pool.query('SELECT 1').then(Boolean, () => false)))

      await first.node.stop()
      expect(await areOpen()).toEqual([true, false, false, false, false])
      expect(await second.verify()).toEqual([])
      await second.node.stop()
      expect(await areOpen()).toEqual([false, false, false, false, false])
      expect(await a.ask('SELECT org FROM visits')).toEqual([])
    })
  })
}
