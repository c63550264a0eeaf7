/** `holdfast doctor URL` on the rarer servers. */
import { Redis } from 'ioredis'
import mysql from 'mysql2/promise'
import { describe, expect, it } from 'vitest'
import {
  engineSuiteWith,
  mariadbServer,
  mysqlServer,
  redisCluster,
} from '../../../../src/api/testing/engines.ts'
import { report } from '../../../drivers/doctor.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

for (const [engine, start] of [
  ['mariadb', mariadbServer],
  ['mysql', mysqlServer],
] as const) {
  engineSuite(engine, `holdfast doctor on ${engine}`, () => {
    it('exits 1 only while a guarantee is broken, and creates nothing', async () => {
      await using server = await start()
      const root = await mysql.createConnection(server.url)
      await root.query('SET GLOBAL innodb_flush_log_at_trx_commit = 1, GLOBAL sync_binlog = 1')
      expect((await report([server.url])).ok).toBe(true)
      await root.query('SET GLOBAL innodb_flush_log_at_trx_commit = 0')
      const unsafe = await report([server.url])
      expect(unsafe.of('innodb_flush_log_at_trx_commit')).toMatchObject({
        verdict: 'bad',
        found: '0',
      })
      expect((await root.query("SHOW TABLES LIKE 'holdfast%'"))[0]).toEqual([])
      const refused = await report([server.url.replace('root@', 'ann:s3cret@')])
      expect(refused.of('connection').text).not.toContain('s3cret')
      await root.end()
    })
  })
}

engineSuite('redis', 'holdfast doctor on a Redis Cluster', () => {
  it('finds the one primary that evicts, through another', async () => {
    await using cluster = await redisCluster({ replicas: 0 })
    const [first, , last] = cluster.servers
    const client = new Redis(last.url)
    await client.config('SET', 'maxmemory', '100mb', 'maxmemory-policy', 'allkeys-lru')
    client.disconnect()
    const { findings } = await report([first.url])
    const evicting = findings.filter(
      (one) => one.subject === 'maxmemory-policy' && one.verdict === 'bad',
    )
    expect(evicting.map(({ server }) => server)).toEqual([new URL(last.url).host])
  })
})
