/** A resharding to a primary of MariaDB or MySQL with an asynchronous replica. */
import { describe, expect, it } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { replicating } from '../../../drivers/mysql-family/replicating.ts'
import { fixture } from '../fixture.ts'
import { committed } from './moving.ts'
import { connected, movingTo } from './standby-cases.ts'

for (const [engine, { start: startServer, follow }] of Object.entries(replicating)) {
  engineSuiteWith(describe, { controlled: true })(engine, `a replica on ${engine}`, () => {
    const own = fixture(engine)

    async function replicated() {
      const source = await startServer({ settings: { 'log-bin': 'bin', 'server-id': '1' } })
      own.defer(() => source.stop())
      const target = await startServer({ settings: { 'server-id': '2' } })
      own.defer(() => target.stop())
      const [b, replica] = [await connected(own, source.url), await connected(own, target.url)]
      await replica.ask(follow(source.port))
      await replica.ask('START REPLICA')
      const start = await movingTo(own, b)
      await expect.poll(() => replica.ask('SHOW TABLES')).toHaveLength(1)
      return { b, replica, start }
    }

    it('OR-4: it refuses a replica that is not listed, and waits for one that is', async () => {
      const { b, replica, start } = await replicated()
      const plain = await start()
      await plain.expectRefused(/"b" has standbys whose progress .* readWriteSplit/)
      await plain.node.stop()
      const { expectWait } = await start([b, replica])
      await replica.ask('STOP REPLICA')
      await expectWait(() => replica.ask('START REPLICA'))
    })

    it('OR-4: an ordinary user is refused, or warned if it cannot see replicas', async () => {
      const { b, start } = await replicated()
      await b.ask("CREATE USER shop@'127.0.0.1'")
      await b.ask("GRANT ALL ON test.* TO shop@'127.0.0.1'")
      const shop = await connected(own, b.url.replace('root@', 'shop@'))
      const { expectRefused, run, events } = await start([], shop)
      if (engine === 'mariadb') await expectRefused(/"b" has standbys/)
      expect(await run({ ignoreUnknownStandbys: engine === 'mariadb' })).toEqual(committed)
      expect(events.includes('reshardingStandbysUnchecked')).toBe(engine === 'mysql')
    })
  })
}
